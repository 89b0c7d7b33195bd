"""Draws the throughput of the compared servers as an SVG bar chart."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from html import escape

# Returns the median of a server's figure in a workload and its noise marker, or None if the run does not have it.
Median = Callable[[str, str, str], tuple[float, str] | None]

# The workload and the title of each panel.
PANELS = {
    "a1": "Batched produce, 1 KiB, 1 partition",
    "a12": "Batched produce, 1 KiB, 12 partitions",
    "s12": "Batched produce, 100 bytes, 12 partitions",
    "d12": "Catch-up read, 1 KiB, 12 partitions",
}
COLUMNS = 2
# Sizes in pixels.
MARGIN, HEADER, FOOTER, PANEL_WIDTH, TITLE_HEIGHT, ROW_HEIGHT = 16, 40, 36, 450, 42, 20
LABEL_WIDTH, BAR_WIDTH, BAR_HEIGHT = 190, 185, 14


@dataclass(frozen=True)
class Series:
    """A server, and the color of its bars."""

    server: str
    label: str
    color: str


FLOTILLA, SYNCED, UNSYNCED = "#0b62c4", "#5f6b78", "#b6bfc9"
LEGEND = {FLOTILLA: "Flotilla (fsync)", SYNCED: "Peer with fsync", UNSYNCED: "Peer without fsync"}
SERIES = (
    Series("flotilla", "Flotilla", FLOTILLA),
    Series("flotilla-kafka", "Flotilla, Kafka client", FLOTILLA),
    Series("kafka-fsync", "Kafka, fsync per append", SYNCED),
    Series("nats-always", "NATS, sync always", SYNCED),
    Series("rabbit", "RabbitMQ quorum queue", SYNCED),
    Series("kafka-default", "Kafka, default", UNSYNCED),
    Series("nats-default", "NATS, default", UNSYNCED),
)
DESCRIPTION = "Median records per second"
NOISE_NOTE = "† Includes runs with JIT compilation, a slow disk or other CPU load, so it may understate the rate."


def _text(x: float, y: float, text: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{attributes}>{escape(text)}</text>'


def _rectangle(x: float, y: float, width: float, color: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.1f}" height="{BAR_HEIGHT}" fill="{color}"/>'


def _panel(x: int, y: int, title: str, rates: dict[Series, tuple[float, str]]) -> Iterator[str]:
    """Each panel has a linear scale of its own that starts at zero."""
    yield _text(x, y + TITLE_HEIGHT - 12, title, ' font-weight="bold"')
    scale = BAR_WIDTH / max(1, *(rate for rate, _ in rates.values()))
    for row, (series, (rate, marker)) in enumerate(rates.items()):
        top = y + TITLE_HEIGHT + row * ROW_HEIGHT
        baseline = top + BAR_HEIGHT - 3
        yield _text(x + LABEL_WIDTH - 8, baseline, series.label, ' text-anchor="end"')
        yield _rectangle(x + LABEL_WIDTH, top, rate * scale, series.color)
        yield _text(x + LABEL_WIDTH + rate * scale + 6, baseline, f"{rate:,.0f}{marker}")


def draw(median: Median) -> str | None:
    """Returns the image, or None if the run has none of its workloads."""
    panels = {
        title: rates
        for work, title in PANELS.items()
        if (rates := {series: found for series in SERIES if (found := median(series.server, work, "msg_per_s"))})
    }
    if not panels:
        return None
    panel_height = TITLE_HEIGHT + ROW_HEIGHT * max(map(len, panels.values()))
    width = 2 * MARGIN + COLUMNS * PANEL_WIDTH
    height = HEADER + FOOTER + panel_height * ((len(panels) + COLUMNS - 1) // COLUMNS)
    size = f'width="{width}" height="{height}"'
    style = 'font-family="sans-serif" font-size="13" fill="#1c2530"'
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {width} {height}" role="img" {style}>',
        f"<title>{DESCRIPTION}</title>",
        f'<rect {size} fill="#ffffff"/>',
        _text(MARGIN, MARGIN + 12, DESCRIPTION, ' font-size="15" font-weight="bold"'),
    ]
    for place, (color, label) in enumerate(LEGEND.items()):
        x = MARGIN + PANEL_WIDTH + place * 148
        lines += [_rectangle(x, MARGIN, BAR_HEIGHT, color), _text(x + BAR_HEIGHT + 6, MARGIN + 12, label)]
    for place, (title, rates) in enumerate(panels.items()):
        row, column = divmod(place, COLUMNS)
        lines += _panel(MARGIN + column * PANEL_WIDTH, HEADER + row * panel_height, title, rates)
    if any(marker for rates in panels.values() for _, marker in rates.values()):
        lines.append(_text(MARGIN, height - 10, NOISE_NOTE, ' font-size="12"'))
    return "\n".join([*lines, "</svg>", ""])
