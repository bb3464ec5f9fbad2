"""docs/applications/aws-clients/mongodb.md as printed, with a MongoDB server."""

from pathlib import Path

from pymongo import MongoClient
from recipes import CONTROL, DEADLINE_SECONDS, SECRET, Application, begin, control_is_found, no_trace, printed, until

from common import fails, say, sh, start

LETTERS = ["hello", f"{SECRET} before", f"{SECRET} after"]


def start_server():
    # It logs every command, as it would log a slow one.
    server = start("mongod", "mongod --dbpath db --bind_ip 127.0.0.1 --nounixsocket --wiredTigerCacheSizeGB 0.25 --slowms=-1")
    until("mongod listens or exits", lambda: server.poll() is not None or sh("ss --no-header --listening --tcp sport 27017"))
    assert server.poll() is None, Path("mongod.log").read_text()[-3000:]
    with MongoClient("127.0.0.1", timeoutMS=DEADLINE_SECONDS * 1000) as client:
        client.admin.command("ping")
    return server


def application():
    return Application(first_run[: first_run.index("python")], "from letters import *")


def spread(app):
    """Has the server put the stored values into its log, a temporary file and its tables. The open cursor keeps that file."""
    app("""
stored = [it["text"] for it in client.shop.letters.find()]
client.shop.letters.find_one({"text": {"$in": stored}})
client.admin.command("setParameter", internalQueryMaxBlockingSortMemoryUsageBytes=100_000)
copies = [{"$set": {"copy": {"$range": [0, 2000]}}}, {"$unwind": "$copy"}, {"$sort": {"copy": -1}}]
cursor = client.shop.letters.aggregate(copies, allowDiskUse=True, batchSize=1)
client.admin.command("fsync")
""")
    assert any(Path("db/_tmp").glob("extsort*"))


cluster = begin()
allow, program, first_run = printed("applications/aws-clients/mongodb.md")
Path("db").mkdir()
server = start_server()
sh(allow)
Path("letters.py").write_text(program)
assert sh(first_run) == "['hello']\n"
fails("duplicate key", sh, first_run)
with application() as app:
    app(f"write('{SECRET} before')")
    spread(app)
    no_trace()

cluster.run("key rotate letters")
cluster.restart()
server.terminate()
server.wait(DEADLINE_SECONDS)
start_server()
with application() as app:
    app(f"write('{SECRET} after')")
    assert app("read()") == LETTERS
    assert app("encryption.rewrap_many_data_key({}).bulk_write_result.modified_count") == 1
say("the fields outlast a rotation and a restart")

with application() as app:
    assert app("read()") == LETTERS
    cluster.run("key disable letters")
    assert app("read()") == LETTERS
    with application() as new:
        fails("DisabledException", new, "read()")
        fails("DisabledException", new, "write('refused')")
    until("the cached data key expires", lambda: fails("DisabledException", app, "read()") is None)
    cluster.run("key enable letters")
    assert app("read()") == LETTERS
    say("a disabled key stops a new client at once, and a running one when its cache expires")

    app(f"client.shop.letters.insert_one({{'text': '{CONTROL}'}})")
    spread(app)
    control_is_found("db/collection", "db/journal/", "db/_tmp/", "mongod.log")
    no_trace()
say("the search finds only the field without encryption: in tables, journal, temporary files and the log")
