// Receives batches of jobs with Queue.Pull, which leases only as many as the application has requested.

import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { read } from "../admin/queue-groups.js";
import * as check from "../check.js";
import { closed, createError, NotFoundError } from "../errors.js";
import { Queue } from "../generated/flotilla/v1/queue_pb.js";
import { ATTEMPT_TIMEOUT_MS, type RetryOptions } from "../net/retry.js";
import type { CallOptions, ReceiveOptions, ReceiverOptions } from "../options.js";
import { CLOSE_TIMEOUT_MS, type Session } from "../session.js";
import { Condition, now, onAbort, sharedController, sleep } from "../waiting.js";
import { DEFAULT_LEASE_MS, noCanaryShare } from "./messages.js";
import { checkLease, HeldLease, type LeaseOwner, type ReceivedJob } from "./received.js";
import { Settler } from "./settler.js";

/** A cancelled Pull could cost its jobs an attempt, so closing waits for it. */
const LONG_POLL_MS = 1000;
/** The least time between empty responses, which a throttled client receives immediately. */
const EMPTY_INTERVAL_MS = 50;
const POLICY_REFRESH_MS = 10_000;

const RULES: check.Rules<ReceiverOptions> = {
  group: check.group,
  leaseMs: checkLease,
  canary: check.boolean,
  autoExtend: check.boolean,
};
const RECEIVE_RULES: check.Rules<ReceiveOptions> = {
  maxJobs: check.integer(1, 1000),
  timeoutMs: check.milliseconds(0, check.DAY_MS),
  signal: check.signal,
};

/** Receives jobs of a queue group in batches. You settle each job, and its lease is extended until then. */
export class Receiver {
  readonly #session: Session;
  readonly #topic: string;
  readonly #options: ReceiverOptions & { group: string };
  readonly #leases: LeaseOwner;
  /** Ends the waits of the application, and then the calls in flight. */
  readonly #closing = sharedController();
  readonly #disconnecting = sharedController();
  readonly #changed = new Condition();
  #pulls = 0;
  #hasCheckedCanary = false;
  #groupLease = { ms: DEFAULT_LEASE_MS, readAt: -Infinity };
  #closed: Promise<void> | undefined;

  /** @internal */
  constructor(session: Session, topic: string, options: ReceiverOptions) {
    check.name("topic", topic);
    check.options(options, RULES);
    const { transport } = session;
    const { group = topic } = options;
    this.#session = session;
    this.#topic = topic;
    this.#options = { ...options, group };
    const settler = new Settler(transport, group, this.#disconnecting.signal);
    this.#leases = { transport, group, settler, held: new Set(), autoExtend: options.autoExtend ?? true };
    session.receivers.add(this);
  }

  /**
   * Returns jobs as soon as there are any, or an empty array after `timeoutMs` or on `close`. Transient errors are
   * retried. If the call has a `timeoutMs`, it rejects when they outlast the `timeoutMs` of the client.
   */
  async receive(options: ReceiveOptions = {}): Promise<ReceivedJob[]> {
    check.options(options, RECEIVE_RULES);
    const { maxJobs = 100, timeoutMs = Infinity, signal } = options;
    this.#closing.signal.throwIfAborted();
    signal?.throwIfAborted();
    const wait = new AbortController();
    const subscriptions = [signal, this.#closing.signal].map((source) => onAbort(source, () => wait.abort()));
    const pulling = this.#pullUntil(maxJobs, now() + timeoutMs, wait.signal);
    const leases = await Promise.race([pulling, sleep(Infinity, wait.signal)]).finally(() => {
      for (const unsubscribe of subscriptions) unsubscribe();
    });
    if (leases?.length) return leases.map(({ job }) => job);
    signal?.throwIfAborted();
    return [];
  }

  /** Ends waiting calls, releases the unsettled jobs, and waits for the settlements in flight. */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, { signal: check.signal });
    await (this.#closed ??= this.#close(options.signal));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** After `signal`, this completes the call in flight and releases its jobs. */
  async #pullUntil(maxJobs: number, deadline: number, signal: AbortSignal): Promise<HeldLease[]> {
    this.#pulls++;
    try {
      for (;;) {
        const startedAt = now();
        const leases = await this.#pull(maxJobs, deadline, signal);
        if (signal.aborted) {
          for (const lease of leases) lease.giveBack(closed("receiver"), true);
          return [];
        }
        if (leases.length > 0 || now() >= deadline) return leases;
        await sleep(Math.min(deadline, startedAt + EMPTY_INTERVAL_MS) - now(), signal);
      }
    } catch (error) {
      if (signal.aborted) return [];
      throw error;
    } finally {
      this.#pulls--;
      this.#changed.notify();
    }
  }

  async #pull(maxRecords: number, deadline: number, signal: AbortSignal): Promise<HeldLease[]> {
    const { transport } = this.#session;
    const { group, canary } = this.#options;
    const topic = this.#topic;
    const limits = { signal, timeoutMs: deadline === Infinity ? Infinity : transport.settings.timeoutMs };
    await this.#session.routes.lookup(topic, limits);
    const leaseMs = this.#options.leaseMs ?? (await this.#readGroupLease(limits));
    const response = await transport.retry(`receive from topic ${topic}`, limits, () => {
      const maxWaitMs = Math.ceil(Math.max(0, Math.min(LONG_POLL_MS, deadline - now())));
      const leaseDuration = durationFromMs(Math.ceil(leaseMs));
      const request = { groupId: group, topic, maxRecords, maxWaitMs, leaseDuration, canary };
      const timeoutMs = maxWaitMs + ATTEMPT_TIMEOUT_MS;
      return transport.call(transport.preferred, Queue.method.pull, request, timeoutMs, this.#disconnecting.signal);
    });
    const leases = response.deliveries.map((delivery) => new HeldLease(this.#leases, delivery, leaseMs));
    if (response.canary && leases.length === 0 && !this.#hasCheckedCanary) void this.#checkCanaryShare();
    if (!canary || response.canary) return leases;
    const message = "the node ignored the canary option: upgrade the cluster to feature level 7";
    const error = createError("UNSUPPORTED_VERSION", message);
    for (const lease of leases) lease.giveBack(error, true);
    throw error;
  }

  /** Only a diagnostic, so it neither delays nor fails `receive`. */
  async #checkCanaryShare(): Promise<void> {
    this.#hasCheckedCanary = true;
    const { transport, group } = this.#leases;
    const found = await read(transport, group, { signal: this.#closing.signal }).catch(() => undefined);
    if (found?.canaryPercent === null) transport.warn(noCanaryShare(group));
  }

  /** Delivery.lease_expires is not used, because the node's clock can differ from this one. */
  async #readGroupLease(limits: RetryOptions): Promise<number> {
    if (now() < this.#groupLease.readAt + POLICY_REFRESH_MS) return this.#groupLease.ms;
    const group = await read(this.#session.transport, this.#options.group, limits).catch((error: unknown) => {
      // The Pull creates it.
      if (!(error instanceof NotFoundError)) throw error;
    });
    this.#groupLease = { ms: group?.leaseMs ?? DEFAULT_LEASE_MS, readAt: now() };
    return this.#groupLease.ms;
  }

  async #close(signal: AbortSignal | undefined): Promise<void> {
    const deadline = now() + CLOSE_TIMEOUT_MS;
    const cause = closed("receiver");
    this.#closing.abort(cause);
    await this.#changed.until(() => this.#pulls === 0, CLOSE_TIMEOUT_MS / 2, signal);
    for (const lease of this.#leases.held) lease.giveBack(cause, false);
    await this.#leases.settler.drain(deadline - now(), signal);
    this.#disconnecting.abort(cause);
    this.#session.receivers.delete(this);
  }
}
