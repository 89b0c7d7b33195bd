// Drives the addon's calls and events from the event loop.

import { inspect, types } from "node:util";
import { MessageChannel } from "node:worker_threads";
import { isPlainObject } from "./check.js";
import { fromNative } from "./errors.js";
import { type Handle, native } from "./native.js";
import type { CallOptions } from "./options.js";
import { onAbort } from "./waiting.js";

/** What polls each pending call or outbox, by ID. */
export const wakers = new Map<number, () => void>();
/** What receives the events of each client, by ID. */
export const listeners = new Map<number, Record<"log" | "span" | "notice", (content: never) => void>>();
export const addon = new native.Addon(dispatch, fromNative, decompose);

/** Unlike a timer, a port is not replaced by the fake timers of tests. */
const keepAlive = new MessageChannel().port1;
let holds = 0;
let lastId = 0;

export function nextId(): number {
  do lastId = (lastId + 1) % 2 ** 30;
  while (wakers.has(lastId) || listeners.has(lastId));
  return lastId;
}

/** Keeps the event loop running until the returned function is called, which must happen once. */
export function hold(): () => void {
  if (holds++ === 0) keepAlive.ref();
  return () => {
    if (--holds === 0) keepAlive.unref();
  };
}

/** For a method that needs no request. */
// eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters -- It only asserts the type.
export function callNow<T>(handle: Handle, method: string, args: object = {}): T {
  return handle.call(method, args, 0) as T;
}

/** `args.signal` cancels the call. A call in the background does not keep the event loop running. */
export function call<T>(
  handle: Handle,
  method: string,
  args: CallOptions & Record<string, unknown> = {},
  isBackground = false,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const { signal } = args;
    signal?.throwIfAborted();
    const id = nextId();
    const started = handle.call(method, args, id);
    if (!(started instanceof native.NativeCall)) {
      resolve(started as T);
      return;
    }
    const release = isBackground ? undefined : hold();
    const end = (settle: (outcome: never) => void, outcome: unknown) => {
      wakers.delete(id);
      started.cancel();
      unsubscribe();
      release?.();
      settle(outcome as never);
    };
    const poll = () => {
      try {
        const result = started.poll();
        if (result !== undefined) end(resolve, result);
      } catch (error) {
        end(reject, error);
      }
    };
    const unsubscribe = onAbort(signal, () => end(reject, signal?.reason));
    wakers.set(id, poll);
    poll();
  });
}

/** Like {@link call}, but resolves with `undefined` after `timeoutMs`, or once one of the signals is aborted. */
export async function callUntil<T>(
  handle: Handle,
  method: string,
  args: object,
  timeoutMs: number | undefined,
  signals: (AbortSignal | undefined)[],
): Promise<T | undefined> {
  const controller = new AbortController();
  const stop = () => controller.abort(controller);
  const subscriptions = signals.map((signal) => onAbort(signal, stop));
  const timer = timeoutMs === undefined ? undefined : setTimeout(stop, Math.max(0, Math.ceil(timeoutMs)));
  try {
    return await call(handle, method, { ...args, signal: controller.signal });
  } catch (error) {
    if (error === controller) return undefined;
    throw error;
  } finally {
    clearTimeout(timer);
    for (const unsubscribe of subscriptions) unsubscribe();
  }
}

export function deliverEvents(): void {
  for (const [client, kind, content] of addon.takeEvents()) listeners.get(client)?.[kind](content);
}

/** The events come last, so that the warnings of a call are logged before its caller continues. */
function dispatch(): void {
  for (const id of new Set(addon.takeWoken())) wakers.get(id)?.();
  deliverEvents();
}

function decompose(value: unknown): string | [isMapping: boolean, items: unknown[]] {
  if (types.isMap(value)) return [true, [...value]];
  if (typeof value === "object" && value !== null && Symbol.iterator in value && !ArrayBuffer.isView(value)) {
    return [false, [...(value as Iterable<unknown>)]];
  }
  if (isPlainObject(value)) return [true, Object.entries(value)];
  return inspect(value, { depth: 0, maxArrayLength: 5, breakLength: Infinity });
}
