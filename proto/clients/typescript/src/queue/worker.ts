// Runs handlers and shuts them down, on the application's thread.

import { inspect, types } from "node:util";
import type { MessagePort } from "node:worker_threads";
import * as check from "../check.js";
import { closed, createError, describe, type FlotillaError, fromData } from "../errors.js";
import { SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import type { CallOptions, WorkerOptions } from "../options.js";
import { HandlerSends } from "../produce/outcomes.js";
import { nameOf } from "../records.js";
import type { Session } from "../session.js";
import { checkUsage } from "../topics.js";
import { Condition, now, onAbort, sleep, TIME_SLICE_MS } from "../waiting.js";
import { Job, Reject, Release, Retry } from "./job.js";
import {
  type Command,
  LEASE_MAX_MS,
  LeaseState,
  type Notice,
  type QueueSettings,
  type Settlement,
} from "./messages.js";
import { onTermination } from "./signals.js";
import type { LeaseThread } from "./thread.js";

const REASON_MAX = 1000;
/** How long an aborted handler has to clean up before its job is released. */
const ABORT_TIMEOUT_MS = 1000;
const { ACK, REJECT, RELEASE, RETRY } = SettleRequest_Outcome;

const RULES: check.Rules<WorkerOptions> = {
  group: check.group,
  // Calling a generator function does not run its body, so every job would be acknowledged unprocessed.
  handler: check.rule(
    "a function or an async function",
    (value) => typeof value === "function" && !types.isGeneratorFunction(value),
  ),
  concurrency: check.integer(1, 10_000),
  prefetch: check.integer(0, 10_000),
  leaseMs: check.milliseconds(1000, LEASE_MAX_MS),
  filter: check.text,
  canary: check.boolean,
  shutdownTimeoutMs: check.milliseconds(0, check.DAY_MS),
  handleSignals: check.boolean,
  onSettled: check.callback,
  signal: check.signal,
};

interface Task {
  readonly lease: number;
  readonly job: Job;
  readonly state: LeaseState;
  readonly controller: AbortController;
  isConfirmed: boolean;
  hasStarted?: boolean;
}

export class Worker {
  readonly #options: WorkerOptions;
  readonly #settings: QueueSettings;
  /** All tasks until the leader has responded to their settlement, by lease number. */
  readonly #tasks = new Map<number, Task>();
  readonly #waiting = new Set<Task>();
  readonly #running = new Set<Task>();
  readonly #changed = new Condition();
  readonly #stopping = new AbortController();
  readonly #abandoning = new AbortController();
  #port: MessagePort | undefined;
  #failure: { error: unknown } | undefined;
  #pendingCallbacks = 0;
  #sliceStart: number | undefined;
  #hasEnded = false;

  constructor(
    private readonly session: Session,
    topics: string | readonly string[],
    options: WorkerOptions,
  ) {
    const names = check.topics(topics);
    check.options(options, RULES, ["group", "handler"]);
    const { group, concurrency = 1, prefetch = 500, leaseMs, filter, canary } = options;
    this.#options = { ...options };
    this.#settings = { topics: names, group, concurrency, prefetch, leaseMs, filter, canary };
  }

  async run(thread: LeaseThread): Promise<void> {
    const { signal, handleSignals = true } = this.#options;
    const subscriptions = [onAbort(signal, () => this.#stopping.abort())];
    const stages = [this.#stopping, this.#abandoning];
    if (handleSignals) subscriptions.push(onTermination(() => stages.shift()?.abort()));
    this.session.receivers.add(this);
    try {
      void checkUsage(this.session, this.#settings.topics[0], { filter: this.#settings.filter });
      this.#port = await thread.dispatch(this.#settings);
      this.#port.on("message", (notices: Notice[]) => this.#receive(notices));
      this.#port.on("close", () => {
        this.#port = undefined;
        if (!this.#stopping.signal.aborted) this.#fail(closed("lease thread"));
        this.#changed.notify();
      });
      await sleep(Infinity, this.#stopping.signal);
      await this.#shutDown();
    } finally {
      for (const unsubscribe of subscriptions) unsubscribe();
      this.session.receivers.delete(this);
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

  async #shutDown(): Promise<void> {
    const { shutdownTimeoutMs = 30_000 } = this.#options;
    const isIdle = () => this.#running.size === 0;
    this.#post({ kind: "stop" });
    this.#changed.notify();
    if (!(await this.#changed.until(isIdle, shutdownTimeoutMs, this.#abandoning.signal))) {
      this.#abandoning.abort();
      this.session.warn(
        `aborting the handlers that are still running (${this.#running.size}) and releasing their jobs`,
      );
      for (const task of this.#running) task.controller.abort(closed("worker"));
      await this.#changed.until(isIdle, ABORT_TIMEOUT_MS);
      for (const task of this.#running) {
        task.state.expireAt(0);
        this.#finish(task, { outcome: RELEASE });
      }
    }
    this.#post({ kind: "close" });
    await this.#changed.until(() => !this.#port);
    await this.#changed.until(() => this.#pendingCallbacks === 0, shutdownTimeoutMs, this.#abandoning.signal);
  }

  #receive(notices: Notice[]): void {
    for (const notice of notices) {
      const task = "lease" in notice ? this.#tasks.get(notice.lease) : undefined;
      switch (notice.kind) {
        case "delivered":
          this.#add(notice);
          break;
        case "confirmed":
          if (task) task.isConfirmed = true;
          break;
        case "lost":
          task?.controller.abort(createError("LEASE_EXPIRED", `the lease of ${label(task.job)} was lost`));
          break;
        case "ended":
          if (task) void this.#report(task, notice.error ? fromData(notice.error) : null);
          break;
        case "ping":
          this.#post({ kind: "pong" });
          break;
        case "failed":
          this.#fail(fromData(notice.error));
      }
    }
    this.#changed.notify();
    this.#startHandlers();
  }

  #add({ firstLease, deliveries, memory }: Notice & { kind: "delivered" }): void {
    for (const [index, delivery] of deliveries.entries()) {
      const state = new LeaseState(memory, index);
      const controller = new AbortController();
      const job = new Job(delivery, this.#settings.group, state, controller);
      const task = { lease: firstLease + index, job, state, controller, isConfirmed: !delivery.confirmStart };
      this.#tasks.set(task.lease, task);
      this.#waiting.add(task);
    }
  }

  #startHandlers(): void {
    for (const task of this.#waiting) {
      if (this.#stopping.signal.aborted || this.#running.size >= this.#settings.concurrency || this.#mustYield()) {
        return;
      }
      this.#waiting.delete(task);
      if (task.state.claim()) void this.#process(task);
    }
  }

  /** Handlers that never wait for I/O would otherwise keep the event loop from delivering signals. */
  #mustYield(): boolean {
    if (this.#sliceStart !== undefined) return now() > this.#sliceStart + TIME_SLICE_MS;
    this.#sliceStart = now();
    // Two turns, because signals are read in the poll phase, which follows the first.
    setImmediate(() =>
      setImmediate(() => {
        this.#sliceStart = undefined;
        this.#startHandlers();
      }),
    );
    return false;
  }

  async #process(task: Task): Promise<void> {
    this.#running.add(task);
    if (!task.isConfirmed) {
      this.#post({ kind: "confirm", lease: task.lease });
      await this.#changed.until(() => task.isConfirmed || task.job.leaseLost || this.#stopping.signal.aborted);
    }
    if (!task.isConfirmed || task.job.leaseLost) {
      this.#finish(task, { outcome: RELEASE, unprocessed: true });
    } else {
      const startedAt = now();
      task.hasStarted = true;
      this.#finish(task, await this.#handle(task.job), now() - startedAt);
    }
    queueMicrotask(() => this.#startHandlers());
  }

  async #handle(job: Job): Promise<Settlement> {
    try {
      await job.withSpan(async () => {
        const sends = new HandlerSends();
        const result = await sends.collect(() => this.session.closer.invoke(() => this.#options.handler(job)));
        // An outcome that is returned instead of thrown must not acknowledge the job.
        if (result instanceof Retry || result instanceof Reject || result instanceof Release) throw result;
        await sends.wait();
      });
      return { outcome: ACK };
    } catch (error) {
      const reason = describe(error).slice(0, REASON_MAX);
      if (error instanceof Reject) return { outcome: REJECT, reason };
      if (error instanceof Retry) return { outcome: RETRY, reason, delayMs: error.delayMs };
      if (error instanceof Release || this.#abandoning.signal.aborted) return { outcome: RELEASE };
      this.session.warn(`the handler failed for ${label(job)} in attempt ${job.attempt}: ${inspect(error)}`);
      return { outcome: RETRY, reason: error instanceof Error ? `${error.name}: ${reason}` : reason };
    }
  }

  #finish(task: Task, settlement: Settlement, durationMs?: number): void {
    if (this.#running.delete(task)) this.#post({ kind: "settle", lease: task.lease, settlement, durationMs });
    this.#changed.notify();
  }

  async #report(task: Task, error: FlotillaError | null): Promise<void> {
    const { onSettled } = this.#options;
    this.#tasks.delete(task.lease);
    this.#waiting.delete(task);
    if (!task.hasStarted) return;
    if (!onSettled) {
      if (error) this.session.warn(`cannot confirm the settlement of ${label(task.job)}: ${error.message}`);
      return;
    }
    this.#pendingCallbacks++;
    try {
      await this.session.closer.invoke(() => onSettled(task.job, error));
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

  #post(command: Command): void {
    this.#port?.postMessage(command);
  }
}

function label(job: Job): string {
  return `${nameOf(job)}@${job.offset}`;
}
