"""Has Spin find sequences of commands, and say what the nodes show after each command."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from spin import Command, Configuration, Failure, Mode, Verifier, table

View = dict[str, int]
"""What one node shows. `observe` in model/scene.pml has the names."""


@dataclass(frozen=True)
class Recipe(Configuration):
    """How Spin finds a trace. traces.toml explains the fields."""

    goal: str = "end_of_walk"
    without: Sequence[str] = ()
    seed: int = 0


RECIPES = {name: Recipe(**it) for name, it in table("traces").items()}


@dataclass(frozen=True)
class Step:
    command: Command | None
    """`None` for the start."""
    is_refused: bool
    nodes: dict[int, View]


class Tracer:
    def __init__(self, folder: Path) -> None:
        self.broad = Verifier(folder / "broad", "-DSAFETY", "-DBFS")
        self.random = Verifier(folder / "random", "-DSAFETY", "-DPRINTF", "-DT_RAND", "-DP_RAND")

    def commands(self, recipe: Recipe) -> list[Command]:
        verifier, options = (
            (self.random, [f"-RS{recipe.seed}"]) if recipe.seed else (self.broad, [])
        )
        result = verifier.search(
            recipe, *options, goal=recipe.goal, removed=recipe.without, mode=Mode.PACED
        )
        if result.found != recipe.goal:
            raise Failure(f"there is no trail for {recipe}")
        steps = [line.split() for line in verifier.trail() if line.startswith("command")]
        return [Command(name.lower(), int(node)) for _, node, name in steps]

    def steps(self, recipe: Recipe, removed: Sequence[str] = ()) -> list[Step]:
        """Runs its commands with every order of the nodes' own steps. All orders must agree."""
        script = self.commands(recipe)
        # -A: a model without a guard must go on after a property has failed.
        result = self.random.search(
            recipe, "-A", removed=removed, mode=Mode.SCRIPTED, script=script
        )
        steps = []
        for position, command in enumerate([None, *script]):
            outcomes = set(re.findall(rf"^observed {position} (.*)", result.output, re.M))
            if len(outcomes) != 1:
                raise Failure(f"{script[:position]} has {len(outcomes)} outcomes: {outcomes}")
            refused, *nodes = outcomes.pop().split(" | ")
            steps.append(Step(command, refused == "1", dict(enumerate(map(view_of, nodes), 1))))
        return steps


def view_of(text: str) -> View:
    return {name: int(value) for name, value in re.findall(r"(\w+)=(\d+)", text)}
