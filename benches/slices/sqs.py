"""The scenario for the SQS endpoint."""

import time
from contextlib import ExitStack
from functools import partial

from . import tools
from .cluster import Cluster
from .estimates import number, ratios
from .method import Figures, Options, alternate
from .peers import is_listening, maven_libraries
from .processes import Run, cpu_seconds, free_address, say, wait_until
from .usage import WARM_SHARE, compiler_seconds, unpinned

ELASTICMQ_VERSION = "1.7.1"
ELASTICMQ = f"ElasticMQ {ELASTICMQ_VERSION}"
CLIENTS = 50
BATCHES = (1, 10)
WARM_UP_SLICE_SECONDS = 5


def sqs(options: Options) -> Figures:
    """jobs that are sent, received and deleted through SQS, compared with the HTTP API and ElasticMQ"""
    with options.run("disk") as run:
        # The driver, addresses and processes of each build and API.
        subjects = {("", ELASTICMQ): ("sqs", *_start_elasticmq(run, options))}
        for build in options.builds:
            cluster = Cluster(run, build, options.conditions, options.server_placement)
            subjects |= {(build.name, api): (api.lower(), cluster.web, cluster.pids) for api in ("SQS", "HTTP")}
        for batch in BATCHES:
            with ExitStack() as stack:
                slices = {}
                for subject, (driver, addresses, pids) in subjects.items():
                    flags = {"mode": "cycle", "topic": f"jobs-{batch}", "producers": CLIENTS, "held": batch}
                    load = stack.enter_context(tools.Load(run, driver, addresses, options.load_placement, **flags))
                    _warm_up(options, load, pids)
                    slices[subject] = partial(_measure, load, pids, options.seconds)
                results = dict(zip(slices, alternate(list(slices.values()), options.slices, lambda each: each()).values()))
            for index, unit in enumerate(("jobs/s", "µs of CPU time per job")):
                values = {subject: [sample[index] for sample in samples] for subject, samples in results.items()}
                for name in (build.name for build in options.builds):
                    title, own = f"batches of {batch}: {unit}", values[name, "SQS"]
                    yield title, name, own
                    for other, reference in (("HTTP API", values[name, "HTTP"]), (ELASTICMQ, values["", ELASTICMQ])):
                        yield f"{title}, {other}", name, reference
                        yield f"{title}, relative to {other}", name, ratios(own, reference)


def _measure(load: tools.Load, pids: list[int], seconds: float) -> tuple[float, float]:
    used = cpu_seconds(pids)
    done = load.produce(seconds=seconds)
    return done.rate, 1e6 * (cpu_seconds(pids) - used) / done.records


def _warm_up(options: Options, load: tools.Load, pids: list[int]) -> None:
    """Runs the load on all CPUs, in a JVM until its JIT compilers are nearly idle."""
    deadline, share = time.monotonic() + options.warm_up_seconds, 1.0
    with unpinned(pids):
        while share > WARM_SHARE and time.monotonic() < deadline:
            before = compiler_seconds(pids)
            load.produce(seconds=WARM_UP_SLICE_SECONDS)
            if share := (compiler_seconds(pids) - before) / WARM_UP_SLICE_SECONDS:
                say(f"  warm-up: JIT compilers used {number(100 * share)} % of a core")


def _start_elasticmq(run: Run, options: Options) -> tuple[list[str], list[int]]:
    address = free_address()
    host, port = address.split(":")
    settings = (f"rest-sqs.bind-hostname={host}", f"rest-sqs.bind-port={port}", "generate-node-address=true")
    command = ["java", "-Xms1G", "-Xmx1G", *(f"-D{each}" for each in settings)]
    command += ["-cp", f"{maven_libraries('ElasticMQ', ELASTICMQ_VERSION)}/*", "org.elasticmq.server.Main"]
    process = run.start(command, options.server_placement, {}, run.directory / "elasticmq.log")
    wait_until(lambda: is_listening(address), ELASTICMQ)
    return [address], [process.pid]
