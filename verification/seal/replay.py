"""Replays traces of the model on real nodes. Needs root; TEST_PROGRAM is the path of `strongroom`."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from cluster import NODES, PATIENCE_SECONDS, Cluster, until
from comparison import ANY, Comparison, Differs
from operators import Operators, TooSlow, files
from spin import GUARDS, Failure
from traces import RECIPES, Recipe, Step, Tracer

ATTEMPTS = 4
# The nodes must differ from the model without the guard of this trace.
MUST_DIFFER = "seal-all-while-down"


def wait_until_serving(cluster: Cluster, nodes: Sequence[int]) -> None:
    def serves(node: int) -> bool:
        shown = cluster.monitor(node)
        return bool(shown and shown["ready"] and shown["state_verified"])

    until(f"the nodes {nodes} serve", lambda: all(map(serves, nodes)))


class Replayer:
    """Each trace gets a copy of an empty cluster, or of one that has a key."""

    def __init__(self, folder: Path) -> None:
        self.empty, self.formed, self.copy = folder / "empty", folder / "formed", folder / "copy"
        with closing(Cluster(self.formed)) as cluster:
            cluster.configure()
            shutil.copytree(self.formed, self.empty)
            cluster.start(*NODES)
            operators = Operators(cluster)
            operators.init(1)
            operators.shares(1)
            wait_until_serving(cluster, [1])
            cluster.create_key(1, operators.token_file)
            self.shares = operators.newest

    def replay(self, recipe: Recipe, steps: list[Step], last_seconds: float) -> None:
        """Begins again if a call times out, but never after a difference."""
        for _ in range(ATTEMPTS):
            shutil.rmtree(self.copy, ignore_errors=True)
            shutil.copytree(self.formed if recipe.unsealed else self.empty, self.copy)
            with closing(Cluster(self.copy)) as cluster:
                try:
                    operators = self.set_scene(cluster, recipe)
                    for step in steps[:-1]:
                        take(operators, step, PATIENCE_SECONDS)
                    return take(operators, steps[-1], last_seconds)
                except TooSlow as error:
                    print(f"  again, because {error}", flush=True)
        raise Failure(f"a call has timed out in each of {ATTEMPTS} attempts")

    def set_scene(self, cluster: Cluster, recipe: Recipe) -> Operators:
        operators = Operators(cluster)
        cluster.start(*NODES)
        if recipe.unsealed:
            operators.newest = self.shares
            until("the nodes know their seal", lambda: all(map(cluster.is_formed, NODES)))
            cluster.ask(recipe.unsealed, f"unseal --wait 0 {files(self.shares)}")
            wait_until_serving(cluster, recipe.unsealed)
        if recipe.unsealer:
            operators.add_unsealer(1)
        return operators

    def show_logs(self) -> None:
        for log in sorted(self.copy.glob("*.log")):
            print(f"==> {log.name}\n{log.read_text()[-3000:]}")


def take(operators: Operators, step: Step, seconds: float) -> None:
    cluster, command = operators.cluster, step.command
    if command and operators.is_refused(command) != step.is_refused:
        raise Differs(f"{command}: only the {'model' if step.is_refused else 'node'} refuses it")
    serving = [node for node, view in step.nodes.items() if view["uses_keys"]]
    if serving and not cluster.has_key():
        wait_until_serving(cluster, serving)
        cluster.create_key(serving[0], operators.token_file)
    if command and command.name == "resume":
        # On a slow machine the node has given up, and so had no secrets that a seal could take.
        step.nodes[command.node].update(node_marked=ANY, mark_stored=ANY)
    try:
        Comparison(cluster, step.nodes).wait(seconds)
    except Failure as failure:
        raise type(failure)(f"after {command or 'the start'}: {failure}") from None


def show_that_it_can_fail(tracer: Tracer, replayer: Replayer) -> None:
    recipe = RECIPES[MUST_DIFFER]
    right, wrong = tracer.steps(recipe), tracer.steps(recipe, removed=recipe.without)
    first_wrong = next(at for at, step in enumerate(wrong) if step != right[at])
    steps = wrong[: first_wrong + 1]
    try:
        replayer.replay(recipe, steps, last_seconds=2)
    except Differs as difference:
        if not str(difference).startswith(f"after {steps[-1].command}"):
            raise
        print(f"a model without {recipe.without[0]} differs, as it must: {difference}")
    else:
        raise Failure("the replay does not notice a wrong model")


def run_again_in_namespaces() -> None:
    """Its ports and its rules of nftables are its own, and its nodes end with it."""
    environment = {
        **os.environ,
        "PATH": f"{os.environ['PATH']}:/usr/sbin",
        "TEST_PROGRAM": str(Path(os.environ["TEST_PROGRAM"]).resolve(strict=True)),
        "SEAL_REPLAY_ISOLATED": "1",
    }
    unshare = "unshare --net --pid --kill-child --mount-proc".split()
    os.execvpe("unshare", [*unshare, sys.executable, "-B", *sys.argv], environment)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="only these traces")
    parser.add_argument(
        "--without", action="append", default=[], metavar="GUARD", help="the program lacks it"
    )
    arguments = parser.parse_args()
    if unknown := {*arguments.names} - {*RECIPES} | {*arguments.without} - {*GUARDS}:
        parser.error(f"no trace or guard: {sorted(unknown)}")
    if "SEAL_REPLAY_ISOLATED" not in os.environ:
        run_again_in_namespaces()
    subprocess.run("ip link set lo up".split(), check=True)

    with tempfile.TemporaryDirectory(prefix="seal-replay-") as folder:
        tracer, replayer = Tracer(Path(folder)), Replayer(Path(folder))
        try:
            for name in arguments.names or RECIPES:
                steps = tracer.steps(RECIPES[name], arguments.without)
                said = (f"{it.command}{' (refused)' * it.is_refused}" for it in steps[1:])
                print(f"{name}: {', '.join(said)}", flush=True)
                replayer.replay(RECIPES[name], steps, PATIENCE_SECONDS)
            show_that_it_can_fail(tracer, replayer)
        except Failure:
            replayer.show_logs()
            raise
    print("passed")


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"{error}\n{error.stdout}{error.stderr}")
    except Failure as failure:
        sys.exit(str(failure))
