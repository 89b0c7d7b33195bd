// The short path of a queue, against one real node.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import type { Client, Job, Queue, QueueOptions, QueueOverview } from "../src/index.js";
import { createJob, startServer, type TestServer } from "../src/testing.js";
import { program, skip } from "./node.js";

test("a value that is not JSON is reported with its address", () => {
  assert.deepEqual(createJob('\ufeff{"a":1}').json(), { a: 1 });
  for (const value of ["hello", "", null, Buffer.from([0x22, 0xff, 0x22])]) {
    assert.throws(() => createJob(value).json(), { name: "InvalidArgumentError", message: /test\/0@0 is not JSON: ./ });
  }
});

describe("a queue", { skip }, () => {
  let server: TestServer;
  let client: Client;
  const warnings: string[] = [];
  before(async () => {
    server = await startServer({ program });
    client = await server.connect({ logger: { warn: (message) => warnings.push(message) } });
  });
  after(() => server.stop());

  async function overviewWhen(queue: Queue, isCurrent: (overview: QueueOverview) => boolean): Promise<QueueOverview> {
    for (;;) {
      const overview = await queue.overview();
      if (isCurrent(overview)) return overview;
      await setTimeout(20);
    }
  }

  test("a job that JSON would store without its data is refused", async () => {
    const queue = client.queue("opaque");
    await queue.create({ partitions: 1 });
    const values = [Promise.resolve(1), new Map([[1, 2]]), new Set([1]), new Error("a"), /a/, new ArrayBuffer(1)];
    for (const value of values) {
      const type = `is of type ${value.constructor.name}`;
      await assert.rejects(queue.send(value), { name: "InvalidArgumentError", message: new RegExp(`it ${type}`) });
      await assert.rejects(queue.send([{ user: value }]), { message: new RegExp(`its property "user" ${type}`) });
    }
    assert.equal(await queue.send({ empty: {}, list: [], text: "{}", at: new Date(0) }), "opaque/0@0");
    const seen: unknown[] = [];
    await queue.work((job: Job) => seen.push(job.json()), { untilEmpty: true });
    assert.deepEqual(seen, [{ empty: {}, list: [], text: "{}", at: "1970-01-01T00:00:00.000Z" }]);
    await queue.delete();
  });

  test("a failed job is found and retried", async () => {
    const queue = client.queue("emails");
    const value = { name: "Zoë", tags: [1, null] };
    await queue.create({ partitions: 1, maxDeliveries: 1 });
    const address = await queue.send(value);
    assert.equal(address, "emails/0@0");
    function greet(): never {
      throw new RangeError("no user");
    }
    await queue.work(greet, { untilEmpty: true });
    const job = await queue.job(address);
    const [letter] = await client.listDeadLetters("emails");
    assert.deepEqual([job.address, job.state, job.lastError], [address, "dead", "RangeError: no user"]);
    assert.match(job.stack ?? "", /^tests\/queues\.test\.js:\d+ in \S*greet[^\n]*$/);
    assert.deepEqual([letter?.address, letter?.stack, letter?.json()], [address, job.stack, value]);
    const overview = await overviewWhen(queue, ({ dead }) => dead === 1);
    assert.deepEqual(overview, { ...overview, state: "failing", topics: ["emails"], lastError: job.lastError });
    assert((await client.listQueues()).some(({ name }) => name === "emails"));
    assert.equal(await queue.retry(address), "dead");
    const seen: unknown[] = [];
    await queue.work((job: Job) => seen.push([job.address, job.attempt, job.json()]), { untilEmpty: true });
    assert.deepEqual(seen, [[address, 1, value]]);
    await assert.rejects(queue.retry(address), { name: "InvalidArgumentError" });
    assert.deepEqual((await queue.delete()).deletedTopics.toSorted(), ["emails", "emails.emails.dlq"]);
    await queue.create({ partitions: 1 });
    assert.equal(await queue.send(value), address);
  });

  test("pausing, purging and deleting affect one group", async () => {
    const queue = client.queue("shared");
    await queue.create({ partitions: 3, backoffMs: 300_000 });
    await client.configureQueueGroup("shared", { group: "audit" });
    const addresses = [await queue.send("retrying")];
    const receiver = client.receiver("shared");
    for (const job of await receiver.receive()) await job.retry();
    await receiver.close();
    addresses.push(await queue.send("delayed", { delayMs: 3_600_000, expireAfterMs: 7_200_000 }));
    await queue.pause();
    addresses.push(await queue.send("waiting", { key: "k" }));
    const states = await Promise.all(addresses.map(async (address) => (await queue.job(address)).state));
    assert.deepEqual(states, ["retrying", "delayed", "waiting"]);
    const overview = await overviewWhen(queue, ({ depth }) => depth === 3);
    assert.deepEqual(overview, { ...overview, state: "paused", retrying: 1, delayed: 1, waiting: 1 });
    assert.equal(overview.pausedUntil?.getUTCFullYear(), 9999);
    await queue.pause({ durationMs: 3_600_000 });
    const leftMs = Number((await queue.overview()).pausedUntil) - Date.now();
    assert(leftMs > 0 && leftMs <= 3_600_000);
    await queue.resume();
    assert.equal((await queue.overview()).pausedUntil, null);
    assert.equal((await client.cancelJobs("shared", { positions: addresses, dryRun: true })).cancelled, 3);
    await queue.purge();
    assert.deepEqual([await queue.depth(), (await client.queueDepth("audit")).depth], [0, 3]);
    // The receiver counts as a worker for a while after its last pull.
    assert("shared" in (await queue.delete({ force: true })).keptTopics);
    assert.equal((await client.queueDepth("audit")).depth, 3);
    for (const call of ["overview", "depth", "pause", "resume", "purge", "delete"] as const) {
      await assert.rejects(queue[call](), { name: "NotFoundError" });
    }
    assert.deepEqual(await queue.delete({ missingOk: true }), { deletedTopics: [], keptTopics: {}, effects: [] });
  });

  test("a change that removes jobs needs a confirmation", async () => {
    const name = "confirmed";
    const queue = client.queue(name);
    await queue.create({ partitions: 1 });
    for (const routingKey of "abb") await queue.send(routingKey, { routingKey });
    const filter = 'route("a")';
    const refusal = { name: "InvalidArgumentError", message: /jobs.*confirm: true/ };
    await assert.rejects(client.configureQueueGroup(name, { filter }), refusal);
    await assert.rejects(client.deleteTopic(name), refusal);
    const { effects } = await client.configureQueueGroup(name, { filter, dryRun: true });
    const count = effects[0]?.exact ? 2 : 3;
    assert.deepEqual(effects, [{ ...effects[0], kind: "jobs", name, count, needsConfirmation: true }]);
    assert.deepEqual([(await client.describeQueueGroup(name)).filter, await queue.depth()], [null, 3]);
    assert.deepEqual((await client.configureQueueGroup(name, { filter, confirm: effects })).effects, effects);
    assert.equal((await client.describeQueueGroup(name)).filter, filter);
    await client.deleteTopic(name, { confirm: true });
    await assert.rejects(client.describeTopic(name), { name: "NotFoundError" });
  });

  test("a creation that is refused or finds a subscription leaves no topic", async () => {
    const queue = client.queue("subscription");
    await assert.rejects(queue.create({ backoffMs: 2, backoffMaxMs: 1 }), {
      name: "InvalidArgumentError",
      message: /backoff/,
    });
    await client.createTopic("subscribed");
    await client.configureQueueGroup("subscribed", { group: "subscription", order: "key" });
    const before = await client.describeQueueGroup("subscription");
    warnings.length = 0;
    await queue.create();
    assert.deepEqual(warnings, []);
    await client.createTopic("unread", { partitions: 1 });
    await assert.rejects(queue.create({ topics: "unread" }), { name: "AlreadyExistsError", message: /topics/ });
    assert.deepEqual(await client.describeQueueGroup("subscription"), before);
    await assert.rejects(client.describeTopic("subscription"), { name: "NotFoundError" });
  });

  test("creating it again changes nothing and logs each difference", async () => {
    const values: { [K in keyof QueueOptions]: [declared: QueueOptions[K], other: QueueOptions[K]] } = {
      partitions: [2, 3],
      retentionMs: [86_400_000, null],
      leaseMs: [60_000, 61_000],
      maxDeliveries: [3, 9],
      maxInFlight: [100, 200],
      order: ["none", "key"],
      backoffMs: [0, 2000],
      backoffMaxMs: [20_000, 30_000],
      backoffMultiplier: [1.5, 1.75],
      backoffJitter: [0, 0.5],
      deadLetterTopic: [null, "dead"],
      deadLetterCopyValue: [true, false],
      filter: ["headers.a=='a b'", "headers.a=='ab'"],
      maxRate: [{ records: 100, periodMs: 60_000 }, null],
      canaryPercent: [12.5, null],
      priorityBy: ["header:priority", null],
      fairBy: ["key", "header:tenant"],
      maxInFlightPerTenant: [2, 3],
      settings: [{ max_releases: "50" }, { max_releases: "5" }],
    };
    const entries = Object.entries(values) as [string, [unknown, unknown]][];
    const declared = Object.fromEntries(entries.map(([name, [value]]) => [name, value]));
    const queue = client.queue("declared");
    const read = () => Promise.all([client.describeTopic("declared"), client.describeQueueGroup("declared")]);
    await queue.create(declared);
    const created = await read();
    warnings.length = 0;
    await queue.create(declared);
    assert.deepEqual(warnings.splice(0), []);
    for (const [name, [, other]] of entries) {
      const error = await queue.create({ ...declared, [name]: other }).then(() => "", String);
      assert.equal(error.startsWith("AlreadyExistsError"), ["retentionMs", "order", "filter"].includes(name), name);
      const text = error + warnings.splice(0).join();
      assert(text.includes(`declared already exists and was not changed: ${name}`), name);
      assert.equal(text.split(" instead of ").length, 2);
    }
    assert.deepEqual(await read(), created);
  });

  test("both names of the expiry apply", async () => {
    const queue = client.queue("expiring");
    await queue.create({ partitions: 1 });
    await queue.send("job", { expireAfterMs: 1 });
    await client.producer().send("expiring", "record", { ttlMs: 1 });
    await queue.work(() => undefined, { untilEmpty: true });
    const causes = (await client.listDeadLetters("expiring")).map(({ cause }) => cause);
    assert.deepEqual(causes, ["EXPIRED", "EXPIRED"]);
  });
});
