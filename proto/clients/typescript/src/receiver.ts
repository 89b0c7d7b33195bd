// Receives batches of jobs, which the application settles itself.

import { call, callNow, callUntil } from "./calls.js";
import * as check from "./check.js";
import { closed, FencedError } from "./errors.js";
import { Job, Lease, Release, Retry, type Settlement, settlementOf } from "./job.js";
import type { Handle, NativeJob } from "./native.js";
import type { CallOptions, ReceiveOptions, ReceiverOptions } from "./options.js";
import { Chunk } from "./records.js";
import { CLOSE_TIMEOUT_MS, type Session } from "./session.js";
import { Condition, now } from "./waiting.js";

/** Jobs are requested only during a call, so a shorter wait would miss those that are available. */
const RECEIVE_MIN_MS = 50;

/**
 * A job from `Receiver.receive`. Its methods resolve when the cluster has accepted the outcome, and reject with
 * `FencedError` if the lease was lost. `ack` still succeeds until the job is delivered again or
 * dead-lettered. Concurrent calls share requests.
 */
export class ReceivedJob extends Job {
  readonly #receiver: Receiver;

  /** @internal */
  constructor([record, attempt, handle]: NativeJob, group: string, receiver: Receiver) {
    const fields = new Chunk(record, handle).next();
    super(fields, attempt, group, new Lease(handle, fields, receiver.watched));
    this.#receiver = receiver;
  }

  /** Completes the job. */
  ack(): Promise<void> {
    return this.#settle({ outcome: "ack" });
  }

  /** Fails this attempt. The job is redelivered after `delayMs` (at most 7 days), or else after the group's backoff. */
  async retry(reason = "", options: { delayMs?: number | undefined } = {}): Promise<void> {
    await this.#settle(settlementOf(new Retry(reason, options)));
  }

  /** Dead-letters the job. */
  async reject(reason = ""): Promise<void> {
    check.that("reason", reason, typeof reason === "string", "a string");
    await this.#settle({ outcome: "reject", reason });
  }

  /** Returns the job to the queue without counting an attempt. `delayMs` snoozes it, for at most 7 days. */
  async release(options: { delayMs?: number | undefined } = {}): Promise<void> {
    check.options(options, "delayMs");
    await this.#settle(settlementOf(new Release(options)));
  }

  /** Restarts the lease, by default with its original duration. Aborts `cancelSignal` if the job has been cancelled. */
  async extend(options: { leaseMs?: number | undefined } = {}): Promise<void> {
    check.options(options, "leaseMs");
    check.range("leaseMs", options.leaseMs, 1000, check.DAY_MS / 2);
    await this.#receiver.request(this.lease, { durationMs: options.leaseMs });
  }

  async #settle(settlement: Settlement): Promise<void> {
    await this.#receiver.request(this.lease, settlement);
    this.lease.end();
  }
}

/** Receives jobs of a queue group in batches. You settle each job, and its lease is extended until then. */
export class Receiver {
  /** @internal The leases whose signals the application has read. */
  readonly watched = new Set<Lease>();
  readonly #session: Session;
  readonly #handle: Handle;
  readonly #group: string;
  readonly #closing = new AbortController();
  readonly #changed = new Condition();
  /** The settlements and extensions in flight. */
  #requests = 0;
  #isReceiving = false;
  #closed: Promise<void> | undefined;

  /** @internal */
  constructor(session: Session, topic: string, options: ReceiverOptions) {
    check.options(options, "group leaseMs autoExtend canary");
    this.#session = session;
    this.#handle = callNow(session.handle, "receiver", { ...options, topics: [topic] });
    this.#group = options.group ?? topic;
    session.receivers.add(this);
  }

  /** Returns jobs as soon as there are any, or an empty array after `timeoutMs` or on `close`. Transient errors are retried. */
  async receive(options: ReceiveOptions = {}): Promise<ReceivedJob[]> {
    check.options(options, "maxJobs timeoutMs signal");
    const { maxJobs, timeoutMs, signal } = options;
    check.range("maxJobs", maxJobs, 1, 1000);
    check.range("timeoutMs", timeoutMs, 0, check.DAY_MS);
    if (this.#closed) throw closed("receiver");
    const signals = [signal, this.#closing.signal];
    await callUntil(this.#handle, "open", {}, undefined, signals);
    const deadline = now() + Math.max(timeoutMs ?? Infinity, RECEIVE_MIN_MS);
    let jobs;
    // Concurrent calls take turns.
    while (this.#isReceiving && now() < deadline && !signal?.aborted) {
      await this.#changed.wait(deadline - now(), signal);
    }
    if (!this.#isReceiving) {
      this.#isReceiving = true;
      const leftMs = timeoutMs === undefined ? undefined : deadline - now();
      jobs = await callUntil<NativeJob[]>(this.#handle, "receive", { maxJobs }, leftMs, signals).finally(() => {
        this.#isReceiving = false;
        this.#changed.notify();
      });
    }
    if (!jobs) signal?.throwIfAborted();
    return jobs?.map((job) => new ReceivedJob(job, this.#group, this)) ?? [];
  }

  /** Ends waiting calls, releases the unsettled jobs, and waits for the settlements in flight. */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    await (this.#closed ??= this.#close(options.signal));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Settles a job or, without an outcome, extends its lease. */
  async request(lease: Lease, args: Partial<Settlement> & { durationMs?: number }): Promise<void> {
    if (this.#closed) throw closed("receiver");
    this.#requests++;
    try {
      if (args.outcome === "ack" && this.#session.waiting.size > 0) await this.#session.batched();
      await call(this.#handle, args.outcome ? "settle" : "extend", { ...args, jobs: [lease.handle] });
    } catch (error) {
      if (error instanceof FencedError) lease.lose(error);
      throw error;
    } finally {
      if (--this.#requests === 0) this.#changed.notify();
    }
  }

  async #close(signal: AbortSignal | undefined): Promise<void> {
    this.#closing.abort();
    await this.#changed.until(() => this.#requests === 0, CLOSE_TIMEOUT_MS, signal);
    for (const lease of this.watched) lease.lose(closed("receiver"));
    await callUntil(this.#handle, "close", {}, undefined, [signal]);
    this.#session.receivers.delete(this);
  }
}
