"""A record, and its text form in the input and output of drivers.

A line has these fields, separated by spaces: partition, offset, timestamp, key, value, and then the name and value of each
header. Bytes are `x` followed by hexadecimal digits, or `-` for null.
"""

from typing import NamedTuple

PARTITIONS = 2
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
FIRST_TIMESTAMP = 1_600_000_000_000


class Row(NamedTuple):
    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]

    def __str__(self) -> str:
        headers = "".join(f" {name} {_encode(value)}" for name, value in self.headers)
        return f"{self.partition} {self.offset} {self.timestamp} {_encode(self.key)} {_encode(self.value)}{headers}"


def parse(line: str) -> Row:
    partition, offset, timestamp, key, value, *rest = line.split()
    headers = [(name, _decode(text)) for name, text in zip(rest[::2], rest[1::2], strict=True)]
    return Row(int(partition), int(offset), int(timestamp), _decode(key), _decode(value), headers)


def sample(count: int) -> list[Row]:
    """Returns the first records of a new topic, with null, empty, binary and compressible fields and a repeated header."""
    rows = []
    for number in range(count):
        offset, partition = divmod(number, PARTITIONS)
        text = b"\0\xff%d" % number
        key, value = [(text, text * 100), (None, text), (text, None), (b"", text), (text, b"")][number % 5]
        headers: list[tuple[str, bytes | None]] = [("tag", text), ("tag", b"again")] if number % 3 else []
        rows.append(Row(partition, offset, FIRST_TIMESTAMP + 10 * offset, key, value, headers))
    return rows


def updates() -> list[Row]:
    """Returns the first records of a new topic. Compaction leaves gaps, empty keys and values, and a tombstone at the end."""
    pairs: list[tuple[bytes, bytes | None]] = []
    for number in range(20):
        pairs += [(b"updated", b"%d" % number), (b"key-%d" % number, b"value" * 100)]
    pairs += [(b"key-3", None), (b"key-4", None), (b"key-4", b"again"), (b"key-5", b""), (b"", b"value"), (b"key-19", None)]
    return [
        Row(partition, offset, FIRST_TIMESTAMP + 10 * offset, key, value, [("tag", b"%d" % offset)])
        for offset, (key, value) in enumerate(pairs)
        for partition in range(PARTITIONS)
    ]


def compacted(rows: list[Row]) -> list[Row]:
    """Returns the last row of each key, by partition."""
    return sorted({(row.partition, row.key): row for row in rows}.values())


def by_partition(rows: list[Row]) -> list[Row]:
    """Keeps the order within each partition, so that a comparison detects reordering."""
    return sorted(rows, key=lambda row: row.partition)


def _encode(data: bytes | None) -> str:
    return "-" if data is None else "x" + data.hex()


def _decode(text: str) -> bytes | None:
    return None if text == "-" else bytes.fromhex(text[1:])
