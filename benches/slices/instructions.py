"""The scenario that counts instructions with callgrind, for machines without hardware counters."""

import re
import shutil
import time
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from .cluster import Build, Cluster
from .cost import PARTITIONS, THREAD_GROUPS
from .method import Figures, Options
from .processes import WORK, BenchmarkError, output_of, say

# Fair scheduling keeps a busy thread from starving the timers of the others.
CALLGRIND = ["valgrind", "--tool=callgrind", "--separate-threads=yes", "--instr-atstart=no", "--fair-sched=yes"]
TOPICS_MAX = 20


def instructions(options: Options) -> Figures:
    """instructions per unbatched produce request in the leader's threads, under callgrind"""
    for build in options.builds:
        yield from _count(options, replace(build, settings=["broker.balance_moves=0", *build.settings]))


def _count(options: Options, build: Build) -> Figures:
    with options.run("memory") as run:
        output = run.directory / "callgrind.out"
        # On one core, the node has one client thread on any machine.
        cluster = Cluster(run, build, options.conditions, "server-core", {0: [*CALLGRIND, f"--callgrind-out-file={output}"]})
        profiler = Profiler(cluster.pids[0], output)
        for producers in options.producers or (1, 100):
            requests = max(options.size(1000, quick=50), options.size(40, quick=2) * producers)
            topics = (cluster.create_topic(options.partitions or PARTITIONS) for _ in range(TOPICS_MAX))
            if not (topic := next((each for each in topics if 1 in cluster.leader_ids(each)), None)):
                raise BenchmarkError("the node under callgrind leads no partition")
            leaders = cluster.leader_ids(topic)
            with cluster.load(topic, producers, "load-core", only_node_id=1) as load:
                load.produce(max(requests // 4, 3 * producers))  # Warm-up: a first request costs more.
                profiler.command("zero")
                start, retries = time.monotonic(), load.produce(requests).retries
                busy = profiler.dump(keep=WORK / "profiles" / f"{build.name}-{producers}")
                seconds = time.monotonic() - start
                if retries or cluster.leader_ids(topic) != leaders:
                    raise BenchmarkError("a leader changed during the measurement, probably because the machine is busy")
                # Timers are not slowed down like requests are, so they would have too large a share.
                profiler.command("zero")
                time.sleep(seconds)
                idle = profiler.dump()
            for group in THREAD_GROUPS:
                yield f"{producers:,} in flight: {group} threads", build.name, (busy[group] - idle[group]) / requests
            yield f"{producers:,} in flight: subtracted from the client threads as idle", build.name, idle["client"] / requests


class Profiler:
    def __init__(self, pid: int, output: Path) -> None:
        self.pid, self.output = pid, output
        self.command("instrumentation", "on")

    def command(self, *words: str) -> str:
        return output_of(["vgdb", f"--pid={self.pid}", "--max-invoke-ms=0", *words])

    def dump(self, keep: Path | None = None) -> Counter[str]:
        """The instructions since the last reset, by thread group. Copies the profile of each thread to `keep`."""
        self.command("dump")
        # Valgrind has its own thread numbers.
        thread_ids = dict(re.findall(r"Thread (\d+): status = .*\(lwpid (\d+)\)", self.command("v.info", "scheduler")))
        counts: Counter[str] = Counter()
        if keep:
            shutil.rmtree(keep, ignore_errors=True)
            keep.mkdir(parents=True)
            say(f"profiles for callgrind_annotate: {keep}")
        profiles = self.output.parent.glob(f"{self.output.name}.*-*")
        for profile in sorted(profiles, key=lambda path: int(path.name.rpartition("-")[2])):
            header = dict(re.findall(r"^(thread|totals): (\d+)", profile.read_text(errors="replace"), re.MULTILINE))
            # The thread may have exited.
            with suppress(KeyError, FileNotFoundError, ProcessLookupError):
                name = Path(f"/proc/{self.pid}/task/{thread_ids[header['thread']]}/comm").read_text().strip()
                # The runtime's blocking pool has the name of its worker, which starts first.
                if name == "server" and "client" in counts:
                    name = "blocking"
                counts.update(
                    {group: int(header["totals"]) for group, names in THREAD_GROUPS.items() if name.startswith(names)}
                )
                if keep:
                    shutil.copy(profile, keep / f"{name}-{header['thread']}.out")
            profile.unlink()
        if "client" not in counts:
            raise BenchmarkError("callgrind has written no profile of the client thread")
        return counts
