// The LZ4 frame format. See proto/clients/README.md for why this is not a library.

const MAGIC = 0x184d2204;
const FLAGS = { dictionary: 1, contentSize: 8, blockChecksum: 16 };
/** The magic number, independent blocks of 64 KiB, and the header checksum. */
const HEADER = Buffer.from("04224d18604082", "hex");
const BLOCK_BYTES = 1 << 16;
/** The format requires the last match of a block to start and end this many bytes before the block ends. */
const MATCH_START_MARGIN = 12;
const MATCH_END_MARGIN = 5;
const HASH_BITS = 12;

export function compressLz4(input: Buffer): Buffer {
  const parts: Buffer[] = [HEADER];
  for (let at = 0; at < input.length; at += BLOCK_BYTES) {
    const block = input.subarray(at, at + BLOCK_BYTES);
    const compressed = compressBlock(block);
    const isSmaller = compressed.length < block.length;
    const header = Buffer.alloc(4);
    header.writeInt32LE(isSmaller ? compressed.length : block.length | (1 << 31));
    parts.push(header, isSmaller ? compressed : block);
  }
  return Buffer.concat([...parts, Buffer.alloc(4)]);
}

/** Skips the frame's checksums, because the batch checksum covers the frame. */
export function decompressLz4(frame: Buffer, maxBytes: number): Uint8Array {
  if (frame.readUInt32LE(0) !== MAGIC) throw new Error("the body is not an LZ4 frame");
  const flags = frame.readUInt8(4);
  let at = 7 + (flags & FLAGS.contentSize ? 8 : 0) + (flags & FLAGS.dictionary ? 4 : 0);
  let output = Buffer.alloc(4 * frame.length);
  let size = 0;

  const append = (source: Buffer, from: number, count: number) => {
    if (size + count > maxBytes) throw new Error(`the body exceeds ${maxBytes} bytes`);
    if (size + count > output.length) output = Buffer.concat([output], 2 * (size + count));
    size += source.copy(output, size, from, from + count);
  };
  const literals = (count: number) => {
    append(frame, at, count);
    at += count;
  };
  const length = (nibble: number) => {
    let total = nibble;
    for (let byte = nibble === 15 ? 255 : 0; byte === 255; total += byte) byte = frame.readUInt8(at++);
    return total;
  };

  for (let header; (header = frame.readInt32LE(at)) !== 0;) {
    at += 4;
    const end = at + (header & 0x7fffffff);
    // The highest bit marks an uncompressed block.
    if (header < 0) literals(end - at);
    while (at < end) {
      const token = frame.readUInt8(at++);
      literals(length(token >> 4));
      if (at >= end) break;
      const from = size - frame.readUInt16LE(at);
      at += 2;
      if (from < 0 || from === size) throw new Error("an LZ4 match has an invalid distance");
      // A match may overlap its own output, so each step copies only what has been written.
      const matchEnd = size + length(token & 15) + 4;
      while (size < matchEnd) append(output, from, Math.min(size - from, matchEnd - size));
    }
    if (flags & FLAGS.blockChecksum) at += 4;
  }
  return output.subarray(0, size);
}

/** Greedy matching with a hash table of four-byte words. */
function compressBlock(block: Buffer): Buffer {
  const output = Buffer.allocUnsafe(block.length + (block.length >> 7) + 16);
  const positions = new Uint16Array(1 << HASH_BITS);
  let size = 0;
  let literalsStart = 0;

  const extendLength = (length: number) => {
    for (let rest = length - 15; rest >= 0; rest -= 255) output[size++] = Math.min(rest, 255);
  };
  const startSequence = (literalsEnd: number, matchLength: number) => {
    output[size++] = (Math.min(literalsEnd - literalsStart, 15) << 4) | Math.min(matchLength, 15);
    extendLength(literalsEnd - literalsStart);
    size += block.copy(output, size, literalsStart, literalsEnd);
  };

  for (let at = 1; at < block.length - MATCH_START_MARGIN;) {
    const word = block.readInt32LE(at);
    const hash = Math.imul(word, 0x9e3779b1) >>> (32 - HASH_BITS);
    const from = positions[hash] ?? 0;
    positions[hash] = at;
    if (block.readInt32LE(from) !== word) {
      // The step grows in data that does not compress.
      at += 1 + ((at - literalsStart) >> 6);
      continue;
    }
    let length = 4;
    while (at + length < block.length - MATCH_END_MARGIN && block[from + length] === block[at + length]) length++;
    startSequence(at, length - 4);
    size = output.writeUInt16LE(at - from, size);
    extendLength(length - 4);
    at += length;
    literalsStart = at;
  }
  startSequence(block.length, 0);
  return output.subarray(0, size);
}
