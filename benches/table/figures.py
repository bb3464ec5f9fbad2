"""The figures of the table, their growth, and their Markdown."""

import enum
import sys
from dataclasses import dataclass, field

SCALE = 10
# Growth within this factor of the work's can be noise, or an input that has outgrown a cache.
GROWTH_TOLERANCE = 1.5
HEAD = (
    "| feature | interface | input | Strongroom | growth | beside | its figures | ratio |\n"
    "|---|---|---|---|---|---|---|---|"
)


class Work(enum.IntEnum):
    """The factor by which a row's cost may grow with a ten times larger input."""

    SAME = 1
    LINEAR = SCALE


@dataclass(frozen=True)
class Beside:
    """The figure of a peer or a floor, in the unit of its row."""

    name: str
    value: float


@dataclass(frozen=True)
class Figure:
    size: int
    value: float
    beside: Beside


@dataclass(frozen=True)
class Row:
    feature: str
    interface: str
    # What the size of the input counts, such as "keys".
    noun: str
    unit: str
    work: Work

    def cost(self, value: float) -> float:
        return 1 / value if self.unit.endswith("/s") else value

    def markdown(self, small: Figure, large: Figure) -> str:
        assert large.size == SCALE * small.size, (self, small, large)
        growth = self.cost(large.value) / self.cost(small.value)
        growth_cell = f"{number(growth, 2)} of {self.work.value}"
        if growth > GROWTH_TOLERANCE * self.work:
            growth_cell = f"**{growth_cell}, too much**"
        ratios = [self.cost(side.beside.value) / self.cost(side.value) for side in (small, large)]
        cells = [
            self.feature,
            self.interface,
            f"{small.size:,}; {large.size:,} {self.noun}",
            f"{number(small.value)}; {number(large.value)} {self.unit}",
            growth_cell,
            large.beside.name,
            f"{number(small.beside.value)}; {number(large.beside.value)}",
            "; ".join(number(ratio, 2) for ratio in ratios),
        ]
        return f"| {' | '.join(cells)} |"


def number(value: float, digits: int = 3) -> str:
    """Rounds to significant digits, and writes no exponent."""
    mantissa, exponent = f"{value:.{digits - 1}e}".split("e")
    decimals = max(0, digits - 1 - int(exponent))
    return f"{float(f'{mantissa}e{exponent}'):,.{decimals}f}"


@dataclass
class Section:
    """The rows of one part. Each row gets a figure for the small input, then one for the large."""

    rows: dict[Row, list[Figure]] = field(default_factory=dict)

    def at(self, size: int, noun: str) -> "Recorder":
        return Recorder(self, size, noun)

    def markdown(self, title: str) -> str:
        """Leaves out the rows whose large input a failed part has not reached."""
        lines = [row.markdown(*figures) for row, figures in self.rows.items() if figures[1:]]
        return "\n".join([f"| **{title}** | | | | | | | |", *lines])


@dataclass(frozen=True)
class Recorder:
    """Adds the figures of one input to a section."""

    section: Section
    size: int
    noun: str

    def add(
        self, feature: str, interface: str, value: float, unit: str, work: Work, beside: Beside
    ) -> None:
        assert value > 0 and beside.value > 0, (feature, value, beside)
        row = Row(feature, interface, self.noun, unit, work)
        self.section.rows.setdefault(row, []).append(Figure(self.size, value, beside))
        print(
            f"{feature}, {interface}, {self.size:,} {self.noun}: {number(value)} {unit}"
            f" ({beside.name}: {number(beside.value)})",
            file=sys.stderr,
        )

    def time(self, feature: str, interface: str, ms: float, work: Work, beside: Beside) -> None:
        self.add(feature, interface, ms, "ms", work, beside)
