// Connects a worker's streams to its handlers: prefetching, credit and lease extension. Runs on the lease thread.

import { randomUUID } from "node:crypto";
import type { MessagePort } from "node:worker_threads";
import { type FlotillaError, toData } from "../errors.js";
import { type Delivery, ReceiveRequest_Probe, SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import type { Routes } from "../net/routes.js";
import { CLOSE_TIMEOUT_MS } from "../session.js";
import { now } from "../waiting.js";
import { type Command, LEASE_MAX_MS, LeaseState, type Notice, type QueueSettings } from "./messages.js";
import { type Settlement, timedOut } from "./settlement.js";
import { type Lease, Stream, type StreamOwner } from "./stream.js";

/** Records are requested this long before a handler is expected to be free. */
const LOOKAHEAD_MS = 200;
/** A prefetched record that has not started after this time is released to other workers. */
const PREFETCH_WAIT_MAX_MS = 1000;
const MAINTENANCE_INTERVAL_MS = 100;
/** How long the application's thread has to report the timeout of a handler. */
const TIMEOUT_GRACE_MS = 1000;

export class Dispatcher implements StreamOwner {
  readonly memberId = randomUUID();
  groupState: StreamOwner["groupState"];
  probe = ReceiveRequest_Probe.UNSPECIFIED;
  /** The number of jobs that the circuit breaker allows, unless it is closed. */
  #limit: number | undefined;
  /** The streams of each topic, indexed by partition. */
  readonly #topics = new Map<string, Stream[]>();
  #streams: Stream[] = [];
  /** The leases that are prefetched or running, by number. */
  readonly #active = new Map<number, Lease>();
  readonly #notices: Notice[] = [];
  #nextLease = 0;
  /** The moving average of the handler's duration, or 0 if it is unknown. */
  #averageMs = 0;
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
  ) {}

  start(): void {
    this.port.on("message", (command: Command) => this.#execute(command));
    for (const topic of this.settings.topics) {
      this.#topics.set(topic, []);
      this.#supervise(this.routes.lookup(topic).then(() => this.#followPartitions()));
    }
    this.#maintain();
  }

  onDelivered(stream: Stream, deliveries: Delivery[]): void {
    const memory = LeaseState.allocate(deliveries.length);
    const receivedAt = now();
    const extendAt = receivedAt + Math.min(stream.groupLeaseMs, stream.leaseMs) / 3;
    this.#notify({ kind: "delivered", firstLease: this.#nextLease, deliveries, memory });
    for (const [index, { deliveryId, confirmStart }] of deliveries.entries()) {
      const state = new LeaseState(memory, index);
      // Delivery.lease_expires is not used, because the node's clock can differ from this one.
      state.expireAt(receivedAt + stream.groupLeaseMs);
      const lease = {
        number: this.#nextLease++,
        deliveryId,
        stream,
        state,
        receivedAt,
        extendAt,
        isConfirmed: !confirmStart,
      };
      stream.held.add(lease);
      this.#active.set(lease.number, lease);
      if (this.#isStopping || this.#limit === 0) this.#releaseIfWaiting(lease);
    }
  }

  onConfirmed(lease: Lease): void {
    lease.isConfirmed = true;
    this.#notify({ kind: "confirmed", lease: lease.number });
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
        this.#active.delete(command.lease);
        lease?.stream.held.delete(lease);
        break;
      case "limit":
        this.#limit = command.limit;
        this.probe = command.probe;
        if (command.limit === 0) this.#returnUnstarted();
        break;
      case "settle":
        this.#active.delete(command.lease);
        lease?.stream.settle(lease, command.settlement);
        if (command.durationMs) {
          this.#averageMs = (7 * (this.#averageMs || command.durationMs) + command.durationMs) / 8;
        }
        break;
      case "stop":
        this.#isStopping = true;
        this.#returnUnstarted();
        break;
      case "close":
        this.#closeBy = now() + CLOSE_TIMEOUT_MS;
    }
    this.onProgress();
  }

  #returnUnstarted(): void {
    for (const stream of this.#streams) stream.withdrawCredit();
    for (const lease of this.#active.values()) this.#releaseIfWaiting(lease);
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    for (const stream of this.#streams) stream.flush();
    this.#grantCredit();
    const isDrained = (stream: Stream) => stream.held.size === 0 && !stream.isWithdrawing;
    const isDone = this.#closeBy !== undefined && (now() >= this.#closeBy || this.#streams.every(isDrained));
    if (isDone) for (const stream of this.#streams) stream.close();
    if (this.#notices.length > 0) this.port.postMessage(this.#notices.splice(0));
    if (isDone) {
      clearTimeout(this.#timer);
      this.port.close();
    }
  }

  /** Every partition gets at least one record of credit, because any of them can be the one with records. */
  #grantCredit(): void {
    // While the application's event loop is blocked, even its free handlers cannot start a job.
    if (this.#isStopping || this.#isStalled) return;
    const { concurrency, prefetch } = this.settings;
    const ahead = this.#averageMs && Math.min(prefetch, Math.floor((LOOKAHEAD_MS / this.#averageMs) * concurrency));
    const free = (this.#limit ?? concurrency + ahead) - this.#active.size;
    if (free <= 0) return;
    const streams = this.#streams.filter((stream) => stream.isOpen && !stream.isWithdrawing);
    const share = Math.ceil(free / streams.length);
    for (const stream of streams) if (2 * stream.credit <= share) stream.grant(share - stream.credit);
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
    if (released.size > 0) this.#averageMs = 0;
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
    this.#settleUnattended(lease, { outcome: SettleRequest_Outcome.RELEASE, unprocessed: true });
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
