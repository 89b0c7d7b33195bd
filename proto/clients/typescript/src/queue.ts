// The short path: one object for a queue, with JSON jobs.

import { types } from "node:util";
import * as admin from "./admin.js";
import { addon } from "./calls.js";
import * as check from "./check.js";
import { describe, invalid } from "./errors.js";
import type * as api from "./index.js";
import { addressOf } from "./records.js";
import type { Session } from "./session.js";

/** A topic with a queue group of the same name, whose jobs are JSON values. It needs no closing. */
export class Queue {
  readonly #name: string;
  readonly #client: api.Client;
  readonly #session: Session;
  readonly #producer: api.Producer;

  /** @internal */
  constructor(name: string, client: api.Client, session: Session, producer: api.Producer) {
    addon.checkTopic("name", name);
    this.#name = name;
    this.#client = client;
    this.#session = session;
    this.#producer = producer;
  }

  /**
   * Creates the topic and the group, unless they exist. An existing one is not changed. A given setting that differs
   * causes a warning, or `AlreadyExistsError` if jobs could be lost, repeated or reordered.
   * A group that a worker has created gets the given settings.
   */
  create(options: api.QueueOptions = {}): Promise<api.Changed> {
    const names = `${admin.TOPIC} ${admin.POLICY} ${admin.CHANGE}` as const;
    return this.#session.request("create_queue", options, names, { name: this.#name });
  }

  /** Stores a job as JSON, and resolves with its address, such as `emails/0@3`. Concurrent calls share batches. */
  async send(job: unknown, options: api.JobOptions = {}): Promise<string> {
    check.options(options, "key headers messageId routingKey delayMs expireAfterMs");
    return addressOf(await this.#producer.send(this.#name, encode(job), options));
  }

  /** Runs a worker, as `Client.work` does. In the handler, `job.json()` returns the value that was sent. */
  async work(handler: api.WorkerOptions["handler"], options: api.QueueWorkerOptions = {}): Promise<void> {
    const isValid = check.isPlainObject(options) && !("group" in options || "handler" in options);
    check.that("options", options, isValid, "an object without group and handler, such as { concurrency }");
    await this.#client.work(this.#name, { ...options, handler });
  }

  /** Returns the state of a job, with its last error. */
  async job(address: string | api.JobPosition, options: api.CallOptions = {}): Promise<api.JobStatus> {
    check.options(options, "signal");
    return this.#client.getJob(this.#name, address, options);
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

function encode(job: unknown): string {
  let defect = `it is of type ${types.isUint8Array(job) ? "Uint8Array" : typeof job}`;
  try {
    const text = types.isUint8Array(job) ? undefined : (JSON.stringify(job) as string | undefined);
    // A replacer is slow, so it runs only if a value may have been lost.
    if (text !== undefined) return text.includes("{}") ? JSON.stringify(job, refuseOpaque) : text;
  } catch (error) {
    defect = describe(error);
  }
  throw invalid(`the job cannot be encoded as JSON (${defect}): convert that value, or send bytes with a producer`);
}

/** `JSON.stringify` writes `{}` for a `Promise`, a `Map`, an `Error` and other built-in objects. */
function refuseOpaque(key: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || check.isPlainObject(value)) return value;
  if ("length" in value || types.isBoxedPrimitive(value) || Object.keys(value).length > 0) return value;
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1);
  throw new TypeError(`${key === "" ? "it" : `its property ${JSON.stringify(key)}`} is of type ${type}`);
}
