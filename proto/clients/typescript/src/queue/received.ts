// A job that the application settles itself, and its lease.

import * as check from "../check.js";
import { amend, createError, describe, FencedError } from "../errors.js";
import { type Delivery, SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import type { Transport } from "../net/transport.js";
import { now } from "../waiting.js";
import { CancelSource } from "./cancellation.js";
import { alreadySettled, checkDelay, Job, type JobLease, Retry, settlementOf } from "./job.js";
import { LEASE_MAX_MS } from "./messages.js";
import type { Claim, Settlement } from "./settlement.js";
import type { Settler } from "./settler.js";

const { ACK, EXTEND, REJECT, RELEASE } = SettleRequest_Outcome;

/** @internal */
export const checkLease = check.milliseconds(1000, LEASE_MAX_MS);

/**
 * A job from `Receiver.receive`. Its methods resolve when the cluster has accepted the outcome, and reject with
 * `FencedError` if the lease was lost. From feature level 17, `ack` still succeeds until the job is delivered again or
 * dead-lettered. Calls in the same turn of the event loop share a request.
 */
export class ReceivedJob extends Job {
  readonly #lease: HeldLease;

  /** @internal */
  constructor(delivery: Delivery, group: string, lease: HeldLease) {
    super(delivery, group, lease);
    this.#lease = lease;
  }

  /** Completes the job. */
  async ack(): Promise<void> {
    await this.#lease.settle({ outcome: ACK });
  }

  /** Fails this attempt. The job is redelivered after `delayMs` (at most 7 days), or else after the group's backoff. */
  async retry(reason = "", options: { delayMs?: number | undefined } = {}): Promise<void> {
    await this.#lease.settle(settlementOf(new Retry(reason, options)));
  }

  /** Dead-letters the job. */
  async reject(reason = ""): Promise<void> {
    check.rule("a string", (value) => typeof value === "string")("reason", reason);
    await this.#lease.settle({ outcome: REJECT, reason });
  }

  /** Returns the job to the queue without counting an attempt. `delayMs` snoozes it, for at most 7 days. */
  async release(options: { delayMs?: number | undefined } = {}): Promise<void> {
    check.options(options, { delayMs: checkDelay });
    await this.#lease.settle({ outcome: RELEASE, delayMs: options.delayMs });
  }

  /** Restarts the lease, by default with its original duration. Aborts `cancelSignal` if the job has been cancelled. */
  async extend(options: { leaseMs?: number | undefined } = {}): Promise<void> {
    check.options(options, { leaseMs: checkLease });
    await this.#lease.extend(options.leaseMs);
  }
}

/** @internal What the leases of a receiver share. */
export interface LeaseOwner {
  readonly transport: Transport;
  readonly group: string;
  readonly settler: Settler;
  /** The leases that have been neither settled nor lost. */
  readonly held: Set<HeldLease>;
  readonly autoExtend: boolean;
  hasWarned?: boolean;
}

/** @internal */
export class HeldLease implements JobLease {
  readonly controller = new AbortController();
  readonly job: ReceivedJob;
  readonly #cancellation = new CancelSource();
  readonly #deliveryId: Uint8Array;
  #expiresAt = 0;
  #timer: NodeJS.Timeout | undefined;
  readonly #renewal: NodeJS.Timeout | undefined;
  readonly #receivedAt = now();
  #isSettled = false;

  constructor(
    private readonly owner: LeaseOwner,
    delivery: Delivery,
    private readonly leaseMs: number,
  ) {
    // A view would keep the whole response in memory.
    this.#deliveryId = Uint8Array.from(delivery.deliveryId);
    this.job = new ReceivedJob(delivery, owner.group, this);
    owner.held.add(this);
    this.#expireAt(now() + leaseMs);
    if (owner.autoExtend) this.#renewal = setInterval(() => this.#renew(), leaseMs / 3).unref();
  }

  /** An extension that the application has made for longer stays in effect. The next interval repeats a failed one. */
  #renew(): void {
    if (!this.owner.held.has(this) || now() - this.#receivedAt >= LEASE_MAX_MS) clearInterval(this.#renewal);
    else if (this.#expiresAt < now() + this.leaseMs) this.extend().catch(() => undefined);
  }

  isLost(): boolean {
    return now() >= this.#expiresAt;
  }

  cancelSignal(): AbortSignal {
    return this.#cancellation.signal;
  }

  /** The leader decides whether the lease is still valid, so this also sends the settlement of an expired one. */
  async settle(settlement: Settlement): Promise<void> {
    const expiresAt = this.#expiresAt;
    this.#markSettled();
    try {
      await this.#send(settlement);
    } catch (error) {
      if (!this.controller.signal.aborted) this.#expireAt(expiresAt);
      throw error;
    }
  }

  async extend(leaseMs = this.leaseMs): Promise<void> {
    if (this.#isSettled) throw alreadySettled(this.job);
    const sentAt = now();
    // A shorter lease can take effect without a response.
    if (sentAt + leaseMs < this.#expiresAt) this.#expireAt(sentAt + leaseMs);
    await this.#send({ outcome: EXTEND, delayMs: leaseMs });
    if (this.owner.held.has(this)) this.#expireAt(sentAt + leaseMs);
  }

  claim(): Claim {
    this.#markSettled();
    return {
      group: this.owner.group,
      clusterId: this.owner.transport.settings.clusterId,
      deliveryId: this.#deliveryId,
      accept: () => undefined,
      withdraw: (settlement) => {
        this.#lose(
          createError("LEASE_EXPIRED", `job ${this.job.address} was returned, because its transaction failed`),
        );
        this.#sendInBackground(settlement);
      },
      finish: (error) => {
        if (error) this.#lose(error);
      },
    };
  }

  /** Releases the job on behalf of the application. */
  giveBack(cause: Error, unprocessed: boolean): void {
    this.#lose(cause);
    this.#sendInBackground({ outcome: RELEASE, unprocessed });
  }

  #sendInBackground(settlement: Settlement): void {
    this.#send(settlement).catch((error: unknown) => {
      if (error instanceof FencedError || this.owner.hasWarned) return;
      this.owner.hasWarned = true;
      this.owner.transport.warn(`some jobs are redelivered only after their leases expire: ${describe(error)}`);
    });
  }

  async #send(settlement: Settlement): Promise<void> {
    try {
      if (await this.owner.settler.settle(this.#deliveryId, settlement)) this.#cancellation.cancel();
    } catch (cause) {
      const error = amend(cause, { message: `job ${this.job.address}: ${describe(cause)}` });
      if (error instanceof FencedError) this.#lose(error);
      throw error;
    }
  }

  #markSettled(): void {
    if (this.#isSettled) throw alreadySettled(this.job);
    this.#isSettled = true;
    if (this.owner.held.delete(this)) this.#expiresAt = Infinity;
    clearTimeout(this.#timer);
    clearInterval(this.#renewal);
  }

  #expireAt(time: number): void {
    this.#expiresAt = time;
    clearTimeout(this.#timer);
    const expire = () => this.#lose(createError("LEASE_EXPIRED", `the lease of ${this.job.address} has expired`));
    this.#timer = setTimeout(expire, Math.max(0, time - now())).unref();
  }

  #lose(cause: Error): void {
    this.#expiresAt = 0;
    clearTimeout(this.#timer);
    clearInterval(this.#renewal);
    this.owner.held.delete(this);
    this.controller.abort(cause);
  }
}
