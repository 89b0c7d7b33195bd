"""The defaults of all topic configs, and the values that are accepted and reported back."""

import itertools
from typing import Any

from differential.server import Observations, Server
from wire import APPEND, DELETE, OK, SUBTRACT, error

BOOLEAN, STRING, INT, LONG, DOUBLE, LIST = 1, 2, 3, 5, 6, 7
SOURCES = {1: "topic", 2: "broker", 3: "cluster", 4: "static", 5: "default"}
NUMBERS = (-2, -1, 0, 1, " 1048576 ", "+2097152", "1.5", "")
BY_TYPE: dict[int, tuple[object, ...]] = {
    BOOLEAN: ("true", "false", "TRUE", " false ", 1, ""),
    STRING: ("unknown", ""),
    INT: (*NUMBERS, 2**31 - 1, 2**31),
    LONG: (*NUMBERS, 86_400_000, 2**63 - 1, 2**63),
    DOUBLE: (-0.1, 0, 0.01, ".5", "1e-1", 1, 1.1, "NaN", ""),
    LIST: ("unknown", ""),
}
THROTTLED = ("*", "0:1", "0:1, 1:2", "0:1,0:1", "0:1,*")
BY_NAME: dict[str, tuple[object, ...]] = {
    "cleanup.policy": ("compact", "delete", "compact,delete", "delete,compact", " compact , delete", "delete,delete", "Delete"),
    "compression.type": ("uncompressed", "producer", "gzip", "snappy", "lz4", "zstd", "none", "ZSTD", " lz4 "),
    "compression.gzip.level": (9, 10),
    "compression.lz4.level": (17, 18),
    "compression.zstd.level": (-131073, -131072, 22, 23),
    "follower.replication.throttled.replicas": THROTTLED,
    "leader.replication.throttled.replicas": THROTTLED,
    "max.message.bytes": (1023, 1024, 10_485_760, 52_428_800, 67_108_864, 104_857_600),
    "message.timestamp.type": ("CreateTime", "LogAppendTime", "logappendtime"),
    "min.insync.replicas": (2, 3, 4),
    "segment.bytes": (10_000, 1_048_575),
    "segment.index.bytes": (3, 4),
}
COMBINATIONS: dict[str, dict[str, object]] = {
    "unknown": {"no.such.config": 1},
    "removed/message.format.version": {"message.format.version": "2.8"},
    "removed/message.downconversion.enable": {"message.downconversion.enable": "true"},
    "removed/message.timestamp.difference.max.ms": {"message.timestamp.difference.max.ms": 60000},
    "internal.segment.bytes": {"internal.segment.bytes": 10000},
    "min-lag-above-max-lag": {"min.compaction.lag.ms": 2000, "max.compaction.lag.ms": 1000},
    "local-retention-above-total": {"local.retention.ms": 2000, "retention.ms": 1000},
    "long-list": {"leader.replication.throttled.replicas": ",".join(f"{partition}:1" for partition in range(500))},
}


def observe(server: Server) -> Observations:
    wire = server.wire
    topics = {name: server.topic() for name in server.config_types}
    defaults = wire.configs(server.topic())
    yield "names", sorted(defaults)
    for name in topics:
        config = defaults.get(name)
        yield f"default/{name}", describe(config)
        yield f"type/{name}", config and (config.config_type, config.read_only, config.is_sensitive)
        yield f"synonyms/{name}", config and [(synonym.name, synonym.value) for synonym in config.synonyms]

    # Each round changes every config once, each in its own topic.
    values = [(*BY_TYPE[kind], *BY_NAME.get(name, ())) for name, kind in server.config_types.items()]
    for row in itertools.zip_longest(*values):
        changes = {name: value for name, value in zip(topics, row, strict=True) if value is not None}
        codes = {name: error(wire.alter(topics[name], name, value)) for name, value in changes.items()}
        server.settle()
        for name, value in changes.items():
            created = error(wire.create("validated", {name: value}, check=True))
            result = describe(wire.configs(topics[name]).get(name)) if codes[name] == OK else codes[name]
            yield f"value/{name}={value}", result if created == codes[name] else f"{result}, but CreateTopics: {created}"

    codes = {name: error(wire.alter(topic, name, None, DELETE)) for name, topic in topics.items()}
    server.settle()
    for name, topic in topics.items():
        yield f"delete/{name}", (codes[name], describe(wire.configs(topic).get(name)) == describe(defaults.get(name)))
    for case, configs in COMBINATIONS.items():
        yield f"create/{case}", error(wire.create("validated", configs, check=True))
    created = wire.create("validated", {"retention.ms": 5000}, check=True)
    yield "create/response", [describe(config) for config in created.configs or () if config.name == "retention.ms"]
    yield from list_operations(server, topics["cleanup.policy"])
    for topic in topics.values():
        wire.delete(topic)


def list_operations(server: Server, topic: str) -> Observations:
    for case, name, value, operation in (
        ("append", "cleanup.policy", "compact", APPEND),
        ("append-again", "cleanup.policy", "compact", APPEND),
        ("subtract", "cleanup.policy", "delete", SUBTRACT),
        ("subtract-last", "cleanup.policy", "compact", SUBTRACT),
        ("append-to-number", "retention.ms", "1", APPEND),
        ("delete-unknown", "no.such.config", None, DELETE),
        ("set-null", "retention.ms", None, 0),
    ):
        code = error(server.wire.alter(topic, name, value, operation))
        server.settle()
        yield f"operation/{case}", (code, describe(server.wire.configs(topic).get(name)))


def describe(config: Any) -> str:
    return f"{config.value!r} from {SOURCES.get(config.config_source)}" if config else "missing"
