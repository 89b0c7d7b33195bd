"""Two sites of three nodes fail over with the manual's commands, with TLS and an S3 server.

Usage: scripts/with-s3 failover.py PROGRAMS [CASE]...

It needs confluent-kafka, openssl, and `benches` and the Python client in PYTHONPATH.
"""

import itertools
import json
import os
import subprocess
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import confluent_kafka
import flotilla_client
from slices.cluster import NODES, Build
from slices.processes import Run, free_address, output_of, without_settings
from stalls import logged_run, run_cases, wait_for

PARTITIONS = 100
INTERVAL_SECONDS = 60
CONFIG = """\
node_id = {node_id}
cluster_id = "{cluster_id}"
data_dir = "{data}"
initial_nodes = [{initial_nodes}]
listen = {{ client = "{client}", peer = "{peer}", http = "{http}", kafka = "{kafka}" }}
tls = {{ certificate = "{keys}/node.pem", key = "{keys}/node.key", ca = "{keys}/ca.pem" }}
broker.disk = {{ soft_free_percent = 0, soft_free_bytes = 0, hard_free_percent = 0, hard_free_bytes = 0 }}
store.ballast_max_bytes = 0
[archive]
url = "s3://archive/{prefix}"
region = "us-east-1"
endpoint = "http://127.0.0.1:{port}"
credentials_file = "{credentials}"
interval = "{interval}s"
"""


def create_keys(directory: Path) -> None:
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", 2]
    output_of([*request, "-subj", "/CN=ca", "-keyout", directory / "ca.key", "-out", directory / "ca.pem"])
    signed = ["-CA", directory / "ca.pem", "-CAkey", directory / "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    names = ["-subj", "/CN=node", "-addext", "subjectAltName=IP:127.0.0.1"]
    names += ["-addext", "extendedKeyUsage=serverAuth,clientAuth"]
    output_of([*request, *signed, *names, "-keyout", directory / "node.key", "-out", directory / "node.pem"])


class Site:
    """Three configuration files, which are never edited."""

    def __init__(self, run: Run, build: Build, name: str, interval: int = INTERVAL_SECONDS) -> None:
        self.run, self.build, self.directory, self.ca = run, build, run.directory / name, run.directory / "ca.pem"
        self.directory.mkdir()
        if not self.ca.exists():
            create_keys(run.directory)
        self.clients, peers, self.kafka = ([free_address() for _ in NODES] for _ in range(3))
        initial_nodes = ", ".join(f'{{ node_id = {n + 1}, peer = "{peers[n]}", client = "{self.clients[n]}" }}' for n in NODES)
        for n in NODES:
            config = CONFIG.format(
                node_id=n + 1,
                cluster_id=uuid.uuid5(uuid.NAMESPACE_URL, str(self.directory)),
                data=self.directory / f"data-{n}",
                initial_nodes=initial_nodes,
                client=self.clients[n],
                peer=peers[n],
                http=free_address(),
                kafka=self.kafka[n],
                keys=run.directory,
                prefix=run.directory.name,
                port=os.environ["FLOTILLA_TEST_S3_PORT"],
                credentials=os.environ["FLOTILLA_TEST_S3_CREDENTIALS"],
                interval=interval,
            )
            (self.directory / f"{n}.toml").write_text(config)
        self.processes: list[subprocess.Popen[str]] = []

    def server(self, node: int, *words: object) -> list[object]:
        return [self.build.directory / "flotilla-server", "--config", self.directory / f"{node}.toml", *words]

    def command(self, *words: object) -> list[object]:
        return [self.build.directory / "flotilla", "--endpoints", ",".join(self.clients), "--cafile", self.ca, *words]

    def start(self, *words: object) -> None:
        """The first node starts slightly earlier, as the manual asks of the standby's."""
        for n in NODES:
            self.processes.append(self.run.start(self.server(n, *words), "anywhere", {}, self.directory / f"{n}.log"))
            time.sleep(0.3 if n == 0 else 0)

    def kill(self) -> None:
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def await_healthy(self) -> None:
        output_of(self.command("cluster", "health", "--cluster-only", "--exit-when-healthy", "--timeout", "2m"))

    def create(self, partitions: int) -> None:
        self.start("--init=all")
        self.await_healthy()
        for topic, count in (("records", partitions), ("jobs", 3), ("ticks", 1)):
            output_of(self.command("topic", "create", topic, "--partitions", count))
        output_of(self.command("queue", "create", "-g", "workers", "jobs"))
        output_of(self.command("schedule", "create", "tick", "--topic", "ticks", "--every", "1s", "--value", "tick"))
        output_of(self.command("archive", "flush"))

    def connect(self) -> flotilla_client.Client:
        return flotilla_client.connect(self.clients, cafile=str(self.ca))

    def read(self, topic: str, text: str = "%v") -> Counter[str]:
        return Counter(output_of(self.command("consume", topic, "--until-end", "-f", f"{text}\n")).split())

    def is_writable(self) -> bool:
        return attempt(["timeout", 10, *self.command("produce", "ticks")], "probe\n").returncode == 0


def attempt(command: list[object], text: str = "") -> subprocess.CompletedProcess[str]:
    words = list(map(str, command))
    return subprocess.run(words, input=text, env=without_settings(), capture_output=True, text=True, timeout=300, check=False)


def assert_fails(command: list[object], expected: str) -> None:
    done = attempt(command)
    assert done.returncode and expected in done.stderr, done


class Load:
    """Clients that restart with the addresses of the current site after each error, and record what was acknowledged."""

    def __init__(self, site: Site) -> None:
        self.site, self.numbers, self.stopped = site, itertools.count(), threading.Event()
        self.records: list[str] = []
        self.jobs: list[str] = []
        self.finished: list[str] = []
        self.times: dict[str, list[float]] = {"grpc": [], "kafka": [], "transaction": []}

    @contextmanager
    def running(self) -> Iterator[None]:
        def restart(client: Callable[[Site], None]) -> None:
            while not self.stopped.wait(0.1):
                with suppress(flotilla_client.FlotillaError, confluent_kafka.KafkaException):
                    client(self.site)

        self.stopped.clear()
        threads = [threading.Thread(target=restart, args=[each]) for each in (self.grpc, self.kafka, self.transact, self.work)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self.stopped.set()
            for thread in threads:
                thread.join()

    def values(self, site: Site) -> Iterator[str]:
        while self.site is site and not self.stopped.wait(0.01):
            yield str(next(self.numbers))

    def acknowledge(self, client: str, *values: str) -> None:
        self.records += values
        self.times[client].append(time.monotonic())

    def grpc(self, site: Site) -> None:
        with site.connect() as client:
            producer = client.producer()
            for value in self.values(site):
                producer.send("records", value, key=value).result()
                self.acknowledge("grpc", value)
                producer.send("jobs", value).result()
                self.jobs.append(value)

    def kafka(self, site: Site) -> None:
        config = {"bootstrap.servers": ",".join(site.kafka), "security.protocol": "ssl", "ssl.ca.location": str(site.ca)}
        producer = confluent_kafka.Producer(config | {"enable.idempotence": "true", "log_level": "0"})

        def on_delivery(error: object, sent: confluent_kafka.Message) -> None:
            if not error:
                self.acknowledge("kafka", (sent.value() or b"").decode())

        for value in self.values(site):
            producer.produce("records", value, value, on_delivery=on_delivery)
            producer.poll(0)
        producer.purge()
        producer.poll(0)

    def transact(self, site: Site) -> None:
        with site.connect() as client:
            producer = client.transactional_producer("drill")
            for value in self.values(site):
                pair = [f"{value}a", f"{value}b"]
                with producer.transaction() as transaction:
                    for each in pair:
                        transaction.send("records", each, key=each)
                self.acknowledge("transaction", *pair)

    def work(self, site: Site) -> None:
        with site.connect() as client, client.receiver("jobs", group="workers") as receiver:
            for _ in self.values(site):
                for job in receiver.receive(timeout=0.2, max_jobs=10):
                    receiver.ack([job])
                    self.finished.append((job.value or b"").decode())

    def await_progress(self) -> None:
        since, finished = time.monotonic(), len(self.finished)
        wait_for(
            "progress of all clients",
            lambda: len(self.finished) > finished + 50 and all(sum(at > since for at in of) > 50 for of in self.times.values()),
        )

    def longest_pause(self) -> float:
        return max(later - earlier for times in self.times.values() for earlier, later in itertools.pairwise(times))


def planned(build: Build) -> None:
    """A failover and the failback lose and repeat nothing, and pause writes for under 10 s."""
    with logged_run() as run:
        first, second = Site(run, build, "first"), Site(run, build, "second")
        first.create(PARTITIONS)
        load = Load(first)
        with load.running():
            for old, new in ((first, second), (second, first)):
                load.await_progress()
                output_of(new.server(0, "standby"))
                assert_fails(new.server(0, "failover"), "flotilla cluster retire")
                output_of(old.command("cluster", "retire", "--yes"))
                new.start("failover")
                load.site = new
                load.await_progress()
                new.await_healthy()
                assert not old.is_writable()
                old.kill()
        records, jobs, finished = first.read("records"), first.read("jobs"), Counter(load.finished)
        print(f"  {len(load.records)} records and {len(load.finished)} jobs, longest pause {load.longest_pause():.1f} s")
        assert records.keys() >= set(load.records) and jobs.keys() >= set(load.jobs)
        assert max(records.values()) == max(finished.values()) == 1
        assert all(f"{value[:-1]}{half}" in records for value in records if value[-1] in "ab" for half in "ab")
        assert max(map(int, first.read("jobs", "%o"))) < jobs.total(), "no offset is skipped"
        ticks = first.read("ticks").total()
        wait_for("the schedule", lambda: first.read("ticks").total() > ticks)
        with load.running():
            wait_for("the remaining jobs", lambda: set(load.finished) >= jobs.keys())
        assert load.longest_pause() < 10


def unplanned(build: Build) -> None:
    """The first site is lost, and acknowledges nothing when it returns."""
    with logged_run() as run:
        first, second, third = (Site(run, build, name) for name in ("first", "second", "third"))
        first.create(3)
        for site in (second, third):
            output_of(site.server(0, "standby"))
        with first.connect() as client:
            lost = client.producer().send("jobs", "lost", key="same").result()
        first.kill()
        second.start("failover", "--unplanned")
        second.await_healthy()
        with second.connect() as client:
            assert client.producer().send("jobs", "new", key="same").result().offset != lost.offset
            assert client.get_job("jobs", lost, group="workers").state == "unknown"
        assert_fails(third.server(0, "standby"), "has taken over")
        load = Load(first)
        with load.running():
            first.start()
            wait_for("the retirement", lambda: "has taken over" in attempt(first.command("cluster", "health")).stdout)
            time.sleep(10)
        assert not load.records + load.jobs + load.finished
        assert_fails(first.command("cluster", "resume"), "has taken over")


def interrupted(build: Build) -> None:
    """Each command is killed after ever longer times, and then repeated. At most one site is writable."""
    with logged_run() as run:
        first, second = Site(run, build, "first"), Site(run, build, "second")
        first.create(20)
        assert attempt(first.command("produce", "records"), "\n".join(map(str, range(1000)))).returncode == 0
        for old, new in ((first, second), (second, first)):
            for command in (
                new.server(0, "standby"),
                old.command("cluster", "retire", "--yes"),
                *(new.server(node, "failover", "--no-start") for node in NODES),
            ):
                for step in range(15):
                    attempt(["timeout", "--signal=KILL", 0.01 * 1.4**step, *command])
                for _ in range(2):
                    output_of(command)
            assert not old.is_writable()
            assert_fails(old.command("cluster", "resume"), "has taken over")
            new.start()
            new.await_healthy()
            new.kill()
            new.start("failover")
            new.await_healthy()
            assert new.is_writable() and not old.is_writable() and new.read("records").total() == 1000
            old.kill()
            assert_fails(new.server(0, "failover", "--unplanned"), "stop this node")


def stopped(build: Build) -> None:
    """A standby fails while points are partial, and when the archive is removed."""
    with logged_run() as run:
        first, second = Site(run, build, "first", interval=2), Site(run, build, "second")
        first.create(3)
        metrics = run.directory / "standby.prom"
        update = second.server(0, "standby", "--metrics-file", metrics)

        def await_failure(expected: str) -> None:
            output_of(first.command("archive", "status"))
            assert wait_for(expected, lambda: expected in attempt(update).stderr, 1) < 2 * 2 + 30 + 5
            assert "flotilla_standby_current 0" in metrics.read_text()

        output_of(first.command("topic", "create", "single", "--partitions", 3, "--replication-factor", 1))
        output_of(update)
        first.processes[2].kill()
        await_failure("is partial")
        first.kill()
        first.start()
        wait_for("a current standby", lambda: attempt(update).returncode == 0, 1)
        assert "flotilla_standby_current 1" in metrics.read_text()
        first.kill()
        first.start("--set", "archive.url=")
        first.await_healthy()
        await_failure("no longer archives")
        for has_warning in (True, False):
            warnings = json.loads(output_of(first.command("archive", "status", "-o", "json")))["warnings"]
            assert any("archive.url was removed" in warning for warning in warnings) == has_warning
            output_of(first.command("archive", "adopt"))


if __name__ == "__main__":
    run_cases(__doc__, [planned, unplanned, interrupted, stopped], is_isolated=False)
