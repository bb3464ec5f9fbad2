"""The commands of the model on real nodes: each is the method of its name."""

import re
import shutil
from collections.abc import Iterable, Sequence
from subprocess import CalledProcessError
from typing import Any

from cluster import NODES, Cluster, until
from spin import Command, Failure

SCHEME = "--shares 2 --threshold 2"
# The reasons for which the model refuses a command. Every other error is a failure.
REFUSALS = (
    r"\b(SEALED|ALREADY_INITIALISED|NOT_UNSEALED_YET|SHARE_(OLD_EPOCH|UNKNOWN)|\w+_NOT_FOUND)\b"
)
TIMEOUTS = r"\b(NO_QUORUM|OUTCOME_UNKNOWN|DEADLINE_EXCEEDED|MEMBER_UNREACHABLE)\b"


class TooSlow(Failure):
    """A call has timed out, so the nodes have left the trace."""


class Refused(Exception):
    """The node did not take the command."""


def files(shares: Iterable[str]) -> str:
    return " ".join(f"--share-file {share}" for share in shares)


class Operators:
    """The people around a cluster, with their shares."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.newest: Sequence[str] = ()
        self.older: Sequence[str] = ()
        self.token_file = ""
        # By node: the command that takes shares, and those that it waits for.
        self.rekeys: dict[int, tuple[str, Sequence[str]]] = {}
        self.emergencies: dict[int, tuple[str, Sequence[str]]] = {}
        self.backups: list[str] = []
        self.names = 0

    def is_refused(self, command: Command) -> bool:
        try:
            getattr(self, command.name)(command.node)
        except Refused:
            return True
        except CalledProcessError as error:
            said = f"{error.stdout}{error.stderr}"
            if re.search(REFUSALS, said):
                return True
            kind = TooSlow if re.search(TIMEOUTS, said) else Failure
            raise kind(f"{command}: {said}") from error
        return False

    def ask(self, node: int, line: str) -> Any:
        return self.cluster.ask([node], line)

    def new_name(self, kind: str) -> str:
        self.names += 1
        return f"{kind}-{self.names}"

    def init(self, node: int) -> None:
        folder = self.new_name("init")
        made = self.ask(node, f"init {SCHEME} --share-dir {folder} --init-token-file init-token")
        self.older, self.newest = self.newest, made["share_files"]
        self.token_file = made["administrator_token_file"]

    def enter(self, node: int, shares: Sequence[str]) -> None:
        seal = self.cluster.monitor(node)["seal"]
        if missing := shares[seal["progress"] :]:
            self.ask(node, f"unseal --wait 0 {files(missing)}")
        if seal["state"] != "sealed":
            raise Refused  # It has only checked them.

    def one_share(self, node: int) -> None:
        self.enter(node, self.newest[:1])

    def shares(self, node: int) -> None:
        self.enter(node, self.newest)

    def old_shares(self, node: int) -> None:
        self.enter(node, self.older)

    def seal(self, node: int) -> None:
        self.ask(node, "seal")

    def seal_all(self, node: int) -> None:
        # The command waits only two seconds for the mark.
        said = self.cluster.run([node], "seal --all").stderr
        if "No member can use a key" not in said:
            raise TooSlow(f"seal --all has committed no mark: {said}")

    def agree(self, node: int, group: str, begin: str) -> None:
        begun = self.ask(node, f"{group} {begin}")
        self.ask(node, f"{group} share --id {begun['id']} {files(self.newest)}")

    def add_unsealer(self, node: int) -> None:
        self.agree(node, "unsealer", "add file")

    def remove_unsealer(self, node: int) -> None:
        self.ask(node, "unsealer remove file")

    def open_window(self, node: int) -> None:
        self.agree(node, "maintenance", "open")

    def close_window(self, node: int) -> None:
        self.ask(node, "maintenance close")

    def begin_rekey(self, node: int) -> None:
        has_unsealer = '"file"' in self.cluster.run([node], "status").stdout
        self.begin_bare_rekey(node, "--unsealer file" if has_unsealer else "")

    def begin_bare_rekey(self, node: int, more: str = "--no-unsealer") -> None:
        begin = f"rekey begin {SCHEME} --no-wait --share-dir {self.new_name('rekey')} {more}"
        enter = f"rekey share {SCHEME} --id {self.ask(node, begin)['rekey_id']}"
        self.ask(node, f"{enter} {files(self.newest)}")
        self.rekeys[node] = enter, self.ask(node, begin)["share_files"]

    def one_new_share(self, node: int) -> None:
        enter, shares = self.rekeys[node]
        self.ask(node, f"{enter} {files(shares[:1])}")

    def new_shares(self, node: int) -> None:
        enter, shares = self.rekeys[node]

        def is_done() -> bool:
            done = self.cluster.run([node], f"{enter} {files(shares)}")
            if "REKEY_NOT_TAKEN" not in done.stderr:
                done.check_returncode()
            return done.returncode == 0

        until("the node stops waiting for a member that is gone", is_done)
        self.older, self.newest = self.newest, shares

    def begin_emergency(self, node: int) -> None:
        name = self.new_name("administrator")
        begun = self.ask(node, f"emergency-access begin --name {name} --token-out {name}")
        enter = f"emergency-access share --name {name} --id {begun['access_id']}"
        self.emergencies[node] = enter, self.newest

    def emergency_shares(self, node: int) -> None:
        enter, shares = self.emergencies[node]
        if not self.ask(node, f"{enter} {files(shares)}")["granted"]:
            raise Refused

    def back_up(self, node: int) -> None:
        file = self.new_name("backup") + ".srb"
        self.ask(node, f"backup create {file}")
        self.backups.append(file)

    def restore(self, node: int) -> None:
        self.cluster.kill(*self.cluster.running)
        for member in NODES:
            shutil.rmtree(self.cluster.data(member))
        self.cluster.start(*NODES)
        self.ask(node, f"backup restore --allow-unsigned {self.backups[0]}")

    def kill(self, node: int) -> None:
        self.cluster.kill(node)

    def start(self, node: int) -> None:
        self.cluster.start(node)

    def restart(self, node: int) -> None:
        self.kill(node)
        self.start(node)

    def cut(self, node: int) -> None:
        self.cluster.isolate(self.cluster.cut_off | {node})

    def heal(self, node: int) -> None:
        self.cluster.isolate(self.cluster.cut_off - {node})

    def stall(self, node: int) -> None:
        self.cluster.stall_unsealer(node)

    def resume(self, node: int) -> None:
        self.cluster.resume_unsealer(node)
