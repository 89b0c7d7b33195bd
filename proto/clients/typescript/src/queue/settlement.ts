// The outcome of a delivery, which a worker, a receiver or a transaction sends to the cluster.

import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { amend, FencedError, type FlotillaError } from "../errors.js";
import { SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";

/** With the longest reasons and stacks, a request has about 3 MiB. */
export const SETTLEMENTS_PER_REQUEST = 1000;
export const REASON_MAX = 1000;
/** A dead letter keeps this many bytes of the reason and the stack. */
const FAILURE_MAX = 1024;
const { ACK, RETRY } = SettleRequest_Outcome;

export interface Settlement {
  outcome: SettleRequest_Outcome;
  delayMs?: number;
  reason?: string;
  stack?: string;
  unprocessed?: boolean;
}

/** The right to settle a job, which a transaction has taken over. It must call `accept` or `withdraw`. */
export interface Claim {
  readonly group: string;
  readonly clusterId: string | undefined;
  readonly deliveryId: Uint8Array;
  /** The cluster has added the settlement to the transaction, so the lease no longer expires. */
  accept(): void;
  /** Returns the job to the queue without waiting for its lease to expire. */
  withdraw(settlement: Settlement): void;
  /** Reports the result of an accepted settlement when the transaction has ended. */
  finish(error: FlotillaError | null): void;
}

export function timedOut(timeoutMs: number): Settlement {
  return { outcome: RETRY, reason: `timed out after ${timeoutMs}ms` };
}

export function toWire(deliveryId: Uint8Array, { outcome, reason, stack, unprocessed, delayMs }: Settlement) {
  const delay = delayMs === undefined ? undefined : durationFromMs(Math.ceil(delayMs));
  const text = reason?.slice(0, REASON_MAX);
  const start = stack?.slice(0, FAILURE_MAX - (text?.length ?? 0));
  return { deliveryId, outcome, reason: text, stack: start, unprocessed, delay };
}

/** A retried settlement also fails if its first attempt took effect. `isUncertain` is whether that is possible. */
export function interpret(sent: Settlement, isUncertain: boolean, error: FlotillaError): FlotillaError | undefined {
  const { applied, state } = error.metadata;
  if (applied === "true") return undefined;
  if (applied !== undefined || !isUncertain) return error;
  const isRuledOut = sent.outcome === ACK && error instanceof FencedError && state !== "SETTLED";
  return amend(error, { outcomeUnknown: !isRuledOut });
}
