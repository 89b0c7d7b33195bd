"""Compares Flotilla with Kafka, NATS JetStream and RabbitMQ on this machine, in about 55 minutes.

A full run writes docs/reference/benchmarks.md, its chart and the README's headlines. Any other run writes its page to
$PEERS_WORK (default: ~/.cache/peers), where the servers are installed too. It needs 20 GB of free disk space, and an
otherwise idle machine. benches/README.md describes the method.
"""

import argparse
import hashlib
import json
import os
import platform
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from . import chart, page
from .cluster import Build
from .features import features
from .method import Options, add_sizes, cell, count
from .peers import KAFKA_HEAP, PEERS, Kafka, by_cluster
from .processes import BINARIES, FAILURES, ROOT, STORAGE, WORK, BenchmarkError, output_of, run_program, say
from .results import FEATURES, FLOTILLA, Results
from .session import Session
from .usage import filesystem
from .workloads import WORKLOADS

PAGE, README = ROOT / "docs/reference/benchmarks.md", ROOT / "README.md"
# An estimate for starting a cluster of each server, without Kafka's warm-up.
START_SECONDS = 45


class Schedule:
    """Divides the remaining time among the remaining workloads, so that a slower machine measures fewer rounds."""

    def __init__(self, results: Results, seconds: float, options: Options) -> None:
        def weights(tasks: Sequence[Sequence[str]]) -> dict[tuple[str, str], float]:
            return {(beside, name): _weight(beside, name) for beside, name in tasks if name != FEATURES}

        self.weights, self.options = weights(results.missing), options
        # A resumed run has the share of the time that is missing, and its starts.
        everything = weights(results.run["tasks"])
        share = sum(self.weights.values()) / (sum(everything.values()) or 1)
        starts = self._starts(self.weights)
        self.end = time.monotonic() + starts + share * (seconds - self._starts(everything))

    def deadline(self, beside: str, workload: str) -> float:
        now, weight = time.monotonic(), self.weights.pop((beside, workload))
        later = {task: each for task, each in self.weights.items() if task[0] != beside}
        return now + (self.end - now - self._starts(later)) * weight / (weight + sum(self.weights.values()))

    def _starts(self, tasks: dict[tuple[str, str], float]) -> float:
        clusters = {PEERS[beside.split(",")[0]].start for beside, _ in tasks}
        return START_SECONDS * len(clusters) + (self.options.warm_up_seconds if Kafka in clusters else 0)


def _weight(beside: str, name: str) -> float:
    return WORKLOADS[name].weight * (1 + len(set(beside.split(",")) & set(WORKLOADS[name].peers)))


def create_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser("scripts/bench", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--resume", action="store_true", help="continue a run with its options, and repeat its failed workloads")
    add("--page-only", action="store_true", help="write the page of a run again")
    add("--runs", type=Path, metavar="FILE", help="the results as JSON lines (default: a new file, or the latest one)")
    add("--page", type=Path, metavar="FILE", help="write the page here, and leave the README unchanged")
    add("--minutes", type=count, default=55, metavar="N", help="time to divide among the workloads (default: 55)")
    add("--servers", metavar="NAME,...", help=", ".join(PEERS))
    add("--works", metavar="NAME,...", help=", ".join([*WORKLOADS, FEATURES]))
    add("--kafka", action="store_true", help="only batched produce and reads against Kafka, over gRPC and with a Kafka client")
    add_sizes(parser)
    return parser


def plan(parser: argparse.ArgumentParser, given: argparse.Namespace) -> list[tuple[str, str]]:
    """The peers of a cluster, and a workload, in the order in which they run."""
    servers = given.servers.split(",") if given.servers else ["kafka-fsync", "kafka-default"] if given.kafka else list(PEERS)
    works = [*WORKLOADS, FEATURES] if not given.kafka else ["produce", "produce-1", "read", "kafka-produce", "kafka-read"]
    if given.works:
        works = given.works.split(",")
    if unknown := set(servers) - {FLOTILLA, *PEERS} | set(works) - {*WORKLOADS, FEATURES}:
        parser.error(f"unknown server or workload {min(unknown)}; to compare builds, use benches/speed")
    tasks = [(FLOTILLA, FEATURES)] if FEATURES in works and (given.works or not given.servers) else []
    for group in by_cluster([name for name in PEERS if name in servers]):
        tasks += [(",".join(group), name) for name, each in WORKLOADS.items() if name in works and set(group) & set(each.peers)]
    if not tasks:
        parser.error("none of these workloads runs on these servers; benches/speed --peers none measures Flotilla alone")
    return tasks


def describe(arguments: Sequence[str], options: Options, tasks: Sequence[tuple[str, str]]) -> dict[str, Any]:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    cpu = f"{model[1] if model else platform.machine()}, {os.cpu_count()} cores"
    has_kafka = any(beside.startswith("kafka") for beside, _ in tasks)
    return {
        "arguments": arguments,
        "tasks": tasks,
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "machine": f"{cpu}, {memory_gib:.0f} GiB, Linux {platform.release().partition('-')[0]}, {filesystem(STORAGE['disk'])}",
        "fsync_us": _fsync_us(),
        "version": output_of([BINARIES / "flotilla-server", "--version"]).strip().removeprefix("flotilla-server "),
        "binary": _binary_hash(),
        "versions": {name: peer.version for name, peer in PEERS.items()},
        "kafka": f"{output_of(['java', '--version']).splitlines()[0]}, with `{KAFKA_HEAP}`" if has_kafka else None,
        "shared_cpus": options.shared_cpus or len(os.sched_getaffinity(0)) == 1,
        **{name: getattr(options, name) for name in ("seconds", "latency_seconds", "warm_up_seconds")},
    }


def _binary_hash() -> str:
    with (BINARIES / "flotilla-server").open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _fsync_us() -> float:
    times = []
    with tempfile.TemporaryFile(buffering=0, dir=STORAGE["disk"]) as file:
        for _ in range(200):
            start = time.perf_counter()
            file.write(bytes(4096))
            os.fdatasync(file)
            times.append(time.perf_counter() - start)
    return statistics.median(times) * 1e6


def measure(results: Results, options: Options, seconds: float) -> None:
    """A failure ends its cluster's session. The remaining workloads continue in a new one."""
    schedule, pending = Schedule(results, seconds, options), results.missing
    while pending:
        beside, name = pending[0]
        try:
            if name == FEATURES:
                say(FEATURES)
                results.add(*pending[0], samples={FLOTILLA: {title: values for title, _, values in features(options)}})
                pending.pop(0)
                continue
            say(f"starting {beside}")
            with options.run("disk") as run:
                session = Session(run, options, beside.split(","))
                for name in (names := [each for cluster, each in pending if cluster == beside]):
                    if (workload := WORKLOADS[name]).needs_warm_up:
                        session.warm_up([WORKLOADS[each] for each in names])
                    samples = session.measure(workload, schedule.deadline(beside, name))
                    results.add(*pending.pop(0), samples=samples)
                    say(f"{name}: " + ", ".join(f"{each} {cell([samples[each][workload.figures[0]]])}" for each in samples))
        except FAILURES as error:
            say(f"{name} beside {beside} failed: {error}")
            # Without a session, the cluster's other workloads would fail in the same way.
            has_started = (beside, name) not in schedule.weights
            for task in [task for task in pending if task == (beside, name) or (task[0] == beside and not has_started)]:
                results.add(*task, error=str(error))
                pending.remove(task)
                schedule.weights.pop(task, None)


def main() -> None:
    parser, arguments = create_parser(), sys.argv[1:]
    given = parser.parse_args(arguments)
    results, path, page_only, page_path = None, given.runs, given.page_only, given.page
    if given.resume or page_only:
        if not (path := path or max(WORK.glob("runs-*.jsonl"), default=None)):
            raise BenchmarkError(f"{WORK} has no earlier run")
        results = Results(path)
        given = parser.parse_args(results.run["arguments"])
    options, tasks = (
        Options([Build(FLOTILLA, BINARIES.resolve())], quick=given.quick).with_sizes(vars(given)),
        plan(parser, given),
    )
    other = "quick" if given.quick else "kafka" if given.kafka else "partial" if given.servers or given.works else None
    is_published = not (page_path or given.page or other)
    page_path = page_path or given.page or (WORK / f"{other}.md" if other else PAGE)
    if is_published:
        page.split_readme(README.read_text())
    if not results:
        STORAGE["disk"].mkdir(parents=True, exist_ok=True)
        description = describe(arguments, options, tasks)
        if is_published and "unoptimized" in description["version"]:
            raise BenchmarkError("an unoptimized build is only suitable for --quick or --page")
        path = path or WORK / time.strftime("runs-%Y%m%dT%H%M%SZ.jsonl", time.gmtime())
        path.write_text(json.dumps(description) + "\n")
        results = Results(path)
    say(f"results: {path}")
    if not page_only:
        if results.run["binary"] != _binary_hash():
            raise BenchmarkError(f"{path} has the results of another build")
        measure(results, options, 60 * given.minutes)
    page_path.with_suffix(".svg").write_text(chart.draw(page.charted(results)))
    libraries = page.libraries_section(PAGE.read_text()) if is_published else ""
    page_path.write_text(page.page(results, page_path.with_suffix(".svg").name) + libraries)
    if is_published:
        README.write_text(page.with_headlines(README.read_text(), results))
    say(f"written: {page_path}")
    if results.missing:
        raise BenchmarkError(f"{len(results.missing)} workloads have no results; --resume repeats them")


if __name__ == "__main__":
    run_program("scripts/bench", main)
