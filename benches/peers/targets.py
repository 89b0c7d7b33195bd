"""The performance targets of the comparison, as ratios between the figures of one run."""

from collections.abc import Callable
from dataclasses import dataclass

# A server and a workload.
Run = tuple[str, str]
# Returns the median of a figure and its noise marker, or None if the run does not have it.
Median = Callable[[str, str, str], tuple[float, str] | None]

SYNCING_PEERS = ("kafka-fsync", "nats-always", "rabbit")
PARTITIONS = {"1": "1 partition", "12": "12 partitions"}
PRODUCERS = {
    "j100": "100 producers, 1 partition",
    "j1000": "1,000 producers, 1 partition",
    "k100": "100 producers, 12 partitions",
    "k1000": "1,000 producers, 12 partitions",
}
QUEUE_WORKS = ("h1", "h50", "i")
# Figures that may be at most 10 % worse than in the previous release.
UNCHANGED = (
    ("a1", "Produce, 1 partition", "msg_per_s"),
    ("a12", "Produce, 12 partitions", "msg_per_s"),
    *((work, title, "msg_per_s") for work, title in PRODUCERS.items()),
    ("d1", "Catch-up read, 1 partition", "msg_per_s"),
    ("d12", "Catch-up read, 12 partitions", "msg_per_s"),
    ("c", "Latency with one record in flight, p50", "p50_ms"),
    ("b", "Latency at 1,000 records/s, p50", "p50_ms"),
    ("e", "End-to-end latency, p50", "p50_ms"),
    ("h1", "Work queue, 1 worker", "msg_per_s"),
    ("h50", "Work queue, 50 workers", "msg_per_s"),
    ("i", "Work queue latency, p50", "p50_ms"),
    ("i", "Work queue latency, p99", "p99_ms"),
    ("f", "Gap after a leader failure", "longest_ack_gap_ms"),
    ("g", "Idle CPU", "cpu_pct"),
    ("g", "Idle memory", "rss_mb"),
)


@dataclass(frozen=True)
class Target:
    """A bound on the ratio between a figure of `run` and the best of `baselines`."""

    title: str
    baseline_title: str
    run: Run
    baselines: list[Run]
    bound: float
    figure: str = "msg_per_s"

    def row(self, median: Median) -> str | None:
        """Returns the table row, unless a figure is missing. A missing peer may be the best."""
        found = [median(server, work, self.figure) for server, work in (self.run, *self.baselines)]
        figures = [figure for figure in found if figure is not None]
        if len(figures) < len(found):
            return None
        ours, *theirs = (value for value, _ in figures)
        is_rate = self.figure == "msg_per_s"
        relation, baseline = ("≥", max(theirs)) if is_rate else ("<", min(theirs))
        if not baseline:
            return f"| {self.title} | {self.baseline_title} | – | {relation} {self.bound:g}, unknown: the baseline is 0 |"
        ratio = ours / baseline
        is_met = ratio >= self.bound if is_rate else ratio < self.bound
        marker = max(marker for _, marker in figures)
        verdict = "" if is_met else ", missed"
        # A missed bound must not be displayed as the ratio.
        shown = f"{ratio:.3f}" if not is_met and round(ratio, 2) == self.bound else f"{ratio:.2f}"
        return f"| {self.title} | {self.baseline_title} | {shown}{marker} | {relation} {self.bound:g}{verdict} |"


def _against(title: str, run: Run, baseline_title: str, servers: tuple[str, ...], bound: float) -> Target:
    return Target(title, baseline_title, run, [(server, run[1]) for server in servers], bound)


def _targets() -> list[Target]:
    targets = []
    for work, title in PRODUCERS.items():
        targets.append(_against(title, ("flotilla", work), "the best peer that syncs", SYNCING_PEERS, 1.5))
    for many, few in (("j1000", "j100"), ("k1000", "k100")):
        targets.append(Target(PRODUCERS[many], "100 producers", ("flotilla", many), [("flotilla", few)], 0.8))
    for letter, server, title, baseline_title, baseline, bound in (
        ("s", "flotilla", "Records of 100 bytes", "Kafka without fsync", "kafka-default", 2),
        ("d", "flotilla", "Catch-up read", "Kafka", "kafka-default", 1),
        ("d", "flotilla-rust", "Catch-up read, Rust client", "Kafka", "kafka-default", 1),
        ("a", "flotilla-send", "Produce with Send", "the Rust client", "flotilla-rust", 0.5),
        ("a", "flotilla-kafka", "Produce, Kafka client", "Kafka without fsync", "kafka-default", 2),
        ("a", "flotilla-kafka", "Produce, Kafka client", "Flotilla's gRPC API", "flotilla", 0.85),
        ("d", "flotilla-kafka", "Catch-up read, Kafka client", "Kafka", "kafka-default", 1),
    ):
        for count, partitions in PARTITIONS.items():
            targets.append(_against(f"{title}, {partitions}", (server, letter + count), baseline_title, (baseline,), bound))
    for name in ("p50", "p99"):
        targets.append(
            Target(f"Work queue latency, {name}", "RabbitMQ", ("flotilla-rust", "i"), [("rabbit", "i")], 1, f"{name}_ms")
        )
    for work, title, figure in UNCHANGED:
        bound = 0.9 if figure == "msg_per_s" else 1.1
        baselines = [("flotilla-previous", work)]
        server = "flotilla-rust" if work in QUEUE_WORKS else "flotilla"
        targets.append(Target(title, "the previous release", (server, work), baselines, bound, figure))
    return targets


def section(median: Median) -> list[str]:
    """Returns the lines of the page's section, or none if the run has the figures of no target."""
    rows = [row for target in _targets() if (row := target.row(median))]
    if not rows:
        return []
    header = ["| Workload | Relative to | Ratio | Target |", "| --- | --- | ---: | --- |"]
    return ["", "### Targets", "", "Ratios of the medians in this run.", "", *header, *rows]
