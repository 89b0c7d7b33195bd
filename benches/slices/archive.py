"""Scenarios that read from an archive in a directory."""

import re
import shutil
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from .cluster import NODES, Build, Cluster
from .features import MIB
from .method import Figures, Options
from .processes import BenchmarkError, Run, output_of, wait_until

RECORD_BYTES = 1024


def _start(run: Run, options: Options, build: Build, *settings: str) -> Cluster:
    (run.directory / "archive").mkdir()
    archived = [f"archive.url={_url(run)}", "archive.interval=5s", *settings, *build.settings]
    return Cluster(run, replace(build, settings=archived), options.conditions, "anywhere")


def _url(run: Run) -> str:
    return f"file://{run.directory}/archive"


def _fill(cluster: Cluster, topic: str, mib: int) -> int:
    records = mib * MIB // RECORD_BYTES
    cluster.bench("produce", topic, "--size", RECORD_BYTES, "--records", records, "--duration", "4m")
    return records


def remote(options: Options) -> Figures:
    """the rate of one consumer of a partition whose records are only in the archive"""
    for build in options.builds:
        with options.run("disk") as run:
            cluster = _start(run, options, build, "archive.seal_after=5s", "broker.retention_interval=1s")
            yield from _read(cluster, options.size(512, quick=8))


def _read(cluster: Cluster, mib: int) -> Figures:
    def is_released() -> bool:
        (state,) = cluster.flotilla("topic", "describe", "history", "--partitions")
        return bool(state.get("remote_end_offset") == records)

    cluster.flotilla("topic", "create", "history", "--partitions", 1, "--local-retention", "1s")
    records = _fill(cluster, "history", mib)
    wait_until(is_released, "the local retention", interval=0.5)
    for n in NODES:  # Empties the caches.
        cluster.restart(n, graceful=True)
    start = time.monotonic()
    cluster.verify("history", records)
    yield "MB/s", cluster.build.name, mib * MIB / 1e6 / (time.monotonic() - start)
    downloaded = cluster.metric("flotilla_archive_downloaded_bytes_total") / (mib * MIB)
    if downloaded < 0.9:
        raise BenchmarkError(f"only {downloaded:.0%} of the bytes were read from the archive")
    yield "bytes downloaded per byte read", cluster.build.name, downloaded


def restore(options: Options) -> Figures:
    """the time until 100 partitions are readable and replicated again, after all disks are lost"""
    partitions = options.partitions or options.size(100, quick=4)
    for build in options.builds:
        with options.run("disk") as run:
            cluster = _start(run, options, build)
            topic = cluster.create_topic(partitions)
            records = _fill(cluster, topic, options.size(256, quick=8))
            cluster.flotilla("archive", "flush")
            for n in NODES:
                cluster.kill(n)
                shutil.rmtree(cluster.path(n, "data"))
            start = time.monotonic()
            for step in _restore(cluster, partitions):
                yield f"seconds until {step}", build.name, time.monotonic() - start
            cluster.verify(topic, records)


def _restore(cluster: Cluster, partitions: int) -> Iterator[str]:
    """Yields after each step."""

    def is_readable() -> bool:
        with suppress(BenchmarkError):
            return bool(cluster.flotilla("archive", "status")["restores"][0]["readable_partitions"] == partitions)
        return False

    server = cluster.build.directory / "flotilla-server"
    steps = output_of([server, "restore", "--config", cluster.path(0, "toml"), "--from", _url(cluster.run)])
    yield "the restore command has finished"
    settings = [f"--set={key}={value}" for key, value in re.findall(r'(cluster_id|join) = \[?"(.*)"', steps)]
    cluster.start(0, *settings)
    wait_until(is_readable, "the restored partitions", interval=0.1)
    yield "all partitions are readable on one node"
    for n in NODES[1:]:
        cluster.start(n, *settings)
    output_of(cluster.command("archive", "finish"))
    yield "all are replicated and writable"
