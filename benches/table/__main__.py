"""Measures every feature on a small and a ten times larger input, and prints a Markdown table.

`cargo xtask bench table` builds the programs, installs the packages, and runs this.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from .figures import HEAD, Section
from .machine import Setup
from .parts import (
    applications,
    audit,
    deleted,
    files,
    hosts,
    iam,
    keys,
    kmip,
    objects,
    operations,
    plans,
    requests,
)

PARTS = {
    "operations": operations.measure,
    "requests": requests.measure,
    "keys": keys.measure,
    "iam": iam.measure,
    "applications": applications.measure,
    "plans": plans.measure,
    "audit": audit.measure,
    "deleted": deleted.measure,
    "kmip": kmip.measure,
    "hosts": hosts.measure,
    "files": files.measure,
    "objects": objects.measure,
}
PROGRAMS = ["age", "cryptsetup", "ssh-agent", "ssh-keygen", "time", "wrk"]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="table", description=__doc__)
    parser.add_argument("parts", nargs="*", help=f"only these of: {', '.join(PARTS)}")
    for program in "strongroom", "bench", "bao":
        parser.add_argument(f"--{program}", type=Path, required=True, metavar="PROGRAM")
    parser.add_argument(
        "--shrink", type=int, default=1, metavar="N", help="divide the inputs by N, for a trial"
    )
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.parts if name not in PARTS]:
        parser.error(f"there is no part {unknown[0]}. The parts are {', '.join(PARTS)}")
    if arguments.shrink < 1:
        parser.error("--shrink must be at least 1")
    if missing := [program for program in PROGRAMS if not shutil.which(program)]:
        parser.error(f"install {', '.join(missing)}: benches/README.md names the packages")
    if not __debug__:
        parser.error("assertions check the results, so run Python without -O")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    # As an exception, this signal also ends the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    programs = [path.absolute() for path in (arguments.strongroom, arguments.bench, arguments.bao)]
    strongroom, bench, bao = programs
    print(HEAD, flush=True)
    for name in arguments.parts or PARTS:
        began, section = time.monotonic(), Section()
        folder = Path(tempfile.mkdtemp(prefix=f"strongroom-table-{name}-"))
        try:
            PARTS[name](Setup(strongroom, bench, bao, folder, arguments.shrink), section)
        except BaseException:
            print(f"The part {name} failed. Its logs and data are in {folder}.", file=sys.stderr)
            raise
        finally:
            print(section.markdown(name), flush=True)
        shutil.rmtree(folder)
        print(f"The part {name} took {time.monotonic() - began:.0f} s.", file=sys.stderr)


if __name__ == "__main__":
    main()
