// The Receive stream of one partition, with its leases and settlements. Runs on the lease thread.

import { durationMs } from "@bufbuild/protobuf/wkt";
import { createError, type FlotillaError, unavailable } from "../errors.js";
import * as pb from "../generated/flotilla/v1/queue_pb.js";
import { ATTEMPT_TIMEOUT_MS, Backoff } from "../net/retry.js";
import type { Leader, Routes } from "../net/routes.js";
import { fromWire } from "../net/status.js";
import type { Duplex } from "../net/transport.js";
import { nameOf, type TopicPartition } from "../records.js";
import { now } from "../waiting.js";
import { Credit } from "./credit.js";
import { DEFAULT_LEASE_MS, type LeaseState, noCanaryShare, type QueueSettings } from "./messages.js";
import { interpret, type Settlement, SETTLEMENTS_PER_REQUEST, toWire } from "./settlement.js";

const SETTLE_TIMEOUT_MS = 60_000;
const { EXTEND } = pb.SettleRequest_Outcome;

export interface Lease {
  readonly number: number;
  readonly deliveryId: Uint8Array;
  readonly stream: Stream;
  readonly state: LeaseState;
  readonly priority: number;
  readonly receivedAt: number;
  extendAt: number;
  isConfirmed: boolean;
  isLost?: boolean;
  /** When the lease thread fails the attempt, if the application's thread is too blocked to do so. */
  timeoutAt?: number;
  settlement?: Settlement;
  /** When the first attempt to settle was sent, if it had to be retried. */
  failingSince?: number;
  /** Whether an earlier attempt to settle may have taken effect. */
  isUncertain?: boolean;
}

/** What the streams of a worker share. */
export interface StreamOwner {
  readonly routes: Routes;
  readonly settings: QueueSettings;
  readonly memberId: string;
  readonly probe: pb.ReceiveRequest_Probe;
  /** The last state that any leader has reported. */
  groupState?: pb.ReceiveResponse_GroupState;
  /** Returns the `sequence` of a new stream. */
  nextSequence(): bigint;
  onDelivered(stream: Stream, deliveries: pb.Delivery[]): void;
  onConfirmed(lease: Lease): void;
  onCancelled(lease: Lease): void;
  onLost(lease: Lease): void;
  onEnded(lease: Lease, error?: FlotillaError): void;
  onProgress(): void;
}

export class Stream {
  /** The leases from their delivery until the leader has responded to their settlement. */
  readonly held = new Set<Lease>();
  groupLeaseMs = DEFAULT_LEASE_MS;
  /** Replaced whenever the stream opens. `flush` sends its changes. */
  credit = new Credit(false);
  isOpen = false;
  isReopening = false;
  readonly #closing = new AbortController();
  readonly #backoff: Backoff;
  /** The leases to settle, or to extend if they have no settlement. One request is in flight at a time. */
  readonly #outbox = new Set<Lease>();
  #inFlight: [Lease, Settlement][] = [];
  #deferred: Lease[] = [];
  #call: Duplex<typeof pb.ReceiveRequestSchema> | undefined;
  #sentAt = 0;
  #sentLimit = 0;
  #topicId = "";
  /** The probe with which the stream was opened. */
  #probe = pb.ReceiveRequest_Probe.UNSPECIFIED;

  constructor(
    private readonly owner: StreamOwner,
    private readonly source: TopicPartition,
  ) {
    this.#backoff = new Backoff(`receive from ${nameOf(source)}`, owner.routes.transport.warn, {
      signal: this.#closing.signal,
      shouldRetry: (error) => error.retriable || error.action === "REJOIN",
    });
  }

  get leaseMs(): number {
    return this.owner.settings.leaseMs ?? this.groupLeaseMs;
  }

  get acceptsCredit(): boolean {
    return this.isOpen && !this.isReopening && this.#probe === this.owner.probe;
  }

  /** Follows the partition's leader until `close` or a permanent error. */
  async run(): Promise<void> {
    const { signal } = this.#closing;
    try {
      for (;;) {
        await this.#backoff.run((timeoutMs) =>
          this.owner.routes.atLeader(this.source, timeoutMs, signal, (leader, signal) =>
            this.#exchange(leader, signal),
          ),
        );
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      this.close();
    }
  }

  close(): void {
    this.#closing.abort();
    this.isReopening = false;
    this.#disconnect();
    this.#abandon("the worker stopped before the leader responded");
  }

  /** An older leader keeps the credit until the stream is reopened. */
  withdrawCredit(): void {
    if (this.credit.isWithdrawable) this.credit.withdraw(now());
    else this.returnDeliveriesInTransit();
  }

  /** Reopens the stream, so that the leader releases the jobs that have not arrived. */
  returnDeliveriesInTransit(): void {
    if (this.isOpen && this.credit.mayDeliver) this.isReopening = true;
  }

  extend(lease: Lease): void {
    lease.extendAt = Infinity;
    this.#outbox.add(lease);
  }

  settle(lease: Lease, settlement: Settlement): void {
    lease.settlement = settlement;
    if (this.held.has(lease)) this.#outbox.add(lease);
    else this.#end(lease, createError("LEASE_EXPIRED", `the stream of ${nameOf(this.source)} has ended`));
  }

  /** Sends the next requests, if the stream is ready for them. */
  flush(): void {
    if (!this.isOpen) return;
    if (this.#probe !== this.owner.probe) this.isReopening = true;
    const { limit, isWithdrawable } = this.credit;
    const added = limit - this.#sentLimit;
    this.#sentLimit = limit;
    // A lower limit must precede the settlements, or a released job would be delivered again.
    if (added !== 0 && isWithdrawable) {
      this.#call?.write({ request: { case: "creditLimit", value: { records: BigInt(limit) } } });
    }
    this.#sendSettlements();
    if (added > 0 && !isWithdrawable) {
      this.#call?.write({ request: { case: "credit", value: { records: BigInt(added) } } });
    }
  }

  /** Called periodically. Retries failed settlements, and reopens a stream whose leader does not respond. */
  maintain(): void {
    for (const lease of this.#deferred.splice(0)) this.#outbox.add(lease);
    if ((!this.isOpen || this.#inFlight.length > 0) && now() > this.#sentAt + ATTEMPT_TIMEOUT_MS) {
      this.isReopening = false;
      this.#call?.cancel();
    }
  }

  #sendSettlements(): void {
    if (this.#inFlight.length > 0) return;
    if (this.isReopening) {
      this.isOpen = false;
      this.#call?.cancel();
      return;
    }
    for (const lease of this.#outbox) {
      if (this.#inFlight.length === SETTLEMENTS_PER_REQUEST) break;
      this.#outbox.delete(lease);
      if (this.held.has(lease)) {
        this.#inFlight.push([lease, lease.settlement ?? { outcome: EXTEND, delayMs: this.leaseMs }]);
      }
    }
    if (this.#inFlight.length === 0) return;
    const settlements = this.#inFlight.map(([{ deliveryId }, settlement]) => toWire(deliveryId, settlement));
    this.#sentAt = now();
    this.#call?.write({ request: { case: "settle", value: { groupId: this.owner.settings.group, settlements } } });
  }

  async #exchange({ endpoint, topicId }: Leader, signal: AbortSignal): Promise<void> {
    if (this.#topicId !== topicId) this.#abandon("the topic was deleted and recreated");
    this.#topicId = topicId;
    const { routes, settings, memberId, probe, groupState: known } = this.owner;
    this.#probe = probe;
    const open = {
      groupId: settings.group,
      memberId,
      sequence: this.owner.nextSequence(),
      partitions: [this.source],
      held: Array.from(this.held, (lease) => lease.deliveryId),
      canary: settings.canary,
      probe,
      tenantBreaker: settings.tenantBreaker,
      confirmsStart: true,
      reportGroup: true,
      reportCancelled: true,
      creditLimits: true,
      // A running worker follows changes of the filter. If it recreated a deleted group, it would repeat finished jobs.
      filter: settings.filter && !known ? { expression: settings.filter } : undefined,
      requireGroup: known !== undefined,
    };
    try {
      this.#sentAt = now();
      this.#call = routes.transport.stream(endpoint, pb.Queue.method.receive, signal, (message) =>
        this.#receive(message),
      );
      this.#call.write({ request: { case: "open", value: open } });
      await this.#call.ended;
      if (!this.isReopening) throw unavailable(`the leader at ${endpoint} did not respond`);
    } catch (error) {
      this.isReopening = false;
      throw error;
    } finally {
      this.#disconnect();
    }
  }

  #receive({ response }: pb.ReceiveResponse): void {
    if (response.case === "group") {
      this.#updateGroup(response.value);
    } else if (response.case === "deliveries") {
      this.credit.onDelivered(response.value.deliveries.length);
      this.owner.onDelivered(this, response.value.deliveries);
    } else if (response.case === "empty") {
      this.credit.onEmpty();
    } else if (response.case === "settled") {
      const { results } = response.value;
      if (results.length !== this.#inFlight.length) throw unavailable("the results do not match the settlements");
      for (const [index, [lease, settlement]] of this.#inFlight.splice(0).entries()) {
        const { error, cancelRequested } = results[index] ?? {};
        if (cancelRequested) this.owner.onCancelled(lease);
        this.#applyResult(lease, settlement, error && fromWire(error));
      }
    } else if (response.case === "leaseLost") {
      for (const lease of this.#find(response.value.deliveryIds)) this.owner.onLost(lease);
    } else if (response.case === "cancelled") {
      for (const lease of this.#find(response.value.deliveryIds)) this.owner.onCancelled(lease);
    }
    this.#backoff.reset();
    this.owner.onProgress();
  }

  #find(deliveryIds: Uint8Array[]): Lease[] {
    const wanted = new Set(deliveryIds.map((id) => id.join()));
    return [...this.held].filter((lease) => wanted.has(lease.deliveryId.join()));
  }

  #updateGroup(state: pb.ReceiveResponse_GroupState): void {
    const { settings, groupState } = this.owner;
    if (settings.canary && !state.canary) {
      throw createError(
        "UNSUPPORTED_VERSION",
        "the node ignored the canary option: upgrade the cluster to feature level 7",
      );
    }
    if (settings.filter && !groupState && !state.filter?.expression) {
      throw createError("UNSUPPORTED_VERSION", "the node ignored the filter: upgrade the cluster to feature level 6");
    }
    const hasWarned = groupState && groupState.canaryPercent === undefined;
    if (settings.canary && state.canaryPercent === undefined && !hasWarned) {
      this.owner.routes.transport.warn(noCanaryShare(settings.group));
    }
    this.owner.groupState = state;
    const duration = state.customPolicy?.leaseDuration;
    this.groupLeaseMs = duration ? durationMs(duration) : DEFAULT_LEASE_MS;
    if (this.isOpen) return;
    this.credit = new Credit(state.creditLimits);
    this.#sentLimit = 0;
    this.isReopening = false;
    this.isOpen = true;
  }

  #applyResult(lease: Lease, sent: Settlement, error: FlotillaError | undefined): void {
    if (
      error &&
      (error.retriable || error.outcomeUnknown) &&
      now() < (lease.failingSince ?? Infinity) + SETTLE_TIMEOUT_MS
    ) {
      this.#defer(lease, sent, error.outcomeUnknown);
    } else if (sent.outcome !== EXTEND) {
      this.#end(lease, error && interpret(sent, lease.isUncertain ?? false, error));
    } else if (error) {
      this.owner.onLost(lease);
    } else if (!lease.isLost) {
      const leaseMs = sent.delayMs ?? 0;
      lease.state.expireAt(this.#sentAt + leaseMs);
      lease.extendAt = this.#sentAt + leaseMs / 3;
      if (!lease.isConfirmed) this.owner.onConfirmed(lease);
    }
  }

  #defer(lease: Lease, sent: Settlement, outcomeUnknown: boolean): void {
    this.#deferred.push(lease);
    if (sent.outcome === EXTEND) return;
    lease.failingSince ??= this.#sentAt;
    lease.isUncertain ||= outcomeUnknown;
  }

  #disconnect(): void {
    this.#call = undefined;
    this.isOpen = false;
    for (const [lease, sent] of this.#inFlight.splice(0)) this.#defer(lease, sent, true);
  }

  /** Ends all leases without a response from the leader. */
  #abandon(cause: string): void {
    for (const lease of this.held) {
      this.held.delete(lease);
      if (lease.settlement) {
        this.#end(lease, createError("LEASE_EXPIRED", cause, { outcomeUnknown: lease.isUncertain }));
      } else this.owner.onLost(lease);
    }
  }

  #end(lease: Lease, error: FlotillaError | undefined): void {
    this.held.delete(lease);
    this.owner.onEnded(lease, error);
  }
}
