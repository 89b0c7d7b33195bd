// The entry point: a connection to a cluster.

import * as backlog from "./admin/backlog.js";
import type { Changed } from "./admin/changes.js";
import * as deadLetters from "./admin/dead-letters.js";
import * as jobs from "./admin/jobs.js";
import * as queueGroups from "./admin/queue-groups.js";
import * as queues from "./admin/queues.js";
import * as schedules from "./admin/schedules.js";
import * as check from "./check.js";
import { Consumer } from "./consume/consumer.js";
import { listOffsets } from "./consume/offsets.js";
import { Reader } from "./consume/reader.js";
import { bootstrap } from "./net/bootstrap.js";
import { loadSettings, type Settings } from "./net/settings.js";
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
import { Producer } from "./produce/producer.js";
import { Queue } from "./queue/queue.js";
import { Receiver } from "./queue/receiver.js";
import { LeaseThread } from "./queue/thread.js";
import { Worker } from "./queue/worker.js";
import { Session } from "./session.js";
import * as topics from "./topics.js";
import { TransactionalProducer } from "./transactions/producer.js";

/**
 * Connects to a cluster. `endpoints` lists some of the nodes as `HOST:PORT`, in an array or separated by commas. The
 * default is `FLOTILLA_ENDPOINTS`, or else `127.0.0.1:7401`. The prefix `https://` enables TLS with Node's default CAs.
 */
export function connect(endpoints?: string | readonly string[], options?: ClientOptions): Promise<Client>;
/** Connects to the default endpoints. */
export function connect(options: ClientOptions): Promise<Client>;
export async function connect(first?: unknown, second?: ClientOptions): Promise<Client> {
  const [endpoints, options = {}]: [unknown, ClientOptions?] =
    check.isPlainObject(first) && !second ? [undefined, first] : [first, second];
  return open(await loadSettings(endpoints, options), options);
}

/** @internal */
export async function open(settings: Settings, options: ClientOptions): Promise<Client> {
  const { logger = console, connectTimeoutMs = 10_000, signal } = options;
  const session = new Session(settings, (message) => {
    try {
      logger.warn(`flotilla: ${message}`);
    } catch {
      // A failing logger must not interrupt a background task.
      process.emitWarning(message);
    }
  });
  try {
    await bootstrap(session.transport, connectTimeoutMs, signal);
  } catch (error) {
    session.transport.close();
    throw error;
  }
  return new Client(session);
}

/** A connection to a cluster, from {@link connect}. One is enough for a process. */
export class Client {
  readonly #session: Session;
  readonly #leaseThread: LeaseThread;
  #queueProducer: Producer | undefined;

  /** @internal */
  constructor(session: Session) {
    this.#session = session;
    this.#leaseThread = new LeaseThread(session);
  }

  /** Returns the queue with this name, without a request. */
  queue(name: string): Queue {
    const producer = (this.#queueProducer ??= this.producer().forJobs());
    return new Queue(name, { session: this.#openSession(), producer, work: (options) => this.work(name, options) });
  }

  /** Returns the queue groups by name, with their depth, rates and last error. */
  listQueues(options: CallOptions = {}): Promise<queues.QueueOverview[]> {
    return queues.list(this.#session.transport, options);
  }

  /** Creates a producer. Reuse it, because batching and ordering are per producer. */
  producer(options: ProducerOptions = {}): Producer {
    return new Producer(this.#openSession(), options);
  }

  /**
   * Creates a producer for transactions. It fences earlier producers with this ID and aborts their open transaction, so
   * give each instance of an application its own ID, and keep it across restarts.
   */
  async transactionalProducer(
    transactionalId: string,
    options: TransactionalProducerOptions = {},
  ): Promise<TransactionalProducer> {
    return TransactionalProducer.open(this.#openSession(), transactionalId, options);
  }

  /** Starts to read a topic without a group. */
  async reader(topic: string, options: ReaderOptions = {}): Promise<Reader> {
    return Reader.open(this.#openSession(), topic, options);
  }

  /** Joins a consumer group, whose members share the partitions of the topics. */
  async consumer(topics: string | readonly string[], options: ConsumerOptions): Promise<Consumer> {
    return Consumer.open(this.#openSession(), topics, options);
  }

  /**
   * Calls a handler for each job of a queue group. Delivery is at least once. A background thread extends the leases,
   * even while a handler blocks the event loop.
   *
   * The worker runs until `options.signal`, `untilEmpty`, SIGTERM, SIGINT, {@link close} or a permanent error. It then releases
   * prefetched jobs and waits for running handlers. After `shutdownTimeoutMs` or a second process signal, it aborts
   * their `job.signal` and releases their jobs too.
   */
  async work(topics: string | readonly string[], options: WorkerOptions): Promise<void> {
    await new Worker(this.#openSession(), topics, options).run(this.#leaseThread);
  }

  /** Creates a receiver, which returns the jobs of a queue group in batches for you to settle. */
  receiver(topic: string, options: ReceiverOptions = {}): Receiver {
    return new Receiver(this.#openSession(), topic, options);
  }

  /** Creates a queue group in the topics that do not have it yet, and changes the given settings for all its topics. */
  configureQueueGroup(
    topics: string | readonly string[],
    options: QueueGroupOptions = {},
  ): Promise<queueGroups.QueueGroup & Changed> {
    return queueGroups.configure(this.#session.transport, topics, options);
  }

  /** Returns a queue group, or rejects with `NotFoundError`. */
  describeQueueGroup(group: string, options: CallOptions = {}): Promise<queueGroups.QueueGroup> {
    return queueGroups.describe(this.#session.transport, group, options);
  }

  /** Counts the unsettled jobs of a queue group. Rejects if a partition stays unavailable. */
  queueDepth(group: string, options: QueueDepthOptions = {}): Promise<backlog.QueueDepth> {
    return backlog.queueDepth(this.#session.transport, group, options);
  }

  /** Returns how far a group is behind the end of its partitions. Rejects if a partition stays unavailable. */
  groupLag(group: string, options: CallOptions = {}): Promise<backlog.GroupLag> {
    return backlog.groupLag(this.#session.transport, group, options);
  }

  /** Returns a queue group's dead letters from a topic, oldest first. A job appears shortly after its last attempt. */
  listDeadLetters(topic: string, options: ListDeadLettersOptions = {}): Promise<deadLetters.DeadLetter[]> {
    return deadLetters.list(this.#session.transport, topic, options);
  }

  /** Delivers dead letters again. This has no timeout. After an interruption, you can repeat the call. */
  replayDeadLetters(topic: string, options: ReplayOptions = {}): Promise<deadLetters.DeadLetterResult> {
    return deadLetters.replay(this.#session.transport, topic, options);
  }

  /** Permanently deletes dead letters. */
  purgeDeadLetters(topic: string, options: PurgeOptions = {}): Promise<deadLetters.DeadLetterResult> {
    return deadLetters.purge(this.#session.transport, topic, options);
  }

  /** Returns the state of the job at an address or a position, such as a receipt of `send`, without a scan. */
  getJob(topic: string, position: string | JobPosition, options: GetJobOptions = {}): Promise<jobs.JobStatus> {
    return jobs.get(this.#session, topic, position, options);
  }

  /**
   * Runs a dead, retrying or delayed job now, only in this group, and returns the state that it had. A dead job starts
   * again at its first attempt. A running or finished one rejects with `InvalidArgumentError`.
   */
  retryJob(
    topic: string,
    position: string | JobPosition,
    options: GetJobOptions = {},
  ): Promise<jobs.JobStatus["state"]> {
    return jobs.retry(this.#session, topic, position, options);
  }

  /** Iterates over jobs with their states, and requests pages as needed. Without `positions`, the leaders scan the topic. */
  listJobs(topic: string, options: ListJobsOptions = {}): AsyncIterableIterator<jobs.JobStatus> {
    return jobs.list(this.#session, topic, options);
  }

  /** Prevents all future deliveries of jobs, without a dead letter. A worker aborts `cancelSignal` of a running job. */
  cancelJobs(topic: string, options: CancelOptions): Promise<jobs.Cancellation> {
    return jobs.cancel(this.#session, topic, options);
  }

  /** Replaces the delivery time and any backoff of jobs, but not their expiry time. Running jobs need `revokeLeases`. */
  rescheduleJobs(topic: string, options: RescheduleOptions): Promise<jobs.Rescheduling> {
    return jobs.reschedule(this.#session, topic, options);
  }

  /** Creates a schedule that produces a record to a topic whenever it is due. */
  createSchedule(name: string, options: ScheduleOptions): Promise<schedules.Schedule> {
    return schedules.create(this.#session.transport, name, options);
  }

  /** Returns schedules by name. */
  listSchedules(options: ListSchedulesOptions = {}): Promise<schedules.Schedule[]> {
    return schedules.list(this.#session.transport, options);
  }

  /** Stops a schedule from producing records. */
  pauseSchedule(name: string, options: CallOptions = {}): Promise<schedules.Schedule> {
    return schedules.setPaused(this.#session.transport, name, true, options);
  }

  /** Resumes a schedule. The times that passed while it was paused are skipped. */
  resumeSchedule(name: string, options: CallOptions = {}): Promise<schedules.Schedule> {
    return schedules.setPaused(this.#session.transport, name, false, options);
  }

  /** Produces a schedule's record now, in addition to its regular times. */
  runSchedule(name: string, options: CallOptions = {}): Promise<{ partition: number; offset: bigint }> {
    return schedules.run(this.#session.transport, name, options);
  }

  /** Deletes a schedule. Its records remain. */
  deleteSchedule(name: string, options: ChangeOptions = {}): Promise<Changed> {
    return schedules.remove(this.#session.transport, name, options);
  }

  createTopic(topic: string, options: CreateTopicOptions = {}): Promise<topics.Topic> {
    return topics.create(this.#session, topic, options);
  }

  /** Returns a topic, or rejects with `NotFoundError`. */
  describeTopic(topic: string, options: CallOptions = {}): Promise<topics.Topic> {
    return topics.describe(this.#session, topic, options);
  }

  /** Returns all topics that the caller may describe. */
  listTopics(options: CallOptions = {}): Promise<topics.Topic[]> {
    return topics.list(this.#session, options);
  }

  /** Changes the given settings. Adding partitions changes the mapping of keys to partitions. */
  updateTopic(topic: string, options: TopicOptions & ChangeOptions): Promise<topics.Topic & Changed> {
    return topics.update(this.#session, topic, options);
  }

  /** Deletes a topic and all its records. Its queue groups, dead letters, offsets and schedules need `confirm`. */
  deleteTopic(topic: string, options: DeleteTopicOptions = {}): Promise<Changed> {
    return topics.remove(this.#session, topic, options);
  }

  /** Returns the offset in each partition at which a read-committed reader with this `start` would begin. */
  listOffsets(
    topic: string,
    at: "earliest" | "latest" | Date = "latest",
    options: CallOptions = {},
  ): Promise<Map<number, bigint>> {
    return listOffsets(this.#session.routes, topic, at, options);
  }

  /**
   * Stops the workers, closes the readers, consumers, receivers and producers, and disconnects. `signal` abandons running handlers
   * and unacknowledged records.
   *
   * In a handler or another callback, this resolves once the other callbacks have returned and the producers are
   * flushed. The rest follows when the callback returns, so a handler's job is settled as usual.
   */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, { signal: check.signal });
    const session = this.#session;
    await session.closer.close(
      () => session.close(options).finally(() => this.#leaseThread.close()),
      () => session.flush(options),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #openSession(): Session {
    this.#session.transport.signal.throwIfAborted();
    return this.#session;
  }
}
