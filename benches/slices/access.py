"""The scenario that measures the cost of ACLs."""

from dataclasses import replace
from functools import partial
from statistics import mean

from . import tools
from .cluster import Build, Cluster
from .method import Figures, Options, alternate
from .processes import Run, output_of

ACLS = 3000
PRINCIPAL = "application"
DRIVERS = {"gRPC": "flotilla", "Kafka": "kafka"}


class Subject:
    """A cluster with a number of ACLs, and a principal that one of them allows."""

    def __init__(self, run: Run, options: Options, build: Build, count: int) -> None:
        self.seconds, self.partitions = options.size(1000, quick=500) / 1000, options.partitions or 1
        admin_token = output_of([build.directory / "flotilla", "token", "generate"]).strip()
        token_file = run.directory / f"{build.name}-{count}.token"
        token_file.touch(0o600)
        token_file.write_text(admin_token)
        # ACLs apply to the load, which has a token. Topics are managed without one.
        settings = [*build.settings, "auth.mode=optional", f"auth.admin_token_file={token_file}"]
        self.cluster = Cluster(run, replace(build, settings=settings), options.conditions, "server-core")
        self.token = output_of(self.cluster.command("token", "create", PRINCIPAL, "--token-file", token_file)).strip()
        flags = {"mode": "acls", "acls": count, "principal": PRINCIPAL, "topic": "load-", "token": admin_token}
        self.creation_seconds = float(tools.probe("kafka", self.cluster.kafka_addresses, **flags))

    def measure(self, driver: str, batched: bool) -> tuple[float, float]:
        """The records per second of producing to a new topic, and of fetching them."""
        addresses = self.cluster.kafka_addresses if driver == "kafka" else self.cluster.addresses
        with self.cluster.temporary_topic(self.partitions) as topic:
            flags = {"token": self.token, "topic": topic, "parts": self.partitions, "size": 100}
            flags |= {"mode": "batched"} if batched else {"mode": "unbatched", "fetch_bytes": 1}
            with tools.Load(self.cluster.run, driver, addresses, "load-core", **flags) as load:
                return load.produce(seconds=self.seconds).rate, load.verify().rate


def acls(options: Options) -> Figures:
    """produce and fetch over gRPC and Kafka with 3,000 ACLs, against one; the time to create them"""
    with options.run("memory") as run:
        pairs = {build.name: [Subject(run, options, build, count) for count in (1, ACLS)] for build in options.builds}
        subjects = [subject for pair in pairs.values() for subject in pair]
        for name, (_, many) in pairs.items():
            yield f"CreateAcls with {ACLS:,} ACLs: seconds", name, many.creation_seconds
        for protocol, driver in DRIVERS.items():
            for load, batched in (("unbatched", False), ("batched", True)):
                rates = alternate(subjects, options.size(12, quick=1), partial(Subject.measure, driver=driver, batched=batched))
                for index, request in enumerate(("produce", "fetch")):
                    for name, pair in pairs.items():
                        baseline, rate = (mean(measured[index] for measured in rates[subject]) for subject in pair)
                        yield f"{protocol} {request}, {load}, one ACL: records/s", name, baseline
                        yield f"{protocol} {request}, {load}, {ACLS:,} ACLs: relative to one", name, rate / baseline
