"""deploy/compose on a real engine: the ceremony as it is printed, then faults under load."""

import json
import os
import time

from common import ROOT, TOOLS, Aws, Load, commands, docker, get, image_of, isolate, on_failure, prometheus_programs, say, sh, until

isolate(prometheus_programs)
docker()
sh(f"mkdir deploy; cd {ROOT}/deploy; tar -c --exclude state --exclude .env compose prometheus grafana | tar -x -C $OLDPWD/deploy")
programs = TOOLS / "prometheus/usr"
for name in "prometheus", "alertmanager":
    program = programs / "bin" / ("prometheus" if name == "prometheus" else "prometheus-alertmanager")
    sh("docker load --input " + image_of(f"{name}:debian", program, [(programs / "share/prometheus/alertmanager", "usr/share/prometheus/alertmanager")]))
    os.environ[f"{name.upper()}_IMAGE"] = f"{name}:debian"

said = sh(commands("deployment/containers.md")[2])
os.chdir("deploy/compose")
on_failure("docker compose logs --tail 200")
sh("docker compose --profile grafana config")


def next_command(said):
    return said.rsplit("Next: ", 1)[1]


for step in "init", "unseal", "doctor --production":
    assert step in next_command(said), said
    said = sh(next_command(said))
assert "The production checks pass" in said, said
say("the printed commands lead to a cluster that passes the production checks")
assert "Nothing to change" in sh("./up")
sh("./strongroom --token-file app.token data-key --key-id alias/first")
until("the first backup", lambda: any(it.endswith(".srb") for it in os.listdir("state/backups")))
until("Prometheus reads all", lambda: [it["health"] for it in get("http://127.0.0.1:9090/api/v1/targets")["data"]["activeTargets"]] == ["up"] * 5)
assert len(get("http://127.0.0.1:9090/api/v1/rules")["data"]["groups"]) == 5
assert get("http://127.0.0.1:9090/api/v1/alertmanagers")["data"]["activeAlertmanagers"] and get("http://127.0.0.1:9093/api/v2/status")

key = json.loads(sh("./strongroom access-key create app --output json"))
clients = [Aws(("127.0.0.1", port), "state/operator/pki/ca.pem", key) for port in (7400, 7410, 7400, 7410)]


def leader():
    return f"node-{json.loads(sh('./strongroom cluster members --output json'))['leader_id']}"


def all_serve():
    until("all nodes serve", lambda: all(sh(f"docker compose exec -T node-{it} strongroom health") for it in (1, 2, 3)))


with Load(clients, "alias/first") as load:
    sh(f"docker compose kill {leader()}")
    load.goes_on()
    said = sh("./up")
    assert "unseal" in next_command(said), said
    sh(next_command(said))
    all_serve()
    say("the leader was killed, and is back")
    node = leader()
    sh(f"docker network disconnect strongroom_default strongroom-{node}-1")
    time.sleep(10)
    load.goes_on()
    assert leader() != node
    sh(f"docker network connect --alias {node} strongroom_default strongroom-{node}-1")
    all_serve()
    say("the leader was cut off, and is back")

sh("docker compose down")
sh(next_command(sh("./up")))
sh("./strongroom --token-file app.token data-key --key-id alias/first; docker compose down")
say("the keys outlive the containers")
