// Resolves positions to offsets.

import * as check from "../check.js";
import { unavailable } from "../errors.js";
import { type ListOffsetsRequest_Query, Log } from "../generated/flotilla/v1/log_pb.js";
import { IsolationLevel } from "../generated/flotilla/v1/records_pb.js";
import { withJson } from "../json.js";
import type { Routes } from "../net/routes.js";
import { fromWire } from "../net/status.js";
import type { CallOptions } from "../options.js";
import { nameOf, type Position, type TopicPartition } from "../records.js";
import { onAbort, sharedController } from "../waiting.js";

const needsLookup = (value: unknown) => value === "earliest" || value === "latest" || check.isDate(value);

export const checkPosition = check.rule(
  '"earliest", "latest", a Date, or an offset as a non-negative bigint such as 42n',
  (value) => needsLookup(value) || check.isOffset(value),
);

export async function listOffsets(
  routes: Routes,
  topic: string,
  at: Position,
  options: CallOptions,
): Promise<Map<number, bigint>> {
  check.name("topic", topic);
  check.rule('"earliest", "latest" or a Date', needsLookup)("position", at);
  check.options(options, { signal: check.signal });
  const length = await routes.lookup(topic, { fresh: true, ...options });
  const calls = sharedController();
  const unsubscribe = onAbort(options.signal, () => calls.abort(options.signal?.reason));
  try {
    const offsets = Array.from({ length }, (_, partition) =>
      resolveOffset(routes, { topic, partition }, at, IsolationLevel.READ_COMMITTED, calls.signal),
    );
    return withJson(new Map((await Promise.all(offsets)).entries()));
  } finally {
    unsubscribe();
    calls.abort();
  }
}

export async function resolveOffset(
  routes: Routes,
  source: TopicPartition,
  at: Position,
  isolationLevel: IsolationLevel,
  signal: AbortSignal,
): Promise<bigint> {
  const query = (position: ListOffsetsRequest_Query["position"]) =>
    routes.transport.retry(`list the offsets of ${nameOf(source)}`, { signal }, (timeoutMs) =>
      routes.atLeader(source, timeoutMs, signal, async ({ endpoint }, signal) => {
        const request = { isolationLevel, queries: [{ ...source, position }] };
        const [result] = (await routes.transport.call(endpoint, Log.method.listOffsets, request, timeoutMs, signal))
          .results;
        if (!result) throw unavailable(`${endpoint} returned no offset`);
        if (result.error) throw fromWire(result.error);
        return result.offset;
      }),
    );
  if (typeof at === "bigint") return at;
  if (typeof at === "string") return query({ case: at, value: true });
  // Query the end first, so that a record that arrives between the two calls is not skipped.
  const end = await query({ case: "latest", value: true });
  const offset = await query({ case: "timestampMs", value: BigInt(Math.max(0, at.getTime())) });
  return offset < 0n ? end : offset;
}
