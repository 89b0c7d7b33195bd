// Encoding, checksums and decoding of record batches.

import { clone, create, createFileRegistry, fromBinary, toBinary } from "@bufbuild/protobuf";
import { FieldDescriptorProto_Type, FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { buf as crc32c } from "crc-32/crc32c.js";
import { compress, decompress } from "./compression.js";
import { createError, describe } from "../errors.js";
import { Log as GeneratedLog } from "../generated/flotilla/v1/log_pb.js";
import * as pb from "../generated/flotilla/v1/records_pb.js";

/**
 * The `Log` service with `RecordBatch.records` declared as bytes, which has the same wire encoding. The checksum covers
 * the body as it was sent, and decoding and encoding it again does not always reproduce those bytes.
 */
export const Log = withRawBodies();

/** Returns a batch for {@link Log}, without a producer ID or a checksum. */
export function encodeBatch(records: pb.Record[], baseTimestamp: bigint, compression: pb.Compression): pb.RecordBatch {
  const body = toBinary(pb.RecordsSchema, create(pb.RecordsSchema, { records }));
  const compressed = compress(compression, body);
  const batch = create(pb.RecordBatchSchema, { baseTimestamp, recordCount: records.length });
  if (compressed) {
    batch.compression = compression;
    batch.body = { case: "compressedRecords", value: compressed };
  } else {
    batch.body = { case: "records", value: body as unknown as pb.Records };
  }
  return batch;
}

/** Verifies and decodes a batch that was received through {@link Log}. `source` names its partition in errors. */
export function decodeBatch(batch: pb.RecordBatch, source: string): pb.Record[] {
  try {
    if (batch.crc32c !== undefined && batch.crc32c !== checksum(batch)) throw new Error("checksum mismatch");
    const { records } = fromBinary(pb.RecordsSchema, decompress(batch.compression, bodyOf(batch)));
    if (records.length !== batch.recordCount) {
      throw new Error(`found ${records.length} records instead of ${batch.recordCount}`);
    }
    return records;
  } catch (error) {
    throw createError(
      "CORRUPT_BATCH",
      `cannot read the batch at offset ${batch.baseOffset} of ${source}: ${describe(error)}`,
    );
  }
}

export function checksum(batch: pb.RecordBatch): number {
  const header = Buffer.alloc(42);
  let at = header.writeInt32LE(batch.recordCount);
  for (const field of [batch.baseTimestamp, batch.producerId, batch.producerEpoch, batch.baseSequence]) {
    at = header.writeBigInt64LE(field ?? -1n, at);
  }
  at = header.writeUInt8(Number(batch.transactional), at);
  at = header.writeUInt8(batch.compression, at);
  header.writeInt32LE(batch.schemaId ?? -1, at);
  return crc32c(bodyOf(batch), crc32c(header)) >>> 0;
}

function bodyOf(batch: pb.RecordBatch): Uint8Array {
  return (batch.body.value as Uint8Array | undefined) ?? new Uint8Array();
}

function withRawBodies(): typeof GeneratedLog {
  const records = clone(FileDescriptorProtoSchema, pb.file_flotilla_v1_records.proto);
  for (const field of records.messageType.flatMap((message) => message.field)) {
    if (field.typeName === `.${pb.RecordsSchema.typeName}`) field.type = FieldDescriptorProto_Type.BYTES;
  }
  const { proto, dependencies } = GeneratedLog.file;
  const files = dependencies.flatMap((file) => [file, ...file.dependencies]);
  const registry = createFileRegistry(proto, (name) =>
    name === records.name ? records : files.find((file) => file.proto.name === name),
  );
  return registry.getService(GeneratedLog.typeName) as typeof GeneratedLog;
}
