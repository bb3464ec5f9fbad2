"""docs/integrations/clickhouse.md as printed, with chDB: ClickHouse as a library."""

import json
from pathlib import Path

from recipes import CONTROL, SECRET, Application, begin, control_is_found, no_trace, printed, until

from common import fails, say, sh, start

ROWS = 100_000
LOCAL = "/var/lib/clickhouse"
READ = f"SELECT count(), uniqExact(id) FROM shop.orders WHERE note = '{SECRET}' || toString(id)"
ALL_ROWS = f"{2 * ROWS},{2 * ROWS}"
# Without a default, the gateway encrypts only because of the recipe.
GATEWAY = """
default_encryption = "none"
cluster = { nodes = ["127.0.0.1:7400"], ca = "pki/ca.pem", token_file = "gateway.token" }
listen = { client = "127.0.0.1:7480", monitor = "127.0.0.1:7482" }
tls = { certificate = "pki/front-s3.pem", key = "pki/front-s3-key.pem" }
store = { directory = "store" }
"""
OWNER = {"Statement": {"Effect": "Allow", "Action": ["s3:CreateBucket", "s3:PutEncryptionConfiguration"], "Resource": "*"}}


def start_gateway():
    sh("strongroom s3 init --config gateway.toml")
    gateway = start("gateway", "strongroom s3 --config gateway.toml")
    until("the gateway is ready", lambda: sh("curl --silent --fail http://127.0.0.1:7482/readyz"))
    return gateway


class ClickHouse(Application):
    """It logs as much as a server does by default."""

    def __init__(self):
        path = f"{LOCAL}?config-file=strongroom.xml&logger.level=trace"
        super().__init__(". ./clickhouse.env", f"from chdb.session import Session; session = Session('{path}')")

    def query(self, sql):
        return self(f"str(session.query({sql!r}, 'CSV'))").strip()

    def insert(self, text, first_id):
        self.query(f"INSERT INTO shop.orders SELECT number, '{text}' || toString(number) FROM numbers({first_id}, {ROWS})")

    def spread(self, text):
        """Puts stored values into the logs, and into temporary files that stay until `stream` is closed."""
        fails("CANNOT_PARSE_TEXT", self.query, "SELECT toInt32(note) FROM shop.orders")
        limits = "max_bytes_before_external_sort = 1000000, max_bytes_ratio_before_external_sort = 0, max_threads = 2"
        self(f"stream = session.send_query('SELECT note FROM shop.orders, numbers(10) n ORDER BY note SETTINGS {limits}'); stream.fetch()")
        for place in "tmp", "clickhouse.log", "clickhouse.err.log":
            until(f"rows in {place}", lambda: sh(f"grep -rl {text} {LOCAL}/{place}"))


def start_and_query(sql):
    with ClickHouse() as clickhouse:
        return clickhouse.query(sql)


cluster = begin()
policy, set_up, mount, config, create = printed("integrations/clickhouse.md")
Path("gateway.toml").write_text(GATEWAY)
Path("owner.json").write_text(json.dumps(OWNER))
sh("""echo 127.0.0.1 s3.example.org >>hosts
    strongroom tls front --dir pki --name s3 --addresses s3.example.org
    strongroom token create --user s3-gateway --role policy --token-out gateway.token
    strongroom policy attach strongroom/ObjectGateway --user s3-gateway
    strongroom user create owner
    strongroom policy inline put buckets owner.json --user owner
    strongroom access-key create owner --env-out owner.env""")
gateway = start_gateway()
Path("warehouse.json").write_text(policy)
Path("strongroom.xml").write_text(config)
sh(f". ./owner.env\n{set_up}")
sh(mount)
mount_again = "\n".join(it for it in mount.splitlines() if it.startswith(("export", "password=", "gocryptfs -allow_other")))
fails("AccessDenied", sh, ". ./clickhouse.env; aws kms generate-data-key --key-id alias/warehouse --key-spec AES_256")
with ClickHouse() as clickhouse:
    clickhouse.query(create)
    clickhouse.insert(SECRET, 0)

cluster.run("key rotate warehouse")
gateway.kill()
gateway.wait()
cluster.restart()
start_gateway()
with ClickHouse() as clickhouse:
    # The policy must also be enough for the multipart uploads of large parts, and for merges.
    clickhouse.query("CREATE TABLE shop.large ENGINE = MergeTree ORDER BY () AS SELECT randomString(1000000) AS noise FROM numbers(40)")
    until("a multipart upload", lambda: "CompleteMultipartUpload" in Path("gateway.log").read_text())
    clickhouse.query("DROP TABLE shop.large SYNC")
    clickhouse.insert(SECRET, ROWS)
    clickhouse.query("OPTIMIZE TABLE shop.orders FINAL")
    assert clickhouse.query(READ) == ALL_ROWS
    clickhouse.spread(SECRET)
    no_trace()
    clickhouse("stream.close()")
    say("the rows outlast a rotation and a restart, and no file shows them")

    from_index = "SELECT count(), max(id) FROM shop.orders"
    before = clickhouse.query(from_index)
    cluster.run("key disable warehouse")
    fails("KMS.DisabledException", clickhouse.query, READ)
    fails("KMS.DisabledException", clickhouse.insert, SECRET, 2 * ROWS)
    assert clickhouse.query(from_index) == before

fails("KMS.DisabledException", start_and_query, READ)
sh(f"umount {LOCAL}")
fails("KEY_DISABLED", sh, mount_again)
cluster.run("key enable warehouse")
sh(mount_again)
with ClickHouse() as clickhouse:
    assert clickhouse.query(READ) == ALL_ROWS
    assert clickhouse.query("SELECT count() FROM system.detached_parts") == "0"
assert '"status":403' not in Path("gateway.log").read_text(), "the policy lacks a right"
say("a disabled key stops all but the caches, and all rows are back when it is enabled")

sh(f"umount {LOCAL}; . ./owner.env; aws --endpoint-url https://s3.example.org:7480 s3api delete-bucket-encryption --bucket warehouse")
with ClickHouse() as clickhouse:
    clickhouse.query(create)
    clickhouse.insert(CONTROL, 0)
    clickhouse.spread(CONTROL)
    control_is_found("store/", f"{LOCAL}/tmp/", "clickhouse.log", "clickhouse.err.log")
    clickhouse("stream.close()")
no_trace()
say("without encryption, the search finds rows in the store, in temporary files and in the logs")
