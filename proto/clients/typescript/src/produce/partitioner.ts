// Key hashing. All producers of a topic, in any language, must map a key to the same partition.

import { buf as crc32 } from "crc-32";
import * as check from "../check.js";

/** `murmur2` matches Kafka's Java client, and `crc32` matches librdkafka. */
export type Partitioner = "murmur2" | "crc32";

export const checkPartitioner = check.oneOf("murmur2", "crc32");

/** Returns the partition of a key or message ID in a topic with `partitions` partitions. */
export function partitionFor(
  key: string | Uint8Array,
  partitions: number,
  partitioner: Partitioner = "murmur2",
): number {
  check.bytes("key", key);
  check.integer(1, 2 ** 31 - 1)("partitions", partitions);
  checkPartitioner("partitioner", partitioner);
  const bytes = Buffer.from(key);
  return (partitioner === "crc32" ? crc32(bytes) >>> 0 : murmur2(bytes) & 0x7fffffff) % partitions;
}

/** MurmurHash2 by Austin Appleby with Kafka's seed, as a signed 32-bit integer. */
export function murmur2(data: Buffer): number {
  const mix = (value: number) => Math.imul(value, 0x5bd1e995);
  const tail = data.length % 4;
  let hash = 0x9747b28c ^ data.length;
  for (let at = 0; at < data.length - tail; at += 4) {
    const word = mix(data.readInt32LE(at));
    hash = mix(hash) ^ mix(word ^ (word >>> 24));
  }
  if (tail > 0) hash = mix(hash ^ data.readUIntLE(data.length - tail, tail));
  hash = mix(hash ^ (hash >>> 13));
  return hash ^ (hash >>> 15);
}
