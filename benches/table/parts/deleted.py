"""Deleted keys: their records, restoring them, and their certificates of destruction.

A deletion takes at least a week, so nodes and commands run under libfaketime.
"""

import shlex

from .. import cluster as clusters
from .. import machine, timing
from ..cluster import SHARES, Cluster
from ..figures import Beside, Recorder, Section, Work
from ..machine import Setup

CLI = "command line"
WAITING_DAYS = 7


def measure(setup: Setup, section: Section) -> None:
    for size in setup.sizes(20):
        with clusters.running(setup) as cluster:
            record = section.at(size, "deleted keys")
            keys = create_and_delete(size, cluster)
            read_records(record, cluster, keys)
            # One key stays deleted, to be destroyed.
            restore(record, cluster, keys[1:])
            destroy(record, cluster, keys[0])


def create_and_delete(count: int, cluster: Cluster) -> list[str]:
    aws = cluster.aws()
    keys = [aws.create_key() for _ in range(count)]
    (cluster.folder / "backups").mkdir()
    cluster.run(f"backup schedule set {shlex.quote(str(cluster.folder / 'backups'))}")
    for key in keys:
        aws.kms("ScheduleKeyDeletion", KeyId=key, PendingWindowInDays=WAITING_DAYS)

    # A key is deleted only a day after the audit log has announced that.
    cluster.restart(hours_ahead=24 * WAITING_DAYS)
    announcements = "audit list --all --operation AnnounceKeyDeletion"
    machine.wait_until(
        "the deletions are announced",
        lambda: cluster.run(announcements).count("AnnounceKeyDeletion") >= count,
    )
    cluster.restart(hours_ahead=24 * WAITING_DAYS + 25)
    machine.wait_until("the keys are deleted", lambda: has_all(cluster, "key list --deleted", keys))
    return keys


def has_all(cluster: Cluster, line: str, keys: list[str]) -> bool:
    output = cluster.run(line)
    return all(key in output for key in keys)


def read_records(record: Recorder, cluster: Cluster, keys: list[str]) -> None:
    def list_deleted() -> None:
        assert has_all(cluster, "key list --deleted", keys)

    list_ms, show_ms, floor_ms = timing.in_turns(
        list_deleted,
        lambda: cluster.run(f"key show {keys[0]}", "Deleted"),
        lambda: cluster.run("whoami", "root"),
    )
    record.time("`key list --deleted`", CLI, list_ms, Work.LINEAR, Beside("`whoami`", floor_ms))
    record.time("`key show`", CLI, show_ms, Work.SAME, Beside("`whoami`", floor_ms))


def restore(record: Recorder, cluster: Cluster, keys: list[str]) -> None:
    drill_ms = timing.once(lambda: cluster.run(f"backup drill backups {SHARES}"))
    line = f"--profile operator key restore {' '.join(keys)} --from backups {SHARES} --yes"
    ms = timing.once(lambda: cluster.run(line))
    assert has_all(cluster, "key list --all", keys)
    floor = Beside("one replay: `backup drill`", drill_ms)
    record.time("`key restore` of all but one", CLI, ms, Work.LINEAR, floor)


def destroy(record: Recorder, cluster: Cluster, key: str) -> None:
    floor = Beside("`whoami`", timing.repeated(lambda: cluster.run("whoami", "root")))
    ms = timing.once(lambda: cluster.run(f"backup purge {key} --yes"))
    record.time("`backup purge`, until the destruction", CLI, ms, Work.LINEAR, floor)
    cluster.write("audit.pub", cluster.run("audit key"))

    def certify() -> None:
        cluster.write("certificate.txt", cluster.run(f"key destruction-certificate {key}", key))
        cluster.run("audit verify --public-key audit.pub certificate.txt")

    record.time("get and verify a certificate", CLI, timing.repeated(certify), Work.SAME, floor)
