// The Zstandard codec with its WebAssembly module inlined. scripts/embed.mjs writes the code.

export { compress, decompress, init } from "@bokuweb/zstd-wasm";
