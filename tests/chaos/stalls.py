"""Three real nodes recover from a wrong MTU, an unread log, and a kill with little CPU time.

Usage: stalls.py PROGRAMS [CASE]...

It needs root, and `benches` in PYTHONPATH. It runs in a network namespace of its own.
"""

import http.client
import json
import os
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from slices.cluster import NODES, Build, Cluster, Conditions
from slices.processes import TIMEOUT_SECONDS, BenchmarkError, Run, cpu_seconds, output_of, placed, without_settings

# Indexes of nodes, which are one below their IDs.
VICTIM, SURVIVORS = 1, (0, 2)
VICTIM_ID = VICTIM + 1
VICTIM_GID = 40002
PARTITIONS = 6
# How long a state must last after the recovery.
HOLD_SECONDS = 30
CPU_PERIOD_US = 100_000

# The leader's ID and its epoch, by topic and partition.
Leaders = dict[tuple[str, int], tuple[int, int]]


def mtu(build: Build) -> None:
    """Packets above 1,500 bytes between one node and its peers are lost. Clients reach all nodes."""
    recover_from_mtu(
        build, lambda cluster, topic: bool(cluster.bench("produce", topic, "--size", "4KiB", "-n", 60, "-d", "2m"))
    )


def mtu_forwarded(build: Build) -> None:
    """The same while another node forwards the records, so that large requests are lost too."""
    recover_from_mtu(build, lambda cluster, topic: writes_all(cluster, topic, SURVIVORS[0]))


def recover_from_mtu(build: Build, writes: Callable[[Cluster, str], bool]) -> None:
    with logged_run() as run:
        launchers = {VICTIM: ["setpriv", "--regid", str(VICTIM_GID), "--clear-groups"]}
        cluster = Cluster(run, build, Conditions(), "anywhere", launchers)
        topics = create_topics(cluster, 1, PARTITIONS)
        before = leaders(cluster, topics)
        with losing_large_packets(cluster):
            wait_for("writes to all partitions", lambda: writes(cluster, topics[0]))
            await_diagnosis(cluster, "has stalled data connections")
            wait_for("the node is not ready", lambda: cluster.get(VICTIM, "/readyz")[0] != 200)
            after = leaders(cluster, topics)
            assert_failed_over(before, after)
            assert_keeps_serving(cluster, topics[0], SURVIVORS[1], after)
        wait_for("a healthy cluster", lambda: not problems(cluster, VICTIM))
        wait_for("writes through the node", lambda: writes_all(cluster, topics[0], VICTIM))


def log(build: Build) -> None:
    """All nodes write their output to one full pipe. That is not a fault of a node, so no leader moves."""
    with logged_run() as run:
        path = run.directory / "pipe"
        os.mkfifo(path)
        pipe = os.open(path, os.O_RDWR | os.O_NONBLOCK)
        run.callback(os.close, pipe)
        launcher = ["sh", "-c", 'exec "$@" >"$0" 2>&1', str(path)]
        cluster = Cluster(run, build, Conditions(), "anywhere", dict.fromkeys(NODES, launcher))
        topics = create_topics(cluster, 1, PARTITIONS)
        before = leaders(cluster, topics)
        with suppress(BlockingIOError):
            while True:
                os.write(pipe, b"\n")
        logged = cluster.create_topic(PARTITIONS)
        assert_keeps_serving(cluster, topics[0], VICTIM, before)
        wait_for("a healthy cluster", lambda: not any(problems(cluster, node) for node in NODES))
        output = bytearray()

        def has_line() -> bool:
            with suppress(BlockingIOError):
                output.extend(os.read(pipe, 1 << 20))
            return logged.encode() in output

        wait_for("the buffered lines", has_line)


def cpu(build: Build) -> None:
    """With 3,000 partitions and half the CPU time, a failover takes at most three times as long."""
    percent = int(os.environ.get("FLOTILLA_TEST_CPU_PERCENT", "12"))
    # Transfers for balance could not be told from lost leaderships.
    build = replace(build, settings=["broker.balancer.enabled=false", "broker.balance_moves=0"])
    fast, slow = failover_seconds(build, 2 * percent), failover_seconds(build, percent)
    assert slow <= 3 * fast, f"{slow:.1f} s with {percent}% of a core, and {fast:.1f} s with twice that"


def failover_seconds(build: Build, percent: int) -> float:
    with logged_run() as run:
        cluster = Cluster(run, build, Conditions(), "anywhere")
        topics = create_topics(cluster, 3, 1000)
        shards = cluster.metric("flotilla_raft_shards", nodes=[VICTIM])
        wait_for("idle shards", lambda: cluster.metric("flotilla_raft_shards_resting") >= 0.99 * len(NODES) * shards)
        before, pids = leaders(cluster, topics), [cluster.pids[node] for node in SURVIVORS]

        def has_failed_over() -> bool:
            for node in SURVIVORS:
                faults = cluster.metric("flotilla_raft_peer_faults", nodes=[node])
                assert faults <= 1, f"node {node + 1} considers the other survivor faulty"
            return cluster.metric("flotilla_raft_shards_led", nodes=SURVIVORS) == shards

        with ExitStack() as limits:
            for pid in pids:
                limits.enter_context(cpu_limit(pid, percent))
            used = cpu_seconds(pids)
            cluster.processes[VICTIM].kill()
            seconds = wait_for(f"failover with {percent}% of a core", has_failed_over, interval=1)
            print(f"  the survivors used {cpu_seconds(pids) - used:.1f} s of CPU time")
            await_diagnosis(cluster, "is not connected")
            for topic in topics:
                wait_for(f"writes to {topic}", partial(writes_all, cluster, topic, SURVIVORS[0]))
        assert_failed_over(before, leaders(cluster, topics))
        return seconds


@contextmanager
def logged_run() -> Iterator[Run]:
    """Prints the end of each node's log after a failure."""
    with Run("disk") as run:
        try:
            yield run
        except BaseException:
            for path in sorted(run.directory.glob("*/*.log")):
                print(path.name, *path.read_text().splitlines()[-30:], sep="\n")
            raise


@contextmanager
def losing_large_packets(cluster: Cluster) -> Iterator[None]:
    """Drops on input, because a drop on output is reported to the sender."""
    ports = [address.split(":")[1] for address in cluster.peers]
    rules = f"""table inet stalls {{
        chain output {{
            type filter hook output priority 0
            meta skgid {VICTIM_GID} tcp dport {{ {", ".join(ports)} }} meta mark set 1
            tcp dport {ports[VICTIM]} meta mark set 1
            tcp sport {ports[VICTIM]} meta mark set 1
        }}
        chain input {{
            type filter hook input priority 0
            meta mark 1 meta length > 1500 drop
        }}
    }}
    """
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)
    try:
        yield
    finally:
        output_of(["nft", "delete", "table", "inet", "stalls"])


@contextmanager
def cpu_limit(pid: int, percent: int) -> Iterator[None]:
    """Moves a process to a new cgroup, and back."""
    root, quota = Path("/sys/fs/cgroup"), CPU_PERIOD_US * percent // 100
    rows = (line.split(":", 2) for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    paths = {controller: path.lstrip("/") for _, controllers, path in rows for controller in controllers.split(",")}
    if "cpu" in paths:
        parent = original = root / "cpu" / paths["cpu"]
        settings = {"cpu.cfs_period_us": str(CPU_PERIOD_US), "cpu.cfs_quota_us": str(quota)}
    else:
        # In version 2, only the root can have both processes and children with limits.
        parent, original = root, root / paths[""]
        settings = {"cpu.max": f"{quota} {CPU_PERIOD_US}"}
    group = parent / f"flotilla-stalls-{pid}"
    group.mkdir()
    try:
        for name, value in (settings | {"cgroup.procs": str(pid)}).items():
            (group / name).write_text(value)
        yield
    finally:
        with suppress(ProcessLookupError):
            (original / "cgroup.procs").write_text(str(pid))
        group.rmdir()


def create_topics(cluster: Cluster, count: int, partitions: int) -> list[str]:
    topics = [cluster.create_topic(partitions) for _ in range(count)]
    wait_for("a healthy cluster", lambda: not problems(cluster, VICTIM))
    wait_for("writes before the fault", lambda: writes_all(cluster, topics[0], SURVIVORS[0]))
    return topics


def cli(cluster: Cluster, node: int, *words: str) -> str:
    """The JSON output, whatever the exit code."""
    command = [cluster.build.directory / "flotilla", "--endpoints", cluster.addresses[node], *words, "-o", "json"]
    return subprocess.run(
        placed(command, "anywhere"),
        env=without_settings(),
        stdout=subprocess.PIPE,
        text=True,
        timeout=TIMEOUT_SECONDS,
        check=False,
    ).stdout


def leaders(cluster: Cluster, topics: list[str]) -> Leaders:
    return {
        (topic, state["partition"]): (state["leader_node_id"], state["leader_epoch"])
        for topic in topics
        for state in json.loads(cli(cluster, SURVIVORS[0], "topic", "describe", topic, "--partitions"))
    }


def problems(cluster: Cluster, node: int) -> str:
    if not (output := cli(cluster, node, "cluster", "health")):
        return "no response"
    return "\n".join(check["detail"] for check in json.loads(output)["checks"] if check["status"] != "HEALTHY")


def writes_all(cluster: Cluster, topic: str, node: int, timeout: float = 2) -> bool:
    """Whether the first partitions each acknowledge a record that exceeds a packet."""

    def writes(partition: int) -> bool:
        body = json.dumps({"records": [{"partition": partition, "value": os.urandom(2048).hex()}]})
        with suppress(OSError), closing(http.client.HTTPConnection(cluster.web[node], timeout=timeout)) as connection:
            connection.request("POST", f"/v1/topics/{topic}/records", body)
            return connection.getresponse().status == 200
        return False

    with ThreadPoolExecutor(PARTITIONS) as pool:
        return all(pool.map(writes, range(PARTITIONS)))


def await_diagnosis(cluster: Cluster, cause: str) -> None:
    expected = f"node {VICTIM_ID} {cause}"
    wait_for(f'health reports "{expected}"', lambda: all(expected in problems(cluster, node) for node in SURVIVORS))


def assert_failed_over(before: Leaders, after: Leaders) -> None:
    assert any(leader == VICTIM_ID for leader, _ in before.values()), "the node led no partition"
    stuck = [key for key, (leader, _) in after.items() if leader in (0, VICTIM_ID)]
    assert not stuck, f"{len(stuck)} partitions have no working leader: {stuck[:10]}"
    disturbed = [(key, old, after[key]) for key, old in before.items() if old[0] != VICTIM_ID and after[key] != old]
    assert not disturbed, f"{len(disturbed)} partitions lost a working leader: {disturbed[:10]}"


def assert_keeps_serving(cluster: Cluster, topic: str, node: int, expected: Leaders) -> None:
    for _ in range(HOLD_SECONDS):
        assert writes_all(cluster, topic, node, TIMEOUT_SECONDS), "a write failed"
        time.sleep(1)
    found = leaders(cluster, [topic])
    assert found == expected, f"leaders moved from {expected} to {found}"


def wait_for(what: str, condition: Callable[[], bool], interval: float = 0.25) -> float:
    """Prints and returns the time that it took."""
    start = time.monotonic()
    while not condition():
        assert time.monotonic() - start < TIMEOUT_SECONDS, f"timed out after {TIMEOUT_SECONDS} s: {what}"
        time.sleep(interval)
    seconds = time.monotonic() - start
    print(f"  {what}: {seconds:.1f} s")
    return seconds


def run_cases(usage: str, known: list[Callable[[Build], None]], is_isolated: bool = True) -> None:
    """Runs the cases that the arguments name, by default in a new network namespace."""
    cases = {case.__name__: case for case in known}
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(cases):
        sys.exit(f"{usage}\nCases: {', '.join(cases)}")
    if is_isolated and os.environ.get("STALLS_UNSHARED") != str(os.getpid()):
        environment = os.environ | {"STALLS_UNSHARED": str(os.getpid())}
        os.execvpe("unshare", ["unshare", "--net", sys.executable, "-Bu", *sys.argv], environment)
    if is_isolated:
        output_of(["ip", "link", "set", "lo", "up"])
    # Unwinds the stack, which stops the nodes and removes the cgroups.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    failed = []
    for name in sys.argv[2:] or cases:
        print(f"{name}: {cases[name].__doc__}")
        try:
            cases[name](Build("current", Path(sys.argv[1]).resolve()))
        except (AssertionError, BenchmarkError, OSError, subprocess.SubprocessError):
            traceback.print_exc()
            failed.append(name)
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    run_cases(__doc__, [mtu, mtu_forwarded, log, cpu])
