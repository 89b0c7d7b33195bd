"""Validates a new record and converts it to its message, in the application's thread."""

import math
from collections.abc import Iterable, Mapping, Sequence

from .. import _check, _clock, _tracing
from .._errors import InvalidArgumentError
from .._proto import records_pb2 as pb
from .._types import ROUTING_KEY, Data, Duration, Headers, NewRecord

# Every topic accepts a record of this size. A higher `max_batch_bytes` raises the limit.
RECORD_MAX = 1 << 20
_LARGE_RECORD_MAX = 64 << 20
_HEADERS_MAX = 1000
_DELAY_MAX = 3650 * _check.DAY
_TIMESTAMP_MAX = 253_402_300_799_999  # The end of the year 9999.
# Upper bounds for tags, lengths and times.
_RECORD_OVERHEAD = 48
_HEADER_OVERHEAD = 12


class Prepared:
    """A valid record.

    `content` is the size to which the record limit applies, `size` an upper bound for its encoding, and `trace` its context
    if that is sampled. `injected` has the index at which each group of injected headers starts.
    """

    __slots__ = ("content", "hash_key", "injected", "size", "timestamp", "trace", "wire")

    def __init__(
        self,
        value: Data | None,
        key: Data | None,
        headers: Headers | None,
        message_id: str | None,
        routing_key: str | None,
        delay: Duration | None,
        ttl: Duration | None,
        timestamp_ms: int | None,
        expire_after: Duration | None = None,
    ) -> None:
        self.wire = wire = pb.Record()
        self.timestamp = now = int(1000 * _clock.time())
        self.hash_key: bytes | None = None
        self.trace: _tracing.Parent | None = None
        self.injected: tuple[int, ...] = ()
        self.size = _RECORD_OVERHEAD
        content = 0
        if value is not None:
            wire.value = value = value if type(value) is bytes else _check.data("value", value)
            content += len(value)
        if message_id is not None:
            self.hash_key = _check.text("message_id", message_id).encode()
            wire.message_id = message_id
            content += len(self.hash_key)
        if key is not None:
            wire.key = self.hash_key = key if type(key) is bytes else _check.data("key", key)
            content += len(self.hash_key)
        if timestamp_ms is not None:
            self.timestamp = _check.integer("timestamp_ms", timestamp_ms, 1, _TIMESTAMP_MAX)
        if delay is not None:
            # The node adds the durations to its own time. Version 0.4 reads only the times.
            wire.delay_ms = math.ceil(1000 * _check.seconds("delay", delay, 0, _DELAY_MAX))
            wire.deliver_at_ms = now + wire.delay_ms
        if ttl is not None and expire_after is not None:
            raise _check.invalid("ttl", ttl, "None, because it is another name for expire_after")
        if (expiry := expire_after if ttl is None else ttl) is not None:
            option = "expire_after" if ttl is None else "ttl"
            wire.expire_after_ms = math.ceil(1000 * _check.seconds(option, expiry, high=_DELAY_MAX))
            wire.expire_at_ms = now + wire.expire_after_ms
            if wire.expire_at_ms <= wire.deliver_at_ms:
                raise _check.invalid(option, expiry, f"more than the delay of {delay}, because both start now")
        if _tracing.has_context() or headers is not None or routing_key is not None:
            content += self._add_headers([] if headers is None else header_pairs(headers), routing_key, RECORD_MAX - content)
        if content > _LARGE_RECORD_MAX:
            message = f"the record has {content} bytes, expected at most {_LARGE_RECORD_MAX}; split it, or send a reference"
            raise InvalidArgumentError(message, reason="BATCH_TOO_LARGE")
        self.content = content
        self.size += content

    def _add_headers(self, headers: list[tuple[str, bytes]], routing_key: str | None, capacity: int) -> int:
        if routing_key is not None:
            headers = [header for header in headers if header[0] != ROUTING_KEY]
            headers.append((ROUTING_KEY, _check.text("routing_key", routing_key).encode()))
        _check.integer("the number of headers", len(headers), 0, _HEADERS_MAX)
        self.trace, groups = _tracing.outgoing(headers)
        for group in filter(None, groups):
            # Tracing must not push a valid record over a limit.
            if len(traced := [*headers, *group]) <= _HEADERS_MAX and _size(traced) <= capacity:
                self.injected += (len(headers),)
                headers = traced
        for name, value in headers:
            self.wire.headers.add(key=name, value=value)
        self.size += _HEADER_OVERHEAD * len(headers)
        return _size(headers)


def drop_injected(records: Iterable[Prepared]) -> bool:
    """Removes the last group of injected headers from each record. Returns whether there was any."""
    traced = [record for record in records if record.injected]
    for record in traced:
        record.injected, start = record.injected[:-1], record.injected[-1]
        dropped = [(header.key, header.value) for header in record.wire.headers[start:]]
        del record.wire.headers[start:]
        record.content -= _size(dropped)
        record.size -= _size(dropped) + _HEADER_OVERHEAD * len(dropped)
    return bool(traced)


def prepare(record: NewRecord | Data) -> Prepared:
    new = record if isinstance(record, NewRecord) else NewRecord(record)
    return Prepared(
        new.value, new.key, new.headers, new.message_id, new.routing_key, new.delay, new.ttl, new.timestamp_ms, new.expire_after
    )


def header_pairs(headers: Headers) -> list[tuple[str, bytes]]:
    pairs = list(headers.items()) if isinstance(headers, Mapping) else headers
    if not isinstance(pairs, Sequence) or not all(isinstance(pair, tuple | list) and len(pair) == 2 for pair in pairs):
        raise _check.wrong_type("headers", headers, "a mapping or a list of (name, value) pairs")
    return [(_check.text("a header name", name), _check.data(f"header {name}", value)) for name, value in pairs]


def _size(headers: list[tuple[str, bytes]]) -> int:
    return sum(len(name.encode()) + len(value) for name, value in headers)
