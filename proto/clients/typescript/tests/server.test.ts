// Queue administration, receivers and transactions on one real node, which the package's own fixture starts.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import {
  type Client,
  type Job,
  type ReceivedJob,
  type Receiver,
  Reject,
  TransactionAbortedError,
} from "../src/index.js";
import { startServer, type TestServer } from "../src/testing.js";
import { program, skip } from "./node.js";

describe("a node from the fixture", { concurrency: 3, skip }, () => {
  let server: TestServer;
  let client: Client;
  before(async () => {
    // Neither the node nor its clients may use these.
    Object.assign(process.env, { FLOTILLA_CONFIG: "/missing", FLOTILLA_CAFILE: "/missing" });
    server = await startServer({ program });
    client = await server.connect({ logger: { warn: () => undefined } });
  });
  after(async () => {
    await server.stop();
    assert(!existsSync(server.directory));
    await assert.rejects(client.listTopics(), { name: "ClosedError" });
  });

  /** Creates a topic with these values, and an empty `TOPIC-out`. */
  async function fill(topic: string, values: string[]): Promise<void> {
    await Promise.all([topic, `${topic}-out`].map((name) => client.createTopic(name, { partitions: 1 })));
    if (values.length > 0) await client.producer().sendBatch(topic, values, { partition: 0 });
  }

  async function receive(receiver: Receiver, count: number): Promise<ReceivedJob[]> {
    const jobs = [];
    while (jobs.length < count) jobs.push(...(await receiver.receive({ maxJobs: count - jobs.length })));
    return jobs.sort((a, b) => Number(a.offset - b.offset));
  }

  /** Returns the committed values before a marker that it appends. */
  async function committed(topic: string): Promise<string[]> {
    const marker = await client.producer().send(topic, null);
    const values = [];
    await using reader = await client.reader(topic);
    for await (const { offset, value } of reader) {
      if (offset === marker.offset) break;
      if (value) values.push(String(value));
    }
    return values;
  }

  async function deadLetters(topic: string, count: number) {
    while ((await client.queueDepth(topic)).unsettled > 0) await setTimeout(20);
    const letters = await client.listDeadLetters(topic, { group: topic });
    assert.equal(letters.length, count);
    return letters;
  }

  test("configuring a queue group changes only the given settings", async () => {
    const group = "policy";
    await fill(group, []);
    await assert.rejects(client.describeQueueGroup(group), { name: "NotFoundError" });
    await assert.rejects(client.queueDepth(group), { name: "NotFoundError" });
    const settings = {
      maxDeliveries: 7,
      backoffJitter: 0,
      deadLetterTopic: "dead",
      maxRate: { records: 5, periodMs: 2000 },
    };
    const created = await client.configureQueueGroup(group, { group, filter: 'key == "a"', ...settings });
    assert.deepEqual(created, { ...created, ...settings, leaseMs: 30_000, backoffMs: 1000, order: "none" });
    const changes = { order: "key", filter: null, deadLetterTopic: null } as const;
    await client.configureQueueGroup("policy-out", { group, ...changes });
    assert.deepEqual(
      { ...(await client.describeQueueGroup(group)), effects: [] },
      {
        ...created,
        ...changes,
        topics: [group, "policy-out"],
        settings: { max_rate: created.settings.max_rate },
      },
    );
    const named = { dead_letters: "false", max_rate: null, fair_by: "header:overridden" };
    const updated = await client.configureQueueGroup(group, { group, settings: named, fairBy: "key" });
    assert.deepEqual(updated.settings, { dead_letters: "false", fair_by: "key" });
  });

  test("jobs are ranked, cancelled and scheduled", async () => {
    const group = "ranked";
    await fill(group, ["plain"]);
    const settings = { priorityBy: "header:priority", fairBy: "key", maxInFlightPerTenant: 2 } as const;
    const created = await client.configureQueueGroup(group, { group, ...settings });
    assert.deepEqual(created, { ...created, ...settings });
    const producer = client.producer();
    const receipt = await producer.send(group, "by position");
    await producer.send(group, "by key", { key: "a" });
    for (const selection of [{ key: "a" }, { positions: [receipt] }]) {
      assert.equal((await client.cancelJobs(group, { group, ...selection })).cancelled, 1);
    }
    assert.equal((await client.cancelJobs(group, { group, filter: 'key == "a"' })).cancelled, 0);
    await assert.rejects(client.createSchedule(group, { topic: group, cron: "0 24 * * *" }), /position 3/);
    const options = { topic: group, everyMs: 86_400_000, value: "urgent", headers: { priority: "9" } };
    const schedule = await client.createSchedule(group, options);
    assert.deepEqual([schedule.nextTimes.length, await client.listSchedules({ topic: group })], [3, [schedule]]);
    const replaced = await client.createSchedule(group, { ...options, expireAfterMs: 3_600_000, replace: true });
    assert.deepEqual(replaced, { ...schedule, expireAfterMs: 3_600_000 });
    assert.deepEqual(
      [(await client.pauseSchedule(group)).paused, (await client.resumeSchedule(group)).paused],
      [true, false],
    );
    assert.deepEqual(await client.runSchedule(group), { partition: 0, offset: 3n });
    await client.deleteSchedule(group);
    await assert.rejects(client.runSchedule(group), { name: "NotFoundError" });
    const values: string[] = [];
    await client.work(group, { group, handler: (job) => values.push(String(job.value)), untilEmpty: true });
    assert.deepEqual(values, ["urgent", "plain"]);
  });

  test("jobs are snoozed, listed, rescheduled and cancelled", async () => {
    const group = "addressed";
    await fill(group, []);
    const producer = client.producer();
    const a = await producer.send(group, "v", { key: "a", messageId: "a" });
    const b = await producer.send(group, "v", { key: "b", messageId: "b" });
    await using receiver = client.receiver(group, { group });
    await (await receive(receiver, 1))[0]?.release({ delayMs: 3_600_000 });
    const selections = [
      [{ pageSize: 1 }, "a,b"],
      [{ states: ["delayed"] }, "a"],
      [{ key: "b" }, "b"],
      [{ messageId: "a" }, "a"],
      [{ filter: 'key == "b"' }, "b"],
      [{ positions: [b] }, "b"],
    ] as const;
    for (const [selection, expected] of selections) {
      const found = [];
      for await (const job of client.listJobs(group, { group, ...selection })) found.push(job.messageId);
      assert.equal(found.join(), expected);
    }
    const due = new Date(Date.now() + 86_400_000);
    assert.equal((await client.rescheduleJobs(group, { group, positions: [a, b], due })).rescheduled, 2);
    assert.deepEqual((await client.getJob(group, b, { group })).due, due);
    await client.rescheduleJobs(group, { group, key: "a", delayMs: 0 });
    const [job] = await receive(receiver, 1);
    assert(job);
    const { leased, coversLeased } = await client.cancelJobs(group, { group, messageId: "a" });
    const { state, cancelRequested } = await client.getJob(group, job, { group });
    assert.deepEqual([job.attempt, leased, coversLeased, state, cancelRequested], [1, 1, true, "running", true]);
    await job.retry();
    assert.match(JSON.stringify(await client.getJob(group, a, { group })), /"offset":"0","state":"cancelled"/);
  });

  test("leases are revoked, and a late acknowledgement succeeds", async () => {
    const group = "revoked";
    await fill(group, ["cancel", "reschedule", "late"]);
    const settings = { unique: "true", unlimited_attempts: "true", max_releases: "5", isolate_after: "3" };
    assert.deepEqual((await client.configureQueueGroup(group, { group, settings })).settings, settings);
    await using receiver = client.receiver(group, { group, leaseMs: 3_600_000, autoExtend: false });
    const [cancelled, rescheduled, late] = await receive(receiver, 3);
    assert(cancelled && rescheduled && late);
    const options = { group, revokeLeases: true };
    await client.cancelJobs(group, { ...options, positions: [cancelled] });
    await client.rescheduleJobs(group, { ...options, positions: [rescheduled], delayMs: 3_600_000 });
    await late.extend({ leaseMs: 1000 });
    while ((await client.getJob(group, late, { group })).state === "running") await setTimeout(50);
    await late.ack();
    const states = [];
    for await (const { state } of client.listJobs(group, { group })) states.push(state);
    assert.deepEqual(states, ["cancelled", "delayed", "finished"]);
  });

  test("a receiver settles each job once, and releases the rest on close", async () => {
    const group = "batch";
    await fill(group, ["ack", "retry", "release", "extend", "expire"]);
    const receiver = client.receiver(group, { group, autoExtend: false });
    const [acked, retried, released, extended, expired] = await receive(receiver, 5);
    assert(acked && retried && released && extended && expired);
    await Promise.all([
      acked.ack(),
      retried.retry("later", { delayMs: 3_600_000 }),
      extended.extend({ leaseMs: 3_600_000 }),
      expired.extend({ leaseMs: 1000 }),
    ]);
    await assert.rejects(acked.release(), /batch\/0@0 is already settled/);
    if (!expired.signal.aborted) await once(expired.signal, "abort");
    const [again] = await receive(receiver, 1);
    assert.deepEqual([again?.offset, again?.attempt, expired.leaseLost, extended.leaseLost], [4n, 2, true, false]);
    await assert.rejects(expired.ack(), { name: "FencedError" });
    await released.release();
    await receiver.close();
    const { available, acquired, delayed, unsettled, partitions } = await client.queueDepth(group);
    assert.deepEqual([available, acquired, delayed, unsettled, partitions.length], [3, 0, 1, 4, 1]);
    assert.match(JSON.stringify(await client.groupLag(group)), /"committedOffset":"1","endOffset":"5"/);
  });

  test("dead letters are listed in pages, replayed and purged", async () => {
    const group = "dead-letters";
    await fill(
      group,
      Array.from({ length: 120 }, (_, index) => String(index)),
    );
    await using receiver = client.receiver(group, { group });
    await Promise.all((await receive(receiver, 120)).map((job) => job.reject(job.offset === 7n ? "odd" : "bad")));
    await deadLetters(group, 120);
    assert.equal((await client.listDeadLetters(group, { group, limit: 101 })).length, 101);
    const [letter] = await client.listDeadLetters(group, { group, filter: "reason~odd" });
    assert(letter);
    assert.deepEqual([String(letter.value), letter.cause, letter.hasContent], ["7", "REJECTED", true]);
    assert.match(JSON.stringify(letter), /"offset":"7".*"storedOffset":"\d+"/);
    assert.equal((await client.purgeDeadLetters(group, { group, storedOffsets: [] })).matched, 0);
    assert.equal((await client.purgeDeadLetters(group, { group, dryRun: true })).matched, 120);
    assert.equal((await client.replayDeadLetters(group, { group, storedOffsets: [letter.storedOffset] })).done, 1);
    assert.equal((await receive(receiver, 1))[0]?.offset, 7n);
    assert.deepEqual(await client.purgeDeadLetters(group, { group }), {
      matched: 119,
      done: 119,
      failed: 0,
      failures: [],
    });
  });

  test("a worker outlives a hung handler, and stops once the delayed jobs are done", async () => {
    const group = "timeout";
    await fill(group, ["hang", "ok"]);
    await client.configureQueueGroup(group, { group, maxDeliveries: 1 });
    await client.producer().send(group, "delayed", { delayMs: 2000 });
    const jobs: Job[] = [];
    const handler = (job: Job) => jobs.push(job) && String(job.value) === "hang" && new Promise(() => undefined);
    await client.work(group, { group, handler, handlerTimeoutMs: 1000, untilEmpty: true });
    assert.deepEqual(jobs.map(({ value }) => String(value)).sort(), ["delayed", "hang", "ok"]);
    const [letter] = await client.listDeadLetters(group, { group });
    assert.equal(letter?.reason, "timed out after 1000ms");
  });

  test("a failed transaction rewinds its consumer", async () => {
    const group = "copy";
    await fill(group, ["a", "b", "c"]);
    await using producer = await client.transactionalProducer(group);
    await using consumer = await client.consumer(group, { group, transactional: true });
    const copy = async (maxRecords: number, fault?: "throw" | "send") => {
      const records = await consumer.poll({ maxRecords });
      await producer.transaction(
        async (transaction) => {
          for (const { value } of records) await transaction.send("copy-out", value);
          if (fault === "throw") throw new RangeError();
          if (fault === "send") void transaction.sendBatch("copy-out", ["x"], { partition: 0, expectedOffset: 0n });
        },
        { consumer },
      );
    };
    await assert.rejects(copy(2, "throw"), RangeError);
    await copy(1);
    await assert.rejects(copy(2, "send"), { name: "TransactionAbortedError", reason: "OFFSET_CONFLICT" });
    await copy(2);
    assert.deepEqual(await committed("copy-out"), ["a", "b", "c"]);
    await assert.rejects(client.queueDepth(group), { reason: "GROUP_TYPE_MISMATCH" });
    while ((await client.groupLag(group)).lag > 0) await setTimeout(20);
  });

  test("concurrent handlers settle their jobs in the transactions of one producer", async () => {
    const group = "invoice";
    await fill(group, ["a", "flaky", "bad", "b"]);
    await client.configureQueueGroup(group, { group, backoffMs: 10 });
    await using producer = await client.transactionalProducer(group);
    const results: string[] = [];
    await client.work(group, {
      group,
      concurrency: 4,
      untilEmpty: true,
      handler: (job) =>
        producer.transaction(async (transaction) => {
          if (String(job.value) === "bad") return transaction.settle(job, new Reject("no such order"));
          void transaction.send("invoice-out", job.value);
          await transaction.ack(job);
          if (String(job.value) === "flaky" && job.attempt === 1) throw new Error("planned failure");
        }),
      onSettled: (job, error) => results.push(`${String(job.value)} ${error?.name ?? "ok"}`),
    });
    assert.deepEqual(results.sort(), ["a ok", "b ok", "bad ok", "flaky TransactionAbortedError", "flaky ok"]);
    assert.deepEqual((await committed("invoice-out")).sort(), ["a", "b", "flaky"]);
    assert.equal((await deadLetters(group, 1))[0]?.reason, "no such order");
  });

  test("a transaction does not retry the offsets of a deleted topic", async () => {
    const group = "gone";
    await fill(group, ["a"]);
    await using patient = await server.connect({ timeoutMs: 3_600_000, logger: { warn: () => undefined } });
    await using producer = await patient.transactionalProducer(group);
    await using consumer = await patient.consumer(group, { group, transactional: true });
    const records = [];
    while (records.length === 0) records.push(...(await consumer.poll()));
    const transaction = await producer.begin({ consumer });
    await client.deleteTopic(group);
    await assert.rejects(transaction.commit(), { reason: "UNKNOWN_TOPIC_OR_PARTITION" });
    await (await producer.begin()).commit();
  });

  test("a fenced producer cannot commit, and does not use up the attempts of jobs", async () => {
    const group = "fenced";
    await fill(group, ["job"]);
    await using receiver = client.receiver(group, { group });
    await using old = await client.transactionalProducer(group);
    const transaction = await old.begin();
    await transaction.send("fenced-out", "old");
    await using successor = await client.transactionalProducer(group);
    const fenced = { name: "FencedError", reason: "PRODUCER_FENCED" };
    await assert.rejects(transaction.ack(await receive(receiver, 1)), fenced);
    await assert.rejects(transaction.commit(), fenced);
    await assert.rejects(old.begin(), fenced);
    await successor.transaction((next) => next.send("fenced-out", "new"));
    assert.deepEqual([await committed("fenced-out"), (await receive(receiver, 1))[0]?.attempt], [["new"], 1]);
  });

  test("a producer continues after the cluster has timed out its transaction", async () => {
    const topic = "expiry";
    await fill(topic, []);
    await using producer = await client.transactionalProducer(topic, { transactionTimeoutMs: 3000 });
    const transaction = await producer.begin();
    await transaction.send(topic, "late");
    assert.deepEqual(await committed(topic), []);
    await assert.rejects(transaction.commit(), TransactionAbortedError);
    await producer.transaction((next) => next.send(topic, "next"));
    assert.deepEqual(await committed(topic), ["next"]);
  });

  test("the fixture reports the output of a node that does not start", async () => {
    await assert.rejects(
      startServer({ program, settings: { "listen.nothing": 1 } }),
      /exited with code.*listen\.nothing/s,
    );
  });

  test("a node that was not stopped ends with its process", async () => {
    const script = `require(${JSON.stringify(join(__dirname, "../src/testing.js"))}).startServer().then((server) => console.log(server.directory))`;
    const { stdout } = await promisify(execFile)(process.execPath, ["--eval", script], {
      env: { FLOTILLA_SERVER: program },
    });
    assert(stdout.includes("flotilla-test-") && !existsSync(stdout.trim()));
  });
});
