"""Load by the program wrk, which repeats one request and checks each response."""

import os
import statistics
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from . import machine
from .web import Endpoint, Request

SCRIPT = Path(__file__).with_name("wrk.lua")


@dataclass(frozen=True)
class Load:
    endpoint: Endpoint
    request: Request
    # Each response must have the status 200, and this text once for each item.
    expect: str
    items: int = 1
    # The processes whose CPU time counts.
    servers: Sequence[int] = ()


@dataclass(frozen=True)
class Result:
    items_a_second: float
    server_cpu_us: float


def run(load: Load, options: list[str], responses_max: int = 0) -> str:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "body").write_text(load.request.body)
        command = ["wrk", f"--script={SCRIPT}", *options]
        command += [f"--header={name}: {value}" for name, value in load.request.headers.items()]
        command += [load.endpoint.url + load.request.path, "--", "body", load.expect]
        command += [str(load.items), str(responses_max)]
        # The client keeps OpenSSL's own defaults, whatever this machine configures.
        return machine.run(command, folder, {"OPENSSL_CONF": "/dev/null"})


def send(load: Load, requests: int) -> None:
    """Sends so many requests, and those that are in flight at the end."""
    output = run(load, ["--threads=1", "--connections=64", "--duration=10m"], requests)
    assert "Requests/sec" not in output, f"the time was over: {output}"


def measure(load: Load, connections: int) -> Result:
    server_before, client_before = machine.cpu_seconds(load.servers), children_cpu_seconds()
    output = run(load, [f"--connections={connections}", "--duration=1s"])
    requests, duration_us, failures = map(int, output.splitlines()[-1].split())
    assert requests > 0 and failures == 0, output
    server_us = 1e6 * (machine.cpu_seconds(load.servers) - server_before)
    client_cores = 1e6 * (children_cpu_seconds() - client_before) / duration_us
    # The servers share the cores with wrk, so a large share means that wrk limits the rate.
    print(f"  wrk used {client_cores:.2f} cores", file=sys.stderr)
    return Result(1e6 * requests * load.items / duration_us, server_us / requests)


def in_turns(loads: Sequence[Load], connections: int, rounds: int) -> list[Result]:
    """The medians of each load."""
    measured = [[measure(load, connections) for load in loads] for _ in range(rounds)]
    return [
        Result(
            statistics.median(result.items_a_second for result in results),
            statistics.median(result.server_cpu_us for result in results),
        )
        for results in zip(*measured)
    ]


def children_cpu_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system
