// Sends a receiver's settlements with Queue.Settle. One request is in flight at a time, which keeps their order.

import { setImmediate } from "node:timers/promises";
import { amend, type FlotillaError, unavailable } from "../errors.js";
import { Queue } from "../generated/flotilla/v1/queue_pb.js";
import { fromWire } from "../net/status.js";
import type { Transport } from "../net/transport.js";
import { Condition, deferred } from "../waiting.js";
import { interpret, type Settlement, SETTLEMENTS_PER_REQUEST, toWire } from "./settlement.js";

interface Entry {
  readonly deliveryId: Uint8Array;
  readonly settlement: Settlement;
  readonly resolve: (isCancelled: boolean) => void;
  readonly reject: (error: FlotillaError) => void;
  /** Whether an earlier attempt may have taken effect. */
  isUncertain: boolean;
}

export class Settler {
  readonly #queue: Entry[] = [];
  readonly #drained = new Condition();
  #isRunning = false;

  constructor(
    private readonly transport: Transport,
    private readonly group: string,
    private readonly signal: AbortSignal,
  ) {}

  /** Resolves with whether the job has been cancelled, which only the result of an extension reports. */
  settle(deliveryId: Uint8Array, settlement: Settlement): Promise<boolean> {
    const { promise, resolve, reject } = deferred<boolean>();
    this.#queue.push({ deliveryId, settlement, resolve, reject, isUncertain: false });
    if (!this.#isRunning) void this.#run();
    return promise;
  }

  async drain(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    await this.#drained.until(() => !this.#isRunning, timeoutMs, signal);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    // Jobs that are settled in the same turn of the event loop share a request.
    await setImmediate();
    while (this.#queue.length > 0) {
      const entries = new Set(this.#queue.splice(0, SETTLEMENTS_PER_REQUEST));
      const options = { signal: this.signal, shouldRetry };
      try {
        await this.transport.retry(`settle jobs of group ${this.group}`, options, (ms) => this.#attempt(entries, ms));
      } catch (error) {
        for (const entry of entries) entry.reject(amend(error, { outcomeUnknown: entry.isUncertain }));
      }
    }
    this.#isRunning = false;
    this.#drained.notify();
  }

  /** Removes the entries that have a final result, and throws unless all have one. */
  async #attempt(entries: Set<Entry>, timeoutMs: number): Promise<void> {
    const { transport, signal } = this;
    const sent = [...entries];
    const settlements = sent.map(({ deliveryId, settlement }) => toWire(deliveryId, settlement));
    let results;
    try {
      const request = { groupId: this.group, settlements };
      ({ results } = await transport.call(transport.preferred, Queue.method.settle, request, timeoutMs, signal));
      if (results.length !== sent.length) throw unavailable("the results do not match the settlements", true);
    } catch (error) {
      for (const entry of sent) entry.isUncertain ||= signal.aborted || amend(error).outcomeUnknown;
      throw error;
    }
    let transient;
    for (const [index, entry] of sent.entries()) {
      const { error: wire, cancelRequested = false } = results[index] ?? {};
      const error = wire && fromWire(wire);
      if (error && shouldRetry(error)) {
        entry.isUncertain ||= error.outcomeUnknown;
        transient = error;
        continue;
      }
      entries.delete(entry);
      const failure = error && interpret(entry.settlement, entry.isUncertain, error);
      if (failure) entry.reject(failure);
      else entry.resolve(cancelRequested);
    }
    if (transient) throw transient;
  }
}

function shouldRetry(error: FlotillaError): boolean {
  return error.retriable || error.outcomeUnknown;
}
