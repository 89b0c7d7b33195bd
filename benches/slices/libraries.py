"""The scenario for the Python and TypeScript packages, against the libraries that their users would otherwise pick."""

import hashlib
import itertools
import json
import random
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from statistics import median
from typing import NamedTuple

from . import tools
from .cluster import Cluster
from .estimates import number, ratios
from .method import Figures, Options, alternate
from .peers import Rabbit
from .processes import ROOT, WORK, BenchmarkError, Run, output_of, say

SLICES = 5
VALUE_BYTES = (100, 1024, 256 * 1024)
# Distinct values exceed a batch, so that compression finds no repeated one.
VALUES_BYTES = 4 << 20
KAFKAJS_VERSION = "2.2.4"
OURS = "flotilla"


class Row(NamedTuple):
    peer: str
    # A slice of about a second ends at the first of these limits.
    records: int
    mib: int


ROWS = {
    "import": Row("confluent-kafka", 1, 0),
    "python-awaited": Row("confluent-kafka", 400, 25),
    "python-buffered": Row("confluent-kafka", 400_000, 100),
    "python-consumer": Row("confluent-kafka", 500_000, 150),
    "typescript-awaited": Row("kafkajs", 300, 25),
    "typescript-buffered": Row("kafkajs", 100_000, 50),
    "typescript-consumer": Row("kafkajs", 200_000, 100),
    "python-work": Row("pika", 8000, 25),
    "celery-send": Row("RabbitMQ", 300, 10),
    "celery-work": Row("RabbitMQ", 600, 10),
}
ON_RABBIT = ("pika", "RabbitMQ")


class Sample(NamedTuple):
    seconds: float
    cpu_seconds: float


def libraries(options: Options) -> Figures:
    """the rates of the Python and TypeScript packages and of Celery, relative to other libraries"""
    with options.run("disk") as run:
        # Each slice of a consumer joins a new group.
        builds = (
            replace(each, settings=["broker.groups.initial_rebalance_delay=0s", *each.settings]) for each in options.builds
        )
        clusters = [Cluster(run, build, options.conditions, options.server_placement) for build in builds]
        rabbit = None
        for name, row in ROWS.items():
            if options.rows and name not in options.rows:
                continue
            if row.peer in ON_RABBIT:
                rabbit = rabbit or Rabbit(run, options.server_placement)
            for size, cluster in itertools.product((options.value_bytes or VALUE_BYTES) if row.mib else [0], clusters):
                scale = options.seconds / options.size(1, quick=30)
                records = max(2, round(scale * min(row.records, (row.mib << 20) // size))) if size else 1
                with ExitStack() as stack:
                    slices = {
                        library: stack.enter_context(_open(run, options, cluster, rabbit, name, library, size, records))
                        for library in (OURS, row.peer)
                    }
                    for measure in slices.values():
                        measure()
                    ours, theirs = alternate(list(slices.values()), options.slices, lambda measure: measure()).values()
                title = name + (f", {size:,} bytes" if size else "")
                advantages = ratios([each.seconds for each in theirs], [each.seconds for each in ours])
                say(f"{title}: {_describe(OURS, ours, records)}; {_describe(row.peer, theirs, records)}")
                say(f"  ratios from {number(min(advantages))} to {number(max(advantages))}")
                yield f"{title}, relative to {row.peer}", cluster.build.name, advantages


def _describe(library: str, samples: list[Sample], records: int) -> str:
    seconds, cpu_seconds = map(median, zip(*samples))
    usage = f" with {number(1e6 * cpu_seconds / records)} µs of client CPU time each" if cpu_seconds else ""
    return f"{library} {number(records / seconds)}/s{usage}"


@contextmanager
def _open(
    run: Run, options: Options, cluster: Cluster, rabbit: Rabbit | None, row: str, library: str, size: int, records: int
) -> Iterator[Callable[[], Sample]]:
    """Yields the function that runs a slice."""
    # A build's directory may have the source tree of its libraries.
    root = cluster.build.directory / "source"
    clients = (root if root.exists() else ROOT) / "proto/clients"
    if row.startswith("typescript"):
        command = ["node", ROOT / "benches/peers/library_driver.cjs", clients / "typescript"]
        environment = {"NODE_PATH": str(_node_peers())}
    else:
        command = [sys.executable, "-m", "slices.library_driver"]
        environment = {
            "PYTHONPATH": f"{clients}/python/src:{_python_peers()}:{ROOT}/benches",
            # Installed packages have bytecode.
            "PYTHONPYCACHEPREFIX": str(WORK / "bytecode"),
            "PYTHONDONTWRITEBYTECODE": "",
            "PYTHONWARNINGS": "ignore",
        }
    if row == "import":
        module = "flotilla_client" if library == OURS else "confluent_kafka"
        program = f"import time; start = time.perf_counter(); import {module}; print(time.perf_counter() - start)"
        command = ["env", *map("=".join, environment.items()), sys.executable, "-c", program]
        yield lambda: Sample(float(output_of(command, options.load_placement)), 0)
        return
    with ExitStack() as stack:
        if library in ON_RABBIT:
            assert rabbit
            addresses, topic = rabbit.addresses, f"load-{next(cluster.topic_numbers)}-{cluster.directory.name}"
        else:
            addresses = cluster.addresses if library == OURS else cluster.kafka_addresses
            topic = stack.enter_context(cluster.temporary_topic(options.partitions or 1))
        task = {"row": row, "library": library, "addresses": addresses, "topic": topic, "records": records}
        process = run.start(
            [*command, json.dumps(task | {"values": str(_values(run, size))})], options.load_placement, environment
        )
        stack.callback(process.kill)
        samples: list[Sample] = []

        def measure() -> Sample:
            assert process.stdout
            print(file=process.stdin, flush=True)
            if not (line := process.stdout.readline()):
                raise BenchmarkError(f"the driver of {row} with {library} exited with code {process.wait()}")
            samples.append(Sample(*json.loads(line)))
            return samples[-1]

        yield measure
        if library not in ON_RABBIT:
            sent = records * (1 if row.endswith("consumer") else len(samples))
            stored = sum(each["high_watermark"] for each in cluster.flotilla("topic", "describe", topic, "--partitions"))
            if stored < sent:
                raise BenchmarkError(f"{library} sent {sent} records in {row}, but the topic has {stored}")


def _values(run: Run, size: int) -> Path:
    """A file with one JSON value of this size in each line: order items, and text that fills the rest."""
    path, generator = run.directory / f"values-{size}", random.Random(size)

    def value() -> str:
        items: list[str] = []
        left = size - len('{"items":[],"note":""}')
        while left > 0:
            sku, quantity, price = generator.randrange(10**6), generator.randrange(1, 10), generator.randrange(10**4) / 100
            item = "," * bool(items) + f'{{"sku":"A-{sku}","quantity":{quantity},"price":{price},"currency":"EUR"}}'
            if len(item) > left:
                break
            items.append(item)
            left -= len(item)
        return f'{{"items":[{"".join(items)}],"note":"{generator.randbytes(max(left, 0)).hex()[:left]}"}}'

    if not path.exists():
        path.write_text("\n".join(value() for _ in range(VALUES_BYTES // size + 1)))
    return path


def _python_peers() -> Path:
    requirements = ROOT / "benches/peers/requirements.txt"
    home = WORK / f"{sys.implementation.cache_tag}-{hashlib.sha256(requirements.read_bytes()).hexdigest()[:12]}"
    if not (home / "installed").exists():
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--upgrade"]
        tools.install("the Python peers", *pip, "--target", home, "--requirement", requirements)
        (home / "installed").touch()
    return home


def _node_peers() -> Path:
    home = WORK / f"kafkajs-{KAFKAJS_VERSION}"
    if not (home / "node_modules/kafkajs").exists():
        tools.install("kafkajs", "npm", "install", "--silent", "--prefix", home, f"kafkajs@{KAFKAJS_VERSION}")
    return home / "node_modules"
