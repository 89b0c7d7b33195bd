"""Three real nodes with 30,000 partitions survive a kill and a rolling restart, while a producer gets no error.

Usage: partitions.py PROGRAMS [PARTITIONS]

It needs `benches` in PYTHONPATH, and about 10 GiB of memory. It prints the time of each step and the memory of the nodes.
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from signal import SIGINT

from slices.cluster import NODES, Build, Cluster, Conditions
from slices.processes import BenchmarkError, Run, cpu_seconds, placed, wait_until, without_settings

TOPIC_PARTITIONS = 1000
RECORDS_PER_SECOND = 50


@contextmanager
def step(cluster: Cluster, name: str) -> Iterator[None]:
    start = time.monotonic()
    yield
    memory = ", ".join(str(resident_mib(pid)) for pid in cluster.pids)
    print(f"{name}: {time.monotonic() - start:.1f} s; MiB per node: {memory}", flush=True)


def resident_mib(pid: int) -> int:
    """0 for a node that is stopped."""
    status = Path(f"/proc/{pid}/status")
    lines = status.read_text().splitlines() if status.exists() else []
    return sum(int(line.split()[1]) for line in lines if line.startswith("VmRSS:")) >> 10


def poll(condition: Callable[[], bool], what: str) -> None:
    """Scrapes and health checks must not be the main load."""

    def check_slowly() -> bool:
        time.sleep(0.5)
        return condition()

    wait_until(check_slowly, what)


def leaders(cluster: Cluster, n: int) -> float:
    return cluster.metric("flotilla_leaders", nodes=[n])


def is_healthy(cluster: Cluster) -> bool:
    command = placed(cluster.command("cluster", "health"), "anywhere")
    return subprocess.run(command, env=without_settings(), capture_output=True, check=False).returncode == 0


def survive(cluster: Cluster, partitions: int) -> None:
    with step(cluster, f"create {partitions:,} partitions"):
        topics = [cluster.create_topic(TOPIC_PARTITIONS) for _ in range(partitions // TOPIC_PARTITIONS)]
        poll(lambda: is_healthy(cluster), "a healthy cluster")
    time.sleep(10)
    used = cpu_seconds(cluster.pids)
    time.sleep(10)
    print(f"idle: {(cpu_seconds(cluster.pids) - used) * 10 / len(NODES):.0f} % of a core per node", flush=True)
    with step(cluster, "a health check"):
        assert is_healthy(cluster)

    load = cluster.command("bench", "produce", topics[0], "--rate", RECORDS_PER_SECOND, "-d", "2h", "-o", "json")
    producer = cluster.run.start(load, "anywhere", {})
    poll(lambda: cluster.metric("flotilla_produce_records_total") > 5 * RECORDS_PER_SECOND, "the producer")
    with step(cluster, "fail over after a kill"):
        cluster.processes[2].kill()
        cluster.processes[2].wait()
        poll(lambda: leaders(cluster, 0) + leaders(cluster, 1) == partitions, "leaders on the other nodes")
    for n, graceful in [(2, False), *((n, True) for n in reversed(NODES))]:
        with step(cluster, f"{'restart' if graceful else 'start'} node {n + 1} until the cluster is healthy"):
            cluster.restart(n, graceful)
            poll(lambda: is_healthy(cluster), "a healthy cluster")
    with step(cluster, "return the leaders"):
        poll(lambda: max(leaders(cluster, n) for n in NODES) <= 0.4 * partitions, "even leaders")

    assert producer.poll() is None, "the producer has ended"
    producer.send_signal(SIGINT)
    report = json.loads(producer.communicate()[0])
    stored = sum(state["high_watermark"] for state in cluster.flotilla("topic", "describe", topics[0], "--partitions"))
    print(f"stored {stored:,} records; highest latency: {report['latency_us']['max'] / 1e6:.1f} s", flush=True)
    assert not report["failed"] and not report["unknown"], report
    assert stored >= report["records"] > 0, report


def main() -> None:
    programs, *size = sys.argv[1:]
    partitions = int(size[0]) if size else 30_000
    with Run("disk") as run:
        build = Build("current", Path(programs), [f"broker.replicas_max={2 * partitions}"])
        survive(Cluster(run, build, Conditions(), "anywhere"), partitions)


if __name__ == "__main__":
    try:
        main()
    except BenchmarkError as error:
        sys.exit(f"partitions.py: {error}")
