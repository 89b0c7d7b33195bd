// Connects a worker's streams to its handlers: prefetching, credit and lease extension. Runs on the lease thread.

import { randomUUID } from "node:crypto";
import type { MessagePort } from "node:worker_threads";
import { type FlotillaError, toData } from "../errors.js";
import { type Delivery, ReceiveRequest_Probe, SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import type { Routes } from "../net/routes.js";
import { CLOSE_TIMEOUT_MS } from "../session.js";
import { now } from "../waiting.js";
import { Capacity } from "./credit.js";
import { type Command, LEASE_MAX_MS, LeaseState, type Notice, type QueueSettings } from "./messages.js";
import { type Settlement, timedOut } from "./settlement.js";
import { type Lease, Stream, type StreamOwner } from "./stream.js";

/** A prefetched record that has not started after this time is released to other workers. */
const PREFETCH_WAIT_MAX_MS = 1000;
const MAINTENANCE_INTERVAL_MS = 100;
/** How long the application's thread has to report the timeout of a handler. */
const TIMEOUT_GRACE_MS = 1000;
const UNPROCESSED: Settlement = { outcome: SettleRequest_Outcome.RELEASE, unprocessed: true };

export class Dispatcher implements StreamOwner {
  readonly memberId = randomUUID();
  groupState: StreamOwner["groupState"];
  probe = ReceiveRequest_Probe.UNSPECIFIED;
  readonly #capacity: Capacity;
  /** The streams of each topic, indexed by partition. */
  readonly #topics = new Map<string, Stream[]>();
  #streams: Stream[] = [];
  /** The leases that are prefetched or running, by number. */
  readonly #active = new Map<number, Lease>();
  /** The numbers of the leases that a transaction has ended, but whose handlers are still running. */
  readonly #finishing = new Set<number>();
  readonly #notices: Notice[] = [];
  #nextLease = 0;
  #sequence = 0n;
  /** From the release of a prefetched job until the application's thread responds to a ping. */
  #isStalled = false;
  #isStopping = false;
  #closeBy: number | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isFlushScheduled = false;

  constructor(
    readonly routes: Routes,
    readonly settings: QueueSettings,
    private readonly port: MessagePort,
  ) {
    this.#capacity = new Capacity(settings.concurrency, settings.prefetch);
  }

  /** The number of running and waiting jobs. */
  get #held(): number {
    return this.#active.size + this.#finishing.size;
  }

  start(): void {
    this.port.on("message", (command: Command) => this.#execute(command));
    for (const topic of this.settings.topics) {
      this.#topics.set(topic, []);
      this.#supervise(this.routes.lookup(topic).then(() => this.#followPartitions()));
    }
    this.#maintain();
  }

  nextSequence(): bigint {
    return ++this.#sequence;
  }

  onDelivered(stream: Stream, deliveries: Delivery[]): void {
    const memory = LeaseState.allocate(deliveries.length);
    const receivedAt = now();
    const extendAt = receivedAt + Math.min(stream.groupLeaseMs, stream.leaseMs) / 3;
    this.#capacity.onDelivered(this.#held, receivedAt);
    this.#notify({ kind: "delivered", firstLease: this.#nextLease, deliveries, memory });
    for (const [index, { deliveryId, confirmStart, priority = 0 }] of deliveries.entries()) {
      const state = new LeaseState(memory, index);
      // Delivery.lease_expires is not used, because the node's clock can differ from this one.
      state.expireAt(receivedAt + stream.groupLeaseMs);
      const lease = {
        number: this.#nextLease++,
        deliveryId,
        stream,
        state,
        priority,
        receivedAt,
        extendAt,
        isConfirmed: !confirmStart,
      };
      stream.held.add(lease);
      this.#active.set(lease.number, lease);
      if (this.#isStopping || this.#capacity.slots === 0) this.#releaseIfWaiting(lease);
    }
  }

  onConfirmed(lease: Lease): void {
    lease.isConfirmed = true;
    this.#notify({ kind: "confirmed", lease: lease.number });
  }

  onCancelled(lease: Lease): void {
    if (lease.settlement || !lease.state.cancel()) return;
    if (!this.#releaseWithoutStall(lease)) this.#notify({ kind: "cancelled", lease: lease.number });
  }

  onLost(lease: Lease): void {
    if (lease.isLost || lease.settlement) return;
    lease.isLost = true;
    lease.state.expireAt(0);
    if (!this.#releaseIfWaiting(lease)) this.#notify({ kind: "lost", lease: lease.number });
  }

  onEnded(lease: Lease, error?: FlotillaError): void {
    this.#notify({ kind: "ended", lease: lease.number, error: error && toData(error) });
  }

  /** Schedules a flush, so that the events of one turn of the event loop share their messages. */
  onProgress(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => this.#flush());
  }

  #execute(command: Command): void {
    const lease = "lease" in command ? this.#active.get(command.lease) : undefined;
    switch (command.kind) {
      case "pong":
        this.#isStalled = false;
        break;
      case "confirm":
        lease?.stream.extend(lease);
        break;
      case "start":
        if (lease) lease.timeoutAt = now() + (this.settings.handlerTimeoutMs ?? Infinity) + TIMEOUT_GRACE_MS;
        break;
      case "forget":
        this.#deactivate(command);
        lease?.stream.held.delete(lease);
        break;
      case "finish":
        this.#finishing.delete(command.lease);
        break;
      case "limit":
        this.#capacity.breakerLimit = command.limit;
        this.probe = command.probe;
        if (command.limit === 0) this.#returnUnstarted();
        break;
      case "settle":
        this.#deactivate(command);
        lease?.stream.settle(lease, command.settlement);
        break;
      case "stop":
        this.#isStopping = true;
        this.#returnUnstarted();
        break;
      case "close":
        this.#closeBy = now() + CLOSE_TIMEOUT_MS;
        // A job that arrived after the worker has ended would lose an attempt.
        for (const stream of this.#streams) stream.returnDeliveriesInTransit();
    }
    if ("durationMs" in command && command.durationMs) this.#capacity.onFinished(command.durationMs, now());
    this.onProgress();
  }

  #deactivate({ lease, isRunning }: Command & { kind: "forget" | "settle" }): void {
    this.#active.delete(lease);
    if (isRunning) this.#finishing.add(lease);
  }

  #returnUnstarted(): void {
    for (const stream of this.#streams) stream.withdrawCredit();
    for (const lease of this.#active.values()) this.#releaseIfWaiting(lease);
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    this.#adjustCredit();
    for (const stream of this.#streams) stream.flush();
    const isDrained = (stream: Stream) => stream.held.size === 0 && !stream.isReopening;
    const isDone = this.#closeBy !== undefined && (now() >= this.#closeBy || this.#streams.every(isDrained));
    if (isDone) for (const stream of this.#streams) stream.close();
    if (this.#notices.length > 0) this.port.postMessage(this.#notices.splice(0));
    if (isDone) {
      clearTimeout(this.#timer);
      this.port.close();
    }
  }

  #adjustCredit(): void {
    const time = now();
    const isFull = this.#capacity.isFull(this.#held, time);
    // While the application's event loop is blocked, even its free handlers cannot start a job.
    if (isFull || this.#isStopping || this.#isStalled) {
      for (const { credit } of this.#streams) credit.withdraw(time);
      if (isFull) this.#releaseSurplus();
    } else {
      const credits = this.#streams.filter((stream) => stream.acceptsCredit).map((stream) => stream.credit);
      this.#capacity.grant(credits, this.#held, time);
    }
  }

  /** Releases the waiting jobs for which there is no slot, beginning with the one that would start last. */
  #releaseSurplus(): void {
    const { slots } = this.#capacity;
    if (this.#held <= slots) return;
    const waiting = [...this.#active.values()].filter(({ state }) => !state.isClaimed());
    waiting.sort((a, b) => a.priority - b.priority || b.number - a.number);
    for (const lease of waiting.slice(0, this.#held - slots)) {
      // An older leader would deliver the job again with the stream's remaining credit.
      if (lease.stream.credit.isWithdrawable) this.#releaseWithoutStall(lease);
    }
  }

  #maintain(): void {
    const time = now();
    const released = new Set<Stream>();
    for (const lease of this.#active.values()) {
      if (time >= Math.min(lease.receivedAt + PREFETCH_WAIT_MAX_MS, lease.extendAt) && this.#releaseIfWaiting(lease)) {
        released.add(lease.stream);
      } else if (time >= (lease.timeoutAt ?? Infinity)) {
        lease.state.expireAt(0);
        this.#settleUnattended(lease, timedOut(this.settings.handlerTimeoutMs ?? 0));
        released.add(lease.stream);
      } else if (lease.state.hasExpired()) {
        this.onLost(lease);
      } else if (time >= lease.extendAt && time < lease.receivedAt + LEASE_MAX_MS) {
        lease.stream.extend(lease);
      }
    }
    // The handlers have slowed down, and remaining credit would bring the same records back.
    if (released.size > 0) this.#capacity.forgetAverage();
    for (const stream of released) stream.withdrawCredit();
    for (const stream of this.#streams) stream.maintain();
    this.#followPartitions();
    this.onProgress();
    const leaseMs = this.groupState
      ? Math.min(...this.#streams.map((stream) => stream.groupLeaseMs))
      : MAINTENANCE_INTERVAL_MS;
    this.#timer = setTimeout(() => this.#maintain(), Math.min(MAINTENANCE_INTERVAL_MS, leaseMs / 6));
  }

  #followPartitions(): void {
    if (this.#isStopping) return;
    for (const [topic, streams] of this.#topics) {
      const count = this.routes.partitionCount(topic) || streams.length;
      // The topic was recreated with fewer partitions.
      for (const stream of streams.splice(count)) stream.close();
      while (streams.length < count) {
        const stream = new Stream(this, { topic, partition: streams.length });
        streams.push(stream);
        this.#supervise(stream.run());
      }
    }
    this.#streams = [...this.#topics.values()].flat();
  }

  #releaseIfWaiting(lease: Lease): boolean {
    if (!lease.state.claim()) return false;
    this.#settleUnattended(lease, UNPROCESSED);
    return true;
  }

  /** Like `#releaseIfWaiting`, for causes that do not suggest a blocked event loop. */
  #releaseWithoutStall(lease: Lease): boolean {
    if (!lease.state.claim()) return false;
    this.#active.delete(lease.number);
    lease.stream.settle(lease, UNPROCESSED);
    return true;
  }

  /** Settles a job without the application's thread, which may be blocked. */
  #settleUnattended(lease: Lease, settlement: Settlement): void {
    this.#active.delete(lease.number);
    if (!this.#isStalled) this.#notify({ kind: "ping" });
    this.#isStalled = true;
    lease.stream.settle(lease, settlement);
  }

  #supervise(task: Promise<void>): void {
    task.catch((error: unknown) => this.#notify({ kind: "failed", error: toData(error) }));
  }

  #notify(notice: Notice): void {
    this.#notices.push(notice);
    this.onProgress();
  }
}
