// The entry point: a connection to a cluster.

import * as admin from "./admin.js";
import { call } from "./calls.js";
import * as check from "./check.js";
import { Consumer } from "./consumer.js";
import { createError, FlotillaError, invalid } from "./errors.js";
import { offsetsOf, withJson } from "./json.js";
import type {
  CallOptions,
  CancelOptions,
  ChangeOptions,
  ClientOptions,
  ConsumerOptions,
  CreateTopicOptions,
  DeleteTopicOptions,
  GetJobOptions,
  JobPosition,
  ListDeadLettersOptions,
  ListJobsOptions,
  ListSchedulesOptions,
  ProducerOptions,
  PurgeOptions,
  QueueDepthOptions,
  QueueGroupOptions,
  ReaderOptions,
  ReceiverOptions,
  ReplayOptions,
  RescheduleOptions,
  ScheduleOptions,
  TopicOptions,
  TransactionalProducerOptions,
  WorkerOptions,
} from "./options.js";
import { Producer } from "./producer.js";
import { Queue } from "./queue.js";
import { Reader } from "./reader.js";
import { Receiver } from "./receiver.js";
import { DeadLetter, type NativeDeadLetter } from "./records.js";
import type * as results from "./results.js";
import { Session } from "./session.js";
import { TransactionalProducer } from "./transactional-producer.js";
import { Worker } from "./worker.js";

const OPTIONS = "token tokenFile cafile cert certKey allowPlaintext forward connectTimeoutMs timeoutMs logger signal";

/**
 * Connects to a cluster. `endpoints` lists some of the nodes as `HOST:PORT`, in an array or separated by commas. The
 * default is `FLOTILLA_ENDPOINTS`, or else `127.0.0.1:7401`. The prefix `https://` enables TLS with the system's CAs.
 */
export function connect(endpoints?: string | readonly string[], options?: ClientOptions): Promise<Client>;
/** Connects to the default endpoints. */
export function connect(options: ClientOptions): Promise<Client>;
export async function connect(first?: unknown, second?: ClientOptions): Promise<Client> {
  const [endpoints, options = {}]: [unknown, ClientOptions?] =
    check.isPlainObject(first) && !second ? [undefined, first] : [first, second];
  return open(endpoints, options, process.env);
}

/** @internal */
export async function open(endpoints: unknown, options: ClientOptions, variables: NodeJS.ProcessEnv): Promise<Client> {
  if (check.isPlainObject(options) && "endpoints" in options) {
    throw invalid('unknown option "endpoints": pass the endpoints as the first argument of connect');
  }
  check.options<ClientOptions, typeof OPTIONS>(options, OPTIONS);
  const { logger = console, signal, ...settings }: ClientOptions = options;
  check.that(
    "logger",
    logger,
    typeof (logger as Partial<Console> | null)?.warn === "function",
    "an object with a warn method",
  );
  const environment = Object.entries(variables).filter(([name]) => /^(FLOTILLA_|XDG_CONFIG_HOME$|HOME$)/.test(name));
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

  /** Returns the queue with this name, without a request. */
  queue(name: string): Queue {
    this.#session.checkOpen();
    const producer = (this.#queueProducer ??= new Producer(this.#session, {}, true));
    return new Queue(name, { session: this.#session, producer, work: (options) => this.work(name, options) });
  }

  /** Returns the queue groups by name, with their depth, rates and last error. */
  listQueues(options: CallOptions = {}): Promise<results.QueueOverview[]> {
    return this.#callWithSignal("list_queues", options);
  }

  /** Creates a producer. Reuse it, because batching and ordering are per producer. */
  producer(options: ProducerOptions = {}): Producer {
    return new Producer(this.#session, options);
  }

  /**
   * Creates a producer for transactions. It fences earlier producers with this ID and aborts their open transaction, so
   * give each instance of an application its own ID, and keep it across restarts.
   */
  async transactionalProducer(
    transactionalId: string,
    options: TransactionalProducerOptions = {},
  ): Promise<TransactionalProducer> {
    return TransactionalProducer.open(this.#session, transactionalId, options);
  }

  /** Starts to read a topic without a group. */
  async reader(topic: string, options: ReaderOptions = {}): Promise<Reader> {
    return Reader.open(this.#session, topic, options);
  }

  /** Joins a consumer group, whose members share the partitions of the topics. */
  async consumer(topics: string | readonly string[], options: ConsumerOptions): Promise<Consumer> {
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
  async work(topics: string | readonly string[], options: WorkerOptions): Promise<void> {
    await new Worker(this.#session, topics, options).run();
  }

  /** Creates a receiver, which returns the jobs of a queue group in batches for you to settle. */
  receiver(topic: string, options: ReceiverOptions = {}): Receiver {
    return new Receiver(this.#session, topic, options);
  }

  /** Creates a queue group in the topics that do not have it yet, and changes the given settings for all its topics. */
  async configureQueueGroup(
    topics: string | readonly string[],
    options: QueueGroupOptions = {},
  ): Promise<results.QueueGroup & results.Changed> {
    check.options(options, `group ${admin.POLICY} ${admin.CHANGE}`);
    return this.#call("configure_queue_group", { ...admin.policy(options), topics });
  }

  /** Returns a queue group, or rejects with `NotFoundError`. */
  describeQueueGroup(group: string, options: CallOptions = {}): Promise<results.QueueGroup> {
    return this.#callWithSignal("describe_queue_group", options, { group });
  }

  /** Counts the unsettled jobs of a queue group. Rejects if a partition stays unavailable. */
  queueDepth(group: string, options: QueueDepthOptions = {}): Promise<results.QueueDepth> {
    return admin.queueDepth(this.#session, group, options);
  }

  /** Returns how far a group is behind the end of its partitions. Rejects if a partition stays unavailable. */
  async groupLag(group: string, options: CallOptions = {}): Promise<results.GroupLag> {
    check.options(options, "signal");
    const partitions = await this.#call<results.PartitionLag[]>("group_lag", { ...options, group });
    return { lag: partitions.reduce((sum, { lag }) => sum + lag, 0), partitions: partitions.map(withJson) };
  }

  /** Returns a queue group's dead letters from a topic, oldest first. A job appears shortly after its last attempt. */
  async listDeadLetters(topic: string, options: ListDeadLettersOptions = {}): Promise<DeadLetter[]> {
    check.options(options, "group filter limit signal");
    const letters = await this.#call<NativeDeadLetter[]>("list_dead_letters", { ...options, topic });
    return letters.map((letter) => new DeadLetter(letter));
  }

  /** Delivers dead letters again. This has no timeout. After an interruption, you can repeat the call. */
  async replayDeadLetters(topic: string, options: ReplayOptions = {}): Promise<results.DeadLetterResult> {
    check.options(options, "group filter storedOffsets dryRun republish recordsPerSecond signal");
    check.range("recordsPerSecond", options.recordsPerSecond, 1, 1e9);
    return this.#call("replay_dead_letters", { ...options, topic, rate: options.recordsPerSecond });
  }

  /** Permanently deletes dead letters. */
  async purgeDeadLetters(topic: string, options: PurgeOptions = {}): Promise<results.DeadLetterResult> {
    check.options(options, "group filter storedOffsets dryRun signal");
    return this.#call("purge_dead_letters", { ...options, topic });
  }

  /** Returns the state of the job at an address or a position, such as a receipt of `send`, without a scan. */
  getJob(topic: string, position: string | JobPosition, options: GetJobOptions = {}): Promise<results.JobStatus> {
    return admin.getJob(this.#session, topic, position, options);
  }

  /**
   * Runs a dead, retrying or delayed job now, only in this group, and returns the state that it had. A dead job starts
   * again at its first attempt. A running or finished one rejects with `InvalidArgumentError`.
   */
  retryJob(
    topic: string,
    position: string | JobPosition,
    options: GetJobOptions = {},
  ): Promise<results.JobStatus["state"]> {
    return admin.retryJob(this.#session, topic, position, options);
  }

  /** Iterates over jobs with their states, and requests pages as needed. Without `positions`, the leaders scan the topic. */
  listJobs(topic: string, options: ListJobsOptions = {}): AsyncIterableIterator<results.JobStatus> {
    return admin.listJobs(this.#session, topic, options);
  }

  /** Prevents all future deliveries of jobs, without a dead letter. A worker aborts `cancelSignal` of a running job. */
  async cancelJobs(topic: string, options: CancelOptions): Promise<results.Cancellation> {
    check.options(options, `${admin.SELECTION} dryRun revokeLeases`);
    return this.#call("cancel_jobs", admin.selection(topic, options));
  }

  /** Replaces the delivery time and any backoff of jobs, but not their expiry time. Running jobs need `revokeLeases`. */
  async rescheduleJobs(topic: string, options: RescheduleOptions): Promise<results.Rescheduling> {
    check.options(options, `${admin.SELECTION} dryRun revokeLeases due delayMs`);
    return this.#call("reschedule_jobs", admin.selection(topic, options));
  }

  /** Creates a schedule that produces a record to a topic whenever it is due. */
  async createSchedule(name: string, options: ScheduleOptions): Promise<results.Schedule> {
    check.options(options, "topic cron zone everyMs key value headers partition expireAfterMs replace dryRun signal");
    return this.#call("create_schedule", { ...options, name });
  }

  /** Returns schedules by name. */
  async listSchedules(options: ListSchedulesOptions = {}): Promise<results.Schedule[]> {
    check.options(options, "topic signal");
    return this.#call("list_schedules", options);
  }

  /** Stops a schedule from producing records. */
  pauseSchedule(name: string, options: CallOptions = {}): Promise<results.Schedule> {
    return this.#callWithSignal("pause_schedule", options, { name });
  }

  /** Resumes a schedule. The times that passed while it was paused are skipped. */
  resumeSchedule(name: string, options: CallOptions = {}): Promise<results.Schedule> {
    return this.#callWithSignal("resume_schedule", options, { name });
  }

  /** Produces a schedule's record now, in addition to its regular times. */
  async runSchedule(name: string, options: CallOptions = {}): Promise<{ partition: number; offset: bigint }> {
    check.options(options, "signal");
    const [partition, offset] = await this.#call<[number, bigint]>("run_schedule", { ...options, name });
    return withJson({ partition, offset });
  }

  /** Deletes a schedule. Its records remain. */
  async deleteSchedule(name: string, options: ChangeOptions = {}): Promise<results.Changed> {
    check.options(options, admin.CHANGE);
    return this.#call("delete_schedule", { ...admin.change(options), name });
  }

  async createTopic(topic: string, options: CreateTopicOptions = {}): Promise<results.Topic> {
    check.options(options, `${admin.TOPIC} existOk signal`);
    return this.#call("create_topic", { ...options, topic });
  }

  /** Returns a topic, or rejects with `NotFoundError`. */
  describeTopic(topic: string, options: CallOptions = {}): Promise<results.Topic> {
    return this.#callWithSignal("describe_topic", options, { topic });
  }

  /** Returns all topics that the caller may describe. */
  listTopics(options: CallOptions = {}): Promise<results.Topic[]> {
    return this.#callWithSignal("list_topics", options);
  }

  /** Changes the given settings. Adding partitions changes the mapping of keys to partitions. */
  async updateTopic(topic: string, options: TopicOptions & ChangeOptions): Promise<results.Topic & results.Changed> {
    check.options(options, `${admin.TOPIC} ${admin.CHANGE}`);
    return this.#call("update_topic", { ...admin.change(options), topic });
  }

  /** Deletes a topic and all its records. Its queue groups, dead letters, offsets and schedules need `confirm`. */
  async deleteTopic(topic: string, options: DeleteTopicOptions = {}): Promise<results.Changed> {
    check.options(options, `missingOk ${admin.CHANGE}`);
    return this.#call("delete_topic", { ...admin.change(options), topic });
  }

  /** Returns the offset in each partition at which a read-committed reader with this `start` would begin. */
  async listOffsets(
    topic: string,
    at: "earliest" | "latest" | Date = "latest",
    options: CallOptions = {},
  ): Promise<Map<number, bigint>> {
    check.options(options, "signal");
    return offsetsOf(await this.#call("list_offsets", { ...options, topic, at }));
  }

  /**
   * Stops the workers, closes the readers, consumers, receivers and producers, and disconnects. `signal` abandons running handlers
   * and unacknowledged records.
   *
   * In a handler or another callback, this resolves once the other callbacks have returned and the producers are
   * flushed. The rest follows when the callback returns, so a handler's job is settled as usual.
   */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    const session = this.#session;
    await session.closer.close(
      () => session.close(options),
      () => session.flush(options),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #callWithSignal<T>(method: string, options: CallOptions, args: object = {}): Promise<T> {
    check.options(options, "signal");
    return this.#call(method, { ...options, ...args });
  }

  #call<T>(method: string, args: object): Promise<T> {
    return call(this.#session.handle, method, { ...args });
  }
}
