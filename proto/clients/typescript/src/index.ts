// The public API. Only this module and testing.ts can be imported from outside the package.

export type { GroupLag, JobCounts, PartitionLag, QueueDepth } from "./admin/backlog.js";
export type { Changed, Effect, EffectKind } from "./admin/changes.js";
export type { DeadLetter, DeadLetterResult } from "./admin/dead-letters.js";
export type { Cancellation, JobState, JobStatus, Rescheduling } from "./admin/jobs.js";
export type { QueueGroup } from "./admin/queue-groups.js";
export type { QueueDeletion, QueueOverview, QueueState } from "./admin/queues.js";
export type { Schedule } from "./admin/schedules.js";
export { type Client, connect } from "./client.js";
export type { Consumer } from "./consume/consumer.js";
export type { Reader } from "./consume/reader.js";
export {
  type Action,
  type ErrorDetails,
  AlreadyExistsError,
  AuthenticationError,
  ClosedError,
  CorruptBatchError,
  FencedError,
  FlotillaError,
  InvalidArgumentError,
  NotFoundError,
  OffsetConflictError,
  OffsetOutOfRangeError,
  PermissionDeniedError,
  ThrottledError,
  TransactionAbortedError,
  UnavailableError,
  UnsupportedError,
} from "./errors.js";
export type * from "./options.js";
export { type Partitioner, partitionFor } from "./produce/partitioner.js";
export type { Producer } from "./produce/producer.js";
export { type Job, Reject, Release, Retry } from "./queue/job.js";
export type { Queue } from "./queue/queue.js";
export type { ReceivedJob } from "./queue/received.js";
export type { Receiver } from "./queue/receiver.js";
export type { ConsumedRecord, Data, Position, Receipt, TopicPartition, TopicPartitionOffset } from "./records.js";
export type { Topic } from "./topics.js";
export type { TransactionalProducer } from "./transactions/producer.js";
export type { Transaction } from "./transactions/transaction.js";
