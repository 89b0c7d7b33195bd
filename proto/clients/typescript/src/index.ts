// The public API. Only this module and testing.ts can be imported from outside the package.

export { type Client, connect } from "./client.js";
export type { Consumer } from "./consumer.js";
export type { Reader } from "./reader.js";
export * from "./error-classes.js";
export type * from "./options.js";
export { partitionFor, type Producer } from "./producer.js";
export { type Job, Reject, Release, Retry } from "./job.js";
export type { Queue } from "./queue.js";
export type { ReceivedJob, Receiver } from "./receiver.js";
export type { ConsumedRecord, DeadLetter } from "./records.js";
export type * from "./results.js";
export type { TransactionalProducer } from "./transactional-producer.js";
export type { Transaction } from "./transaction.js";
