"""Dashboards, alerts and traces, with real Prometheus, Alertmanager and a receiver of OTLP."""

import http.server
import json
import re
import signal
import threading
import time
import urllib.parse
from contextlib import contextmanager, suppress
from pathlib import Path

from common import PROGRAM, ROOT, TOOLS, Aws, Cluster, Load, blocks, get, isolate, prometheus_programs, python_packages, say, sh, start, until

isolate(lambda: (prometheus_programs(), python_packages("rotel", "rotel==0.0.1a15")))
RULES = (ROOT / "deploy/prometheus/strongroom-alerts.yml").read_text()
unfired = set(re.findall(r"alert: Strongroom(\w+)", RULES))
served = {"/impostor": "", "/watch": ""}


class Texts(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        text = served[self.path]
        self.wfile.write((text() if callable(text) else text).encode())

    def log_message(self, *_):
        pass


def clock(offset):
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    return f"LD_PRELOAD={library} FAKETIME={offset} FAKETIME_DONT_FAKE_MONOTONIC=1"


def firing(job):
    return {it["labels"]["alertname"].removeprefix("Strongroom") for it in get("http://127.0.0.1:9093/api/v2/alerts") if it["labels"].get("job") == job}


@contextmanager
def cause(job, *alerts):
    """These alerts of the job reach Alertmanager after the `with`, and not before it."""
    until(f"{alerts} are quiet", lambda: not firing(job) & set(alerts))
    yield
    for alert in alerts:
        until(alert, lambda: alert in firing(job), 90)
    unfired.difference_update(alerts)
    say(", ".join(alerts))


def watch(targets):
    Path("targets.json").write_text(json.dumps([{"targets": [it], "labels": {"job": job, "__metrics_path__": path}} for job, it, path in targets]))
    until("all is read", lambda: [it["health"] for it in get("http://127.0.0.1:9090/api/v1/targets")["data"]["activeTargets"]] == ["up"] * len(targets))


def monitor(cluster):
    targets.extend((cluster.name, cluster.address(it, 2), "/metrics") for it in cluster.nodes)
    watch(targets)
    return cluster


def key_of(cluster):
    return json.loads(cluster.run("key create --output json"))["key_metadata"]["key_id"]


threading.Thread(target=http.server.HTTPServer(("127.0.0.1", 9100), Texts).serve_forever, daemon=True).start()
Path("alerts.yml").write_text(re.sub(r"^ +for: .*\n", "", RULES, flags=re.M))
Path("prometheus.yml").write_text(f"""global: {{ scrape_interval: 1s, evaluation_interval: 1s }}
rule_files: [alerts.yml, {ROOT}/deploy/prometheus/strongroom-records.yml]
alerting: {{ alertmanagers: [{{ static_configs: [{{ targets: ["127.0.0.1:9093"] }}] }}] }}
scrape_configs: [{{ job_name: all, file_sd_configs: [{{ files: [targets.json], refresh_interval: 1s }}] }}]
""")
start("prometheus", "prometheus --config.file prometheus.yml --storage.tsdb.path tsdb")
sh(f"mount -t overlay overlay -o lowerdir={TOOLS}/prometheus/usr/share:/usr/share /usr/share")
start("alertmanager", f"prometheus-alertmanager --config.file {ROOT}/deploy/compose/alertmanager.yml --storage.path silences --cluster.listen-address=")
agent = next((TOOLS / "rotel").rglob("rotel-agent"))
receiver = start("receiver", f"{agent} start --exporter blackhole --debug-log traces --debug-log-verbosity detailed")
here = Path.cwd()
PLACES = f'[backup]\ndirectory = "{here}"\n[feeds]\nallow_http = true\n'

main = Cluster("strongroom", 7400)
# In memory, so that no sync is slow by itself.
sh("for it in strongroom/data-{1,2,3}; do mkdir $it; mount -t tmpfs -o size=2g,mode=700 none $it; done")
sh("openssl rand -base64 32 >unseal.key; mkdir -p objects backups gone/backups forked")
main.configure(PLACES + f'[[unsealers]]\nname = "file"\nkey_file = "{here}/unseal.key"\n[limits]\nrates = ["GenerateRandom=1"]\n')
main.configure(blocks("operations/monitoring.md", "toml")[0].replace("collector", "127.0.0.1") + "sample = 0\n")
main.form("--unsealer file")
Path("settings.toml").write_text(f"""keys.first = {{}}
policies.all = {{ Version = "2012-10-17", Statement = {{ Effect = "Allow", Action = ["kms:*", "s3:*"], Resource = "*" }} }}
users = {{ app.policies = ["all"], gateway.policies = ["strongroom/ObjectGateway"] }}
cluster.backups.destination = "{here}/backups"
""")
main.run("apply settings.toml")
key = json.loads(main.run("access-key create app --output json"))
for user in "app", "gateway":
    main.run(f"access-key create {user} --token-out strongroom/{user}.token")
sh("strongroom tls front --dir strongroom --name 1")
nodes, tls = json.dumps([main.address(it) for it in main.nodes]), 'certificate = "front-1.pem", key = "front-1-key.pem"'
Path("strongroom/front.toml").write_text(f"""nodes = {nodes}
cluster.id = "{json.loads(Path("strongroom/cluster.json").read_text())["cluster_id"]}"
listen = {{ client = "127.0.0.1:7500", monitor = "127.0.0.1:7502" }}
tls = {{ {tls}, ca = "ca.pem" }}
""")
Path("strongroom/s3.toml").write_text(f"""cluster = {{ nodes = {nodes}, ca = "ca.pem", token_file = "gateway.token" }}
listen = {{ client = "127.0.0.1:7480", monitor = "127.0.0.1:7482" }}
tls = {{ {tls} }}
store.directory = "{here}/objects"
""")
start("front", "strongroom front --config strongroom/front.toml")
sh("strongroom s3 init --config strongroom/s3.toml")
start("gateway", "strongroom s3 --config strongroom/s3.toml")
targets = [("strongroom-front", "127.0.0.1:7502", "/metrics"), ("strongroom-s3", "127.0.0.1:7482", "/metrics")]
targets += [(it, "127.0.0.1:9100", f"/{it}") for it in ("impostor", "watch")]
monitor(main)
front, gateway = (Aws(("127.0.0.1", port), "strongroom/ca.pem", key) for port in (7500, 7480))

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
headers = {"traceparent": f"00-{TRACE}-{PARENT}-01", "tracestate": "vendor=CANARY"}
made = front.call("GenerateDataKey", headers, KeyId="alias/first", NumberOfBytes=32, EncryptionContext={"for": "CANARY"})
spans = until("a span", lambda: front.request_id in (text := Path("receiver.log").read_text()) and text)
assert TRACE in spans and PARENT in spans and "GenerateDataKey" in spans and spans.count("strongroom.request_id") == 1, spans
assert not any(it in spans for it in ("CANARY", made["Plaintext"], key["access_key_id"], "alias/first"))
assert "GenerateDataKey" in main.run(f"audit list --request-id {front.request_id}")
receiver.kill()
front.call("GenerateDataKey", headers, KeyId="alias/first", NumberOfBytes=32)
until("the warning", lambda: "spans can't be sent" in main.run("status"))
say("a span has the caller's parent and the id of its audit event")

follower = next(it for it in main.nodes if it != main.leader())
with cause("strongroom", "LogSyncSlow", "LogSyncHangs"):
    slow = start("strace", f"strace -f -p {main.processes[follower].pid} -e trace=fdatasync -e inject=fdatasync:delay_enter=3s")
    for _ in range(5):
        front.call("GenerateDataKey", KeyId="alias/first", NumberOfBytes=32)
        time.sleep(1)
slow.terminate()

with Load([front] * 4, "alias/first"):
    gateway.request("s3", "PUT", "/first", b"", {})
    for _ in range(12):
        gateway.request("s3", "PUT", "/first/object", b"text", {})
        time.sleep(0.5)
    queries = 0
    for path in sorted((ROOT / "deploy/grafana").glob("*.json")):
        dashboard, values = json.loads(path.read_text()), {"__rate_interval": "1m"}

        def ask(query):
            query = re.sub(r"\$(\w+)", lambda it: values[it[1]], query)
            series = get("http://127.0.0.1:9090/api/v1/query?query=" + urllib.parse.quote(query))["data"]["result"]
            return [it for it in series if it["value"][1] != "NaN"]

        for variable in dashboard["templating"]["list"][1:]:
            query, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            found = {it["metric"][label] for it in ask(query)}
            # Only a leader has commits.
            values[variable["name"]] = main.address(main.leader(), 2) if label == "instance" else min(found)
            assert values[variable["name"]] in found
        for panel in dashboard["panels"]:
            for target in panel["targets"]:
                until(f"{path.name}: {target['expr']}", lambda: ask(target["expr"]), 20)
                queries += 1
    assert queries, "deploy/grafana has no dashboard"
    say(f"{queries} queries return data")
    with cause("strongroom", "FollowerLag", "FollowerSilent"):
        main.processes[follower].send_signal(signal.SIGSTOP)
    main.processes[follower].send_signal(signal.SIGCONT)
main.unseal()

with cause("strongroom", "Refusals", "Unauthenticated"):
    stranger = Aws(("127.0.0.1", 7400), "strongroom/ca.pem", key | {"secret_access_key": "wrong"})
    for _ in range(1000):
        with suppress(AssertionError):
            stranger.call("GenerateDataKey", KeyId="alias/first", NumberOfBytes=32)
with cause("strongroom", "BoundHit"):
    for _ in range(200):
        with suppress(AssertionError):
            Aws(("127.0.0.1", 7400), "strongroom/ca.pem", key).call("GenerateRandom", NumberOfBytes=1)
with cause("strongroom", "Elections"):
    for _ in range(4):
        main.run(f"cluster transfer-leader --node-id {main.leader() % 3 + 1}")
        time.sleep(1.5)
with cause("strongroom", "DiskReserveNear", "DiskReserve"):
    sh("fallocate -l 1850M strongroom/data-3/other")
# The node's own writes may have made the forecast fire before.
until("DiskFilling", lambda: "DiskFilling" in firing("strongroom"))
unfired.remove("DiskFilling")
sh("rm strongroom/data-3/other")
with cause("strongroom", "CertificateRefused"):
    sh("cp strongroom/node-1.pem good.pem; echo text >strongroom/node-1.pem")
sh("cp good.pem strongroom/node-1.pem")

main.unseal()
leader = main.leader()
others = [it for it in main.nodes if it != leader]
with cause("strongroom-front", "FrontNotReady"), cause("strongroom", "NoQuorum", "UsesRefused", "AuditStalls"):
    sh("mkfifo plaintext")
    start("caller", f"env {main.variables} strongroom --address {main.address(leader)} --token-file strongroom/app.token --timeout 60 encrypt --key-id alias/first --in plaintext")
    with open("plaintext", "w") as plaintext:
        for node in others:
            main.processes[node].send_signal(signal.SIGSTOP)
        plaintext.write("text")
for node in others:
    main.processes[node].send_signal(signal.SIGCONT)
main.unseal()
leader = main.leader()
killed = [leader, leader % 3 + 1]
with cause("strongroom", "NodeDown", "NoLeader"):
    for node in killed:
        main.kill(node)
version = sh("strongroom --version").split()[1].encode()
Path("later").write_bytes(PROGRAM.read_bytes().replace(version, version[:-1] + (b"8" if version.endswith(b"9") else b"9")))
sh("chmod +x later")
with cause("strongroom", "VersionsDiffer", "ClockOffset"):
    main.start(killed[0], program="./later")
    main.start(killed[1], before=clock("+20"))
with cause("strongroom", "Restarts"):
    for _ in range(2):
        main.kill(killed[0])
        main.start(killed[0])
        time.sleep(2)
main.unseal()
with cause("strongroom", "UnsealerFails"):
    sh("rm unseal.key")
    main.run("--profile operator unsealer test", check=False)

# Ten days ago.
late = Cluster("late", 7600, nodes=1, before=clock("-10d"), days=12)
late.configure(PLACES)
late.form()
late.run(f"key schedule-deletion {key_of(late)} --duration 7d")
late.run(f"backup schedule set {here}/gone/backups --no-continuous")
late.run("audit feed create down http://127.0.0.1:1/")
key_of(late)
with cause("late", "ScheduleLate", "KeysInNoBackup", "NodeSealed", "NoNodeUnsealed", "StateUnverified", "CertificateEnds", "CertificateEndsSoon"):
    late.kill(1)
    late.before = ""
    late.start(1)
    monitor(late)
with cause("late", "ShareRefused"):
    late.run("unseal --share-file strongroom/share-1.txt", check=False)
with cause("late", "BackupLate", "FeedLags"):
    sh("rm -rf gone; touch gone")
    late.unseal()
until("Warning", lambda: any(it["labels"].get("kind") == "backup_failing" for it in get("http://127.0.0.1:9093/api/v2/alerts")))
unfired.remove("Warning")

forked = Cluster("forked", 7800, nodes=1)
forked.configure(PLACES)
monitor(forked.form())
forked.run(f"backup schedule set {here}/forked")
with cause("forked", "BackupForked"):
    for disk in "cp -a forked/data-1 image", "rm -r forked/data-1; mv image forked/data-1":
        key_of(forked)
        forked.kill(1)
        sh(disk)
        forked.start(1)
        forked.unseal()

ahead = Cluster("ahead", 7700, nodes=1, before=clock("+1h")).form()
with cause("ahead", "ClusterTimeAhead", "SecretsNotLocked"):
    ahead.kill(1)
    ahead.before = ""
    ahead.start(1, before="prlimit --memlock=0 setpriv --bounding-set -ipc_lock")
    ahead.unseal()
    monitor(ahead)
WATCH = "audit watch --once --state checkpoint --metrics-file watch.prom"
late.run(WATCH)
served["/watch"] = Path("watch.prom").read_text
with cause("watch", "AuditLogChanged"):
    ahead.run(WATCH, check=False)
ahead.run("backup create whole.srb")
ahead.kill(1)
sh("rm -r ahead/data-1")
ahead.start(1)
with cause("ahead", "Faults"):
    sh("mount -t tmpfs -o ro none ahead/data-1/snapshots")
    assert "INTERNAL" in (said := ahead.run("--profile operator backup restore whole.srb", check=False)), said
with cause("impostor", "AuditSilent"):
    served["/impostor"] = lambda: f'strongroom_calls_total{{operation="Decrypt",code="OK"}} {time.time()}\nstrongroom_audit_records_total 7\n'
with cause("strongroom", "ClusterDown"):
    for node in 1, 2, 3:
        main.kill(node)

assert not unfired, unfired
