// The entry point: a connection to a cluster.

import * as admin from "./admin.js";
import { call } from "./calls.js";
import * as check from "./check.js";
import { Consumer } from "./consumer.js";
import { createError, FlotillaError, invalid } from "./errors.js";
import type * as api from "./index.js";
import { Producer } from "./producer.js";
import { Queue } from "./queue.js";
import { Reader } from "./reader.js";
import { Receiver } from "./receiver.js";
import { DeadLetter, type NativeDeadLetter, offsetsOf, withJson } from "./records.js";
import { Session } from "./session.js";
import { TransactionalProducer } from "./transactional-producer.js";
import { Worker } from "./worker.js";

const OPTIONS = "token tokenFile cafile cert certKey allowPlaintext forward connectTimeoutMs timeoutMs logger signal";

/**
 * Connects to a cluster. `endpoints` lists some of the nodes as `HOST:PORT`, in an array or separated by commas. The
 * default is `FLOTILLA_ENDPOINTS`, or else `127.0.0.1:7401`. The prefix `https://` enables TLS with the system's CAs.
 */
export function connect(endpoints?: string | readonly string[], options?: api.ClientOptions): Promise<Client>;
/** Connects to the default endpoints. */
export function connect(options: api.ClientOptions): Promise<Client>;
export async function connect(first?: unknown, second?: api.ClientOptions): Promise<Client> {
  const [endpoints, options = {}]: [unknown, api.ClientOptions?] =
    check.isPlainObject(first) && !second ? [undefined, first] : [first, second];
  return open(endpoints, options, process.env);
}

/** @internal */
export async function open(endpoints: unknown, options: api.ClientOptions, env: NodeJS.ProcessEnv): Promise<Client> {
  if (check.isPlainObject(options) && "endpoints" in options) {
    throw invalid('unknown option "endpoints": pass the endpoints as the first argument of connect');
  }
  check.options<api.ClientOptions, typeof OPTIONS>(options, OPTIONS);
  const { logger = console, signal, ...settings }: api.ClientOptions = options;
  const canWarn = typeof (logger as Partial<Console> | null)?.warn === "function";
  check.that("logger", logger, canWarn, "an object with a warn method");
  const environment = Object.entries(env).filter(([name]) => /^(FLOTILLA_|XDG_CONFIG_HOME$|HOME$)/.test(name));
  const session = new Session({ ...settings, endpoints, environment }, logger);
  try {
    await call(session.handle, "open", { signal });
  } catch (error) {
    session.disconnect();
    if (!(error instanceof FlotillaError && error.metadata.tls)) throw error;
    // Another attempt would find the same certificate.
    const message = error.message.replace(
      /(?<=is not valid for .*; ).*/,
      "the endpoint does not match it, so use one of these names",
    );
    throw createError(error.reason, message, { metadata: error.metadata });
  }
  return new Client(session);
}

/** A connection to a cluster, from {@link connect}. One is enough for a process. */
export class Client {
  readonly #session: Session;
  #queueProducer: Producer | undefined;

  /** @internal */
  constructor(session: Session) {
    this.#session = session;
  }

  /** Returns the queue with this name, without a request. `T` is the type of its jobs, which only `decode` verifies. */
  queue<T = api.JsonValue>(name: string, options: api.CodecOptions<T> = {}): Queue<T> {
    this.#session.checkOpen();
    const producer = (this.#queueProducer ??= new Producer(this.#session, {}, true));
    return new Queue(name, this, this.#session, producer, options);
  }

  /** Returns the queue groups by name, with their depth, rates and last error. */
  listQueues(options: api.CallOptions = {}): Promise<api.QueueOverview[]> {
    return this.#session.request("list_queues", options, "signal");
  }

  /** Creates a producer. Reuse it, because batching and ordering are per producer. */
  producer(options: api.ProducerOptions = {}): Producer {
    return new Producer(this.#session, options);
  }

  /**
   * Creates a producer for transactions. It fences earlier producers with this ID and aborts their open transaction, so
   * give each instance of an application its own ID, and keep it across restarts.
   */
  async transactionalProducer(
    transactionalId: string,
    options: api.TransactionalProducerOptions = {},
  ): Promise<TransactionalProducer> {
    return TransactionalProducer.open(this.#session, transactionalId, options);
  }

  /** Starts to read a topic without a group. */
  async reader(topic: string, options: api.ReaderOptions = {}): Promise<Reader> {
    return Reader.open(this.#session, topic, options);
  }

  /** Joins a consumer group, whose members share the partitions of the topics. */
  async consumer(topics: string | readonly string[], options: api.ConsumerOptions): Promise<Consumer> {
    return Consumer.open(this.#session, topics, options);
  }

  /**
   * Calls a handler for each job of a queue group. Delivery is at least once. The leases are extended
   * even while a handler blocks the event loop.
   *
   * The worker runs until `options.signal`, `untilEmpty`, SIGTERM, SIGINT, {@link close} or a permanent error. It then releases
   * prefetched jobs and waits for running handlers. After `shutdownTimeoutMs` or a second process signal, it aborts
   * their `job.signal` and releases their jobs too.
   */
  async work(topics: string | readonly string[], options: api.WorkerOptions): Promise<void> {
    await new Worker(this.#session, topics, options).run();
  }

  /** Creates a receiver, which returns the jobs of a queue group in batches for you to settle. */
  receiver(topic: string, options: api.ReceiverOptions = {}): Receiver {
    return new Receiver(this.#session, topic, options);
  }

  /** Creates a queue group in the topics that do not have it yet, and changes the given settings for all its topics. */
  configureQueueGroup(
    topics: string | readonly string[],
    options: api.QueueGroupOptions = {},
  ): Promise<api.QueueGroup & api.Changed> {
    return this.#session.request("configure_queue_group", options, `group ${admin.POLICY} ${admin.CHANGE}`, { topics });
  }

  /** Returns a queue group, or rejects with `NotFoundError`. */
  describeQueueGroup(group: string, options: api.CallOptions = {}): Promise<api.QueueGroup> {
    return this.#session.request("describe_queue_group", options, "signal", { group });
  }

  /** Counts the unsettled jobs of a queue group. Rejects if a partition stays unavailable. */
  async queueDepth(group: string, options: api.QueueDepthOptions = {}): Promise<api.QueueDepth> {
    const total: api.QueueDepth = await this.#session.request("queue_depth", options, "topic signal", { group });
    return { ...admin.countsOf(total), partitions: total.partitions.map(admin.countsOf) };
  }

  /** Returns how far a group is behind the end of its partitions. Rejects if a partition stays unavailable. */
  async groupLag(group: string, options: api.CallOptions = {}): Promise<api.GroupLag> {
    const partitions: api.PartitionLag[] = await this.#session.request("group_lag", options, "signal", { group });
    return { lag: partitions.reduce((sum, { lag }) => sum + lag, 0), partitions: partitions.map(withJson) };
  }

  /** Returns a queue group's dead letters from a topic, oldest first. A job appears shortly after its last attempt. */
  async listDeadLetters(topic: string, options: api.ListDeadLettersOptions = {}): Promise<DeadLetter[]> {
    check.options(options, "group filter limit signal");
    const letters = await call<NativeDeadLetter[]>(this.#session.handle, "list_dead_letters", { ...options, topic });
    return letters.map((letter) => new DeadLetter(letter, this.#session.handle));
  }

  /** Delivers dead letters again. This has no timeout. After an interruption, you can repeat the call. */
  async replayDeadLetters(topic: string, options: api.ReplayOptions = {}): Promise<api.DeadLetterResult> {
    check.options(options, "group filter storedOffsets dryRun republish recordsPerSecond signal");
    check.range("recordsPerSecond", options.recordsPerSecond, 1, 1e9);
    return call(this.#session.handle, "replay_dead_letters", { ...options, topic, rate: options.recordsPerSecond });
  }

  /** Permanently deletes dead letters. */
  purgeDeadLetters(topic: string, options: api.PurgeOptions = {}): Promise<api.DeadLetterResult> {
    return this.#session.request("purge_dead_letters", options, "group filter storedOffsets dryRun signal", { topic });
  }

  /** Returns the state of the job at an address or a position, such as a receipt of `send`, without a scan. */
  async getJob(
    topic: string,
    position: string | api.JobPosition,
    options: api.GetJobOptions = {},
  ): Promise<api.JobStatus> {
    const args = { topic, position: admin.positionOf(position) };
    return admin.statusOf(await this.#session.request("get_job", options, "group signal", args));
  }

  /**
   * Runs a dead, retrying or delayed job now, only in this group, and returns the state that it had. A dead job starts
   * again at its first attempt. A running or finished one rejects with `InvalidArgumentError`.
   */
  retryJob(
    topic: string,
    position: string | api.JobPosition,
    options: api.GetJobOptions = {},
  ): Promise<api.JobStatus["state"]> {
    return this.#session.request("retry_job", options, "group signal", { topic, position: admin.positionOf(position) });
  }

  /** Iterates over jobs with their states, and requests pages as needed. Without `positions`, the leaders scan the topic. */
  async *listJobs(topic: string, options: api.ListJobsOptions = {}): AsyncIterableIterator<api.JobStatus> {
    check.options(options, `${admin.SELECTION} states pageSize`);
    const args = { ...admin.argumentsOf(options), topic };
    let page: [jobs: api.JobStatus[], token: string | null] = [[], null];
    do {
      page = await call(this.#session.handle, "list_jobs", { ...args, pageToken: page[1] });
      yield* page[0].map(admin.statusOf);
    } while (page[1]);
  }

  /** Prevents all future deliveries of jobs, without a dead letter. A worker aborts `cancelSignal` of a running job. */
  cancelJobs(topic: string, options: api.CancelOptions): Promise<api.Cancellation> {
    return this.#session.request("cancel_jobs", options, admin.CANCEL, { topic });
  }

  /** Replaces the delivery time and any backoff of jobs, but not their expiry time. Running jobs need `revokeLeases`. */
  rescheduleJobs(topic: string, options: api.RescheduleOptions): Promise<api.Rescheduling> {
    return this.#session.request("reschedule_jobs", options, `${admin.CANCEL} due delayMs`, { topic });
  }

  /** Creates a schedule that produces a record to a topic whenever it is due. */
  createSchedule(name: string, options: api.ScheduleOptions): Promise<api.Schedule> {
    const names = "topic cron zone everyMs key value headers partition expireAfterMs replace dryRun signal";
    return this.#session.request("create_schedule", options, names, { name });
  }

  /** Returns schedules by name. */
  listSchedules(options: api.ListSchedulesOptions = {}): Promise<api.Schedule[]> {
    return this.#session.request("list_schedules", options, "topic signal");
  }

  /** Stops a schedule from producing records. */
  pauseSchedule(name: string, options: api.CallOptions = {}): Promise<api.Schedule> {
    return this.#session.request("pause_schedule", options, "signal", { name });
  }

  /** Resumes a schedule. The times that passed while it was paused are skipped. */
  resumeSchedule(name: string, options: api.CallOptions = {}): Promise<api.Schedule> {
    return this.#session.request("resume_schedule", options, "signal", { name });
  }

  /** Produces a schedule's record now, in addition to its regular times. */
  async runSchedule(name: string, options: api.CallOptions = {}): Promise<{ partition: number; offset: bigint }> {
    const stored: [number, bigint] = await this.#session.request("run_schedule", options, "signal", { name });
    return withJson({ partition: stored[0], offset: stored[1] });
  }

  /** Deletes a schedule. Its records remain. */
  deleteSchedule(name: string, options: api.ChangeOptions = {}): Promise<api.Changed> {
    return this.#session.request("delete_schedule", options, admin.CHANGE, { name });
  }

  createTopic(topic: string, options: api.CreateTopicOptions = {}): Promise<api.Topic> {
    return this.#session.request("create_topic", options, `${admin.TOPIC} existOk signal`, { topic });
  }

  /** Returns a topic, or rejects with `NotFoundError`. */
  describeTopic(topic: string, options: api.CallOptions = {}): Promise<api.Topic> {
    return this.#session.request("describe_topic", options, "signal", { topic });
  }

  /** Returns all topics that the caller may describe. */
  listTopics(options: api.CallOptions = {}): Promise<api.Topic[]> {
    return this.#session.request("list_topics", options, "signal");
  }

  /** Changes the given settings. Adding partitions changes the mapping of keys to partitions. */
  updateTopic(topic: string, options: api.TopicOptions & api.ChangeOptions): Promise<api.Topic & api.Changed> {
    return this.#session.request("update_topic", options, `${admin.TOPIC} ${admin.CHANGE}`, { topic });
  }

  /** Deletes a topic and all its records. Its queue groups, dead letters, offsets and schedules need `confirm`. */
  deleteTopic(topic: string, options: api.DeleteTopicOptions = {}): Promise<api.Changed> {
    return this.#session.request("delete_topic", options, `missingOk ${admin.CHANGE}`, { topic });
  }

  /** Returns the offset in each partition at which a read-committed reader with this `start` would begin. */
  async listOffsets(
    topic: string,
    at: "earliest" | "latest" | Date = "latest",
    options: api.CallOptions = {},
  ): Promise<Map<number, bigint>> {
    return offsetsOf(await this.#session.request("list_offsets", options, "signal", { topic, at }));
  }

  /**
   * Stops the workers, closes the readers, consumers, receivers and producers, and disconnects. `signal` abandons running handlers
   * and unacknowledged records.
   *
   * In a handler or another callback, this resolves once the other callbacks have returned and the producers are
   * flushed. The rest follows when the callback returns, so a handler's job is settled as usual.
   */
  async close(options: api.CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    await this.#session.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
