"""Writes the benchmark page and the README's headlines."""

import re
import textwrap
from collections.abc import Iterable, Sequence
from statistics import fmean, median

from .estimates import estimate, number
from .peers import PEERS
from .processes import BenchmarkError
from .results import FEATURES, FLOTILLA, MARKS, Cell, Results, Row
from .workloads import COUNTS, IDLE_PARTITIONS, LATENCY_RATE, OUTAGE_RATE, PERF_TEST_RECORDS, WORKERS, WORKLOADS

BEGIN, END = "<!-- headlines: written by scripts/bench -->", "<!-- end of headlines -->"
LINE_WIDTH = 128
# The README has their first figures. Another server wins the latency.
HEADLINES = ("produce", "latency", "queue", "killed")
# The chart has their first figures, and any figure in which another server wins.
CHARTED = {*HEADLINES, "perf-test", "producers-100", "producers-1000", "transactions", "read", "queue-1", "silent", "memory"}
COSTS = ("produce", "producers-100", "producers-1000", "transactions", "read", "queue", "queue-1")

# The heading, the workloads and the caption of each table.
SECTIONS = (
    (
        "Throughput",
        ("produce", "produce-1", "produce-small", "kafka-produce", "perf-test", "producers-100", "producers-1000")
        + ("transactions", "read", "kafka-read"),
        (
            "A batched producer has 1,000 records in flight per partition, or 4,000 with one partition. An unbatched one has its own "
            "connections and one record in flight. Transactions and `kafka-producer-perf-test` use Flotilla's Kafka listener, as do "
            f"the rows with a Kafka client. That tool sends {PERF_TEST_RECORDS:,} records with its defaults, from a new JVM in each "
            "slice. A catch-up read is served from the page cache, and deletes the records of a RabbitMQ queue."
        ),
    ),
    (
        "Latency",
        ("latency",),
        (
            f"One producer sends {LATENCY_RATE} records/s to one partition, without waiting for acknowledgements. The figures are the "
            "means of the slices' percentiles."
        ),
    ),
    (
        "Work queues",
        ("queue", "queue-1", "single", "single-http", "deep", "delivery"),
        (
            f"One queue has {WORKERS} workers, each with up to 40 jobs, and one batching producer. With single jobs, {WORKERS} producers "
            "each wait until their job is complete, and each worker has one job. Workers connect to the leader, but Flotilla's HTTP "
            "clients to all nodes. A job is complete when the server confirms the worker's acknowledgement or, in RabbitMQ, when that "
            f"is sent. Latency is measured at {LATENCY_RATE} jobs/s. Kafka's share groups are not measured."
        ),
    ),
    (
        "Failover and idle usage",
        ("silent", "killed", "memory"),
        (
            f"An outage is the longest gap between acknowledgements at {OUTAGE_RATE} records/s, with each server's default failure "
            "detection. SIGKILL closes the leader's sockets. A silent leader is suspended, which resembles a power or network failure. "
            "Clients start with the addresses of the other nodes, and those of Kafka and NATS retry after 1 s. Idle usage is one "
            f"sample of new servers, after a few records to each of {IDLE_PARTITIONS} partitions. Kafka's memory depends on its heap size."
        ),
    ),
)
CLIENTS = {
    "flotilla": "gRPC, idempotent, batches of up to 512 KiB with a linger of 5 ms",
    "kafka": "franz-go, idempotent, batches of up to 1 MB with a linger of 5 ms",
    "nats": "nats.go at the leader, fast batch publishing of up to 500 records",
    "rabbit": "amqp091-go at the leader. AMQP has no batches, so it pipelines 2,400 records",
}
READING = (
    "Each other server's figure is followed by **Flotilla's advantage**{interval}: above 1, Flotilla is better, and below 1 the "
    "other server is. **Bold** marks where the other server wins, ≈ a difference within the noise, and – a case that is not measured."
)


def page(results: Results, chart: str) -> str:
    run, rows = results.run, results.rows()
    blocks = [
        "# Benchmarks",
        "<!-- Written by scripts/bench. To change the text, edit benches/slices/page.py. -->",
        _wrap(
            f"{_conditions(results)} The figures compare servers under equal conditions, and do not predict the performance of "
            "dedicated machines. [`flotilla bench`](../operating/observing.md#load-testing) measures your own cluster."
        ),
        "## Comparison with other servers",
        f"![Flotilla's advantage over each server; the tables have the same figures]({chart})",
        _wrap(READING.format(interval=" and its 95 % confidence interval")),
    ]
    for heading, workloads, caption in SECTIONS:
        if shown := [row for name in workloads for row in rows if row.workload == name]:
            blocks += [f"### {heading}", _wrap(caption), _figures(results, shown, has_intervals=True), *_notes(shown)]
    # Some machines cannot count everything.
    counts = [count for count in COUNTS if any(results.pooled(name, FLOTILLA, count) for name in COSTS)]
    if costs := [[WORKLOADS[name].title, *_costs(results, name, counts)] for name in COSTS if any(results.samples(name))]:
        units = " / ".join(COUNTS[count] for count in counts)
        caption = _wrap(f"Each cell has {units}, for all three nodes together. The bytes include the file system's journal.")
        blocks += ["### Cost per record", caption, _table(["", *_titles(results)], costs)]
    for samples in results.samples(FEATURES):
        caption = "The load is `flotilla bench`, which uses the Rust client. Intervals are again 95 % confidence intervals."
        figures = ([title, str(estimate(values))] for title, values in samples[FLOTILLA].items())
        blocks += ["## Features", caption, _table(["", "Flotilla"], figures)]
    servers = [["Flotilla", run["version"], "Defaults: fsync on a majority", CLIENTS[FLOTILLA]]]
    for name in results.peers:
        servers.append([PEERS[name].title, run["versions"][name], PEERS[name].settings, CLIENTS[name.partition("-")[0]]])
    blocks += ["## Setup", _table(["Server", "Version", "Durability", "Batched client"], servers, "---")]
    blocks += ["\n".join(_wrap(item, "- ") for item in _setup(results))]
    blocks += ["## Method", "\n".join(_wrap(item, "- ") for item in _method(results))]
    return "\n\n".join(blocks) + "\n"


def charted(results: Results) -> list[Row]:
    rows = [row for _, workloads, _ in SECTIONS for name in workloads for row in results.rows() if row.workload == name]
    return [
        row
        for row in rows
        if (row.workload in CHARTED and row.figure == WORKLOADS[row.workload].figures[0])
        or any(cell.winner == "peer" for cell in row.cells.values())
    ]


def libraries_section(published: str) -> str:
    """The end of the page, whose figures come from `benches/speed libraries`."""
    return "".join(published.partition("\n## Client libraries\n")[1:])


def split_readme(readme: str) -> tuple[str, str]:
    """The text before and after the headlines."""
    before, begin, rest = readme.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise BenchmarkError(f"README.md needs the lines {BEGIN} and {END}")
    return before, after


def with_headlines(readme: str, results: Results) -> str:
    firsts = [(name, WORKLOADS[name].figures[0]) for name in HEADLINES]
    rows = [row for first in firsts for row in results.rows() if (row.workload, row.figure) == first]
    before, after = split_readme(readme)
    link = "[Benchmarks](docs/reference/benchmarks.md) has the confidence intervals, the settings and the method."
    text = _wrap(f"{_conditions(results)} {READING.format(interval='')} {link}")
    return before + "\n\n".join([BEGIN, text, _figures(results, rows, has_intervals=False), *_notes(rows), END]) + after


def _conditions(results: Results) -> str:
    cores = "share one CPU core and one disk, and the load generator has another core"
    if results.run["shared_cpus"]:
        cores = "share the CPUs and the disk of one machine with the load generator"
    return f"Each server has three nodes, which {cores}. Records are 1 KiB, and Flotilla always fsyncs before it acknowledges."


def _setup(results: Results) -> list[str]:
    run = results.run
    # The names of files are specific to a machine.
    command = re.sub(r" --(runs|page)[ =]\S+", "", " ".join(["scripts/bench", *run["arguments"]]))
    items = [
        f"**Machine:** {run['machine']}. An append of 4 KiB with fsync takes {number(run['fsync_us'])} µs.",
        f"**Run:** `{command}` on {run['date']}.",
        (
            "**Topics** have 12 partitions unless stated otherwise, and three replicas. A NATS stream or a RabbitMQ queue takes the "
            "place of a partition. Values are incompressible. All traffic is on loopback, without TLS."
        ),
        (
            "**Unbatched producers** of Flotilla and NATS are a minimal client in one event loop. Those of Kafka and RabbitMQ use the "
            "libraries above."
        ),
    ]
    if run["kafka"]:
        items.append(f"**Kafka** runs in KRaft mode on {run['kafka']}.")
    if missing := results.missing:
        items.append(f"**Failed or not run:** {', '.join(f'`{workload}` beside {beside}' for beside, workload in missing)}.")
    return items


def _method(results: Results) -> list[str]:
    run, ours = results.run, [samples[FLOTILLA] for samples in results.samples()]
    rounds = sorted(len(each["rate"]) for each in ours if "rate" in each) or [0]
    items = [
        (
            "Each other server starts once, beside a new Flotilla cluster. They then alternate in short slices, so that a change in the "
            f"host's speed affects both. A slice sends for {run['seconds']:g} s, or {run['latency_seconds']:g} s for latency, and ends "
            f"with the last acknowledgement. Rates and latencies have {rounds[0]} to {rounds[-1]} rounds, and outages at most five."
        ),
        (
            "An advantage is the geometric mean of the rounds' ratios, with Student's t interval. Flotilla's column covers all its slices, "
            "so it does not divide exactly into the advantages. The interval describes this run, and another machine can differ by more."
        ),
        (
            "After each slice, the load generator reads the records back. A missing or changed record fails the workload, as does a "
            "duplicate from an idempotent producer. The records of `kafka-producer-perf-test` are only counted."
        ),
        (
            f"Kafka first gets load on all cores until its JIT compilers are nearly idle, for at most {run['warm_up_seconds']:g} s. The page "
            "cache is written back between slices, which favors the servers without fsync."
        ),
    ]
    foreign = [value for each in ours for value in each.get("foreign", ())]
    if foreign and not run["shared_cpus"]:
        share = f"{100 * median(foreign):.0f} %"
        items.append(f"The waiting server and other work took a median of {share} of the nodes' core during Flotilla's slices.")
    return [*items, "[The harness](../../benches/README.md) can run each workload alone, and compare builds."]


def _titles(results: Results) -> list[str]:
    return ["Flotilla", *(PEERS[name].title for name in results.peers)]


def _figures(results: Results, rows: Sequence[Row], has_intervals: bool) -> str:
    names = [FLOTILLA, *results.peers]
    return _table(
        ["", *_titles(results)], ([row.title, *(_cell(row.cells.get(n), has_intervals) for n in names)] for row in rows)
    )


def _cell(cell: Cell | None, has_interval: bool) -> str:
    if not cell:
        return "–"
    text = number(cell.value) + cell.marks
    if cell.advantage:
        text += f" · {'' if cell.winner else '≈'}{number(cell.advantage.mean)}×"
        if has_interval and cell.advantage.interval:
            text += f" ({'–'.join(map(number, cell.advantage.interval))})"
    return f"**{text}**" if cell.winner == "peer" else text


def _notes(rows: Sequence[Row]) -> list[str]:
    used = "".join(cell.marks for row in rows for cell in row.cells.values())
    return [_wrap(" ".join(f"{mark} {text}" for mark, text in MARKS.items() if mark in used))] if used else []


def _costs(results: Results, workload: str, shown: Sequence[str]) -> Iterable[str]:
    """The counts are weighted by records, because a slice can have no write at all."""
    for name in (FLOTILLA, *results.peers):
        records, counts = results.pooled(workload, name, "records"), (results.pooled(workload, name, each) for each in shown)
        means = (fmean(values, records) if len(values) == len(records) else None for values in counts)
        yield " / ".join("–" if mean is None else number(round(mean, 4)) for mean in means) if records else "–"


def _table(header: Sequence[str], rows: Iterable[Sequence[str]], alignment: str = "---:") -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (header, ["---", *[alignment] * (len(header) - 1)], *rows))


def _wrap(text: str, bullet: str = "") -> str:
    indent = " " * len(bullet)
    return textwrap.fill(bullet + text, LINE_WIDTH, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
