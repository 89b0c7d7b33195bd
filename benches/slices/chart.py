"""Draws Flotilla's advantage over each other server as an SVG chart with a logarithmic axis."""

import math
from collections.abc import Sequence
from html import escape

from .peers import PEERS
from .results import Row

# Sizes in pixels.
MARGIN, HEADER, FOOTER, LABEL_WIDTH, PLOT_WIDTH, LINE_HEIGHT, ROW_PADDING, LEGEND_WIDTH = 16, 84, 40, 360, 560, 9, 14, 140
# The Okabe-Ito palette, which remains distinct with color blindness.
COLORS = dict(zip(PEERS, ("#0072b2", "#56b4e9", "#d55e00", "#e69f00", "#009e73"), strict=True))
GRID, INK = "#dde2e7", "#1c2530"
TITLE = "Flotilla's advantage over each server, with 95 % confidence intervals"


def draw(rows: Sequence[Row]) -> str:
    points = [{name: cell.advantage for name in PEERS if (cell := row.cells.get(name)) and cell.advantage} for row in rows]
    means = [math.log2(advantage.mean) for each in points for advantage in each.values()]
    lowest, highest = math.floor(min([-2, *means]) - 0.1), math.ceil(max([2, *means]) + 0.1)

    def x_of(ratio: float) -> float:
        share = (math.log2(ratio) - lowest) / (highest - lowest)
        return MARGIN + LABEL_WIDTH + PLOT_WIDTH * min(max(share, 0), 1)

    width, y, shapes = 3 * MARGIN + LABEL_WIDTH + PLOT_WIDTH, HEADER, []
    for row, advantages in zip(rows, points):
        height = ROW_PADDING + LINE_HEIGHT * len(advantages)
        shapes += [_line(MARGIN, y, width - MARGIN, y), _text(MARGIN, y + height / 2 + 4, row.title.replace("`", ""))]
        for place, (name, advantage) in enumerate(advantages.items()):
            middle = y + ROW_PADDING / 2 + LINE_HEIGHT * (place + 0.5)
            low, high = advantage.interval or (advantage.mean, advantage.mean)
            shapes += [_line(x_of(low), middle, x_of(high), middle, COLORS[name], 2), _dot(x_of(advantage.mean), middle, name)]
        y += height
    axis = [
        _text(x_of(1) - 8, HEADER - 8, "← the other server is better", "end"),
        _text(x_of(1) + 8, HEADER - 8, "Flotilla is better →"),
    ]
    for power in range(lowest, highest + 1):
        x, label = x_of(2.0**power), f"{2**power}×" if power >= 0 else f"1/{2**-power}"
        axis += [_line(x, HEADER, x, y, GRID if power else INK), _text(x, y + 18, label, "middle")]
    for place, name in enumerate(name for name in PEERS if any(name in each for each in points)):
        x = MARGIN + 4 + place * LEGEND_WIDTH
        axis += [_dot(x, MARGIN + 32, name), _text(x + 10, MARGIN + 36, PEERS[name].title)]
    size, style = f'width="{width}" height="{y + FOOTER}"', f'font-family="sans-serif" font-size="13" fill="{INK}"'
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {width} {y + FOOTER}" role="img" {style}>',
        f"<title>{escape(TITLE)}</title>",
        f'<rect {size} fill="#ffffff"/>',
        f'<g font-size="15" font-weight="bold">{_text(MARGIN, MARGIN + 12, TITLE)}</g>',
    ]
    return "\n".join([*head, *axis, *shapes, "</svg>", ""])


def _text(x: float, y: float, text: str, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{escape(text)}</text>'


def _line(x: float, y: float, to_x: float, to_y: float, color: str = GRID, width: int = 1) -> str:
    return f'<path d="M{x:.1f} {y:.1f}L{to_x:.1f} {to_y:.1f}" stroke="{color}" stroke-width="{width}"/>'


def _dot(x: float, y: float, peer: str) -> str:
    return f'<circle cx="{x:.1f}" cy="{y:.1f}" r="4" fill="{COLORS[peer]}"/>'
