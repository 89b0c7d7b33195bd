"""The wire format of record batches: compression, checksums and offsets."""

import struct
from collections.abc import Sequence
from typing import TypeVar

import google_crc32c
import lz4.frame
import zstandard
from google.protobuf.message import DecodeError

from ._errors import CorruptBatchError, UnsupportedError
from ._proto import records_pb2 as pb
from ._types import Record, TopicPartition

R = TypeVar("R", bound=Record)

BODY_MAX = 65 << 20
# Nodes reject a body above this size if it exceeds the compression ratio.
_RATIO_APPLIES_ABOVE = 4 << 20
_RATIO_MAX = 256


def encode(records: Sequence[pb.Record], base_timestamp: int, compression: str) -> pb.RecordBatch:
    """Returns a batch without a producer ID or checksum. It is compressed only if that reduces its size."""
    body = pb.Records(records=records).SerializeToString()
    batch = pb.RecordBatch(record_count=len(records), base_timestamp=base_timestamp)
    if compression != "none":
        is_lz4 = compression == "lz4"
        packed = lz4.frame.compress(body, block_linked=False) if is_lz4 else zstandard.compress(body)
        if len(packed) < len(body) <= max(_RATIO_APPLIES_ABOVE, _RATIO_MAX * len(packed)):
            batch.compression = pb.COMPRESSION_LZ4 if is_lz4 else pb.COMPRESSION_ZSTD
            batch.compressed_records = packed
            return batch
    batch.records = body
    return batch


def checksum(batch: pb.RecordBatch) -> int:
    header = struct.pack(
        "<iqqqqBBi",
        batch.record_count,
        batch.base_timestamp,
        batch.producer_id if batch.HasField("producer_id") else -1,
        batch.producer_epoch if batch.HasField("producer_epoch") else -1,
        batch.base_sequence if batch.HasField("base_sequence") else -1,
        batch.transactional,
        batch.compression,
        batch.schema_id if batch.HasField("schema_id") else -1,
    )
    return int(google_crc32c.extend(google_crc32c.value(header), batch.compressed_records or batch.records))


def decode(batch: pb.RecordBatch, source: TopicPartition, group: str | None = None) -> list[Record]:
    """Verifies a fetched batch and returns its records."""
    base, timestamp = batch.base_offset, batch.base_timestamp
    if batch.crc32c != checksum(batch):
        raise CorruptBatchError(f"the batch at {source}@{base} has an incorrect checksum")
    try:
        records = pb.Records.FromString(_decompress(batch)).records
    except (DecodeError, RuntimeError, zstandard.ZstdError) as error:
        raise CorruptBatchError(f"cannot decode the batch at {source}@{base}: {error}") from error
    if len(records) != batch.record_count:
        raise CorruptBatchError(f"the batch at {source}@{base} has {len(records)} records, expected {batch.record_count}")
    schema_id = batch.schema_id if batch.HasField("schema_id") else None
    # Offsets increase, so only the first record can have a delta of 0.
    return [
        convert(Record, wire, source, base + (wire.offset_delta or index), timestamp + wire.timestamp_delta, schema_id, group)
        for index, wire in enumerate(records)
    ]


def convert(
    kind: type[R],
    wire: pb.Record,
    source: TopicPartition,
    offset: int,
    timestamp: int,
    schema_id: int | None,
    group: str | None,
) -> R:
    headers = wire.headers
    record = kind(
        source.topic,
        source.partition,
        offset,
        wire.value if wire.HasField("value") else None,
        wire.key if wire.HasField("key") else None,
        tuple((header.key, header.value) for header in headers) if headers else (),
        timestamp,
        wire.message_id if wire.HasField("message_id") else None,
        schema_id,
    )
    record._group = group
    return record


def _decompress(batch: pb.RecordBatch) -> bytes:
    """Truncates a body above the limit, which then fails to decode."""
    match batch.compression:
        case pb.COMPRESSION_UNSPECIFIED:
            return batch.records
        case pb.COMPRESSION_LZ4:
            packed = batch.compressed_records
            limit = min(BODY_MAX, _RATIO_MAX * len(packed))  # LZ4 cannot exceed this ratio, and allocates the limit.
            return bytes(lz4.frame.LZ4FrameDecompressor().decompress(packed, limit))
        case pb.COMPRESSION_ZSTD:
            return zstandard.ZstdDecompressor().stream_reader(batch.compressed_records).read(BODY_MAX)
    raise UnsupportedError(f"unknown compression codec {batch.compression}; upgrade flotilla-client")
