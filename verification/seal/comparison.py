"""Waits until real nodes show what the model says."""

import json
import time
from typing import Any

from cluster import Cluster
from spin import Failure, mask
from traces import View

# A node at rest is verifying only while it can't catch up.
PHASES = {"uninitialised": 0, "sealed": 0, "verifying": 1, "unsealed": 3}
# No state says that a node will not unseal itself. It tries every 100 ms, so it must stay as it is
# for longer. Load can hide a difference here, but makes none.
STEADY_SECONDS = 0.4
# A node without a majority lets a key operation wait.
REFUSAL_SECONDS = 0.3
# In a view: either value is right.
ANY = -1


class Differs(Failure):
    """The nodes are not as the model says."""


class Comparison:
    def __init__(self, cluster: Cluster, expected: dict[int, View]) -> None:
        self.cluster = cluster
        self.expected = {node: view for node, view in expected.items() if view["up"]}
        self.committed: int | None = None

    def wait(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while True:
            try:
                return self.compare()
            except Differs:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.05)

    def compare(self) -> None:
        self.compare_monitors()
        if any(view["asks"] for view in self.expected.values()):
            return  # A node waits only four seconds for its unsealer.
        steady = time.monotonic() + STEADY_SECONDS
        self.compare_key_operations()
        self.compare_status()
        time.sleep(max(0, steady - time.monotonic()))
        self.compare_monitors()

    def require(self, node: int, **found: int) -> None:
        for name, value in found.items():
            expected = self.expected[node][name]
            if expected not in (value, ANY):
                raise Differs(f"node {node} has {name}={value:d}, the model {expected}")

    def compare_monitors(self) -> None:
        monitors = {node: self.cluster.monitor(node) for node in self.expected}
        for node, shown in monitors.items():
            if shown is None:
                raise Differs(f"node {node} does not answer")
            seal, warnings = shown["seal"], {it["kind"] for it in shown["warnings"]}
            self.require(
                node,
                phase=PHASES[seal["state"]],
                epoch=seal["seal_epoch"],
                progress=seal["progress"],
                warns=seal["state"] == "unsealed" and "backup_needs_earlier_shares" in warnings,
                mark_stored=(self.cluster.data(node) / "sealed").exists(),
                asks=self.cluster.waits_for_unsealer(node),
            )
            if seal["state"] == "unsealed" and not shown["state_verified"]:
                raise Differs(f"node {node} still checks its rows")
        self.require_caught_up(monitors)

    def require_caught_up(self, monitors: dict[int, Any]) -> None:
        linked = [node for node, view in self.expected.items() if view["linked"] and view["epoch"]]
        rafts = [monitors[node]["raft"] for node in linked]
        if self.committed is None:
            self.committed = max((raft["committed_index"] for raft in rafts), default=0)
        if any(
            it["leader_id"] not in linked or it["applied_index"] < self.committed for it in rafts
        ):
            raise Differs(f"the nodes have not caught up with a leader: {rafts}")

    def compare_key_operations(self) -> None:
        for node, view in self.expected.items():
            seconds = 10 if view["linked"] else REFUSAL_SECONDS
            uses_keys = self.cluster.uses_keys(node, seconds)
            if uses_keys and not view["uses_keys"]:
                raise Failure(f"node {node} has returned a data key, which the model forbids")
            self.require(node, uses_keys=uses_keys)

    def compare_status(self) -> None:
        answers = json.loads(self.cluster.run(self.expected, "status").stdout)["nodes"]
        for node, answer in zip(self.expected, answers, strict=True):
            if "status" not in answer:
                raise Differs(f"node {node} has no status: {answer}")
            seal = answer["status"]["seal"]
            self.require(
                node,
                phase=PHASES[seal["state"]],
                node_marked=seal["node_marked"],
                cluster_marked=seal["cluster_marked"],
                unsealer=len(seal["unsealers"]),
                window=mask(seal["window_node_ids"]),
            )
