#!/usr/bin/env python3
"""Benchmarks Flotilla and the other servers in rounds, and writes a page of medians.

Called by scripts/bench, which installs the prerequisites. In each round, every server starts with empty data,
runs the same workloads, and is removed. The order of the servers rotates. A run with a slow disk or with
CPU load from other processes is marked as noisy and repeated. All runs, including noisy ones, are saved as JSON lines.
"""
import argparse, itertools, json, os, platform, re, socket, statistics, subprocess, sys, time
from typing import Any

sys.dont_write_bytecode = True
import chart
import jit
from cpus import Cpus, pinned

HERE = os.path.dirname(os.path.abspath(__file__))
WORK = os.environ.get("PEERS_WORK", os.path.expanduser("~/.cache/peers"))
PROBE = os.path.join(WORK, "bin", "probe")

# name: script, mode, driver, how it stands in the tables, what an acknowledgement means
SERVERS = {
    "flotilla": ("flotilla.sh", "", "flotilla", "Flotilla", "synced on a majority before every acknowledgement"),
    "flotilla-rust": ("flotilla.sh", "", "flotilla", "Flotilla, Rust client", "the same, with `flotilla bench` as the load generator"),
    "flotilla-tls": ("flotilla.sh", "tls", "flotilla", "Flotilla, Rust client, TLS", "the same; with TLS between nodes too"),
    "flotilla-kafka": ("flotilla.sh", "kafka", "kafka", "Flotilla, Kafka client", "the same, through the Kafka listener"),
    "flotilla-send": ("flotilla.sh", "", "flotilla-send", "Flotilla, Messaging.Send", "the same, with 100 records per call to one node"),
    "flotilla-previous": ("flotilla.sh", "previous", "flotilla", "Flotilla, previous release", "the same"),
    "kafka-fsync": ("kafka.sh", "fsync", "kafka", "Kafka, fsync per append",
                    "RF 3, min ISR 2, acks=all, `log.flush.interval.messages=1`: synced on all in-sync replicas"),
    "nats-always": ("nats.sh", "always", "nats", "NATS JetStream, sync always", "R3, file storage, `sync_interval: always`"),
    "rabbit": ("rabbit.sh", "", "amqp", "RabbitMQ quorum queue", "quorum of 3, persistent, publisher confirms; its log is synced before the confirm"),
    "kafka-default": ("kafka.sh", "default", "kafka", "Kafka, default", "RF 3, min ISR 2, acks=all; in the memory of the replicas, not synced"),
    "nats-default": ("nats.sh", "default", "nats", "NATS JetStream, default", "R3, file storage; synced every two minutes"),
}

# Whose load comes from `flotilla bench`.
OWN_CLIENT = ("flotilla-rust", "flotilla-tls")
# Servers that reach their full rate only after their JIT compiler has run.
WITH_JIT = ("kafka-fsync", "kafka-default")
# A server writes the records of a catch-up read for at most this many times --seconds.
FILL_FACTOR = 5
# A start script waits for up to four conditions in turn, each for READY_WAIT seconds.
START_TIMEOUT = 60 + 4 * int(os.environ.get("READY_WAIT", 240))
# Runs only where it is named.
ASIDE = ("flotilla-tls", "flotilla-send", "flotilla-previous")

a = argparse.ArgumentParser(description=__doc__.splitlines()[0])
a.add_argument("--rounds", type=int, default=3)
a.add_argument("--seconds", type=float, default=20, help="duration of a throughput run")
a.add_argument("--latency-seconds", type=float, default=20)
a.add_argument("--idle-seconds", type=float, default=30)
a.add_argument("--warm-up-seconds", type=float, default=600, help="time limit for the warm-up of a Java server")
a.add_argument("--read-records", type=int, default=1_000_000, help="size of a catch-up read")
a.add_argument("--servers", default=",".join(s for s in SERVERS if s not in ASIDE))
a.add_argument("--works", default="", help="comma-separated workloads to run, such as a1,b")
a.add_argument("--repeats", type=int, default=2, help="maximum repeats of a noisy run")
a.add_argument("--shared-cpus", action="store_true", help="let the servers and the load generator use all CPUs")
a.add_argument("--page", required=True)
a.add_argument("--runs", required=True, help="output file with one JSON line per run")
a.add_argument("--command", default="scripts/bench")
a.add_argument("--page-only", action="store_true", help="write the page from the existing --runs file")
o = a.parse_args()
S, L = o.seconds, o.latency_seconds
CPUS = Cpus.divide(shared=o.shared_cpus)

# letter: title, figures of the table (key, title, digits), whether more is better
RATE = [("msg_per_s", "records/s", 0), ("MB_per_s", "MB/s", 1)]
TIMES = [("p50_ms", "p50 ms", 2), ("p99_ms", "p99 ms", 2), ("p999_ms", "p99.9 ms", 1)]
WORKS = {
    "a1": ("Batched produce, 1 partition, 4,000 records in flight", RATE),
    "a12": ("Batched produce, 12 partitions, 1,000 records in flight each", RATE),
    "s1": ("Batched produce of 100 bytes, 1 partition, 4,000 records in flight", RATE),
    "s12": ("Batched produce of 100 bytes, 12 partitions, 1,000 records in flight each", RATE),
    "c": ("One record in flight", [("msg_per_s", "records/s", 0)] + TIMES[:2]),
    "b": ("Produce at 1,000 records/s, from scheduled send to acknowledgement", TIMES),
    "e": ("End to end at 1,000 records/s, from scheduled send to consumption", TIMES),
    "d1": ("Catch-up read, 1 partition", RATE),
    "d12": ("Catch-up read, 12 partitions", RATE),
    # Before the work queues, whose traffic only some servers would have in memory.
    "g": ("Idle with 100 partitions", [("cpu_pct", "CPU % of a core, per node", 2), ("rss_mb", "memory MB, per node", 0)]),
    "h1": ("Work queue, 1 worker, 4,000 records between send and acknowledgement", RATE),
    "h50": ("Work queue, 50 workers, 4,000 records between send and acknowledgement", RATE),
    "i": ("Work queue, 50 workers at 1,000 records/s, from scheduled send to worker acknowledgement", TIMES),
    # Last, because a restarted Java server is cold.
    "f": ("Leader killed (SIGKILL) at 200 records/s", [("longest_ack_gap_ms", "longest gap ms", 0), ("p99_ms", "p99 ms", 1)]),
}
# Tables of the page: heading, caption, columns (work, figure, title). A p50 is followed by its p99.
TABLES = [
    ("Throughput", "Records/s. Producers have 4,000 records in flight with 1 partition, and 1,000 per partition with 12.",
     [("a1", "msg_per_s", "Produce, 1 partition"), ("a12", "msg_per_s", "Produce, 12 partitions"),
      ("d1", "msg_per_s", "Catch-up read, 1 partition"), ("d12", "msg_per_s", "Catch-up read, 12 partitions")]),
    ("Small records", "Records/s with batched records of 100 bytes, and as many records in flight as above.",
     [("s1", "msg_per_s", "Produce, 1 partition"), ("s12", "msg_per_s", "Produce, 12 partitions")]),
    ("Latency", "Milliseconds, p50 / p99. Produce latency ends at the acknowledgement, and end-to-end latency at consumption.",
     [("c", "p50_ms", "Produce, one record in flight"), ("b", "p50_ms", "Produce, 1,000 records/s"),
      ("e", "p50_ms", "End to end, 1,000 records/s")]),
    ("Work queues", "Throughput is measured with 4,000 records in flight, and latency with 50 workers at 1,000 records/s. A record is complete\n"
     "when the server confirms the worker's acknowledgement. RabbitMQ sends no confirmation, so its records are complete when\n"
     "the acknowledgement is sent. Flotilla's load generator is `flotilla bench queue`.",
     [("h1", "msg_per_s", "Records/s, 1 worker"), ("h50", "msg_per_s", "Records/s, 50 workers"), ("i", "p50_ms", "Latency in ms, p50 / p99")]),
    ("Leader failure and idle usage", "The leader is killed with SIGKILL at 200 records/s. Idle usage is per node, with 100 partitions.",
     [("f", "longest_ack_gap_ms", "Longest acknowledgement gap, ms"), ("g", "cpu_pct", "Idle CPU, % of a core"),
      ("g", "rss_mb", "Idle memory, MB")]),
]
# letter: workers, records per second (0 = as many as they take)
QUEUES: dict[str, tuple[int, int]] = {"h1": (1, 0), "h50": (50, 0), "i": (50, 1000)}
# Servers with work queues. Each release of Flotilla runs its own `flotilla bench`.
WITH_QUEUES = ("flotilla-rust", "flotilla-previous", "nats-always", "rabbit", "nats-default")
# Records that all workers of a queue have at once.
HELD = 2000
wanted = [w for w in o.works.split(",") if w] or list(WORKS)
servers = [s for s in o.servers.split(",") if s]
for s in servers:
    s in SERVERS or sys.exit(f"unknown server {s!r}; valid servers: {', '.join(SERVERS)}")
for w in wanted:
    w in WORKS or sys.exit(f"unknown workload {w!r}; valid workloads: {', '.join(WORKS)}")


def say(text):
    print(text, file=sys.stderr, flush=True)


def script(server, *words, check=True, within=300):
    name, mode = SERVERS[server][:2]
    words = [mode if w == "MODE" else w for w in words]
    # To a file, not a pipe: servers that are started keep it open.
    with open(os.path.join(WORK, "script.out"), "w+") as out:
        done = subprocess.run(pinned(CPUS.servers, [os.path.join(HERE, name), *[w for w in words if w]]), stdout=out,
                              stderr=open(os.path.join(WORK, "log", "scripts.log"), "a"), timeout=within)
        out.seek(0)
        text = out.read().strip()
    if check and done.returncode:
        raise RuntimeError(f"{name} {' '.join(words)}: exit code {done.returncode}; see {WORK}/log")
    return text


def probe(server, *words, urls=None):
    return [PROBE, "-driver", SERVERS[server][2], "-urls", urls or script(server, "urls", "MODE"), *map(str, words)]


def measured(label, server, command, idle=0):
    """One run with what the servers used, the disk before and after, and the neighbours."""
    pids = script(server, "pids")
    out = os.path.join(WORK, "one.jsonl")
    if os.path.exists(out):
        os.unlink(out)
    how = ["--idle", str(idle)] if idle else ["--", *pinned(CPUS.load, command)]
    compilers = jit.CompilerLoad(server_pids(server) if server in WITH_JIT else [])
    subprocess.run([sys.executable, os.path.join(HERE, "measure.py"), "--label", label, "--pids", pids, "--out", out, *how],
                   check=True, stdout=subprocess.DEVNULL)
    return {**json.loads(open(out).read()), "jit_share": compilers.share()}


def window(parts: int) -> int:
    """Records in flight per partition."""
    return 4000 if parts == 1 else 1000


def probe_load(server: str, mode: str, topic: str, parts: int, secs: float, count: int = 0, kill: str = "",
               urls: str | None = None, size: int = 1024) -> list[str]:
    """The command of one run with the probe."""
    words = ["-mode", mode, "-topic", topic, "-parts", parts, "-secs", secs, "-window", window(parts), "-size", size, "-rate", 200 if kill else 1000]
    return probe(server, *words, *(["-count", count] if count else []), *(["-kill-at", 4, "-kill-cmd", kill] if kill else []), urls=urls)


def load(server, mode, topic, parts=1, secs=None, count=0, kill="", urls=None, size=1024):
    """The command of one run with the server's load generator."""
    if server not in OWN_CLIENT:
        return probe_load(server, mode, topic, parts, secs, count, kill, urls, size)
    flat, paced = ["--rate", 0, "--window"], ["--duration", f"{secs:g}s"]
    words = {"tput": ["produce", topic, *paced, "--size", size, *flat, window(parts)], "sync": ["produce", topic, *paced, *flat, 1],
             "rate": ["produce", topic, *paced, "--rate", 1000], "e2e": ["e2e", topic, *paced, "--rate", 1000],
             "consume": ["consume", topic, "--records", count, *paced],
             "failover": ["failover", topic, *paced, "--rate", 200, "--kill-at", "4s", "--kill", kill]}[mode]
    return bench(server, *words)


def queue_load(server: str, topic: str, work: str) -> list[str]:
    """The command of one run of a work queue."""
    workers, rate = QUEUES[work]
    held, secs = HELD // workers, L if rate else S
    if SERVERS[server][2] != "flotilla":
        return probe(server, "-mode", "queue", "-topic", topic, "-secs", secs, "-rate", rate, "-window", 4000, "-workers", workers, "-held", held)
    words = ["queue", topic, "--duration", f"{secs:g}s", "--rate", rate, "--workers", workers, "--concurrency", held]
    return bench(server, *words, *([] if rate else ["--window", 4000]))


def bench(server: str, *words: object) -> list[str]:
    """A run of `flotilla bench`."""
    tls = ["--cafile", os.path.join(WORK, "data", "certs", "ca.crt")] if server == "flotilla-tls" else []
    directory = "data/flotilla-previous" if server == "flotilla-previous" else "bin"
    start = [os.path.join(WORK, directory, "flotilla"), "--no-progress", "--endpoints", script(server, "urls", "MODE"), *tls, "bench"]
    return [*start, *map(str, words), "-o", "jsonl"]


def same_words(run, size):
    """The report of `flotilla bench` in the words of the probe."""
    p = run.get("probe")
    if p is None or "reached_rate" not in p:
        return
    q = {"mode": p["mode"], "size": size, "acked": p["records"], "read": p["records"], "errors": p["failed"] + p["unknown"],
         "msg_per_s": p["reached_rate"], "MB_per_s": p["reached_rate"] * size / 1e6, "longest_ack_gap_ms": p["longest_gap_ms"]}
    if p["latency_us"]:
        q.update({f"{name}_ms": p["latency_us"][name] / 1000 for name in ("p50", "p95", "p99", "p999", "max")})
    if p["mode"] == "e2e":
        q["got"] = q["acked"]
    run["probe"] = q


def fsync_us():
    """Median of 150 synced appends of 4 KiB where the servers' data is."""
    path, times, block = os.path.join(WORK, "data", "disk.probe"), [], os.urandom(4096)
    fd = os.open(path, os.O_CREAT | os.O_RDWR | os.O_TRUNC)
    for i in range(150):
        t = time.perf_counter()
        os.pwrite(fd, block, i * 4096)
        os.fdatasync(fd)
        times.append(time.perf_counter() - t)
    os.close(fd)
    os.unlink(path)
    return round(statistics.median(times) * 1e6)


def noise(run, calm):
    """Why this run is not to be trusted, or nothing."""
    why, wall = [], run["wall_s"]
    before, after = run["disk_fsync_us_before_after"]
    if max(before, after) > 2 * calm:
        why.append(f"fsync {before}/{after} us, {calm} us when idle")
    if run["foreign_cpu_s"] > 0.1 * wall:
        why.append(f"other processes used {100 * run['foreign_cpu_s'] / wall:.0f} % of a core")
    if run["steal_s"] > 0.05 * wall:
        why.append(f"{100 * run['steal_s'] / wall:.0f} % CPU steal")
    if run["jit_share"] > jit.WARM_SHARE:
        why.append(f"JIT compilers used {100 * run['jit_share']:.0f} % of a core")
    return why


def unmeasured(command: list[str]) -> str:
    return subprocess.run(pinned(CPUS.load, command), check=True, capture_output=True, text=True, timeout=600 + FILL_FACTOR * S).stdout


def fill(server: str, topic: str, parts: int) -> int:
    """Creates the topic of a catch-up read, and returns the number of records to read."""
    script(server, "topic", topic, str(parts))
    # `flotilla bench` has another report format, so the probe writes its records.
    report = json.loads(unmeasured(probe_load(server, "tput", topic, parts, FILL_FACTOR * S, count=o.read_records)))
    if not report["acked"]:
        raise RuntimeError("nothing was acknowledged before the read")
    return min(int(report["acked"]), o.read_records)


def server_pids(server: str) -> list[int]:
    return [int(pid) for pid in script(server, "pids").split(",")]


def warm_up(server: str) -> None:
    """Repeats the kinds of load until the JIT compilers are nearly idle."""
    pids, end = server_pids(server), time.monotonic() + o.warm_up_seconds
    with CPUS.unpinned(pids):
        for cycle in itertools.count():
            topic, compilers = f"warm-up-{cycle}", jit.CompilerLoad(pids)
            script(server, "topic", topic, "12")
            report = json.loads(unmeasured(load(server, "tput", topic, 12, 5)))
            unmeasured(load(server, "consume", topic, 12, 5, count=report["acked"]))
            unmeasured(load(server, "tput", topic, 12, 2, size=100))
            unmeasured(probe(server, "-mode", "sync", "-topic", topic, "-parts", 12, "-secs", 5))
            unmeasured(load(server, "e2e", topic, 1, 5))
            script(server, "drop", topic, "12", check=False)
            share = compilers.share()
            say(f"  warm-up: records/s {report['msg_per_s']:.0f}, JIT compilers {100 * share:.0f} % of a core")
            if share < jit.WARM_SHARE or time.monotonic() > end:
                return


def one(server, work, round_, attempt):
    """One run of one work; topics are named by round and attempt, so that each begins empty."""
    tag, label = f"{work}-{round_}-{attempt}", f"{server}/{work}"
    parts = 12 if work.endswith("12") else 1
    size = 100 if work.startswith("s") else 1024
    if work in ("a1", "a12", "s1", "s12"):
        script(server, "topic", tag, str(parts))
        run = measured(label, server, load(server, "tput", tag, parts, S, size=size))
        script(server, "drop", tag, str(parts), check=False)
    elif work in ("d1", "d12"):
        read = load(server, "consume", tag, parts, 60, count=fill(server, tag, parts))
        if server != "rabbit":  # warms up a JVM's read path; RabbitMQ would delete the records
            unmeasured(read)
        run = measured(label, server, read)
        script(server, "drop", tag, str(parts), check=False)
    elif work in QUEUES:
        script(server, "topic", tag, "1", "queue")
        run = measured(label, server, queue_load(server, tag, work))
        script(server, "drop", tag, "1", check=False)
    elif work == "g":
        script(server, "topic", tag, "100")
        time.sleep(min(15, 2 * o.idle_seconds))  # new partitions are idle after some seconds
        run = measured(label, server, [], idle=o.idle_seconds)
        run["probe"] = {"cpu_pct": statistics.mean(x for x in run["server_cpu_pct_of_core"] if x is not None),
                        "rss_mb": statistics.mean(run["rss_peak_mb"])}
        script(server, "drop", tag, "100", check=False)
    elif work == "f":
        script(server, "topic", tag, "1")
        time.sleep(1)
        node, pid, urls = script(server, "victim", tag, "MODE").split()
        run = measured(label, server, load(server, "failover", tag, 1, max(L, 12), kill=f"kill -9 {pid}", urls=urls))
        script(server, "node", node, check=False)
        listening(script(server, "urls", "MODE"))
        time.sleep(5)
    else:
        mode = {"b": "rate", "c": "sync", "e": "e2e"}[work]
        script(server, "topic", tag, "1")
        run = measured(label, server, load(server, mode, tag, 1, L))
        script(server, "drop", tag, "1", check=False)
    same_words(run, size)
    return run


def listening(urls, within=60):
    """Waits until every node takes connections again."""
    end = time.time() + within
    for host, port in (url.rsplit(":", 1) for url in urls.split(",")):
        while True:
            try:
                socket.create_connection((host, int(port)), 1).close()
                break
            except OSError:
                if time.time() > end:
                    raise RuntimeError(f"{host}:{port} does not accept connections {within} s after the restart")
                time.sleep(0.1)


def failed(run):
    p = run.get("probe")
    if run["rc"] or p is None:
        return "; ".join(run.get("tail", []))[-300:] or f"exit code {run['rc']}"
    if p.get("errors") or p.get("unfinished"):
        return f"{p.get('errors', 0)} errors{', unfinished' if p.get('unfinished') else ''}"
    if p.get("acked") == 0:
        return "nothing was acknowledged"
    if p.get("mode") == "consume" and not p.get("read"):
        return "nothing was read"
    if p.get("mode") == "e2e" and p.get("got", 0) < p.get("acked", 0):
        return f"{p['acked'] - p['got']} acknowledged records were not read"
    return None


def does(server: str, work: str) -> bool:
    if server == "flotilla-send":
        return work in ("a1", "a12", "s1", "s12")
    return work not in QUEUES or server in WITH_QUEUES


def all_rounds():
    os.makedirs(os.path.join(WORK, "log"), exist_ok=True)
    os.makedirs(os.path.join(WORK, "data"), exist_ok=True)
    calm = min(fsync_us() for _ in range(5))
    keep = open(o.runs, "w")

    def note(kind, **what):
        keep.write(json.dumps({"kind": kind, **what}) + "\n")
        keep.flush()

    note("machine", calm=calm, **machine())
    for round_ in range(o.rounds):
        turn = round_ % len(servers)
        for server in servers[turn:] + servers[:turn]:
            say(f"round {round_ + 1} of {o.rounds}: {SERVERS[server][3]}")
            try:
                script(server, "clean", check=False)
                os.sync()  # writeback of installed or deleted files would delay the server's fsyncs
                script(server, "start", "MODE", within=START_TIMEOUT)
                if round_ == 0:
                    note("version", server=server, version=script(server, "version", "MODE"))
                if server in WITH_JIT and o.warm_up_seconds:
                    warm_up(server)
                for work in (w for w in wanted if does(server, w)):
                    for attempt in range(o.repeats + 1):
                        try:
                            run = one(server, work, round_, attempt)
                        except (RuntimeError, subprocess.SubprocessError, ValueError) as e:
                            note("broken", server=server, work=work, round=round_, why=str(e))
                            say(f"  {work}: {e}")
                            break
                        why, bad = noise(run, calm), failed(run)
                        note("run", server=server, work=work, round=round_, attempt=attempt, noisy=why, failed=bad, **run)
                        shown = ", ".join(f"{title} {run['probe'][key]:.{digits}f}" for key, title, digits in WORKS[work][1]
                                          if not bad and key in run["probe"])
                        say(f"  {work}: {shown or bad}{'  NOISY: ' + ', '.join(why) if why else ''}")
                        if not why:
                            break
                        time.sleep(min(5, S))
            except (RuntimeError, subprocess.SubprocessError) as e:
                note("broken", server=server, work="start", round=round_, why=str(e))
                say(f"  {e}")
            finally:
                script(server, "stop", check=False)
                script(server, "clean", check=False)


def machine():
    def first(path, pattern):
        try:
            return re.search(pattern, open(path).read(), re.M).group(1).strip()
        except (OSError, AttributeError):
            return "unknown"

    def told(*command):
        try:
            return subprocess.run(command, capture_output=True, text=True, cwd=HERE).stdout.strip() or "unknown"
        except OSError:
            return "unknown"

    changed = subprocess.run(["git", "status", "--porcelain", "--untracked-files=no"], capture_output=True, cwd=HERE).stdout
    memory = first("/proc/meminfo", r"MemTotal:\s+(\d+)")
    return {
        "at": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
        "commit": told("git", "rev-parse", "--short=12", "HEAD") + (" with changes" if changed else ""),
        "cpu": first("/proc/cpuinfo", r"model name\s*:\s*(.*)"), "cores": os.cpu_count(),
        "memory_gib": round(int(memory) / 2**20) if memory.isdigit() else memory,
        "kernel": platform.release(), "filesystem": told("df", "--output=fstype", WORK).split()[-1],
        "cpus": CPUS.describe(), "command": o.command, "rounds": o.rounds, "seconds": S, "latency_seconds": L,
        "warm_up_seconds": o.warm_up_seconds, "read_records": o.read_records,
    }


def describe_failure(run: dict[str, Any]) -> str:
    """The page's entry for a failed run, with the noise that may have caused the failure."""
    workload = WORKS[run["work"]][0] if run["work"] in WORKS else "Startup"
    disturbance = f" ({'; '.join(run['noisy'])})" if run.get("noisy") else ""
    return f"- {SERVERS[run['server']][3]}, round {run['round'] + 1}. {workload}:\n  {run.get('failed') or run['why']}{disturbance}"


def page():
    lines = [json.loads(l) for l in open(o.runs)]
    m = next(l for l in lines if l["kind"] == "machine")
    versions = {l["server"]: l["version"] for l in lines if l["kind"] == "version"}
    runs = [l for l in lines if l["kind"] == "run"]
    here = [s for s in SERVERS if any(r["server"] == s for r in runs)]
    noisy = sum(bool(r["noisy"]) for r in runs)
    fs = [x for r in runs for x in r["disk_fsync_us_before_after"]]
    busy = f", and {statistics.median(fs):,.0f} µs ({min(fs):,}–{max(fs):,}) before and after the runs" if fs else ""
    cpus = [f"  {m['cpus']}"] if "cpus" in m else []
    # Result files of earlier releases lack these settings.
    preparation = [] if "read_records" not in m else [
        "  On the other servers, a catch-up read follows one unmeasured read.",
        f"  A read covers {m['read_records']:,} records, or as many as the server writes in {FILL_FACTOR * m['seconds']:g} s.",
        f"  Kafka first gets unmeasured load until its JIT compilers are nearly idle, for at most {m['warm_up_seconds']:g} s."]
    out = [f"- **Run:** commit {m['commit']}, {m['at']},", f"  `{m['command']}`",
           f"- **Machine:** {m['cpu']}, {m['cores']} cores, {m['memory_gib']} GiB, Linux {m['kernel']}, {m['filesystem']}.",
           f"  A 4 KiB append with fsync takes {m['calm']} µs on the idle disk{busy}.", *cpus,
           f"- **Method:** Each figure is the median of {m['rounds']} rounds (lowest–highest). Throughput runs last {m['seconds']:g} s, "
           f"and latency runs {m['latency_seconds']:g} s.",
           "  Records are incompressible. The servers run one at a time, in rotating order, and start empty in each round. Latency is",
           "  measured from a record's scheduled send time. A NATS stream or a RabbitMQ queue takes the place of a partition, and",
           "  reading a RabbitMQ queue deletes its records.", *preparation,
           "  `benches/peers` has the server settings and the load generator.",
           f"- **Noise:** † marks figures that include noisy runs ({noisy} of {len(runs)} runs). A run is noisy if fsync latency doubled, other",
           "  processes or JIT compilers used more than 10 % of a core, or CPU steal exceeded 5 %. A noisy run is repeated up to `--repeats` times.", ""]
    for s in here:
        if (done := len({r["round"] for r in runs if r["server"] == s})) < m["rounds"]:
            out.insert(-1, f"- **{SERVERS[s][3]}** has only {done} of the {m['rounds']} rounds.")
    out += ["| Server | Version | Durability at acknowledgement |", "| --- | --- | --- |"]
    out += [f"| {SERVERS[s][3]} | {versions.get(s, '?')} | {SERVERS[s][4]} |" for s in here]

    def counted(server, work):
        mine = [r for r in runs if r["server"] == server and r["work"] == work and not r["failed"]]
        quiet = [r for r in mine if not r["noisy"]]
        rounds = {r["round"] for r in mine}
        if {r["round"] for r in quiet} == rounds:
            return quiet, ""
        last = {r["round"]: r for r in mine if r["round"] not in {q["round"] for q in quiet}}
        return quiet + list(last.values()), "†"

    def figure(server, work, key):
        rs, mark = counted(server, work)
        v = [r["probe"][key] for r in rs if key in r["probe"]]
        if not v:
            return "–"
        digits = next(d for k, _, d in WORKS[work][1] if k == key)
        f = lambda x: f"{x:,.{digits}f}"
        spread = f" ({f(min(v))}–{f(max(v))})" if len(v) > 1 else ""
        p99 = [r["probe"]["p99_ms"] for r in rs if key == "p50_ms" and "p99_ms" in r["probe"]]
        return f(statistics.median(v)) + spread + (f" / {f(statistics.median(p99))}" if p99 else "") + mark

    def median(server: str, work: str, key: str) -> tuple[float, str] | None:
        rs, mark = counted(server, work)
        values = [r["probe"][key] for r in rs if key in r["probe"]]
        return (statistics.median(values), mark) if values else None

    if image := chart.draw(median):
        name = os.path.splitext(os.path.basename(o.page))[0] + ".svg"
        with open(os.path.join(os.path.dirname(o.page), name), "w") as f:
            f.write(image)
        out = [f"![{chart.DESCRIPTION}; the tables below have the same figures]({name})", "", *out]
    for heading, caption, columns in TABLES:
        columns = [c for c in columns if any(r["work"] == c[0] for r in runs)]
        if not columns:
            continue
        out += ["", f"### {heading}", "", caption, "", f"| Server | {' | '.join(title for _, _, title in columns)} |",
                "| --- |" + " ---: |" * len(columns)]
        out += [f"| {SERVERS[s][3]} | {' | '.join(figure(s, work, key) for work, key, _ in columns)} |"
                for s in here if does(s, columns[0][0])]
    out += ["", "### Resource usage", "", "Measured while producing to 12 partitions. CPU is in seconds per million records. Memory and writes are the per-node maximum.", "",
            "| Server | CPU, all nodes | CPU, client | Peak memory, MB | Bytes written per payload byte |", "| --- | ---: | ---: | ---: | ---: |"]
    for s in here:
        rs, mark = counted(s, "a12")
        cells = []
        for of in (lambda r: sum(x or 0 for x in r["server_cpu_s"]) / r["probe"]["acked"] * 1e6, lambda r: r["client_cpu_s"] / r["probe"]["acked"] * 1e6,
                   lambda r: max(r["rss_peak_mb"]), lambda r: max(r["write_mb"]) * 1e6 / (r["probe"]["acked"] * r["probe"]["size"])):
            v = [of(r) for r in rs if r["probe"].get("acked")]
            cells.append(f"{statistics.median(v):,.1f}{mark}" if v else "–")
        out.append(f"| {SERVERS[s][3]} | {' | '.join(cells)} |")
    troubles = [describe_failure(r) for r in lines if r["kind"] == "broken" or r["kind"] == "run" and r["failed"]]
    out += ["", "Failed runs, which are excluded:", "", *(t.replace(WORK, "$PEERS_WORK") for t in troubles)] if troubles else []
    # The rest of the page has other figures and stays as it is.
    begin, end = "<!-- comparison: written by scripts/bench -->", "<!-- end of comparison -->"
    before = open(o.page).read() if os.path.exists(o.page) else "# Comparison with other servers\n\n"
    head, marked, rest = before.partition(begin)
    section = "\n".join([begin, "", *out, "", end])
    with open(o.page, "w") as f:
        f.write(head + section + (rest.partition(end)[2] if marked else "\n"))
    say(f"written: {o.page}\nruns: {o.runs}")
    return not troubles


if not o.page_only:
    all_rounds()
sys.exit(0 if page() else 1)
