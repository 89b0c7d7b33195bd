"""Writes and reads while node 3 is stopped. It is not restarted."""

from differential.server import Observations, Server
from wire import OK, Record, batch, error, wait

# The replicas, and min.insync.replicas.
CASES = {
    **{f"factor=3/min.insync.replicas={count}": ((1, 2, 3), count) for count in (1, 2, 3, 4)},
    "factor=3/stopped-leader": ((3, 1, 2), 2),
    **{f"factor=2/min.insync.replicas={count}": ((1, 3), count) for count in (1, 2)},
    "factor=1/min.insync.replicas=2": ((1,), 2),
}


def observe(server: Server) -> Observations:
    wire, records = server.wire, batch([Record()])
    topics = {case: server.topic({"min.insync.replicas": count}, replicas) for case, (replicas, count) in CASES.items()}
    for topic in topics.values():
        wire.produce(topic, records)
    server.stop(3)
    del wire.addresses[3]
    wait(lambda: all(3 not in wire.metadata(topic).partitions[0].isr_nodes for topic in topics.values()))
    server.settle()
    for case, topic in topics.items():
        for acks in (-1, 1):
            yield f"{case}/acks={acks}", write(server, topic, records, acks, has_majority=case.startswith("factor=3"))
    partition = wire.metadata(topics["factor=3/stopped-leader"]).partitions[0]
    yield "metadata", (sorted(partition.replica_nodes), sorted(partition.isr_nodes), partition.offline_replicas)
    for factor in (2, 3):
        yield f"create/factor={factor}", error(wire.create(f"factor-{factor}", factor=factor))
    yield "create/assigned", error(wire.create("assigned"))


def write(server: Server, topic: str, records: bytes, acks: int, has_majority: bool) -> str:
    """A partition without a majority may have no leader, or one that cannot commit. Both count as unavailable."""
    if has_majority:
        return error(server.wire.produce(topic, records, acks))
    code = error(server.wire.produce_to(1, topic, records, acks, timeout_ms=5000))
    return code if code == OK else "unavailable"
