// Batch codecs without native code. Node 20 has neither Zstandard nor LZ4 built in.

import * as zstd from "../embedded/zstd.js";
import { Compression } from "../generated/flotilla/v1/records_pb.js";
import { compressLz4, decompressLz4 } from "./lz4.js";

const DECOMPRESSED_MAX_BYTES = 65 << 20;
/** Nodes accept any compression ratio for a body up to this size. */
const FREE_EXPANSION_BYTES = 4 << 20;
const RATIO_MAX = 256;
const ZSTD_LEVEL = 1;

let zstdLoaded: Promise<void> | undefined;

/** Compiles the WebAssembly module, once. Required before Zstandard is used. */
export function loadZstd(): Promise<void> {
  return (zstdLoaded ??= zstd.init());
}

/** Returns the compressed body, or `undefined` if it is not smaller or nodes would reject its ratio. */
export function compress(compression: Compression, body: Uint8Array): Uint8Array | undefined {
  if (compression === Compression.UNSPECIFIED) return undefined;
  const compressed = compression === Compression.LZ4 ? compressLz4(view(body)) : zstd.compress(body, ZSTD_LEVEL);
  return compressed.length < body.length && body.length <= expansionLimit(compressed) ? compressed : undefined;
}

export function decompress(compression: Compression, body: Uint8Array): Uint8Array {
  switch (compression) {
    case Compression.UNSPECIFIED:
      return body;
    case Compression.LZ4:
      return decompressLz4(view(body), expansionLimit(body));
    case Compression.ZSTD:
      return zstd.decompress(body, { defaultHeapSize: expansionLimit(body) });
    default:
      throw new Error(`unknown compression ${String(compression)}; upgrade this package`);
  }
}

function expansionLimit(compressed: Uint8Array): number {
  return Math.min(DECOMPRESSED_MAX_BYTES, Math.max(FREE_EXPANSION_BYTES, compressed.length * RATIO_MAX));
}

function view(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
