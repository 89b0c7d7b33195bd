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


def by_partition(rows: list[Row]) -> list[Row]:
    """Keeps the order within each partition, so that a comparison detects reordering."""
    return sorted(rows, key=lambda row: row.partition)


def _encode(data: bytes | None) -> str:
    return "-" if data is None else "x" + data.hex()


def _decode(text: str) -> bytes | None:
    return None if text == "-" else bytes.fromhex(text[1:])
