// Hashes and codecs. The conformance suite also exchanges each codec with the Rust client.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { compress, decompress, loadZstd } from "../src/codec/compression.js";
import { compressLz4, decompressLz4 } from "../src/codec/lz4.js";
import { Compression } from "../src/generated/flotilla/v1/records_pb.js";
import { partitionFor } from "../src/produce/partitioner.js";

const noise = (outputLength: number) => createHash("shake128", { outputLength }).digest();

test("keys map to the same partitions as in the other clients", () => {
  const text = readFileSync(join(__dirname, "../../../partitioner.json"), "utf8");
  const vectors = JSON.parse(text) as { key_hex: string; partitions: number; murmur2: number; crc32: number }[];
  assert.notEqual(vectors.length, 0);
  for (const { key_hex, partitions, murmur2, crc32 } of vectors) {
    const key = Buffer.from(key_hex, "hex");
    assert.deepEqual([partitionFor(key, partitions), partitionFor(key, partitions, "crc32")], [murmur2, crc32]);
  }
});

test("frames with the optional fields of the reference encoders are read", async () => {
  await loadZstd();
  const frames = [
    // With the content size, block checksums and a content checksum.
    [
      Compression.LZ4,
      "04224d187c406801000000000000b7140000009f666c6f74696c6c61200900ff4850696c6c6120ead3f2a50000000094480991",
    ],
    // With a checksum and without the content size.
    [Compression.ZSTD, "28b52ffd040085000048666c6f74696c6c612001005c54cb11337fbccd"],
  ] as const;
  for (const [codec, hex] of frames) {
    const frame = Buffer.from(hex, "hex");
    assert.equal(Buffer.from(decompress(codec, frame)).toString(), "flotilla ".repeat(40));
    assert.throws(() => decompress(codec, frame.subarray(0, 20)));
  }
});

test("LZ4 preserves literals and matches at each length boundary", () => {
  const lengths = [0, 1, 12, 13, 14, 15, 16, 19, 20, 269, 270, 271, 274, 275, 65_535, 65_536, 140_000];
  for (const literals of lengths) {
    for (const repeated of lengths) {
      const input = Buffer.concat([noise(literals), Buffer.alloc(repeated), noise(20)]);
      assert(input.equals(decompressLz4(compressLz4(input), input.length)), [literals, repeated].join());
    }
  }
  assert.throws(() => decompressLz4(compressLz4(Buffer.alloc(1000)), 999), /exceeds 999 bytes/);
});

test("a body stays uncompressed if it would grow, or if nodes would reject its ratio", async () => {
  await loadZstd();
  assert.equal(compress(Compression.LZ4, noise(1000)), undefined);
  assert.equal(compress(Compression.ZSTD, Buffer.alloc(5 << 20)), undefined);
});
