"""The effects of topic configs on produced and fetched records."""

from collections.abc import Mapping

from differential.server import Observations, Server, attempt
from wire import CODECS, MIB, OK, Record, batch, error, now_ms

HOUR = 3_600_000
APPEND_TIME = {"message.timestamp.type": "LogAppendTime"}
BEFORE, AFTER = {"message.timestamp.before.max.ms": HOUR}, {"message.timestamp.after.max.ms": 60_000}
# The configs, and the timestamps of a batch relative to the current time. None is the timestamp -1.
TIMESTAMPS: dict[str, tuple[Mapping[str, object], list[int | None]]] = {
    "default/past": ({}, [-48 * HOUR, -47 * HOUR]),
    "default/in-30-minutes": ({}, [HOUR // 2]),
    "default/in-2-hours": ({}, [2 * HOUR]),
    "default/none": ({}, [None]),
    "before/within": (BEFORE, [-HOUR // 2]),
    "before/beyond": (BEFORE, [-2 * HOUR]),
    "before/one-of-three": (BEFORE, [-HOUR // 2, -2 * HOUR, -HOUR // 2]),
    "before/none": (BEFORE, [None]),
    "after/beyond": (AFTER, [HOUR // 2]),
    "after/unlimited": ({"message.timestamp.after.max.ms": 2**63 - 1}, [48 * HOUR]),
    "append-time/past": (APPEND_TIME, [-48 * HOUR, -47 * HOUR]),
    "append-time/none": (APPEND_TIME, [None]),
    "append-time/beyond-bounds": ({**APPEND_TIME, **BEFORE, **AFTER}, [-2 * HOUR, 2 * HOUR]),
    "append-time/recompressed": ({**APPEND_TIME, "compression.type": "zstd"}, [-48 * HOUR, -47 * HOUR]),
}


def observe(server: Server) -> Observations:
    for case, (configs, times) in TIMESTAMPS.items():
        for codec in ("none", "lz4") if len(times) > 1 else ("none",):
            yield f"timestamp/{case}/{codec}", attempt(timestamps, server, configs, times, codec)
    for codec in ("producer", "uncompressed", *CODECS[1:]):
        yield f"compression/{codec}", attempt(compression, server, codec)
    for limit in (None, 100, 2000, 10 * MIB, 64 * MIB):
        yield f"size/{limit or 'default'}", attempt(exact_sizes, server, limit)
    for topic_codec, codec in (("producer", "zstd"), ("uncompressed", "zstd"), ("zstd", "none")):
        records = batch([Record(bytes(2 * MIB))], codec)
        yield f"size/2-MiB-as-{codec}-to-{topic_codec}", attempt(produce, server, {"compression.type": topic_codec}, records)
    small_segments = {"max.message.bytes": 4 * MIB, "segment.bytes": MIB}
    yield "size/above-segment", attempt(produce, server, small_segments, batch([Record(bytes(2 * MIB))]))
    for policy in ("compact", "compact,delete"):
        yield f"no-key/{policy}", attempt(produce, server, {"cleanup.policy": policy}, batch([Record(), Record(key=None)]))
    yield "min.insync.replicas/above-factor", attempt(produce, server, {"min.insync.replicas": 4}, batch([Record()]))


def produce(server: Server, configs: Mapping[str, object], records: bytes) -> object:
    response = server.wire.produce(server.topic(configs), records)
    return error(response), [entry.batch_index for entry in response.record_errors]


def timestamps(server: Server, configs: Mapping[str, object], times: list[int | None], codec: str) -> object:
    wire, topic, start = server.wire, server.topic(configs), now_ms()
    sent = [-1 if time is None else start + time for time in times]
    response = wire.produce(topic, batch([Record(bytes(100), timestamp=time) for time in sent], codec))
    if error(response) != OK:
        return error(response), [entry.batch_index for entry in response.record_errors]
    end = now_ms()

    def name(time: int) -> object:
        return -1 if time == -1 else f"sent[{sent.index(time)}]" if time in sent else "now" if start <= time <= end else "other"

    (stored,) = wire.fetch(topic)[1]
    searches = {"highest": -3, "from 0": 0, "from a minute ago": start - 60_000}
    found = {case: wire.offset(topic, time) for case, time in searches.items()}
    return {
        "response": name(response.log_append_time_ms),
        "type": stored.timestamp_type,
        "fetched": [name(record.timestamp) for record in stored],
        **{case: (entry.offset, name(entry.timestamp)) for case, entry in found.items()},
    }


def compression(server: Server, topic_codec: str) -> object:
    """Returns the fetched codec for each produced codec."""
    topic, records = server.topic({"compression.type": topic_codec}), [Record(bytes(1000), headers=(("name", None),))] * 20
    for codec in CODECS:
        assert error(server.wire.produce(topic, batch(records, codec))) == OK
    fetched = {}
    for index, codec in enumerate(CODECS):
        stored = server.wire.fetch(topic, index * len(records))[1][0]
        fetched[codec] = CODECS[stored.compression_type]
        assert stored.validate_crc()
        assert [Record(record.value, record.key, None, tuple(record.headers)) for record in stored] == records
    return fetched


def exact_sizes(server: Server, limit: int | None) -> object:
    """Produces batches with one record at the topic's limit and above it."""
    topic, size = server.topic({"max.message.bytes": limit} if limit else {}), limit or MIB + 12
    overhead = len(batch([Record(bytes(size - 80))])) - (size - 80)
    codes = {extra: error(server.wire.produce(topic, batch([Record(bytes(size - overhead + extra))]))) for extra in (0, 1)}
    fetched = [stored.size_in_bytes - size for stored in server.wire.fetch(topic, max_bytes=10)[1][:1]]
    server.wire.delete(topic)
    return {"at the limit": codes[0], "1 byte more": codes[1], "fetched size minus limit": fetched}
