// What a worker on the application's thread exchanges with its dispatcher on the lease thread.

import type { ErrorData } from "../errors.js";
import type { Delivery, ReceiveRequest_Probe } from "../generated/flotilla/v1/queue_pb.js";
import type { NodeAddress } from "../net/addresses.js";
import type { Settings } from "../net/settings.js";
import { now } from "../waiting.js";
import type { Breaker } from "./breaker.js";
import type { Settlement } from "./settlement.js";

/** The longest lease, and the longest time for which a lease is extended. */
export const LEASE_MAX_MS = 12 * 3_600_000;
/** The `lease_duration` of the default policy, which leaders do not send. */
export const DEFAULT_LEASE_MS = 30_000;

export function noCanaryShare(group: string): string {
  return `group ${group} has no canary share, so this canary is idle: set canaryPercent with configureQueueGroup`;
}

/** The state of the client's connection when the thread starts. */
export interface ThreadData {
  settings: Settings;
  preferred: string;
  nodes: NodeAddress[];
}

export interface QueueSettings {
  topics: string[];
  group: string;
  concurrency: number;
  prefetch: number;
  leaseMs?: number;
  filter?: string;
  canary?: boolean;
  handlerTimeoutMs?: number;
  tenantBreaker?: Breaker["forTenants"];
}

/** Leases are numbered consecutively in the order of delivery. */
export type Command =
  | { kind: "confirm"; lease: number }
  /** Sent only if the handler has a timeout. */
  | { kind: "start"; lease: number }
  /** A transaction has settled the lease. If `isRunning`, the handler keeps its slot until `finish`. */
  | { kind: "forget"; lease: number; isRunning: boolean }
  /** The handler has ended, but a transaction settles its job. */
  | { kind: "finish"; lease: number; durationMs?: number }
  /** The state of the circuit breaker. */
  | { kind: "limit"; limit: number | undefined; probe: ReceiveRequest_Probe }
  | { kind: "settle"; lease: number; settlement: Settlement; durationMs?: number; isRunning?: boolean }
  | { kind: "pong" }
  | { kind: "stop" }
  | { kind: "close" };

export type Notice =
  | { kind: "delivered"; firstLease: number; deliveries: Delivery[]; memory: BigInt64Array }
  | { kind: "confirmed" | "lost" | "cancelled"; lease: number }
  | { kind: "ended"; lease: number; error?: ErrorData }
  | { kind: "ping" }
  | { kind: "failed"; error: ErrorData };

/** The positions of a lease's fields in shared memory. */
const [CLAIMED, EXPIRY, CANCELLED, FIELDS] = [0, 1, 2, 3];

/** The part of a lease that is in shared memory, so that both threads can use it while the event loop is blocked. */
export class LeaseState {
  static allocate(leases: number): BigInt64Array {
    return new BigInt64Array(new SharedArrayBuffer(FIELDS * leases * BigInt64Array.BYTES_PER_ELEMENT));
  }

  constructor(
    private readonly memory: BigInt64Array,
    private readonly index: number,
  ) {}

  /** Succeeds once: either the worker starts the job, or the dispatcher releases it. */
  claim(): boolean {
    return Atomics.exchange(this.memory, FIELDS * this.index + CLAIMED, 1n) === 0n;
  }

  isClaimed(): boolean {
    return Atomics.load(this.memory, FIELDS * this.index + CLAIMED) === 1n;
  }

  isCancelled(): boolean {
    return Atomics.load(this.memory, FIELDS * this.index + CANCELLED) === 1n;
  }

  /** Returns false if the job was already cancelled. */
  cancel(): boolean {
    return Atomics.exchange(this.memory, FIELDS * this.index + CANCELLED, 1n) === 0n;
  }

  hasExpired(): boolean {
    return now() >= Atomics.load(this.memory, FIELDS * this.index + EXPIRY);
  }

  expireAt(time: number): void {
    Atomics.store(this.memory, FIELDS * this.index + EXPIRY, BigInt(Math.floor(time)));
  }
}
