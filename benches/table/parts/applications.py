"""Administering a cluster in which each application has a user and a key of its own."""

import json
from collections.abc import Callable
from typing import Any

from .. import cluster as clusters
from .. import timing
from ..cluster import SHARES, Cluster
from ..figures import Beside, Recorder, Section, Work
from ..machine import Setup
from ..web import policy, text_of

USES = ["GenerateDataKey", "Decrypt"]
CLI = "command line"


def measure(setup: Setup, section: Section) -> None:
    # The commands that take access away need nine applications.
    for size in setup.sizes(200, least=9):
        with clusters.running(setup) as cluster:
            record = section.at(size, "applications")
            create(record, cluster)
            review(record, cluster)
            console(record, cluster)
            take_access_away(record, cluster)
            maintain(record, cluster)


def file_for_apply(size: int) -> dict[str, Any]:
    """A third of the applications each have their right by a tag, an alias and a grant."""
    file: dict[str, Any] = {"keys": {}, "policies": {}, "users": {}}
    for number in range(size):
        name = f"app-{number}"
        key = file["keys"][name] = {"tags": {"app": name}, "rotation_days": 365}
        if number % 3 == 2:
            key["grants"] = {name: {"user": name, "operations": USES}}
            file["users"][name] = {}
            continue
        by_tag = {"StringEquals": {"aws:ResourceTag/app": name}}
        by_alias = {"ForAnyValue:StringEquals": {"kms:ResourceAliases": f"alias/{name}"}}
        actions = [f"kms:{use}" for use in USES]
        file["policies"][name] = policy(actions, Condition=[by_tag, by_alias][number % 3])
        file["users"][name] = {"policies": [name]}
    return file


def one_call(cluster: Cluster) -> Beside:
    """The floor of every command: it starts, connects, and makes one call."""
    return Beside("`whoami`", timing.repeated(lambda: cluster.run("whoami", "root")))


def all_keys(record: Recorder, cluster: Cluster) -> Beside:
    """The floor of a command that must look at every application."""
    ms = timing.repeated(lambda: cluster.count("key list --all", "alias/app-", record.size))
    return Beside("`key list --all`", ms)


def create(record: Recorder, cluster: Cluster) -> None:
    cluster.write("applications.json", json.dumps(file_for_apply(record.size)))
    ms = timing.once(lambda: cluster.run("apply applications.json"))

    aws = cluster.aws()

    def create_access_key(number: int) -> None:
        text_of(aws.query("iam", "CreateAccessKey", UserName=f"app-{number}"), "SecretAccessKey")

    # A user without a credential has no effective access, which would make its review too easy.
    commit_ms = timing.for_each(range(record.size), create_access_key)
    # The file does not explain the access of the user `app`.
    cluster.run("policy detach app --user app")
    floor = Beside("five commits for each, in a row", 5 * record.size * commit_ms)
    record.time("`apply` to an empty cluster", CLI, ms, Work.LINEAR, floor)


def review(record: Recorder, cluster: Cluster) -> None:
    floors = {Work.SAME: one_call(cluster), Work.LINEAR: all_keys(record, cluster)}
    size, last = record.size, f"app-{record.size - 1}"
    for feature, line, text, least, work in [
        (
            "`apply --check --strict`",
            "apply --check --strict applications.json",
            "",
            0,
            Work.LINEAR,
        ),
        ("inventory: `key list --csv`", "key list --csv", "alias/app-", size, Work.LINEAR),
        ("search by a tag", f"key list --filter tag:app={last}", f"alias/{last}", 1, Work.SAME),
        ("search by a word", f"key list {last}", f"alias/{last}", 1, Work.LINEAR),
        ("effective access: `key users`", f"key users {last}", last, 1, Work.LINEAR),
        ("access review: `key users --csv`", "key users --csv", "alias/app-", size, Work.LINEAR),
        ("`user show`", "user show app-0", "app-0", 1, Work.SAME),
        ("`user list`", "user list", "app-", size, Work.LINEAR),
        (
            "`policy simulate`",
            "policy simulate app-0 kms:Decrypt --key-id alias/app-0",
            "allowed",
            1,
            Work.SAME,
        ),
        ("`policy lint`", "policy lint", "", 0, Work.LINEAR),
        ("`changes` of everything", "changes --since 1h", "alias/app-", size, Work.LINEAR),
        ("`changes` of one key", f"changes --since 1h --key-id {last}", last, 1, Work.SAME),
        ("`status`", "status", "unsealed", 3, Work.SAME),
    ]:
        ms = timing.repeated(lambda: cluster.count(line, text, least))
        record.time(feature, CLI, ms, work, floors[work])
    floor = Beside("`whoami`", cluster.peak_mib("whoami"))
    peak = cluster.peak_mib("key list --csv")
    record.add("inventory, peak memory", CLI, peak, "MiB", Work.SAME, floor)


def console(record: Recorder, cluster: Cluster) -> None:
    key = cluster.json("key show app-0")["key_metadata"]["key_id"]
    browser = cluster.console()
    floor_ms = timing.repeated(lambda: browser.page("keys/new", "<form"))
    for feature, path, text, work in [
        ("overview", "", "node-1", Work.SAME),
        ("first page of the keys", "keys", "app-", Work.SAME),
        ("a key", f"keys/{key}", "app-0", Work.SAME),
        ("users and roles", "access", "app-", Work.SAME),
        ("policies", "access/policies", "app-", Work.SAME),
        ("changes", "changes", "app-", Work.SAME),
        ("production checklist", "checklist", "backup", Work.LINEAR),
    ]:
        ms = timing.repeated(lambda: browser.page(path, text))
        record.time(feature, "console", ms, work, Beside("a page with a form", floor_ms))


def take_access_away(record: Recorder, cluster: Cluster) -> None:
    floor = one_call(cluster)

    def add(feature: str, numbers: list[int], line: Callable[[str], str], work: Work) -> None:
        ms = timing.for_each(numbers, lambda number: cluster.run(line(f"app-{number}")))
        record.time(feature, CLI, ms, work, floor)
        for number in numbers:
            simulate = f"policy simulate app-{number} kms:Decrypt --key-id alias/app-{number}"
            assert "allowed" not in cluster.run(simulate), feature

    add("`policy detach`", [0, 1, 3], lambda app: f"policy detach {app} --user {app}", Work.LINEAR)
    add("`key disallow`", [2, 5, 8], lambda app: f"key disallow {app} --user {app}", Work.SAME)
    ms = timing.for_each([4, 6, 7], lambda number: cluster.run(f"lock-out app-{number}"))
    cluster.count("lock-out --list", "app-", 3)
    record.time("`lock-out`", CLI, ms, Work.SAME, floor)
    undo = "changes undo --since 1h --of user/app-0 --dry-run"
    ms = timing.repeated(lambda: cluster.run(undo, "app-0"))
    record.time("`changes undo --dry-run` for a user", CLI, ms, Work.LINEAR, floor)


def maintain(record: Recorder, cluster: Cluster) -> None:
    floor = all_keys(record, cluster)
    teams = ["bank", "shop", "mail"]
    ms = timing.for_each(teams, lambda team: cluster.run(f"team create {team}", team))
    record.time("`team create`", CLI, ms, Work.LINEAR, floor)
    ms = timing.once(lambda: cluster.run("backup create cluster.srb"))
    cluster.run("backup verify cluster.srb")
    record.time("`backup create`", CLI, ms, Work.LINEAR, floor)
    ms = timing.once(cluster.restart)
    record.time("kill all nodes, start and unseal them", CLI, ms, Work.LINEAR, floor)
    ms = timing.once(lambda: rekey(cluster))
    record.time("rekey, until the new shares hold", CLI, ms, Work.LINEAR, floor)


def rekey(cluster: Cluster) -> None:
    options = f"--shares 2 --threshold 2 --address 127.0.0.1:{cluster.port(1)}"
    begin = f"--profile operator rekey begin {options} --share-dir rekeyed --no-wait"
    share = f"rekey share {options} --id {cluster.json(begin)['rekey_id']}"
    cluster.run(f"{share} {SHARES}")
    cluster.run(begin)
    files = [path.relative_to(cluster.folder) for path in cluster.folder.glob("rekeyed/*/share-*")]
    cluster.run(share + "".join(f" --share-file {file}" for file in files))
    cluster.run(f"share verify --share-file {files[0]}")
