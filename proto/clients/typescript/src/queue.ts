// The short path: one object for a queue, with JSON jobs.

import { types } from "node:util";
import * as admin from "./admin.js";
import { addon } from "./calls.js";
import * as check from "./check.js";
import { describe, invalid } from "./errors.js";
import type * as api from "./index.js";
import { addressOf } from "./records.js";
import type { Session } from "./session.js";
import { Worker } from "./worker.js";

/** A queue group whose jobs are JSON values. It reads a topic of the same name, or other topics. It needs no closing. */
export class Queue<T = api.JsonValue> {
  readonly #name: string;
  readonly #client: api.Client;
  readonly #session: Session;
  readonly #producer: api.Producer;
  readonly #codec: api.CodecOptions<T>;

  /** @internal */
  constructor(name: string, client: api.Client, session: Session, producer: api.Producer, codec: api.CodecOptions<T>) {
    addon.checkTopic("name", name);
    check.options(codec, "encode decode");
    for (const [option, convert] of Object.entries(codec)) {
      const isPlain = typeof convert === "function" && !types.isAsyncFunction(convert);
      check.that(option, convert, isPlain || convert === undefined, "a function that is not async");
    }
    this.#codec = { ...codec };
    this.#name = name;
    this.#client = client;
    this.#session = session;
    this.#producer = producer;
  }

  /**
   * Creates the group and, without `topics`, its topic, unless they exist. An existing one is not changed. A given setting that differs
   * causes a warning, or `AlreadyExistsError` if jobs could be lost, repeated or reordered.
   * A group that a worker has created gets the given settings.
   */
  create(options: api.QueueOptions = {}): Promise<api.QueueCreation> {
    const names = `topics ${admin.TOPIC} ${admin.POLICY} ${admin.CHANGE}` as const;
    return this.#session.request("create_queue", options, names, { name: this.#name });
  }

  /**
   * Stores a job as JSON, and resolves with its address, such as `emails/0@3`. Concurrent calls share batches. The job is
   * converted to the topic's schema, and other queues of that topic receive it too. If this queue's filter would skip it,
   * it rejects with `InvalidArgumentError`.
   */
  async send(job: T, options: api.JobOptions = {}): Promise<string> {
    check.options(options, "key headers messageId routingKey delayMs expireAfterMs");
    const value = stringify(this.#codec.encode ? this.#codec.encode(job) : job);
    const receipt = await this.#producer.send(this.#name, value, options);
    return addressOf({ ...receipt, topic: await this.#producer.topicOf(this.#name) });
  }

  /** Runs a worker, as `Client.work` does. In the handler, `job.data` is the value that was sent. */
  async work(handler: (job: api.Job<T>) => unknown, options: api.QueueWorkerOptions = {}): Promise<void> {
    const isValid = check.isPlainObject(options) && !("group" in options || "handler" in options);
    check.that("options", options, isValid, "an object without group and handler, such as { concurrency }");
    await new Worker(this.#session, this.#name, { ...options, handler }, this.#codec.decode).run();
  }

  /** Returns the state of a job, with its last error. */
  async job(address: string | api.JobPosition, options: api.CallOptions = {}): Promise<api.JobStatus> {
    check.options(options, "signal");
    return this.#client.getJob(this.#name, address, options);
  }

  /**
   * Waits until a job has ended, and returns its state and last error. After `timeoutMs`, it returns the current state
   * instead, so check `isFinal`. Ending the wait does not affect the job.
   */
  wait(address: string | api.JobPosition, options?: api.WaitOptions): Promise<api.JobStatus>;
  /** Waits for all these jobs, and returns their states in the same order. */
  wait(addresses: readonly (string | api.JobPosition)[], options?: api.WaitOptions): Promise<api.JobStatus[]>;
  async wait(given: unknown, options: api.WaitOptions = {}): Promise<unknown> {
    const args = { name: this.#name, positions: [given].flat().map(admin.positionOf) };
    const jobs: api.JobStatus[] = await this.#session.request("wait_jobs", options, "timeoutMs signal", args);
    const statuses = jobs.map(admin.statusOf);
    return Array.isArray(given) ? statuses : statuses[0];
  }

  /** Runs a dead, retrying or delayed job now, and returns the state that it had. See `Client.retryJob`. */
  async retry(address: string | api.JobPosition, options: api.CallOptions = {}): Promise<api.JobStatus["state"]> {
    check.options(options, "signal");
    return this.#client.retryJob(this.#name, address, options);
  }

  /** Returns the number of unsettled jobs. */
  async depth(options: api.CallOptions = {}): Promise<number> {
    return (await this.#client.queueDepth(this.#name, options)).depth;
  }

  /** Returns the number of jobs in each state, the rates and the last error. */
  overview(options: api.CallOptions = {}): Promise<api.QueueOverview> {
    return this.#session.request("queue_overview", options, "signal", { name: this.#name });
  }

  /** Stops deliveries for `durationMs`, or until {@link resume}. Running jobs continue, and `send` still stores jobs. */
  async pause(options: api.PauseOptions = {}): Promise<void> {
    await this.#session.request("pause_queue", options, "durationMs signal", { name: this.#name });
  }

  /** Ends a pause. */
  async resume(options: api.CallOptions = {}): Promise<void> {
    await this.#session.request("resume_queue", options, "signal", { name: this.#name });
  }

  /** Skips all unsettled jobs, including delayed and retrying ones. Dead letters and other groups are not affected. */
  purge(options: api.ChangeOptions = {}): Promise<api.Changed> {
    return this.#session.request("purge_queue", options, admin.CHANGE, { name: this.#name });
  }

  /** Deletes the group, and also its dead letters and the topic that `create` made, unless another group uses them. */
  delete(options: api.DeleteQueueOptions = {}): Promise<api.QueueDeletion> {
    return this.#session.request("delete_queue", options, `force missingOk ${admin.CHANGE}`, { name: this.#name });
  }
}

function stringify(job: unknown): string {
  let defect = `it is of type ${types.isUint8Array(job) ? "Uint8Array" : typeof job}`;
  try {
    const text = types.isUint8Array(job) ? undefined : (JSON.stringify(job) as string | undefined);
    // A replacer is slow, so it runs only if a value may have been lost.
    if (text !== undefined) return text.includes("{}") ? JSON.stringify(job, refuseOpaque) : text;
  } catch (error) {
    defect = describe(error);
  }
  throw invalid(
    `the job cannot be encoded as JSON (${defect}): convert that value in the queue's encode, or send bytes with a producer`,
  );
}

/** `JSON.stringify` writes `{}` for a `Promise`, a `Map`, an `Error` and other built-in objects. */
function refuseOpaque(key: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || check.isPlainObject(value)) return value;
  if ("length" in value || types.isBoxedPrimitive(value) || Object.keys(value).length > 0) return value;
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1);
  throw new TypeError(`${key === "" ? "it" : `its property ${JSON.stringify(key)}`} is of type ${type}`);
}
