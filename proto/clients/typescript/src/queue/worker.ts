// Runs handlers and shuts them down, on the application's thread.

import { types } from "node:util";
import type { MessagePort } from "node:worker_threads";
import * as check from "../check.js";
import { closed, createError, type FlotillaError, fromData } from "../errors.js";
import { SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import type { CallOptions, WorkerOptions } from "../options.js";
import type { Session } from "../session.js";
import { checkUsage } from "../topics.js";
import { Condition, now, onAbort, sleep, TIME_SLICE_MS } from "../waiting.js";
import { Breaker, checkBreaker } from "./breaker.js";
import { CancelSource, isCancellation } from "./cancellation.js";
import { waitUntilEmpty } from "./emptiness.js";
import { detailsOf, reasonOf } from "./failure.js";
import { callHandler, HandlerTimeout } from "./handler.js";
import { alreadySettled, isOutcome, Job, Release, settlementOf } from "./job.js";
import { type Command, LEASE_MAX_MS, LeaseState, type Notice, type QueueSettings } from "./messages.js";
import { Prefetched } from "./prefetched.js";
import { type Claim, type Settlement, timedOut } from "./settlement.js";
import { onTermination } from "./signals.js";
import { stackOf } from "./stack.js";
import type { LeaseThread } from "./thread.js";

/** How long an aborted handler has to clean up before its job is released. */
const ABORT_TIMEOUT_MS = 1000;
const { ACK, RELEASE, RETRY } = SettleRequest_Outcome;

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
  handlerTimeoutMs: check.milliseconds(1, LEASE_MAX_MS),
  breaker: checkBreaker,
  untilEmpty: check.boolean,
  shutdownTimeoutMs: check.milliseconds(0, check.DAY_MS),
  handleSignals: check.boolean,
  onSettled: check.callback,
  signal: check.signal,
};

interface Task {
  readonly lease: number;
  readonly job: Job;
  readonly priority: number;
  readonly tenant: bigint | undefined;
  readonly state: LeaseState;
  readonly controller: AbortController;
  readonly cancellation: CancelSource;
  isConfirmed: boolean;
  hasStarted?: boolean;
  /** Whether a transaction settles the job. */
  isClaimed?: boolean;
}

export class Worker {
  readonly #options: WorkerOptions;
  readonly #settings: QueueSettings;
  /** All tasks until the leader has responded to their settlement, by lease number. */
  readonly #tasks = new Map<number, Task>();
  readonly #waiting = new Prefetched<Task>();
  readonly #running = new Set<Task>();
  readonly #changed = new Condition();
  readonly #stopping = new AbortController();
  readonly #abandoning = new AbortController();
  readonly #breaker: Breaker;
  #pauseTimer: NodeJS.Timeout | undefined;
  #deliveries = 0;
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
    check.options(options, RULES, ["handler"]);
    const group = check.queueGroup(options.group, names);
    const { concurrency = 1, prefetch = 500, leaseMs, filter, canary, handlerTimeoutMs } = options;
    this.#options = { ...options };
    this.#settings = { topics: names, group, concurrency, prefetch, leaseMs, filter, canary, handlerTimeoutMs };
    this.#breaker = new Breaker(options.breaker);
    this.#settings.tenantBreaker = this.#breaker.forTenants;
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
      if (this.#options.untilEmpty) this.#stopWhenEmpty();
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

  #stopWhenEmpty(): void {
    const { signal } = this.#stopping;
    const activity = {
      waitUntilIdle: () => this.#changed.until(() => this.#tasks.size + this.#running.size === 0, Infinity, signal),
      deliveries: () => this.#deliveries,
    };
    waitUntilEmpty(this.session.transport, this.#settings, activity, signal).then(
      () => this.#stopping.abort(),
      (error: unknown) => this.#fail(error),
    );
  }

  async #shutDown(): Promise<void> {
    clearTimeout(this.#pauseTimer);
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
        case "cancelled":
          task?.cancellation.cancel();
          break;
        case "lost":
          // An extension also fails if the transaction's settlement has arrived first.
          if (!task || task.isClaimed) break;
          task.controller.abort(createError("LEASE_EXPIRED", `the lease of ${task.job.address} was lost`));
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
    this.#deliveries += deliveries.length;
    for (const [index, delivery] of deliveries.entries()) {
      const state = new LeaseState(memory, index);
      const controller = new AbortController();
      const cancellation = new CancelSource();
      const job = new Job(delivery, this.#settings.group, {
        controller,
        isLost: () => !task.isClaimed && state.hasExpired(),
        cancelSignal: () => {
          // A handler that blocks the event loop also blocks the notice.
          if (state.isCancelled()) cancellation.cancel();
          return cancellation.signal;
        },
        claim: () => this.#claim(task, delivery.deliveryId),
      });
      const { priority = 0, tenant } = delivery;
      const isConfirmed = !delivery.confirmStart;
      const lease = firstLease + index;
      const task: Task = { lease, job, priority, tenant, state, controller, cancellation, isConfirmed };
      this.#tasks.set(task.lease, task);
      this.#waiting.add(task);
    }
  }

  #startHandlers(): void {
    for (let task; (task = this.#waiting.first());) {
      const limit = this.#breaker.limit ?? this.#settings.concurrency;
      if (this.#stopping.signal.aborted || this.#running.size >= limit || this.#mustYield()) return;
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
    const mustNotStart = () => task.job.leaseLost || task.state.isCancelled();
    if (!task.isConfirmed) {
      this.#post({ kind: "confirm", lease: task.lease });
      await this.#changed.until(() => task.isConfirmed || mustNotStart() || this.#stopping.signal.aborted);
    }
    if (!task.isConfirmed || mustNotStart()) {
      this.#finish(task, { outcome: RELEASE, unprocessed: true });
    } else {
      const startedAt = now();
      task.hasStarted = true;
      const settlement = await this.#handle(task);
      // The failure of a cancelled job is no evidence of an outage.
      const isEvidence = settlement.outcome === ACK || !task.state.isCancelled();
      // This comes first, so that the settlement does not free credit for a breaker that has opened.
      if (isEvidence) this.#observe(task, settlement);
      this.#finish(task, settlement, now() - startedAt);
      if (isEvidence) this.#observeTenant(task, settlement);
    }
    queueMicrotask(() => this.#startHandlers());
  }

  async #handle(task: Task): Promise<Settlement> {
    try {
      if (this.#settings.handlerTimeoutMs) this.#post({ kind: "start", lease: task.lease });
      await callHandler(this.session, task.job, this.#options);
      return { outcome: ACK };
    } catch (error) {
      return this.#settlementAfter(task, error);
    }
  }

  #settlementAfter({ job, state, controller }: Task, error: unknown): Settlement {
    const attempt = `${job.address} in attempt ${job.attempt}`;
    try {
      if (error instanceof Release) return settlementOf(error);
      if (isOutcome(error)) return { ...settlementOf(error), stack: stackOf(error) };
      if (this.#abandoning.signal.aborted) return { outcome: RELEASE };
      if (error instanceof HandlerTimeout) {
        state.expireAt(0);
        controller.abort(error);
        this.session.warn(`${error.message} for ${attempt}`);
        return timedOut(error.timeoutMs);
      }
      if (state.isCancelled() && isCancellation(error)) return { outcome: RETRY, reason: reasonOf(error) };
    } catch {
      // Even `instanceof` throws for some values, such as a revoked proxy.
    }
    this.session.warn(`the handler failed for ${attempt}: ${detailsOf(error)}`);
    return { outcome: RETRY, reason: reasonOf(error), stack: stackOf(error) };
  }

  /** Passes a handler's result to the circuit breaker. A rejection or release is no evidence about the next job. */
  #observe({ job, tenant }: Task, { outcome, reason = "" }: Settlement): void {
    const breaker = this.#breaker;
    const [before, time] = [breaker.state, now()];
    if (outcome === ACK) breaker.recordSuccess();
    else if (outcome === RETRY) breaker.recordFailure(time, job.attempt <= 1, tenant);
    if (breaker.state === before || this.#stopping.signal.aborted) return;
    const pauseMs = Math.round((breaker.pauseEnd ?? time) - time);
    const event =
      breaker.state === "open"
        ? `pausing for ${pauseMs} ms after ${breaker.failures} consecutive failures (last: ${reason})`
        : "a job succeeded, resuming";
    this.session.warn(`worker of group ${this.#settings.group}: ${event}`);
    this.#applyBreaker();
  }

  #observeTenant({ tenant }: Task, { outcome }: Settlement): void {
    if (tenant === undefined || (outcome !== ACK && outcome !== RETRY)) return;
    if (!this.#breaker.recordTenantResult(tenant, outcome === RETRY)) return;
    for (const task of this.#tasks.values()) {
      if (task.tenant !== tenant || !task.state.claim()) continue;
      this.#waiting.delete(task);
      this.#post({ kind: "settle", lease: task.lease, settlement: { outcome: RELEASE, unprocessed: true } });
    }
  }

  #applyBreaker(): void {
    const { limit, probe, pauseEnd } = this.#breaker;
    this.#post({ kind: "limit", limit, probe });
    clearTimeout(this.#pauseTimer);
    if (pauseEnd === undefined) return;
    const endPause = () => {
      this.#breaker.endPause();
      this.#applyBreaker();
      this.#startHandlers();
    };
    this.#pauseTimer = setTimeout(endPause, Math.max(0, pauseEnd - now()));
  }

  /** Passes the settlement of a running job to a transaction. The handler's result then no longer applies. */
  #claim(task: Task, deliveryId: Uint8Array): Claim {
    if (task.isClaimed) throw alreadySettled(task.job);
    if (!this.#running.has(task)) {
      throw createError("LEASE_EXPIRED", `the handler of ${task.job.address} has returned or timed out`);
    }
    task.isClaimed = true;
    return {
      group: this.#settings.group,
      clusterId: this.session.transport.settings.clusterId,
      deliveryId,
      accept: () => {
        this.#tasks.delete(task.lease);
        this.#post({ kind: "forget", lease: task.lease, isRunning: this.#running.has(task) });
        this.#changed.notify();
      },
      withdraw: (settlement) =>
        this.#post({ kind: "settle", lease: task.lease, settlement, isRunning: this.#running.has(task) }),
      finish: (error) => void this.#report(task, error),
    };
  }

  #finish(task: Task, settlement: Settlement, durationMs?: number): void {
    if (this.#running.delete(task)) {
      const { lease, isClaimed } = task;
      this.#post(isClaimed ? { kind: "finish", lease, durationMs } : { kind: "settle", lease, settlement, durationMs });
    }
    this.#changed.notify();
  }

  async #report(task: Task, error: FlotillaError | null): Promise<void> {
    const { onSettled } = this.#options;
    this.#tasks.delete(task.lease);
    this.#waiting.delete(task);
    if (!task.hasStarted) return;
    if (!onSettled) {
      // A transaction reports its own failure.
      if (error && !task.isClaimed) {
        this.session.warn(`cannot confirm the settlement of ${task.job.address}: ${error.message}`);
      }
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
