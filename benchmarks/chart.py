"""Draws speed ratios as an SVG chart with a logarithmic axis."""

from collections.abc import Iterator, Sequence
from html import escape
from math import ceil, floor, log2
from typing import NamedTuple

from report import ratio

WIDTH, LEFT, RIGHT, TOP, ROW, BOTTOM = 780, 280, 705, 52, 40, 46
COLORS = "#0072b2", "#d55e00"
GREY = "#57606a"


class Spread(NamedTuple):
    """The ratios of several workloads."""

    mean: float
    lowest: float
    highest: float


Row = tuple[str, str, Sequence[Spread | None]]
"""The work, the peer, and a spread for each series."""


def _text(x: float, y: float, text: str, anchor: str = "start", color: str = "#1f2328", size: int = 13) -> str:
    return f'<text x="{x:.0f}" y="{y}" text-anchor="{anchor}" fill="{color}" font-size="{size}">{escape(text)}</text>'


def _line(x1: float, y1: float, x2: float, y2: float, color: str, width: int = 1) -> str:
    return f'<path d="M{x1:.0f} {y1}L{x2:.0f} {y2}" stroke="{color}" stroke-width="{width}"/>'


def _dot(x: float, y: float, color: str) -> str:
    return f'<circle cx="{x:.0f}" cy="{y}" r="5" fill="{color}"/>'


def _shapes(rows: Sequence[Row], series: Sequence[str]) -> Iterator[str]:
    values = [value for *_, spreads in rows for spread in spreads if spread for value in spread]
    first, last = floor(log2(min([0.5, *values]))), ceil(log2(max([2.0, *values])))
    end = TOP + ROW * len(rows)

    def x(value: float) -> float:
        return LEFT + (RIGHT - LEFT) * (log2(value) - first) / (last - first)

    for number, (name, color) in enumerate(zip(series, COLORS, strict=True)):
        yield _dot(18 + 100 * number, 22, color)
        yield _text(28 + 100 * number, 26, name)
    yield _text(x(1) - 8, TOP - 8, "← slower", "end", GREY)
    yield _text(x(1) + 8, TOP - 8, "faster →", "start", GREY)
    yield _text(WIDTH - 12, TOP - 8, "mean", "end", GREY)
    yield _text((LEFT + RIGHT) / 2, end + 36, "Speed relative to the peer: geometric mean and range", "middle", GREY)
    for power in range(first, last + 1):
        yield _line(x(2**power), TOP, x(2**power), end, "#d8dee4" if power else GREY)
        yield _text(x(2**power), end + 16, f"1/{2**-power}" if power < 0 else str(2**power), "middle", GREY, 12)
    for number, (title, peer, spreads) in enumerate(rows):
        top = TOP + ROW * number
        yield _line(12, top, WIDTH - 12, top, "#eaeef2")
        yield _text(12, top + 18, title)
        yield _text(12, top + 33, f"beside {peer}", color=GREY, size=11)
        for y, spread, color in zip((top + 12, top + 28), spreads, COLORS, strict=True):
            if spread:
                yield _line(x(spread.lowest), y, x(spread.highest), y, color, 2)
                yield _dot(x(spread.mean), y, color)
                yield _text(WIDTH - 12, y + 4, ratio(spread.mean), "end", color)


def draw(rows: Sequence[Row], series: Sequence[str]) -> str:
    size = f'width="{WIDTH}" height="{TOP + ROW * len(rows) + BOTTOM}"'
    box = f'viewBox="0 0 {WIDTH} {TOP + ROW * len(rows) + BOTTOM}"'
    start = f'<svg xmlns="http://www.w3.org/2000/svg" {size} {box} font-family="sans-serif">'
    return "\n".join([start, f'<rect {size} fill="white"/>', *_shapes(rows, series), "</svg>\n"])
