"""Reads the model and its configurations, compiles Spin's verifier, and runs searches."""

import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Any, NamedTuple

HERE = Path(__file__).resolve().parent
SOURCE = "\n".join(path.read_text() for path in sorted((HERE / "model").glob("*.pml")))
MEMORY_MB_MAX = 3000
DEPTH_MAX = 10_000


def first_arguments(macro: str) -> list[str]:
    """The names that the model gives to a macro. Its definition calls them `name`."""
    return sorted(set(re.findall(rf"\b(?:{macro})\(\s*(\w+)", SOURCE)) - {"name"})


# The model knows each by its place in its list, from 1.
COMMANDS = first_arguments("COMMAND")
GUARDS = first_arguments("GUARD|DOES")
WITNESSES = first_arguments("WITNESS")
GOALS = ["P1", "P2", "P3", "P4", "P5", "P8", "P9", *WITNESSES]


class Failure(Exception):
    """A check has failed."""


class Mode(IntEnum):
    """As in model/search.pml."""

    FREE = 0
    PACED = 1
    SCRIPTED = 2


class Command(NamedTuple):
    name: str
    node: int

    def __str__(self) -> str:
        return f"{self.name} {self.node}"


def mask(nodes: Iterable[int]) -> int:
    return sum(1 << (node - 1) for node in nodes)


@dataclass(frozen=True)
class Configuration:
    """The bounds of a search. configurations.toml explains the fields."""

    commands: str
    members: Sequence[int] = (1, 2, 3)
    unsealed: Sequence[int] = (1, 2, 3)
    window: Sequence[int] = ()
    unsealer: bool = False
    fast: Sequence[int] = ()
    keys: bool = False
    witnesses: Sequence[str] = ()
    large: bool = False

    def scene(self) -> list[int]:
        nodes = map(mask, (self.members, self.unsealed, self.window))
        return [*nodes, int(self.unsealer), mask(self.fast), int(self.keys)]

    def allowed(self) -> list[int]:
        allowed = [0] * (len(COMMANDS) + 1)
        for word in self.commands.split():
            command, _, times = word.partition("*")
            name, _, nodes = command.partition("@")
            where = mask(map(int, nodes or "123"))
            allowed[COMMANDS.index(name.upper()) + 1] = 8 * int(times or 1) + where
        return allowed


def table(name: str) -> dict[str, Any]:
    return tomllib.loads((HERE / f"{name}.toml").read_text())


@dataclass(frozen=True)
class Result:
    states: int
    found: str | None
    """The property that fails, or the witness. Without one, the search was exhaustive."""
    output: str


class Verifier:
    """The model, compiled in a folder of its own with these flags of the C compiler."""

    def __init__(self, folder: Path, *flags: str) -> None:
        self.folder = folder
        self.settings: dict[str, str] = {}
        shutil.copytree(HERE / "model", folder)
        lines = [f"#define COMMANDS {len(COMMANDS) + 1}\n"]
        for names in (COMMANDS, GUARDS, GOALS):
            lines += [f"#define {name} {number}\n" for number, name in enumerate(names, 1)]
        (folder / "names.h").write_text("".join(lines))
        # -o2 keeps the variables that only C code reads.
        self.build("spin", "-o2", "-a", "seal.pml")
        fixed = ["-w", "-DNOREDUCE", "-DNOFAIR", f"-DMEMLIM={MEMORY_MB_MAX}"]
        self.build("gcc", *fixed, *flags, "-o", "pan", "pan.c")

    def build(self, *words: str) -> None:
        done = subprocess.run(words, cwd=self.folder, capture_output=True, text=True)
        if done.returncode != 0:
            raise Failure(f"{' '.join(words)}:\n{done.stdout}{done.stderr}")

    def pan(self, *options: str) -> str:
        words = ["./pan", "-n", "-w22", f"-m{DEPTH_MAX}", *options]
        done = subprocess.run(words, cwd=self.folder, env=self.settings, capture_output=True)
        return (done.stdout + done.stderr).decode()

    def search(
        self,
        configuration: Configuration,
        *options: str,
        goal: str | None = None,
        removed: Sequence[str] = (),
        mode: Mode = Mode.FREE,
        script: Sequence[Command] = (),
    ) -> Result:
        """Looks for the goal, or for any property that fails. Fails if it reaches a limit."""
        assert len(removed) <= 3 and len(script) < 127, "the model has no room for these"
        steps = [(COMMANDS.index(name.upper()) + 1, mask([node])) for name, node in script]
        settings: dict[str, list[int]] = {
            "MODE": [mode.value],
            "GOAL": [GOALS.index(goal) + 1] if goal else [],
            "REMOVED": [GUARDS.index(guard) + 1 for guard in removed],
            "ALLOWED": [] if mode == Mode.SCRIPTED else configuration.allowed(),
            "SCENE": configuration.scene(),
            "SCRIPT": [number for step in steps for number in step],
        }
        self.settings = {name: " ".join(map(str, numbers)) for name, numbers in settings.items()}
        return result_of(self.pan(*options))

    def trail(self) -> list[str]:
        """The steps to what the last search has found."""
        return re.findall(r"^(?:step|command) \d .*", self.pan("-S"), re.M)


def result_of(output: str) -> Result:
    states = re.search(r"(\S+) states, stored", output)
    if states is None or re.search("depth too small|MEMLIM|out of memory", output):
        raise Failure(f"the search has reached a limit:\n{output[-3000:]}")
    if violated := re.search(r"assertion violated +!\((\d+)\)", output):
        found = GOALS[int(violated[1]) - 1]
    elif "acceptance cycle (at" in output:
        found = "P5"
    elif "errors: 0" in output and "Search not completed" not in output:
        found = None
    else:
        raise Failure(f"the model is broken, or one of its arrays too small:\n{output[-3000:]}")
    return Result(int(float(states[1])), found, output)
