// The short path: one object for a queue, with JSON jobs.

import { types } from "node:util";
import * as admin from "./admin.js";
import { addon, call } from "./calls.js";
import * as check from "./check.js";
import { describe, invalid } from "./errors.js";
import type {
  CallOptions,
  ChangeOptions,
  DeleteQueueOptions,
  JobOptions,
  JobPosition,
  PauseOptions,
  QueueOptions,
  QueueWorkerOptions,
  WorkerOptions,
} from "./options.js";
import type { Producer } from "./producer.js";
import { addressOf } from "./records.js";
import type { Changed, JobStatus, QueueDeletion, QueueOverview } from "./results.js";
import type { Session } from "./session.js";

/** @internal What a queue uses of its client. */
export interface QueueOwner {
  readonly session: Session;
  readonly producer: Producer;
  work(options: WorkerOptions): Promise<void>;
}

/** A topic with a queue group of the same name, whose jobs are JSON values. It needs no closing. */
export class Queue {
  readonly #name: string;
  readonly #owner: QueueOwner;

  /** @internal */
  constructor(name: string, owner: QueueOwner) {
    addon.checkTopic("name", name);
    this.#name = name;
    this.#owner = owner;
  }

  /**
   * Creates the topic and the group, unless they exist. An existing one is not changed. A given setting that differs
   * causes a warning, or `AlreadyExistsError` if jobs could be lost, repeated or reordered.
   * A group that a worker has created gets the given settings.
   */
  async create(options: QueueOptions = {}): Promise<Changed> {
    check.options(options, `${admin.TOPIC} ${admin.POLICY} ${admin.CHANGE}`);
    return this.#call("create_queue", admin.policy(options));
  }

  /** Stores a job as JSON, and resolves with its address, such as `emails/0@3`. Concurrent calls share batches. */
  async send(job: unknown, options: JobOptions = {}): Promise<string> {
    check.options(options, "key headers messageId routingKey delayMs expireAfterMs");
    return addressOf(await this.#owner.producer.send(this.#name, encode(job), options));
  }

  /** Runs a worker, as `Client.work` does. In the handler, `job.json()` returns the value that was sent. */
  async work(handler: WorkerOptions["handler"], options: QueueWorkerOptions = {}): Promise<void> {
    const isValid = check.isPlainObject(options) && !("group" in options || "handler" in options);
    check.that("options", options, isValid, "an object without group and handler, such as { concurrency }");
    await this.#owner.work({ ...options, handler });
  }

  /** Returns the state of a job, with its last error. */
  async job(address: string | JobPosition, options: CallOptions = {}): Promise<JobStatus> {
    check.options(options, "signal");
    return admin.getJob(this.#owner.session, this.#name, address, options);
  }

  /** Runs a dead, retrying or delayed job now, and returns the state that it had. See `Client.retryJob`. */
  async retry(address: string | JobPosition, options: CallOptions = {}): Promise<JobStatus["state"]> {
    check.options(options, "signal");
    return admin.retryJob(this.#owner.session, this.#name, address, options);
  }

  /** Returns the number of unsettled jobs. */
  async depth(options: CallOptions = {}): Promise<number> {
    return (await admin.queueDepth(this.#owner.session, this.#name, options)).depth;
  }

  /** Returns the number of jobs in each state, the rates and the last error. */
  async overview(options: CallOptions = {}): Promise<QueueOverview> {
    check.options(options, "signal");
    return this.#call("queue_overview", options);
  }

  /** Stops deliveries for `durationMs`, or until {@link resume}. Running jobs continue, and `send` still stores jobs. */
  async pause(options: PauseOptions = {}): Promise<void> {
    check.options(options, "durationMs signal");
    await this.#call("pause_queue", options);
  }

  /** Ends a pause. */
  async resume(options: CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    await this.#call("resume_queue", options);
  }

  /** Skips all unsettled jobs, including delayed and retrying ones. Dead letters and other groups are not affected. */
  async purge(options: ChangeOptions = {}): Promise<Changed> {
    check.options(options, admin.CHANGE);
    return this.#call("purge_queue", admin.change(options));
  }

  /** Deletes the group, and also its dead letters and the topic that `create` made, unless another group uses them. */
  async delete(options: DeleteQueueOptions = {}): Promise<QueueDeletion> {
    check.options(options, `force missingOk ${admin.CHANGE}`);
    return this.#call("delete_queue", admin.change(options));
  }

  #call<T>(method: string, args: object): Promise<T> {
    return call(this.#owner.session.handle, method, { ...args, name: this.#name });
  }
}

function encode(job: unknown): string {
  let defect = `it is of type ${types.isUint8Array(job) ? "Uint8Array" : typeof job}`;
  try {
    const text = types.isUint8Array(job) ? undefined : (JSON.stringify(job) as string | undefined);
    if (text !== undefined) return text;
  } catch (error) {
    defect = describe(error);
  }
  throw invalid(`the job cannot be encoded as JSON (${defect}): convert that value, or send bytes with a producer`);
}
