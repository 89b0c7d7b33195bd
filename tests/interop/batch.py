"""A batch as docs/reference/wire-protocol.md has it: records, and the checksum over them."""

import struct
from collections.abc import Mapping
from typing import Any

import google_crc32c

from contract import records


def _or_absent(batch: Any, field: str) -> int:
    return int(getattr(batch, field)) if batch.HasField(field) else -1


def checksum(batch: Any) -> int:
    """CRC32C over the header's fields, little-endian, and the body as it is sent."""
    head = struct.pack(
        "<iqqqqBBi",
        batch.record_count,
        batch.base_timestamp,
        _or_absent(batch, "producer_id"),
        _or_absent(batch, "producer_epoch"),
        _or_absent(batch, "base_sequence"),
        batch.transactional,
        batch.compression,
        _or_absent(batch, "schema_id"),
    )
    return int(google_crc32c.extend(google_crc32c.value(head), batch.records.SerializeToString()))


def of_one(value: bytes, headers: Mapping[str, str]) -> Any:
    """A batch of one record."""
    record = records.Record(value=value)
    for key, text in headers.items():
        record.headers.add(key=key, value=text.encode())
    batch = records.RecordBatch(record_count=1, records=records.Records(records=[record]))
    batch.crc32c = checksum(batch)
    return batch


def opened(batch: Any) -> list[tuple[int, Any]]:
    """The records of a fetched batch, its checksum verified, each with its offset."""
    if batch.crc32c != checksum(batch):
        raise ValueError(f"the checksum of the batch at offset {batch.base_offset} is wrong")
    return [
        (batch.base_offset + (record.offset_delta if record.HasField("offset_delta") else index), record)
        for index, record in enumerate(batch.records.records)
    ]
