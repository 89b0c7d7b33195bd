"""Share groups that clients create: where they start, their effects on topics, and their delivery counts."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from kafka.protocol.metadata import MetadataRequest

from clients import java
from differential.retention import await_retention
from differential.server import Observations, Rejected, Server, attempt
from scripts import ONLY_ERRORS
from wire import GROUP, OK, Record, batch, error

BACKLOG = 100
DELIVERY_LIMIT = 5
END = b"end"


class Group:
    """A group without configs, and a new topic for it."""

    def __init__(self, server: Server) -> None:
        self.server, self.topic = server, server.topic()
        self.name = f"share-{self.topic}"

    def start_at(self, reset: str) -> None:
        assert error(self.server.wire.alter(self.name, "share.auto.offset.reset", reset, resource=GROUP)) == OK
        self.server.settle()

    def write(self, topic: str, count: int, value: bytes = b"job") -> None:
        assert error(self.server.wire.produce(topic, batch(Record(value, b"%d" % key) for key in range(count)))) == OK

    def drain(self, *topics: str, outcome: AcknowledgeType = AcknowledgeType.ACCEPT) -> list[int]:
        """Appends END to each topic until one arrives. Returns the number of other records that each has delivered."""
        counts, remaining = dict.fromkeys(topics, 0), set(topics)
        with self.consumer(*topics) as consumer:
            while remaining:
                for topic in remaining:
                    self.write(topic, 1, END)
                for message in consumer.poll(0.5):
                    if message.error():
                        raise KafkaException(message.error())
                    if message.value() == END:
                        remaining.discard(str(message.topic()))
                    else:
                        counts[str(message.topic())] += 1
                    consumer.acknowledge(message, outcome)
            assert not any(consumer.commit_sync().values())
        return list(counts.values())

    @contextmanager
    def consumer(self, *topics: str) -> Iterator[ShareConsumer]:
        config = {"bootstrap.servers": self.server.bootstrap, "group.id": self.name, "share.acknowledgement.mode": "explicit"}
        try:
            with ShareConsumer(config) as consumer:
                consumer.subscribe(list(topics))
                yield consumer
        except KafkaException as failure:
            raise Rejected(failure.args[0].name()) from failure


def observe(server: Server) -> Observations:
    cases: dict[str, Callable[[Group], object]] = {
        "second-topic/earliest": partial(second_topic, "latest", "earliest"),
        "second-topic/by-duration": partial(second_topic, "latest", "by_duration:PT1H"),
        "second-topic/latest": partial(second_topic, "earliest", "latest"),
        "retention": retention,
        "reject": reject,
        **{f"cleanup/{policy}": partial(compacted, policy) for policy in ("compact", "compact,delete")},
        **{f"close/{mode}": partial(close_repeatedly, mode) for mode in ("implicit", "explicit")},
    }
    for case, operation in cases.items():
        yield case, attempt(operation, Group(server))


def second_topic(at_creation: str, later: str, group: Group) -> object:
    second = group.server.topic()
    for topic in (group.topic, second):
        group.write(topic, BACKLOG)
    group.start_at(at_creation)
    first = group.drain(group.topic)
    group.start_at(later)
    return first, group.drain(group.topic, second)


def retention(group: Group) -> object:
    wire = group.server.wire
    group.drain(group.topic)
    group.write(group.topic, BACKLOG)
    assert error(wire.alter(group.topic, "retention.ms", 1000)) == OK
    await_retention(group.server)
    return f"{wire.offset(group.topic, -1).offset - wire.offset(group.topic, -2).offset} records remain"


def reject(group: Group) -> object:
    group.write(group.topic, 3)
    group.start_at("earliest")
    rejected, again = group.drain(group.topic, outcome=AcknowledgeType.REJECT), group.drain(group.topic)
    group.server.settle()
    topics = [topic.name for topic in group.server.wire.call(MetadataRequest[9](topics=None)).topics]
    return rejected, again, sorted(topic.replace(group.topic, "TOPIC") for topic in topics if group.topic in topic)


def compacted(policy: str, group: Group) -> object:
    topics = group.topic, group.server.topic({"cleanup.policy": policy})
    for topic in topics:
        group.write(topic, BACKLOG)
    group.start_at("earliest")
    return group.drain(*topics)


def close_repeatedly(mode: str, group: Group) -> object:
    """Returns what each start of a consumer receives. A second record shows that the first has reached the limit."""
    group.start_at("earliest")
    driver, received = java("applications", "FailingShare", ONLY_ERRORS), []
    with driver.spawn(group.server.bootstrap, group.topic, group.name, mode) as process:
        assert process.stdin and process.stdout
        for start in range(DELIVERY_LIMIT + 1):
            if start % DELIVERY_LIMIT == 0:
                group.write(group.topic, 1)
            print(file=process.stdin, flush=True)
            received.append(process.stdout.readline().strip())
            assert received[-1], "the driver has exited"
    return received
