// The arguments and options of the public API. An unknown option is an error, and `undefined` selects the default.

import type { Consumer } from "./consumer.js";
import type { FlotillaError } from "./errors.js";
import type { Job } from "./job.js";
import type { Effect, JobState } from "./results.js";

/** Bytes, or text that is sent as UTF-8. */
export type Data = string | Uint8Array;

/** A decoded JSON value. Like the result of `JSON.parse`, it is not checked. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
export type JsonValue = any;

/** An end of a partition, an offset, or the first record that was appended at or after a time. */
export type Position = "earliest" | "latest" | bigint | Date;

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export interface TopicPartitionOffset extends TopicPartition {
  readonly offset: bigint;
}

/** `murmur2` matches Kafka's Java client, and `crc32` matches librdkafka. */
export type Partitioner = "murmur2" | "crc32";

export interface CallOptions {
  /** Ends the wait, which then rejects with the signal's reason. A request that was sent may still take effect. */
  signal?: AbortSignal | undefined;
}

/**
 * A missing option comes from its environment variable, and then from the CLI profile in `FLOTILLA_PROFILE`, if set.
 * The profile's credentials apply only to its own endpoints.
 */
export interface ClientOptions extends CallOptions {
  /** The bearer token (`FLOTILLA_TOKEN`). */
  token?: string | undefined;
  /** A file with the bearer token. It is reloaded, so you can rotate the token. */
  tokenFile?: string | undefined;
  /** A PEM file of the CAs that verify the nodes (`FLOTILLA_CAFILE`). Enables TLS. */
  cafile?: string | undefined;
  /** A PEM file of the client certificate (`FLOTILLA_CERT`). Enables TLS. */
  cert?: string | undefined;
  /** A PEM file of its private key (`FLOTILLA_CERT_KEY`). Default: the `cert` file. */
  certKey?: string | undefined;
  /** Whether to send the token without TLS to other hosts (`FLOTILLA_ALLOW_PLAINTEXT`). Default false. */
  allowPlaintext?: boolean | undefined;
  /**
   * Whether to connect only to the given endpoints, which forward requests to the leaders (`FLOTILLA_FORWARD`). Use it
   * behind `kubectl port-forward`, a mapped port or a load balancer. Default false.
   */
  forward?: boolean | undefined;
  /** How long `connect` tries to reach a node. Default 10 s. */
  connectTimeoutMs?: number | undefined;
  /** The timeout of lookups, commits and administrative calls, including retries. Default 30 s. */
  timeoutMs?: number | undefined;
  /** Receives warnings, such as handler failures and long outages. Default: `console`. */
  logger?: { warn(message: string): void } | undefined;
}

export interface ProducerOptions {
  /** Default `lz4`. */
  compression?: ("none" | "lz4" | "zstd") | undefined;
  /** The hash of keys. Default `murmur2`. */
  partitioner?: Partitioner | undefined;
  /** The batch size before compression, from 1 KiB to 8 MiB. Default 1 MiB. */
  batchBytes?: number | undefined;
  /** `Producer.ready` waits while this many bytes are unacknowledged. Default 32 MiB. */
  bufferBytes?: number | undefined;
  /** The timeout of a record, including retries. Default 120 s. */
  deliveryTimeoutMs?: number | undefined;
  /** The ID of the registered schema with which you encode all values. It is stored with the records. */
  schemaId?: number | undefined;
}

export interface TransactionalProducerOptions extends ProducerOptions {
  /**
   * The cluster aborts a transaction that is open for longer, by default at most 15 min. Until then, the transaction of a
   * crashed process blocks its readers. It also limits `deliveryTimeoutMs`. Default 60 s.
   */
  transactionTimeoutMs?: number | undefined;
}

export interface TransactionOptions {
  /** A `transactional` consumer. The commit includes all records that it has returned, and an abort rewinds it. */
  consumer?: Consumer | undefined;
}

export interface RecordOptions {
  /** Selects the partition. */
  key?: (Data | null) | undefined;
  /** An object, a Map, or pairs if a name repeats. At most 1,000. */
  headers?: (Readonly<Record<string, Data>> | Iterable<readonly [string, Data]>) | undefined;
  /** Deduplicates the record within the topic's `dedupWindowMs`. Selects the partition if there is no key. */
  messageId?: (string | null) | undefined;
  /** Words separated by dots, for filters such as `route("eu.#")`. */
  routingKey?: (string | null) | undefined;
  /** How long queue groups wait before they deliver the record. */
  delayMs?: number | undefined;
  /** The time from sending after which queue groups dead-letter the record instead of delivering it. */
  expireAfterMs?: number | undefined;
  /** Another name for `expireAfterMs`. */
  ttlMs?: number | undefined;
  /** Milliseconds since the Unix epoch. Default: now. */
  timestampMs?: number | undefined;
}

export interface SendOptions extends RecordOptions {
  /** Overrides the partitioner. */
  partition?: number | undefined;
}

export interface NewRecord extends RecordOptions {
  /** The payload, or `null` for a tombstone. */
  value: Data | null;
}

export interface SendBatchOptions {
  partition: number;
  /** The batch fails with `OffsetConflictError` if it would start at another offset. */
  expectedOffset?: bigint | undefined;
}

export interface FetchOptions {
  /** An expression such as `route("eu.#") && headers.tier == "gold"`. An existing group must have the same filter. */
  filter?: string | undefined;
  /** Default `read_committed`, which hides open and aborted transactions. */
  isolation?: ("read_committed" | "read_uncommitted") | undefined;
  /**
   * Where to continue, with a warning, if the position is not in the log. With `fail`, the default, reading throws
   * `OffsetOutOfRangeError` until you seek.
   */
  outOfRange?: ("fail" | "earliest" | "latest") | undefined;
  /** The rack or zone of this process. If a partition's leader is elsewhere, a follower in this rack serves it. */
  rack?: string | undefined;
}

export interface ReaderOptions extends FetchOptions {
  /** Default: all, including those that are added later. */
  partitions?: readonly number[] | undefined;
  /** Default `earliest`, which also applies to the partitions that a Map omits. */
  start?: (Position | ReadonlyMap<number, Position>) | undefined;
  /**
   * Whether to stop at the current end of the partitions instead of waiting for new records. In a compacted topic, the
   * reader continues as far as needed to return every key. Default false.
   */
  untilEnd?: boolean | undefined;
}

export interface ReadyOptions extends CallOptions {
  /** The topic of the next record. Pass it if the producer has several topics, so that one cannot fill the buffer. */
  topic?: string | undefined;
}

export interface PollOptions extends CallOptions {
  /** How long to wait for the first record or job. Default: no limit. */
  timeoutMs?: number | undefined;
  /** Default 500. */
  maxRecords?: number | undefined;
}

/** The callbacks run inside `poll`, iteration and `close`, which wait for a returned promise. */
export interface ConsumerOptions extends FetchOptions {
  group: string;
  /** Where a partition without a committed offset starts. Default `earliest`. */
  start?: ("earliest" | "latest") | undefined;
  /** Whether to commit processed records periodically, before a revocation and on close. Default true. */
  autoCommit?: boolean | undefined;
  /** Default 5 s. */
  autoCommitIntervalMs?: number | undefined;
  /**
   * Whether transactions commit the offsets. This disables `autoCommit`, and a new partition starts only once no open
   * transaction has an offset for it. Default false.
   */
  transactional?: boolean | undefined;
  /** Enables static membership, in which a member keeps its partitions across a restart. */
  instanceId?: string | undefined;
  /** How long the group waits for this member to poll and release partitions. Default 30 s. */
  rebalanceTimeoutMs?: number | undefined;
  /** After this time without a poll, the member leaves the group until it polls. Default 300 s. */
  maxPollIntervalMs?: number | undefined;
  /** Receives new partitions before their first record. It can seek. */
  onAssign?: ((partitions: TopicPartition[]) => unknown) | undefined;
  /** Receives partitions before they move to another member. It can commit. */
  onRevoke?: ((partitions: TopicPartition[]) => unknown) | undefined;
  /** Receives partitions that may already belong to another member. It cannot commit them. */
  onLost?: ((partitions: TopicPartition[]) => unknown) | undefined;
}

export interface WorkerOptions extends Pick<ReceiverOptions, "group" | "canary"> {
  /**
   * Returning acknowledges the job, once the records that the handler has sent are stored. An exception, or a failed
   * send whose promise the handler has ignored, is logged, and the job is retried after the group's backoff. Throw
   * `Retry`, `Reject` or `Release` to select an outcome.
   */
  handler: (job: Job) => unknown;
  /** The number of handlers that run at once. Default 1. */
  concurrency?: number | undefined;
  /** The limit of records that are requested ahead, if they can start within about 200 ms. Default 500. */
  prefetch?: number | undefined;
  /** The duration of each lease extension, from 1 s to 12 h. Default: the group's `leaseMs`. */
  leaseMs?: number | undefined;
  /** The filter of a new group. An existing group must have the same one. Default: the group's. */
  filter?: string | undefined;
  /**
   * The time after which a handler's attempt fails, up to 12 h. The worker aborts `job.signal` and starts the next job
   * without waiting for the handler. Default: no limit.
   */
  handlerTimeoutMs?: number | undefined;
  /** The worker's own circuit breaker, or `false` for none. Default: that of the queue. */
  breaker?: (BreakerOptions | boolean) | undefined;
  /** Whether to stop once the group has no unsettled job, including delayed ones and those of other workers. Default false. */
  untilEmpty?: boolean | undefined;
  /**
   * For tests: whether the group's delayed and retrying jobs become due at once while this worker runs. It also disables
   * the circuit breaker, unless that has `failures`. Default false.
   */
  skipDelays?: boolean | undefined;
  /** How long running handlers have to finish before their jobs are released. Default 30 s. */
  shutdownTimeoutMs?: number | undefined;
  /** Whether SIGTERM and SIGINT stop the worker instead of terminating the process. Default true. */
  handleSignals?: boolean | undefined;
  /** Called for each handled job, with `null` if the cluster accepted its outcome. An exception stops the worker. */
  onSettled?: ((job: Job, error: FlotillaError | null) => unknown) | undefined;
  /** Stops the worker gracefully. */
  signal?: AbortSignal | undefined;
}

/**
 * After consecutive failed attempts, the nodes deliver only probes, until one succeeds. With other values than the
 * defaults, the worker has its own breaker instead of the queue's.
 */
export interface BreakerOptions {
  /** The number of consecutive failures that starts a pause. Default 10. */
  failures?: number | undefined;
  /** The first pause. It doubles after each failed probe. Default 1 s. */
  pauseMs?: number | undefined;
  /** The longest pause. Default 10 s. */
  pauseMaxMs?: number | undefined;
}

export interface ReceiverOptions extends Pick<GetJobOptions, "group"> {
  /** Whether leases are extended until their jobs are settled, for at most 12 h. Default true. */
  autoExtend?: boolean | undefined;
  /** The time to settle or extend a job, from 1 s to 12 h. Default: the group's `leaseMs`. */
  leaseMs?: number | undefined;
  /** Whether to receive only the group's canary share. Default false. */
  canary?: boolean | undefined;
}

export interface ReceiveOptions extends CallOptions, Pick<PollOptions, "timeoutMs"> {
  /** From 1 to 1,000. Default 100. */
  maxJobs?: number | undefined;
}

/** A change that would delete more than it names rejects with `InvalidArgumentError`, unless it is confirmed. */
export interface ChangeOptions extends CallOptions {
  /** Whether to change nothing, and only return the result with its `effects`. Default false. */
  dryRun?: boolean | undefined;
  /** `true` accepts any effect. The effects of a dry run accept only those. Default false. */
  confirm?: boolean | readonly Effect[] | undefined;
}

/** An omitted setting keeps its value. The defaults apply to a new group. */
export interface QueueGroupOptions extends ChangeOptions, Pick<GetJobOptions, "group"> {
  /** Where the group starts in the topics that are new to it. A time must be in the past. Default `oldest`. */
  start?: ("end" | "oldest" | Date) | undefined;
  /** The lease of workers and receivers that request none, from 100 ms to 12 h. Default 30 s. */
  leaseMs?: number | undefined;
  /** The number of failed attempts after which a job is dead-lettered. Default 5. */
  maxDeliveries?: number | undefined;
  /** The limit of leased jobs per partition. Default 2,000. */
  maxInFlight?: number | undefined;
  /** With `key`, a job is delivered only after the previous one with its key is settled. Default `none`. */
  order?: ("none" | "key") | undefined;
  /** The backoff after the first failed attempt. Default 1 s. */
  backoffMs?: number | undefined;
  /** The longest backoff, at most 7 days. Default 5 min. */
  backoffMaxMs?: number | undefined;
  /** The factor by which the backoff grows after each failure. Default 2. */
  backoffMultiplier?: number | undefined;
  /** The largest fraction by which a backoff is shortened at random. Default 0.2. */
  backoffJitter?: number | undefined;
  /** Default `null`, which means `TOPIC.GROUP.dlq`. */
  deadLetterTopic?: (string | null) | undefined;
  /** Whether a dead letter has a copy of the record instead of a reference to it. Default true. */
  deadLetterCopyValue?: boolean | undefined;
  /** The group skips the records that do not match this expression. `null` removes it. */
  filter?: (string | null) | undefined;
  /** The limit of deliveries across all workers. `null` removes it. */
  maxRate?: ({ readonly records: number; readonly periodMs: number } | null) | undefined;
  /** The share of the jobs that canary workers receive, from 0 to 100. `null` removes it. */
  canaryPercent?: (number | null) | undefined;
  /** The header with a job's priority, such as `header:priority`. 9 is first, 0 is last, and the default is 4. */
  priorityBy?: (`header:${string}` | null) | undefined;
  /** What identifies a job's tenant. The tenant with the fewest leases is served first. `null` removes it. */
  fairBy?: ("key" | `header:${string}` | null) | undefined;
  /** The limit of one tenant's leased jobs in each partition. Requires `fairBy`. `null` removes it. */
  maxInFlightPerTenant?: (number | null) | undefined;
  /**
   * Settings by name, as text, such as `{ unique: "true", max_releases: "5" }`. `null` restores a default. A setting's own
   * option takes precedence.
   */
  settings?: Readonly<Record<string, string | null>> | undefined;
}

/** Where a job is stored. Receipts, jobs and their statuses have these fields. */
export interface JobPosition {
  /** Required if the queue reads several topics. */
  readonly topic?: string | undefined;
  readonly partition: number;
  readonly offset: bigint;
}

export interface GetJobOptions extends CallOptions {
  /** Without it, the call takes a queue's name in place of the topic, also if that queue reads other topics. */
  group?: string | undefined;
}

export interface JobSelection extends CallOptions {
  group: string;
  key?: Data | undefined;
  messageId?: string | undefined;
  /** An expression such as `headers.tenant == "acme"`. */
  filter?: string | undefined;
  /** At most 10,000, such as the receipts of `send`. An empty array selects none. */
  positions?: readonly JobPosition[] | undefined;
}

export interface SelectJobsOptions extends GetJobOptions, Omit<JobSelection, "group" | "positions"> {
  /** At most 10,000 addresses or positions. An empty array selects none. */
  positions?: readonly JobPosition[] | readonly (string | JobPosition)[] | undefined;
}

/** Pass at most one of `key`, `messageId`, `filter` and `positions`. */
export interface ListJobsOptions extends SelectJobsOptions {
  /** Default: all states. */
  states?: readonly JobState[] | undefined;
  /** The limit of jobs per request, from 1 to 1,000. Default 100. */
  pageSize?: number | undefined;
}

/** Pass exactly one of `key`, `messageId`, `filter` and `positions`. */
export interface CancelOptions extends SelectJobsOptions, Pick<PurgeOptions, "dryRun"> {
  /**
   * Whether to end the leases of running jobs, so that the change applies to them at once. Their handlers may still be
   * running when the next job of a key starts. Default false.
   */
  revokeLeases?: boolean | undefined;
}

/** Select the jobs as for a cancellation, and pass either `due` or `delayMs`, at most 366 days ahead. */
export interface RescheduleOptions extends CancelOptions {
  /** A time in the past makes the jobs due now. */
  due?: Date | undefined;
  delayMs?: number | undefined;
}

/** Pass either `cron` or `everyMs`. The key, the value and the headers have at most 16 KiB together. */
export interface ScheduleOptions extends CallOptions, Pick<RecordOptions, "key" | "headers"> {
  topic: string;
  /** Minute, hour, day of month, month and day of week, such as `0 3 * * *`. */
  cron?: string | undefined;
  /** The IANA time zone of `cron`. Default `UTC`. */
  zone?: string | undefined;
  /** A fixed interval, from 1 s to 366 days. */
  everyMs?: number | undefined;
  value?: (Data | null) | undefined;
  /** Default: the partition of the key, or else of the name. */
  partition?: number | undefined;
  /** Each record expires this long after it was produced, from 1 s to 366 days. */
  expireAfterMs?: number | undefined;
  /**
   * Whether to update an existing schedule instead of rejecting with `AlreadyExistsError`. It keeps its pause, and its
   * next time unless the rule changes.
   */
  replace?: boolean | undefined;
  /** Only validates the schedule, and returns it with its next times. */
  dryRun?: boolean | undefined;
}

export interface ListSchedulesOptions extends CallOptions {
  /** Default: all topics that the caller may describe. */
  topic?: string | undefined;
}

export interface DeadLetterSelection extends CallOptions {
  group: string;
  /** Conditions such as `cause=REJECTED reason~timeout age<1h`. Default: all dead letters. */
  filter?: string | undefined;
}

export interface ListDeadLettersOptions extends GetJobOptions, Omit<DeadLetterSelection, "group"> {
  /** Default: no limit. */
  limit?: number | undefined;
}

export interface PurgeOptions extends GetJobOptions, Omit<DeadLetterSelection, "group"> {
  /** Selects dead letters by their `storedOffset` instead of a filter. An empty array selects none. */
  storedOffsets?: readonly bigint[] | undefined;
  /** Whether to only count the selected jobs or dead letters. Default false. */
  dryRun?: boolean | undefined;
}

export interface ReplayOptions extends PurgeOptions {
  /** Whether to append the records to their topic, where every group receives them. Default: only this group does. */
  republish?: boolean | undefined;
  /** Default: no limit. */
  recordsPerSecond?: number | undefined;
}

export interface QueueDepthOptions extends CallOptions {
  /** Default: all topics of the group. */
  topic?: string | undefined;
}

export interface TopicOptions extends CallOptions {
  /** From 1 to 10,000. An update can only increase it. */
  partitions?: number | undefined;
  /** From 1 to 7. */
  replicationFactor?: number | undefined;
  /** How long records are kept, or `null` for no limit. */
  retentionMs?: (number | null) | undefined;
  /** The retained size of each partition, or `null` for no limit. */
  retentionBytes?: (number | null) | undefined;
  /** The batch size after compression, from 1 KiB to 64 MiB. Above 1 MiB, it also limits a record. */
  maxBatchBytes?: number | undefined;
  /** How long message IDs are deduplicated, from 1 s to 7 days, or `null` to disable this. Default 5 minutes. */
  dedupWindowMs?: (number | null) | undefined;
  /** Whether the retention applies, only the latest record of each key is kept, or both. Default "delete". */
  cleanup?: ("delete" | "compact" | "compact+delete") | undefined;
  /** An update replaces all labels. */
  labels?: Readonly<Record<string, string>> | undefined;
}

export interface CreateTopicOptions extends TopicOptions {
  /**
   * Whether to return an existing topic unchanged instead of failing. A given setting that differs causes a warning, or
   * `AlreadyExistsError` if records could be lost or repeated. Default false.
   */
  existOk?: boolean | undefined;
}

export interface DeleteTopicOptions extends ChangeOptions {
  /** Whether to succeed if the topic or queue does not exist. Default false. */
  missingOk?: boolean | undefined;
}

/** The policy of the group and the settings of the topic. */
export interface QueueOptions extends Omit<QueueGroupOptions, "group">, TopicOptions {
  /**
   * The existing topics that the queue reads, usually with a `filter`. It excludes the settings of a topic. Default: a
   * topic with the queue's name.
   */
  topics?: string | readonly string[] | undefined;
}

/** Converts between an application's jobs and JSON values. */
export interface CodecOptions<T> {
  /** Converts the argument of `Queue.send` to a value for `JSON.stringify`. */
  encode?: ((job: T) => unknown) | undefined;
  /**
   * Converts a JSON value to `job.data` before each call of a handler, as the `parse` of a Zod schema does. If it throws,
   * the attempt fails, or ends as `Reject`, `Retry` or `Release` selects.
   */
  decode?: ((value: JsonValue) => T) | undefined;
}

export interface WaitOptions extends CallOptions {
  /** After this time, the current states are returned. Default: no limit. */
  timeoutMs?: number | undefined;
}

export type JobOptions = Omit<RecordOptions, "ttlMs" | "timestampMs">;

export type QueueWorkerOptions = Omit<WorkerOptions, "group" | "handler">;

export interface PauseOptions extends CallOptions {
  /** From 1 s to 365 days. Default: until the queue is resumed. */
  durationMs?: number | undefined;
}

export interface DeleteQueueOptions extends ChangeOptions, Pick<DeleteTopicOptions, "missingOk"> {
  /** Whether to delete a queue that has workers or running jobs. Default false. */
  force?: boolean | undefined;
}
