// Loads the addon, and declares its classes. The files in native/ describe them.

import { readFileSync } from "node:fs";
import type { FlotillaError } from "./errors.js";
import type { ConsumedRecord } from "./records.js";

export interface Addon {
  client(id: number, options: object): Handle;
  takeWoken(): number[];
  takeEvents(): [client: number, kind: "log" | "span" | "notice", content: never][];
  partitionFor(args: object): number;
  checkTopic(name: string, value: unknown): void;
  encodeRecord(fields: object): [key: Buffer | null, value: Buffer | null, headers: [string, Buffer][]];
}

export interface Handle {
  call(method: string, args: object, id: number): unknown;
  outbox(id: number): NativeOutbox;
  cursor(): { advance(): boolean | Buffer };
  isLost(): boolean;
  isCancelled(): boolean;
  deliveryId(): Buffer;
  toJson(topic: string, value: Buffer, schemaId: number | null, headers: ConsumedRecord["headers"]): string | null;
  unseenFailure(): FlotillaError | null;
  disconnect(): void;
}

export interface NativeCall {
  poll(): unknown;
  cancel(): void;
}

export interface NativeOutbox {
  send(number: number, topic: string, value: unknown, key: unknown, options: object | undefined): boolean;
  sendBatch(number: number, topic: string, args: object): boolean;
  poll(): [stored: Buffer, failed: [number, FlotillaError | NativeCall][], oldestWaiting: number];
}

export type NativeJob = [record: Buffer, attempt: number, handle: Handle];

interface Exports {
  Addon: new (wake: () => void, createError: (fields: never) => Error, decompose: (value: unknown) => unknown) => Addon;
  NativeCall: abstract new () => NativeCall;
}

export const native = load();

function load(): Exports {
  const name = `flotilla.${process.platform}-${process.arch}${isMusl() ? "-musl" : ""}.node`;
  // In a bundle, these are relative to the bundle. A bundler leaves a `require` of a variable alone.
  for (const path of [`./${name}`, `../../addons/${name}`]) {
    try {
      // eslint-disable-next-line @typescript-eslint/no-require-imports
      return require(path) as Exports;
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code === "MODULE_NOT_FOUND") continue;
      const remedy =
        "An ES module bundle must define require; see the manual. Otherwise, build the package on this machine";
      throw new Error(`flotilla-client cannot load its addon ${name}: ${String(cause)}. ${remedy}.`, { cause });
    }
  }
  throw new Error(
    `flotilla-client cannot find its addon ${name}. For a bundle, copy node_modules/flotilla-client/addons/${name} ` +
      "into the bundle's directory. If the package does not have that file, build it on this platform with " +
      "`npm pack` in proto/clients/typescript of a clone, which needs Rust.",
  );
}

function isMusl(): boolean {
  try {
    return process.platform === "linux" && readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-");
  } catch {
    return false;
  }
}
