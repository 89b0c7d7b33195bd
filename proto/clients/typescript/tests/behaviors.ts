// The package's driver for the conformance suite's table of behaviors: `node behaviors.js ROW ENDPOINT TOPIC`.
// TOPIC has the records "0" to "19", and TOPIC-out is empty. Each row prints one line of JSON.

import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { type Client, connect, type ReceivedJob, type Receiver, type WorkerOptions } from "../src/index.js";
import { startServer } from "../src/testing.js";

const [row = "", endpoint = "", topic = ""] = process.argv.slice(2);
const group = topic;
const output = `${topic}-out`;
const RECORDS = 20;

async function receive(receiver: Receiver, count: number): Promise<ReceivedJob[]> {
  const jobs = [];
  while (jobs.length < count) jobs.push(...(await receiver.receive({ maxJobs: count - jobs.length })));
  return jobs;
}

/** Runs a worker until nothing is unsettled, and returns the number of handlers that have returned. */
async function drain(client: Client, name: string, options: Omit<WorkerOptions, "group">): Promise<number> {
  let completed = 0;
  const handler: WorkerOptions["handler"] = async (job) => {
    await options.handler(job);
    completed++;
  };
  await client.work(name, { ...options, group: name, untilEmpty: true, handler });
  return completed;
}

const rows: Record<string, (client: Client) => Promise<object>> = {
  async "handler-timeout"(client) {
    await client.configureQueueGroup(topic, { group, maxDeliveries: 2, backoffMs: 10 });
    const completed = await drain(client, topic, {
      handlerTimeoutMs: 500,
      handler: (job) => String(job.value) === "0" && new Promise(() => undefined),
    });
    return { completed };
  },

  async "circuit-breaker"(client) {
    // Retries can overtake fresh jobs, so one job may have all ten failures that open the breaker.
    await client.configureQueueGroup(topic, { group, maxDeliveries: 12, backoffMs: 10, backoffMaxMs: 10 });
    let recoversAt: number | undefined;
    const handler = () => {
      recoversAt ??= performance.now() + 2000;
      if (performance.now() < recoversAt) throw new Error("planned outage");
    };
    return { completed: await drain(client, topic, { handler }) };
  },

  async policy(client) {
    await client.configureQueueGroup(topic, { group, leaseMs: 45_000, maxDeliveries: 7, order: "key" });
    const { leaseMs, maxDeliveries, order } = await client.describeQueueGroup(group);
    return { lease_ms: leaseMs, max_deliveries: maxDeliveries, order };
  },

  async depth(client) {
    await client.configureQueueGroup(topic, { group });
    const jobs = await receive(client.receiver(topic, { group }), 5);
    await Promise.all(jobs.slice(0, 2).map((job) => job.ack()));
    const { available, acquired } = await client.queueDepth(group);
    return { available, acquired };
  },

  async lag(client) {
    const consumer = await client.consumer(topic, { group });
    for (let left = 8; left > 0;) left -= (await consumer.poll({ maxRecords: left })).length;
    await consumer.commit();
    await consumer.close();
    return { lag: (await client.groupLag(group)).lag };
  },

  async "dead-letters"(client) {
    const receiver = client.receiver(topic, { group });
    await Promise.all((await receive(receiver, RECORDS)).map((job) => job.reject("bad")));
    let letters;
    while ((letters = await client.listDeadLetters(topic, { group })).length < RECORDS) await setTimeout(50);
    // A dead letter is stored before its record is settled.
    while ((await client.queueDepth(group)).unsettled > 0) await setTimeout(50);
    const storedOffsets = letters
      .filter(({ value }) => Number(String(value)) < 5)
      .map(({ storedOffset }) => storedOffset);
    const { done: replayed } = await client.replayDeadLetters(topic, { group, storedOffsets });
    await Promise.all((await receive(receiver, replayed)).map((job) => job.ack()));
    const { done: purged } = await client.purgeDeadLetters(topic, { group });
    return {
      listed: letters.length,
      reason: [...new Set(letters.map(({ reason }) => reason))].join(),
      replayed,
      purged,
    };
  },

  async batch(client) {
    const jobs = await receive(client.receiver(topic, { group }), RECORDS);
    const settle = (job: ReceivedJob, value: number) => {
      if (value % 2 === 0) return job.ack();
      return value === 1 ? job.reject("bad") : job.release();
    };
    await Promise.all(jobs.map((job) => settle(job, Number(String(job.value)))));
    return { received: jobs.length };
  },

  async transaction(client) {
    const producer = await client.transactionalProducer(topic);
    const discarded = await producer.begin();
    await discarded.send(output, "aborted");
    await discarded.abort();
    const consumer = await client.consumer(topic, { group, transactional: true });
    let copied = 0;
    while (copied < RECORDS) {
      const records = await consumer.poll({ maxRecords: 8 });
      await producer.transaction(
        (transaction) => Promise.all(records.map(({ value }) => transaction.send(output, value))),
        { consumer },
      );
      copied += records.length;
    }
    return { copied };
  },

  async "transaction-jobs"(client) {
    const producer = await client.transactionalProducer(topic);
    const receiver = client.receiver(topic, { group });
    let copied = 0;
    while (copied < RECORDS) {
      const jobs = await receiver.receive({ maxJobs: 8 });
      await producer.transaction(async (transaction) => {
        for (const { value } of jobs) void transaction.send(output, value);
        await transaction.ack(jobs);
      });
      copied += jobs.length;
    }
    return { copied };
  },

  async forward(client) {
    const producer = client.producer();
    const consumer = await client.consumer(topic, { group });
    let consumed = 0;
    while (consumed < RECORDS) {
      const records = await consumer.poll();
      await Promise.all(records.map(({ value }) => producer.send(output, value)));
      consumed += records.length;
    }
    await consumer.commit();
    await consumer.close();
    return { consumed, worked: await drain(client, output, { handler: () => undefined }) };
  },

  async fixture(client) {
    await client.createTopic(topic, { partitions: 1 });
    await client.producer().send(topic, "0");
    return { read: (await (await client.reader(topic)).poll()).length };
  },
};

async function run(): Promise<object> {
  const behavior = rows[row];
  assert(behavior, `unknown row ${row}`);
  await using server = row === "fixture" ? await startServer() : undefined;
  await using client = await (server?.connect() ?? connect(endpoint, { forward: row === "forward" }));
  return await behavior(client);
}

void run().then((result) => console.log(JSON.stringify(result)));
