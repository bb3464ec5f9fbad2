"""`strongroom file` beside `age`. Encrypting and decrypting are from `strongroom-bench`."""

import filecmp
import os

from .. import cluster as clusters
from .. import machine, timing
from ..cluster import Cluster
from ..figures import Beside, Recorder, Section, Work
from ..machine import Setup

CLI = "command line"
FILE = "--token-file app.token file"


def measure(setup: Setup, section: Section) -> None:
    sizes = setup.sizes(100)
    figures = setup.bench_figures(f"full --only files --file-mib {sizes[1]}")
    for verb in "encrypt", "decrypt":
        for flag, target in ("", " to disk"), (" --no-sync", ""):
            for size, file in zip(sizes, ["small file", "file"]):
                name = f"{verb}ing a {file}{target}, speed compared with age"
                ours, age = [
                    1000 * figures[f"{name}: {who}, seconds"] for who in ("strongroom", "age")
                ]
                record = section.at(size, "MiB")
                record.time(f"`file {verb}{flag}`", CLI, ours, Work.LINEAR, Beside("age", age))

    with clusters.running(setup) as cluster:
        for alias in "old", "new":
            cluster.run(f"key create --alias {alias}")
        machine.run(["age-keygen", "--output=age.key"], cluster.folder)
        for size in setup.sizes(30):
            (cluster.folder / "plain").write_bytes(os.urandom(size << 20))
            change_keys(section.at(size, "MiB"), cluster)


def change_keys(record: Recorder, cluster: Cluster) -> None:
    """age has no command for this, so it decrypts into a pipe. Both sides sync their result."""

    def shell(script: str) -> None:
        machine.run(["bash", "-euo", "pipefail", "-c", script], cluster.folder)

    def compare(feature: str, ours: str, theirs: str) -> None:
        line = f"{FILE} {ours} --key-id alias/new --out result --force"
        our_ms, their_ms = timing.in_turns(
            lambda: cluster.run(line), lambda: shell(f"{theirs} -o result.age; sync result.age .")
        )
        cluster.run(f"{FILE} decrypt --key-id alias/new --in result --out again --force")
        assert filecmp.cmp(cluster.folder / "plain", cluster.folder / "again", shallow=False)
        record.time(feature, CLI, our_ms, Work.LINEAR, Beside("age", their_ms))

    cluster.run(f"{FILE} encrypt --key-id alias/old --in plain --out old.sre --force")
    shell("age -e -i age.key -o old.age plain; sync plain old.age")
    pipe = "age -d -i age.key old.age | age -e -i age.key"
    compare("`file re-encrypt`", "re-encrypt --in old.sre", pipe)
    compare("`file rewrap`", "rewrap --in old.sre", pipe)
    line = "encrypt --format aws-esdk --in plain"
    compare("`file encrypt --format aws-esdk`, signed", line, "< plain age -e -i age.key")
