"""The programs that the table runs, and their processes and ports."""

import contextlib
import json
import os
import random
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from .figures import SCALE

PATIENCE_SECONDS = 120
# Below the ports that the kernel gives to outgoing connections.
PORTS = range(10_000, 30_000)


@dataclass(frozen=True)
class Setup:
    strongroom: Path
    bench: Path
    bao: Path
    # An empty folder for the part that is running.
    folder: Path
    # Divides the sizes of the inputs, to try a change of the benchmark.
    shrink: int

    def sizes(self, small: int, least: int = 2) -> tuple[int, int]:
        small = max(least, small // self.shrink)
        return small, SCALE * small

    def bench_figures(self, line: str) -> dict[str, float]:
        """Runs `strongroom-bench`, and returns the values of its figures by name."""
        result = self.folder / "figures.json"
        variables = os.environ | {
            "STRONGROOM_BIN": str(self.strongroom),
            "PATH": f"{self.bao.parent}:{os.environ['PATH']}",
        }
        run([str(self.bench), *line.split(), "--json", str(result)], self.folder, variables)
        report = json.loads(result.read_text())
        # `full` has its figures one level deeper, and succeeds even if a part has failed.
        assert not report.get("failed"), report["failed"]
        figures = report.get("figures", report)
        return {name: figure["value"] for name, figure in figures.items()}


def environment(folder: Path, variables: Mapping[str, str] | None) -> dict[str, str]:
    """No variable or profile of the person who measures may point a program at a real cluster."""
    return {"PATH": os.environ["PATH"], "HOME": str(folder), **(variables or {})}


def run(
    command: Sequence[str],
    folder: Path,
    variables: Mapping[str, str] | None = None,
    code: int = 0,
) -> str:
    """Returns standard output, followed by standard error if `code` is that of a failure."""
    done = subprocess.run(
        command,
        cwd=folder,
        env=environment(folder, variables),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )
    assert done.returncode == code, (command, done.returncode, done.stdout[-2000:], done.stderr)
    return done.stdout + (done.stderr if code else "")


@contextlib.contextmanager
def background(
    name: str, command: Sequence[str], folder: Path, variables: Mapping[str, str] | None = None
) -> Iterator[int]:
    """Runs a server, whose output goes to NAME.log, and yields its process id."""
    with (folder / f"{name}.log").open("a") as log:
        process = subprocess.Popen(
            command,
            cwd=folder,
            env=environment(folder, variables),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    try:
        yield process.pid
    finally:
        # The whole group, because PyKMIP's server has children.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def wait_until(what: str, condition: Callable[[], object]) -> None:
    """A failed connection or assertion in `condition` counts as "not yet"."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    last_error = None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (OSError, AssertionError) as error:
            last_error = error
        time.sleep(0.02)
    raise TimeoutError(f"gave up waiting until {what}") from last_error


def wait_for_port(port: int) -> None:
    def accepts() -> bool:
        with socket.create_connection(("127.0.0.1", port)):
            return True

    wait_until(f"port {port} is open", accepts)


def free_ports(count: int = 1) -> int:
    """The first of `count` consecutive ports that nothing listens on."""
    while True:
        first = random.choice(PORTS)
        with contextlib.suppress(OSError):
            for port in range(first, first + count):
                socket.create_server(("127.0.0.1", port)).close()
            return first


def cpu_seconds(processes: Sequence[int]) -> float:
    ticks = 0
    for process in processes:
        # The fields after the name begin with the third. User and system time are 14 and 15.
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")
