// The public API. No other module can be imported from outside the package.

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
  UnavailableError,
  UnsupportedError,
} from "./errors.js";
export type * from "./options.js";
export { type Partitioner, partitionFor } from "./produce/partitioner.js";
export type { Producer } from "./produce/producer.js";
export { type Job, Reject, Release, Retry } from "./queue/job.js";
export type { ConsumedRecord, Data, Position, Receipt, TopicPartition, TopicPartitionOffset } from "./records.js";
export type { Topic } from "./topics.js";
