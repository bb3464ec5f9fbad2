"""Times of calls, in milliseconds. A call checks its own result."""

import statistics
import time
from collections.abc import Callable, Iterable
from typing import TypeVar

Item = TypeVar("Item")
RUNS_MIN = 3
# Quick calls repeat for this long. A slow call, whose time varies less, stops at the maximum.
TOTAL_MS_MIN = 300
TOTAL_MS_MAX = 3000


def once(call: Callable[[], object]) -> float:
    began = time.perf_counter()
    call()
    return 1000 * (time.perf_counter() - began)


def in_turns(*calls: Callable[[], object]) -> list[float]:
    """Repeats the calls one after the other, and returns the median time of each."""
    rounds: list[list[float]] = []
    total_ms = 0.0
    while total_ms < (TOTAL_MS_MAX if len(rounds) < RUNS_MIN else TOTAL_MS_MIN):
        rounds.append([once(call) for call in calls])
        total_ms += sum(rounds[-1])
    return [statistics.median(times) for times in zip(*rounds)]


def repeated(call: Callable[[], object]) -> float:
    return in_turns(call)[0]


def for_each(items: Iterable[Item], call: Callable[[Item], object]) -> float:
    """The median time of a call that can't be repeated with the same argument."""
    return statistics.median(once(lambda: call(item)) for item in items)
