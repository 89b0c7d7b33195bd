"""Cluster-wide topic defaults: the dynamic configs of the default broker."""

from differential.configs import describe
from differential.retention import await_retention
from differential.server import Observations, Server
from wire import BROKER, DELETE, Record, batch, error

# The topic config that each one affects, and a value.
DEFAULTS = {
    "log.cleaner.delete.retention.ms": ("delete.retention.ms", 5000),
    "log.cleaner.max.compaction.lag.ms": ("max.compaction.lag.ms", 9_000_000),
    "log.cleaner.min.cleanable.ratio": ("min.cleanable.dirty.ratio", 0.1),
    "log.cleaner.min.compaction.lag.ms": ("min.compaction.lag.ms", 5000),
    "log.cleanup.policy": ("cleanup.policy", "compact,delete"),
    "log.message.timestamp.after.max.ms": ("message.timestamp.after.max.ms", 60_000),
    "log.message.timestamp.before.max.ms": ("message.timestamp.before.max.ms", 60_000),
    "log.message.timestamp.type": ("message.timestamp.type", "LogAppendTime"),
    "log.retention.bytes": ("retention.bytes", 1 << 30),
    "log.retention.ms": ("retention.ms", 2_592_000_000),
    "log.roll.ms": ("segment.ms", 3_600_000),
    "log.segment.bytes": ("segment.bytes", 1 << 27),
    "compression.type": ("compression.type", "zstd"),
    "message.max.bytes": ("max.message.bytes", 4 << 20),
    "min.insync.replicas": ("min.insync.replicas", 2),
}
OTHERS = {
    "log.retention.hours": 1,
    "log.retention.ms": "x",
    "retention.ms": 1000,
    "num.partitions": 1,
    "default.replication.factor": 3,
    "auto.create.topics.enable": "true",
    "log.cleaner.threads": 1,
    "no.such.config": 1,
}


def observe(server: Server) -> Observations:
    wire = server.wire

    def change(name: str, value: object) -> str:
        return error(wire.alter("", name, value, resource=BROKER))

    def remove(name: str) -> str:
        return error(wire.alter("", name, None, DELETE, BROKER))

    existing, overriding = server.topic(), server.topic({"retention.ms": 86_400_000})
    original = wire.configs(existing)
    codes = {name: change(name, value) for name, (_, value) in DEFAULTS.items()}
    server.settle()
    topics = {"existing": existing, "new": server.topic()}
    for name, (config, _) in DEFAULTS.items():
        yield f"set/{name}", (codes[name], {age: describe(wire.configs(topic)[config]) for age, topic in topics.items()})
    yield "override", [(entry.name, entry.value, entry.source) for entry in wire.configs(overriding)["retention.ms"].synonyms]
    for age, topic in topics.items():
        response = wire.produce(topic, batch([Record(bytes(2 << 20))]))
        stored = [(found.compression_type, found.timestamp_type) for found in wire.fetch(topic)[1]]
        yield f"effect/{age}", (error(response), stored)

    codes = {name: remove(name) for name in DEFAULTS}
    # Kafka does not delete this default.
    change("min.insync.replicas", 1)
    server.settle()
    for name, (config, _) in DEFAULTS.items():
        yield f"delete/{name}", (codes[name], wire.configs(existing)[config].value == original[config].value)
    for name, value in OTHERS.items():
        yield f"other/{name}={value}", change(name, value)
        remove(name)

    topics = {"default": server.topic(), "override": overriding}
    for topic in topics.values():
        wire.produce(topic, batch([Record()]))
    change("log.retention.ms", 1000)
    server.settle()
    await_retention(server)
    yield "effect/retention", {case: wire.offset(topic, -2).offset for case, topic in topics.items()}
    remove("log.retention.ms")
    server.settle()
