// Runs handlers and shuts them down. The Rust client extends the leases, and applies the timeout.

import { types } from "node:util";
import { call, callNow, deliverEvents, hold } from "./calls.js";
import * as check from "./check.js";
import { HandlerSends } from "./delivery.js";
import { closed, type FlotillaError, invalid } from "./errors.js";
import { detailsOf, reasonOf, stackOf } from "./failure.js";
import { isCancellation, isOutcome, Job, Lease, Release, type Settlement, settlementOf } from "./job.js";
import type { Handle, NativeJob } from "./native.js";
import type { CallOptions, WorkerOptions } from "./options.js";
import { Chunk } from "./records.js";
import type { Notice, Session } from "./session.js";
import { inProcessSpan } from "./tracing.js";
import { aborted } from "./transaction.js";
import { Condition, deferred, now, onAbort, onTermination, TimeSlice } from "./waiting.js";

/** How long an aborted handler has to clean up before its job is released. */
const ABORT_TIMEOUT_MS = 1000;
/** How much earlier the Rust client's timer may have started than a handler. */
const TIMER_TOLERANCE_MS = 5;
const FLOW_OPTIONS = "concurrency prefetch leaseMs filter canary handlerTimeoutMs breaker skipDelays";
const STOP_OPTIONS = "untilEmpty shutdownTimeoutMs handleSignals signal";

let lastId = 0;

/** The reason of `job.signal` after a timeout. It has the name of the error of `AbortSignal.timeout`. */
class HandlerTimeout extends Error {
  override readonly name = "TimeoutError";

  constructor(timeoutMs: number) {
    super(`the handler timed out after ${timeoutMs} ms`);
  }
}

interface Task {
  readonly job: Job;
  /** Rejects when the handler times out. */
  readonly expiry: ReturnType<typeof deferred<never>> | undefined;
}

export class Worker {
  readonly #id = ++lastId;
  readonly #options: WorkerOptions;
  readonly #handle: Handle;
  readonly #group: string;
  readonly #running = new Set<Task>();
  /** The tasks that expect a notice, by delivery ID. */
  readonly #noticed = new Map<string, Task>();
  readonly #changed = new Condition();
  readonly #stopping = new AbortController();
  readonly #abandoning = new AbortController();
  #failure: { error: unknown } | undefined;
  #pendingCallbacks = 0;
  #hasEnded = false;

  constructor(
    private readonly session: Session,
    topics: string | readonly string[],
    options: WorkerOptions,
    private readonly decode?: (value: unknown) => unknown,
  ) {
    check.options(options, `handler group onSettled ${FLOW_OPTIONS} ${STOP_OPTIONS}`);
    const { handler, onSettled, breaker = true, handleSignals = true, ...rest } = options;
    // Calling a generator function does not run its body, so every job would be acknowledged unprocessed.
    const isValid = typeof handler === "function" && !types.isGeneratorFunction(handler);
    check.that("handler", handler, isValid, "a function or an async function");
    check.range("shutdownTimeoutMs", options.shutdownTimeoutMs, 0, check.DAY_MS);
    check.that("handleSignals", handleSignals, typeof handleSignals === "boolean", "a boolean");
    const isObject = check.isPlainObject(breaker);
    const isSwitch = typeof breaker === "boolean";
    check.that("breaker", breaker, isSwitch || isObject, "false, or an object such as { failures }");
    const limits = isSwitch ? { failures: breaker ? undefined : 0 } : breaker;
    check.options(limits, "failures pauseMs pauseMaxMs");
    check.range("failures", isObject ? limits.failures : undefined, 1, 1_000_000);
    this.#handle = callNow(session.handle, "worker", {
      ...rest,
      topics,
      id: this.#id,
      reportsSettlements: onSettled !== undefined,
      breakerFailures: limits.failures,
      breakerPauseMs: limits.pauseMs,
      breakerPauseMaxMs: limits.pauseMaxMs,
    });
    this.#options = { ...options };
    this.#group = options.group ?? [topics].flat()[0] ?? "";
  }

  async run(): Promise<void> {
    const { signal, handleSignals = true } = this.#options;
    const subscriptions = [hold(), HandlerSends.addWorker(), onAbort(signal, () => this.#stopping.abort())];
    const stages = [this.#stopping, this.#abandoning];
    if (handleSignals) subscriptions.push(onTermination(() => stages.shift()?.abort()));
    onAbort(this.#stopping.signal, () => {
      callNow(this.#handle, "stop");
      this.#changed.notify();
    });
    this.session.receivers.add(this);
    this.session.workers.set(this.#id, (notice) => this.#receive(notice));
    try {
      await this.#startHandlers().catch((error: unknown) => this.#fail(error));
      await this.#shutDown();
    } finally {
      for (const unsubscribe of subscriptions) unsubscribe();
      this.session.receivers.delete(this);
      this.session.workers.delete(this.#id);
      this.#hasEnded = true;
      this.#changed.notify();
    }
    if (this.#failure) throw this.#failure.error;
  }

  async close({ signal }: CallOptions): Promise<void> {
    this.#stopping.abort();
    const unsubscribe = onAbort(signal, () => this.#abandoning.abort());
    await this.#changed.until(() => this.#hasEnded);
    unsubscribe();
  }

  async #startHandlers(): Promise<void> {
    const { concurrency = 1 } = this.#options;
    const slice = new TimeSlice();
    for (;;) {
      // A transaction can settle a job whose handler still runs, after which the Rust client would start another.
      while (this.#running.size >= concurrency && !this.#stopping.signal.aborted) await this.#changed.wait();
      if (slice.hasEnded) await slice.renew();
      const next = await call<NativeJob | null>(this.#handle, "next");
      if (!next) return;
      void this.#process(this.#createTask(next));
    }
  }

  async #shutDown(): Promise<void> {
    const { shutdownTimeoutMs = 30_000 } = this.#options;
    const isIdle = () => this.#running.size === 0;
    if (!(await this.#changed.until(isIdle, shutdownTimeoutMs, this.#abandoning.signal))) {
      this.#abandoning.abort();
      this.session.warn(
        `aborting the handlers that are still running (${this.#running.size}) and releasing their jobs`,
      );
      for (const { job } of this.#running) job.lease.lose(closed("worker"));
      await this.#changed.until(isIdle, ABORT_TIMEOUT_MS);
      for (const task of this.#running) this.#finish(task, { outcome: "release" });
    }
    await call(this.#handle, "close");
    deliverEvents();
    await this.#changed.until(() => this.#pendingCallbacks === 0, shutdownTimeoutMs, this.#abandoning.signal);
  }

  #createTask([record, attempt, handle]: NativeJob): Task {
    const { handlerTimeoutMs: timeoutMs, onSettled } = this.#options;
    const fields = new Chunk(record, handle).next();
    const lease = new Lease(handle, fields);
    const task = {
      job: new Job(fields, attempt, this.#group, lease),
      expiry: timeoutMs ? deferred<never>() : undefined,
    };
    if (timeoutMs) {
      const deadline = now() + timeoutMs - TIMER_TOLERANCE_MS;
      lease.explain = () => (now() >= deadline ? new HandlerTimeout(timeoutMs) : undefined);
      task.expiry?.promise.catch(() => undefined);
    }
    if (timeoutMs ?? onSettled) this.#noticed.set(handle.deliveryId().toString("hex"), task);
    return task;
  }

  async #process(task: Task): Promise<void> {
    this.#running.add(task);
    let settlement: Settlement = { outcome: "ack" };
    try {
      await inProcessSpan(task.job, this.#group, () => this.#callHandler(task));
    } catch (error) {
      settlement = this.#settlementAfter(task.job, error);
    }
    this.#finish(task, settlement);
  }

  /** Resolves when the handler has returned and its records are stored. After a timeout, it continues unobserved. */
  async #callHandler({ job, expiry }: Task): Promise<void> {
    const limit = (work: unknown) => (expiry ? Promise.race([work, expiry.promise]) : work);
    const sends = new HandlerSends();
    let result, hasSent;
    if (this.decode) job.data = decoded(job, this.decode);
    try {
      result = await this.session.closer.invoke(() => limit(sends.call(() => this.#options.handler(job))));
    } finally {
      hasSent = sends.end();
    }
    // An outcome that is returned instead of thrown must not acknowledge the job.
    if (isOutcome(result)) throw result;
    if (hasSent) await limit(sends.wait());
  }

  #settlementAfter(job: Job, error: unknown): Settlement {
    try {
      if (error instanceof Release) return settlementOf(error);
      if (isOutcome(error)) return { ...settlementOf(error), stack: stackOf(error) };
      if (this.#abandoning.signal.aborted) return { outcome: "release" };
      // The Rust client has logged a timeout.
      if (error instanceof HandlerTimeout || isCancellation(error)) {
        return { outcome: "retry", reason: reasonOf(error) };
      }
    } catch {
      // Even `instanceof` throws for some values, such as a revoked proxy.
    }
    this.session.warn(`the handler failed for ${job.address} in attempt ${job.attempt}: ${detailsOf(error)}`);
    return { outcome: "retry", reason: reasonOf(error), stack: stackOf(error) };
  }

  #finish(task: Task, settlement: Settlement): void {
    if (!this.#running.delete(task)) return;
    const { lease } = task.job;
    lease.end();
    if (task.expiry && !this.#options.onSettled) this.#noticed.delete(lease.handle.deliveryId().toString("hex"));
    try {
      callNow(this.#handle, "finish", { ...settlement, job: lease.handle });
    } catch (error) {
      this.#fail(error);
    }
    this.#changed.notify();
  }

  #receive([, kind, deliveryId, error]: Notice): void {
    const id = deliveryId?.toString("hex") ?? "";
    const task = this.#noticed.get(id);
    if (kind === "ended") {
      if (error) this.#fail(error);
      else this.#stopping.abort();
    } else if (task && kind === "timed_out") {
      const timeout = new HandlerTimeout(this.#options.handlerTimeoutMs ?? 0);
      task.job.lease.lose(timeout);
      task.expiry?.reject(timeout);
    } else if (task) {
      this.#noticed.delete(id);
      void this.#report(task.job, error?.reason === "TRANSACTION_ABORTABLE" ? aborted(error) : error);
    }
  }

  async #report(job: Job, error: FlotillaError | null): Promise<void> {
    this.#pendingCallbacks++;
    try {
      await this.session.closer.invoke(() => this.#options.onSettled?.(job, error));
    } catch (cause) {
      this.#fail(cause);
    }
    this.#pendingCallbacks--;
    this.#changed.notify();
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#stopping.abort();
  }
}

function decoded(job: Job, decode: (value: unknown) => unknown): unknown {
  const value: unknown = job.json();
  try {
    return decode(value);
  } catch (cause) {
    if (isOutcome(cause)) throw cause;
    const error = invalid("decode failed");
    // Its own frames would displace those of the cause in the few bytes that a job keeps.
    throw Object.assign(error, { cause, stack: String(error) });
  }
}
