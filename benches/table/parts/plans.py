"""Under the second-person rule, `apply` asks for one approval of all its requests."""

import json
import re

from .. import cluster as clusters
from .. import timing
from ..cluster import Cluster
from ..figures import Beside, Recorder, Section, Work
from ..machine import Setup
from ..web import policy


def measure(setup: Setup, section: Section) -> None:
    for steps in setup.sizes(20):
        with clusters.running(setup) as cluster:
            plan(section.at(steps, "steps"), cluster)


def plan(record: Recorder, cluster: Cluster) -> None:
    cluster.run("key create --alias orders --tag app=orders")
    condition = {"StringEquals": {"aws:ResourceTag/app": "orders"}}
    cluster.write("orders.json", policy("kms:Decrypt", Condition=condition))
    cluster.run("policy put orders orders.json")
    # Creating a user and attaching its policy are two steps.
    user_count = record.size // 2

    def write_file(prefix: str) -> None:
        users = {f"{prefix}-{number}": {"policies": ["orders"]} for number in range(user_count)}
        cluster.write("plan.json", json.dumps({"users": users}))

    write_file("direct")
    floor = Beside("`apply` without the rule", timing.once(lambda: cluster.run("apply plan.json")))
    cluster.run("token create --user second --role administrator --token-out first.token")
    # An approver needs a token that nobody else has seen.
    cluster.run("--token-file first.token token renew --token-out second.token")
    run_with_approval(cluster, "approval rule on")
    write_file("planned")
    ms = timing.once(lambda: run_with_approval(cluster, "apply plan.json"))
    cluster.count("user list", "planned-", user_count)
    record.time("a plan: ask, approve and complete", "command line", ms, Work.LINEAR, floor)


def run_with_approval(cluster: Cluster, line: str) -> None:
    refusal = cluster.run(line, code=1)
    change = re.search(r"approval approve ([0-9a-f-]+)", refusal)
    assert change, refusal
    cluster.run(f"--token-file second.token approval approve {change[1]}")
    cluster.run(f"approval complete {change[1]}")
