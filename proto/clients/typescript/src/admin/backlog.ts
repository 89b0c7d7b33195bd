// The depth of queue groups and the lag of groups.

import { type Duration, durationMs } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { createError } from "../errors.js";
import { Groups } from "../generated/flotilla/v1/groups_pb.js";
import { Queue, type StatsResponse_PartitionStats } from "../generated/flotilla/v1/queue_pb.js";
import { withJson } from "../json.js";
import { fromWire } from "../net/status.js";
import type { Transport } from "../net/transport.js";
import type { CallOptions, QueueDepthOptions } from "../options.js";
import { nameOf, type TopicPartition } from "../records.js";
import { read } from "./queue-groups.js";

/** The numbers of unsettled jobs, by state. */
export interface JobCounts {
  /** Ready for delivery. With a filter, this can include jobs that the leader will skip. */
  readonly available: number;
  /** Leased to a worker or a receiver. */
  readonly acquired: number;
  /** Waiting for their backoff or their delivery time. */
  readonly delayed: number;
  /** Waiting for an earlier job with the same key, or for the end of a transaction. */
  readonly blocked: number;
  /** Failed or expired, and not yet stored as dead letters. */
  readonly archiving: number;
  /** The sum of all states. */
  readonly depth: number;
  /** Another name for `depth`. */
  readonly unsettled: number;
  /** The longest time for which an unsettled job has been due, or `null` if there is none. */
  readonly oldestAgeMs: number | null;
}

export interface QueueDepth extends JobCounts {
  readonly partitions: readonly (TopicPartition & JobCounts)[];
}

export interface PartitionLag extends TopicPartition {
  /** `null` if the group has committed none. For a queue group, the first unsettled offset. */
  readonly committedOffset: bigint | null;
  readonly endOffset: bigint;
  /** In records. With a filter, this is an upper bound. */
  readonly lag: number;
  /** The time since the first unconsumed record was stored. */
  readonly timeLagMs: number | null;
}

export interface GroupLag {
  /** The sum of all partitions. */
  readonly lag: number;
  readonly partitions: readonly PartitionLag[];
}

/** @internal */
export async function queueDepth(transport: Transport, group: string, options: QueueDepthOptions): Promise<QueueDepth> {
  check.group("group", group);
  check.options(options, { topic: check.name, signal: check.signal });
  const { topic, signal } = options;
  const depth = await transport.retry(`read the depth of group ${group}`, { signal }, async (timeoutMs) => {
    const request = { groupId: group, topic };
    const { partitions } = await transport.call(transport.preferred, Queue.method.stats, request, timeoutMs, signal);
    // A partial sum could report a queue as empty.
    for (const { error } of partitions) if (error) throw fromWire(error);
    return {
      ...countJobs(partitions),
      partitions: partitions.map((stats) => ({
        topic: stats.topic,
        partition: stats.partition,
        ...countJobs([stats]),
      })),
    };
  });
  // Nodes report no partitions for a misspelled name or a consumer group, which would look like an empty queue.
  if (depth.partitions.length === 0) await read(transport, group, { signal });
  return depth;
}

/** @internal */
export async function groupLag(transport: Transport, group: string, options: CallOptions): Promise<GroupLag> {
  check.group("group", group);
  check.options(options, { signal: check.signal });
  const { signal } = options;
  return transport.retry(`read the lag of group ${group}`, { signal }, async (timeoutMs) => {
    const request = { groupId: group };
    const { positions } = await transport.call(transport.preferred, Groups.method.getGroup, request, timeoutMs, signal);
    const unknown = positions.find(({ lag }) => lag < 0n);
    if (unknown) {
      throw createError("LEADER_NOT_AVAILABLE", `the leader of ${nameOf(unknown)} is unavailable`, { action: "RETRY" });
    }
    const partitions = positions.map(({ topic, partition, committedOffset, endOffset, lag, timeLag }) =>
      withJson({
        topic,
        partition,
        committedOffset: committedOffset < 0n ? null : committedOffset,
        endOffset,
        lag: Number(lag),
        timeLagMs: longest([timeLag]),
      }),
    );
    return { lag: partitions.reduce((sum, { lag }) => sum + lag, 0), partitions };
  });
}

function countJobs(partitions: StatsResponse_PartitionStats[]): JobCounts {
  const sum = (count: (stats: StatsResponse_PartitionStats) => bigint) =>
    partitions.reduce((total, stats) => total + Number(count(stats)), 0);
  const states = {
    available: sum(({ available }) => available),
    acquired: sum(({ acquired }) => acquired),
    delayed: sum(({ delayed }) => delayed),
    blocked: sum(({ blocked, inTransaction }) => blocked + inTransaction),
    archiving: sum(({ archiving }) => archiving),
  };
  const depth = Object.values(states).reduce((total, count) => total + count);
  return {
    ...states,
    depth,
    unsettled: depth,
    oldestAgeMs: longest(partitions.map(({ oldestAge }) => oldestAge)),
  };
}

function longest(durations: (Duration | undefined)[]): number | null {
  const known = durations.filter((duration) => duration !== undefined).map(durationMs);
  return known.length > 0 ? known.reduce((a, b) => Math.max(a, b)) : null;
}
