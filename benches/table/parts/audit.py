"""Reading the audit log, and backups, whose size it determines."""

import gzip
import os
import shlex

from .. import cluster as clusters
from .. import machine, timing, wrk
from ..cluster import SHARES, Cluster
from ..figures import Beside, Recorder, Section, Work
from ..machine import Setup
from ..wrk import Load

CLI = "command line"


def measure(setup: Setup, section: Section) -> None:
    for size in setup.sizes(10_000):
        with clusters.running(setup) as cluster:
            record = section.at(size, "events")
            writing = fill(record, cluster)
            search(record, cluster)
            read_everything(record, cluster, writing)
            feed(record, cluster, writing)
            back_up(record, cluster)


def fill(record: Recorder, cluster: Cluster) -> Beside:
    """Writes one event of a rare key and user, and then all the others. Returns their time."""
    for alias in "rare", "busy":
        cluster.run(f"key create --alias {alias}")
    cluster.run("key allow rare --user rare --token-out rare.token")
    cluster.run("--token-file rare.token data-key --key-id alias/rare --context order=1 --json")
    aws = cluster.aws()
    request = aws.kms_request(
        "GenerateDataKey", KeyId="alias/busy", KeySpec="AES_256", EncryptionContext={"order": "2"}
    )
    ms = timing.once(lambda: wrk.send(Load(aws.endpoint, request, '"Plaintext"'), record.size))
    # A reader that is slower than this falls behind a cluster under full load.
    return Beside("making the events", ms)


def search(record: Recorder, cluster: Cluster) -> None:
    floor = Beside("`whoami`", timing.repeated(lambda: cluster.run("whoami", "root")))
    cluster.write("audit.pub", cluster.run("audit key"))

    def prove() -> None:
        cluster.write("receipt.txt", cluster.run(f"audit proof --sequence {record.size // 2}"))
        cluster.run("audit verify --public-key audit.pub receipt.txt")

    for feature, line, text, work in [
        ("`audit list`, newest page", "audit list", "GenerateDataKey", Work.SAME),
        ("search by a key", "audit list --key-id rare", "GenerateDataKey", Work.SAME),
        ("search by a user", "audit list --user rare", "GenerateDataKey", Work.SAME),
        (
            "search by an operation",
            "audit list --operation CreateGrant",
            "CreateGrant",
            Work.LINEAR,
        ),
        ("search by a context", "audit list --context order=1", "GenerateDataKey", Work.LINEAR),
        ("`audit exposure`", "audit exposure --user rare --since 1h", "GenerateDataKey", Work.SAME),
    ]:
        record.time(feature, CLI, timing.repeated(lambda: cluster.run(line, text)), work, floor)
    record.time("`audit proof` and `verify`", CLI, timing.repeated(prove), Work.SAME, floor)

    browser = cluster.console()
    page_ms, floor_ms = timing.in_turns(
        lambda: browser.page("audit", "GenerateDataKey"), lambda: browser.page("keys/new", "<form")
    )
    record.time("audit log", "console", page_ms, Work.SAME, Beside("a page with a form", floor_ms))


def read_everything(record: Recorder, cluster: Cluster, writing: Beside) -> None:
    for line in "audit list --all", "audit list --all --csv":
        ms = timing.repeated(lambda: cluster.count(line, "GenerateDataKey", record.size))
        record.time(f"`{line}`", CLI, ms, Work.LINEAR, writing)
    floor = Beside("`whoami`", cluster.peak_mib("whoami"))
    peak = cluster.peak_mib("audit list --all")
    record.add("`audit list --all`, peak memory", CLI, peak, "MiB", Work.SAME, floor)
    ms = timing.repeated(lambda: cluster.run("audit stats", "GenerateDataKey"))
    record.time("`audit stats`", CLI, ms, Work.LINEAR, writing)

    browser = cluster.console()

    def export() -> None:
        assert browser.page("audit/export", "").count("GenerateDataKey") >= record.size

    record.time("export as CSV", "console", timing.repeated(export), Work.LINEAR, writing)


def feed(record: Recorder, cluster: Cluster, writing: Beside) -> None:
    folder = cluster.folder / "trail"
    folder.mkdir()

    def deliver() -> None:
        cluster.run(f"audit feed create trail {shlex.quote(str(folder))} --from-start --every 1s")
        machine.wait_until(
            "the feed has delivered every event",
            lambda: cluster.json("audit feed list")["feeds"][0]["waiting"] == 0,
        )

    ms = timing.once(deliver)
    cluster.run("audit feed delete trail")
    files = [gzip.decompress(path.read_bytes()) for path in folder.rglob("*.json.gz")]
    assert sum(file.count(b'"GenerateDataKey"') for file in files) >= record.size
    record.time("a feed of CloudTrail files", "directory", ms, Work.LINEAR, writing)


def back_up(record: Recorder, cluster: Cluster) -> None:
    create_ms = timing.once(lambda: cluster.run("backup create cluster.srb"))
    content = (cluster.folder / "cluster.srb").read_bytes()

    def write_copy() -> None:
        with (cluster.folder / "copy").open("wb") as copy:
            copy.write(content)
            copy.flush()
            os.fsync(copy.fileno())

    floor = Beside("writing and syncing its bytes", timing.repeated(write_copy))
    record.time("`backup create`", CLI, create_ms, Work.LINEAR, floor)
    ms = timing.repeated(lambda: cluster.run("backup verify cluster.srb"))
    record.time("`backup verify`", CLI, ms, Work.LINEAR, floor)
    ms = timing.once(lambda: cluster.run(f"backup drill cluster.srb {SHARES}"))
    record.time("`backup drill`", CLI, ms, Work.LINEAR, floor)

    def restore() -> None:
        cluster.run("--profile operator backup restore cluster.srb")
        cluster.unseal()
        cluster.run("audit list --key-id rare", "GenerateDataKey")

    cluster.erase()
    record.time("`backup restore`, until all serve", CLI, timing.once(restore), Work.LINEAR, floor)
