// The short path: one object for a queue, with JSON jobs.

import { types } from "node:util";
import { queueDepth } from "../admin/backlog.js";
import type { Changed } from "../admin/changes.js";
import * as jobs from "../admin/jobs.js";
import * as queues from "../admin/queues.js";
import * as check from "../check.js";
import { describe, invalid } from "../errors.js";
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
} from "../options.js";
import type { Producer } from "../produce/producer.js";
import { RECORD_RULES } from "../produce/record.js";
import { addressOf } from "../records.js";
import type { Session } from "../session.js";

const { key, headers, messageId, routingKey, delayMs, expireAfterMs } = RECORD_RULES;
const JOB_RULES: check.Rules<JobOptions> = { key, headers, messageId, routingKey, delayMs, expireAfterMs };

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
    check.name("name", name);
    this.#name = name;
    this.#owner = owner;
  }

  /**
   * Creates the topic and the group, unless they exist. An existing one is not changed. A given setting that differs
   * causes a warning, or `AlreadyExistsError` if jobs could be lost, repeated or reordered.
   * A group that a worker has created gets the given settings.
   */
  create(options: QueueOptions = {}): Promise<Changed> {
    return queues.create(this.#owner.session, this.#name, options);
  }

  /** Stores a job as JSON, and resolves with its address, such as `emails/0@3`. Concurrent calls share batches. */
  async send(job: unknown, options: JobOptions = {}): Promise<string> {
    check.options(options, JOB_RULES);
    return addressOf(await this.#owner.producer.send(this.#name, encode(job), options));
  }

  /** Runs a worker, as `Client.work` does. In the handler, `job.json()` returns the value that was sent. */
  async work(handler: WorkerOptions["handler"], options: QueueWorkerOptions = {}): Promise<void> {
    const isValid = (value: unknown) => check.isPlainObject(value) && !("group" in value || "handler" in value);
    check.rule("an object without group and handler, such as { concurrency }", isValid)("options", options);
    await this.#owner.work({ ...options, handler });
  }

  /** Returns the state of a job, with its last error. */
  async job(address: string | JobPosition, options: CallOptions = {}): Promise<jobs.JobStatus> {
    check.options(options, { signal: check.signal });
    return jobs.get(this.#owner.session, this.#name, address, options);
  }

  /** Runs a dead, retrying or delayed job now, and returns the state that it had. See `Client.retryJob`. */
  async retry(address: string | JobPosition, options: CallOptions = {}): Promise<jobs.JobStatus["state"]> {
    check.options(options, { signal: check.signal });
    return jobs.retry(this.#owner.session, this.#name, address, options);
  }

  /** Returns the number of unsettled jobs. */
  async depth(options: CallOptions = {}): Promise<number> {
    return (await queueDepth(this.#owner.session.transport, this.#name, options)).depth;
  }

  /** Returns the number of jobs in each state, the rates and the last error. */
  overview(options: CallOptions = {}): Promise<queues.QueueOverview> {
    return queues.overview(this.#owner.session.transport, this.#name, options);
  }

  /** Stops deliveries for `durationMs`, or until {@link resume}. Running jobs continue, and `send` still stores jobs. */
  pause(options: PauseOptions = {}): Promise<void> {
    return queues.pause(this.#owner.session.transport, this.#name, options);
  }

  /** Ends a pause. */
  resume(options: CallOptions = {}): Promise<void> {
    return queues.setPausedUntil(this.#owner.session.transport, this.#name, undefined, options);
  }

  /** Skips all unsettled jobs, including delayed and retrying ones. Dead letters and other groups are not affected. */
  purge(options: ChangeOptions = {}): Promise<Changed> {
    return queues.purge(this.#owner.session.transport, this.#name, options);
  }

  /** Deletes the group, and also its dead letters and the topic that `create` made, unless another group uses them. */
  delete(options: DeleteQueueOptions = {}): Promise<queues.QueueDeletion> {
    return queues.remove(this.#owner.session, this.#name, options);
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
