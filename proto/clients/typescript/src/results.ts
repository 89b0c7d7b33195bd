// The results of sends and administrative calls.

import type * as api from "./index.js";

/** Where a record is stored. */
export interface Receipt extends api.TopicPartitionOffset {
  /** Whether an earlier attempt, or a record with the same message ID, had already been stored there. */
  readonly duplicate: boolean;
}

type Effective<Options, Others> = {
  readonly [K in Exclude<keyof Options, Others>]-?: Exclude<Options[K], undefined>;
};

/** A topic with its effective settings. `null` means unlimited or disabled. */
export interface Topic extends Effective<api.TopicOptions, "signal"> {
  readonly name: string;
  /** Changes if the topic is deleted and recreated. */
  readonly id: string;
}

export type EffectKind =
  "topic" | "records" | "queue" | "jobs" | "dead_letters" | "offsets" | "schedule" | "protection";

/** Something that a change deletes, or a protection that it ends. */
export interface Effect {
  /** Identifies it in a confirmation, regardless of its count. */
  readonly id: string;
  /** `unspecified` for a kind that is newer than this package. */
  readonly kind: EffectKind | "unspecified";
  /** The affected topic, group or schedule. `null` if the caller may not see it. */
  readonly name: string | null;
  /** The topic in which it is affected, if any. */
  readonly topic: string | null;
  /** The number of records, jobs, dead letters or offsets. `null` if the kind has none, or if it is unknown. */
  readonly count: number | null;
  /** Whether `count` is exact instead of an upper bound. */
  readonly exact: boolean;
  /** Whether it goes beyond what the call names. */
  readonly needsConfirmation: boolean;
  /** A phrase that completes "this will". */
  readonly message: string;
}

export interface Changed {
  /** What the call has deleted or, in a dry run, would delete. */
  readonly effects: readonly Effect[];
}

/** A queue group with its effective settings. */
export interface QueueGroup extends Effective<api.QueueGroupOptions, "group" | "start" | keyof api.ChangeOptions> {
  readonly name: string;
  readonly topics: readonly string[];
  /** Every setting that is set, by name. The policy is not included. */
  readonly settings: Readonly<Record<string, string>>;
}

/** `idle` without workers. `failing` if the last three attempts have failed, or all those of the last hour. */
export type QueueState = ["idle", "active", "paused", "failing"][number];

/** A queue group's jobs by state, and its recent results. The counts may be slightly stale. */
export interface QueueOverview extends Pick<QueueGroup, "name" | "topics">, Pick<JobCounts, "oldestAgeMs"> {
  /** `unspecified` for a state that is newer than this package. */
  readonly state: QueueState | "unspecified";
  /** All unsettled jobs, including those that wait for a transaction or for their dead letter. */
  readonly depth: number;
  readonly waiting: number;
  readonly delayed: number;
  readonly running: number;
  readonly retrying: number;
  /** The dead letters that were not replayed or purged. An upper bound if their topic is shared. */
  readonly dead: number;
  /** The workers with a stream. */
  readonly workers: number;
  readonly completedPerMinute: number;
  readonly failedPerMinute: number;
  /** The attempts that have failed since the last acknowledgement. */
  readonly consecutiveFailures: number;
  /** The first line of the latest failure's reason. `null` without permission to read the topic. */
  readonly lastError: string | null;
  /** A time in the year 9999 means until it is resumed. */
  readonly pausedUntil: Date | null;
  /** Whether a leader did not report, so that the counts are lower bounds. */
  readonly partial: boolean;
}

export interface QueueCreation extends Changed {
  /** The number of stored records that the new queue will receive. `null` if it already existed, or if that is unknown. */
  readonly existingRecords: number | null;
  /** Whether that number is exact instead of an upper bound. */
  readonly exact: boolean;
}

export interface QueueDeletion extends Changed {
  readonly deletedTopics: readonly string[];
  /** The topics that remain, each with the reason. */
  readonly keptTopics: Readonly<Record<string, string>>;
}

/** The numbers of unsettled jobs, by state. */
export interface JobCounts {
  /** Ready for delivery. With a filter, this can include jobs that the leader will skip. */
  readonly available: number;
  /** Leased to a worker or a receiver. */
  readonly acquired: number;
  /** Waiting for their backoff or their delivery time. */
  readonly delayed: number;
  /** Waiting for other jobs with the same key or tenant, or for the end of a transaction. */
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
  readonly partitions: readonly (api.TopicPartition & JobCounts)[];
}

export interface PartitionLag extends api.TopicPartition {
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

/**
 * `unknown` means that there is no record at the position, and `deleted` that retention has removed it. A job is
 * `settled` if the node no longer knows how it ended.
 */
export type JobState = [
  "waiting",
  "delayed",
  "running",
  "retrying",
  "dead",
  "cancelled",
  "finished",
  "expired",
  "skipped",
  "settled",
  "uncommitted",
  "deleted",
  "unknown",
][number];

/** The state of a job in one queue group. Finished, cancelled and skipped jobs have no attempts, error or worker. */
export interface JobStatus extends api.TopicPartitionOffset, Pick<api.ConsumedRecord, "address" | "messageId"> {
  /** `unspecified` for a state that is newer than this package. */
  readonly state: JobState | "unspecified";
  /** Whether it has ended, so that only an operator can change its state. Only `finished` is a success. */
  readonly isFinal: boolean;
  /** The failed attempts, plus the running one. */
  readonly attempts: number;
  /** The first 256 bytes of the reason of the last failed attempt. */
  readonly lastError: string | null;
  /** Where that attempt failed, innermost frame first. It has the bytes that `lastError` leaves. */
  readonly stack: string | null;
  /** The member ID or the address of the worker that holds it, or else of the last one that failed. */
  readonly worker: string | null;
  /** When a waiting, delayed or retrying job became or becomes due. */
  readonly due: Date | null;
  /** Set while it is running. */
  readonly leaseExpires: Date | null;
  /** Whether it was cancelled while running, so that this attempt is its last. */
  readonly cancelRequested: boolean;
  /** The first 1,024 bytes of its key. */
  readonly key: Buffer | null;
  /** The trace in which it was produced. */
  readonly traceId: string | null;
  /** When it was stored. */
  readonly enqueued: Date | null;
}

/** The unsettled jobs that a cancellation has matched. All counts are 0 if there were none. */
export interface Cancellation {
  /** These jobs are not delivered afterwards, unless a seek reopens them. */
  cancelled: number;
  /** A worker holds them, and may still acknowledge them. */
  leased: number;
  /** Like `leased`, but an open transaction settles them. */
  pendingCommit: number;
  /** Always 0, because replayed dead letters count like other jobs. */
  replayed: number;
  /** Not cancelled, because they are becoming dead letters. */
  archiving: number;
  /** Whether the jobs in `leased` and `pendingCommit` are not delivered again. */
  coversLeased: boolean;
}

/** The unsettled jobs that `rescheduleJobs` has matched. */
export interface Rescheduling {
  rescheduled: number;
  /** Unchanged, because a worker holds them or an open transaction settles them. */
  leased: number;
}

/** The result of a replay or purge. */
export interface DeadLetterResult {
  /** The number of selected dead letters. */
  readonly matched: number;
  /** The number that were replayed or deleted. */
  readonly done: number;
  /** The number that were left unchanged, for the causes in `failures`. */
  readonly failed: number;
  readonly failures: readonly { readonly cause: string; readonly count: number }[];
}

/** A recurring schedule. Only its creator and the readers of its topic see its key, value and headers. */
export interface Schedule extends api.TopicPartition, Pick<api.ConsumedRecord, "key" | "headers"> {
  readonly name: string;
  readonly cron: string | null;
  readonly zone: string | null;
  readonly everyMs: number | null;
  readonly expireAfterMs: number | null;
  readonly value: Buffer | null;
  /** The principal whose permissions and quota apply to each run. */
  readonly creator: string;
  readonly paused: boolean;
  /** The next three times. Empty while the schedule is paused. */
  readonly nextTimes: readonly Date[];
  /** When it last produced a record that was due. */
  readonly lastRun: Date | null;
  /** Why the record that is due has not been produced. */
  readonly lastError: string | null;
}
