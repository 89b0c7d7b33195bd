// Queues that read topics of other names, waiting for jobs, typed jobs and schemas, on a node with definitions.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type Client, type Job, Reject, Retry } from "../src/index.js";
import { createJob, startServer, type TestServer } from "../src/testing.js";
import { numbers, program, runApplication, runNode, skip } from "./node.js";

const definitions = join(__dirname, "../../../definitions.yaml");
const untilEmpty = true;

function reject(job: Job): never {
  throw new Reject(`no ${String(job.data)}`);
}

test("the data of a created job is its JSON until it is assigned", () => {
  const job = createJob("[5]");
  const before: unknown = job.data;
  job.data = undefined;
  assert.deepEqual([before, job.data], [[5], undefined]);
});

describe("a node with definitions", { concurrency: 3, skip }, () => {
  let server: TestServer;
  let client: Client;
  before(async () => {
    server = await startServer({ program, definitions });
    client = await server.connect({ logger: { warn: () => undefined } });
  });
  after(() => server.stop());

  test("the name of a subscription is enough", async () => {
    await client.createTopic("events", { partitions: 1 });
    const queue = client.queue("bill");
    await queue.create({ topics: ["events"], filter: 'route("paid")' });
    await assert.rejects(queue.send("skipped", { routingKey: "sent" }), {
      name: "InvalidArgumentError",
      message: /filter/,
    });
    const address = await queue.send("card", { routingKey: "paid" });
    assert.deepEqual([address, await queue.depth()], ["events/0@0", 1]);
    assert.equal((await client.rescheduleJobs("bill", { positions: [address], delayMs: 0 })).rescheduled, 1);
    await queue.work(reject, { untilEmpty });
    const found = [];
    for await (const { state } of client.listJobs("bill")) found.push(state);
    for (const letter of await client.listDeadLetters("bill")) found.push(letter.address);
    assert.deepEqual(found, ["dead", address]);
    assert.deepEqual([(await queue.job(address)).lastError, await queue.retry(address)], ["no card", "dead"]);
    await client.work("bill", { handler: () => undefined, untilEmpty });
    assert.equal((await queue.job({ partition: 0, offset: 0n })).state, "finished");
    const closing = `const sent = client.queue("bill").send(1, { routingKey: "paid" }); await client.close();`;
    assert.equal((await runApplication(`${closing} console.log(await sent);`, server)).stdout, "events/0@1\n");
    assert.equal((await client.cancelJobs("bill", { positions: ["events/0@1"] })).cancelled, 1);
    await assert.rejects(client.describeTopic("bill"), { name: "NotFoundError" });
  });

  test("a name covers all topics of a queue", async () => {
    const topics = ["left", "right"];
    for (const topic of topics) await client.createTopic(topic, { partitions: 1 });
    const queue = client.queue("audit");
    await queue.create({ topics });
    await assert.rejects(queue.send("which"), { name: "InvalidArgumentError", message: /left, right/ });
    const receipts = await Promise.all(topics.map((topic) => client.producer().send(topic, `"${topic}"`)));
    await queue.work(reject, { untilEmpty });
    const errors = (await queue.wait(receipts)).map(({ lastError }) => lastError);
    assert.deepEqual(errors, ["no left", "no right"]);
    assert.equal((await client.replayDeadLetters("audit")).done, 2);
    await using receiver = client.receiver("audit");
    while ((await queue.depth()) > 0) for (const job of await receiver.receive({ timeoutMs: 100 })) await job.ack();
    for (const receipt of receipts) assert.equal((await queue.job(receipt)).state, "finished");
  });

  test("a new queue has a start", async () => {
    await client.createTopic("history", { partitions: 1 });
    await client.producer().send("history", "old");
    const starts = ["end", "oldest", new Date(Date.now() - 3_600_000)] as const;
    for (const [index, start] of starts.entries()) {
      const [queue, count] = [client.queue(`start-${index}`), start === "end" ? 0 : 1];
      const { existingRecords } = await queue.create({ topics: "history", start });
      assert.deepEqual([existingRecords, await queue.depth()], [count, count]);
    }
  });

  test("waiting returns the final states or the current ones, and can be aborted", async () => {
    const queue = client.queue<string>("awaited");
    await queue.create({ partitions: 1 });
    const [good, bad] = await Promise.all([queue.send("good"), queue.send("bad")]);
    assert.deepEqual(await queue.wait([]), []);
    const pending = await queue.wait(good, { timeoutMs: 50 });
    assert.deepEqual([pending.address, pending.state, pending.isFinal], [good, "waiting", false]);
    await assert.rejects(queue.wait(good, { signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });
    const waiting = queue.wait([bad, good]);
    await queue.work((job) => job.data === "good" || reject(job), { untilEmpty });
    const ended = (await waiting).map(({ state, lastError, isFinal }) => [state, lastError, isFinal]);
    assert.deepEqual(ended, [
      ["dead", "no bad", true],
      ["finished", null, true],
    ]);
  });

  test("a handler receives the decoded job", async () => {
    function parseTime(value: unknown): Date {
      if (value === null) throw new Reject("no time");
      if (typeof value !== "number") throw new TypeError("expected a number");
      return new Date(value);
    }
    const queue = client.queue("typed", { encode: (time: Date) => time.getTime(), decode: parseTime });
    const plain = client.queue("typed");
    await queue.create({ partitions: 1, maxDeliveries: 1 });
    const addresses = await Promise.all([queue.send(new Date(0)), plain.send("noon"), plain.send(null)]);
    await queue.work((job) => new Reject(job.data.toISOString()), { untilEmpty });
    const jobs = await queue.wait(addresses);
    const failure = "InvalidArgumentError: decode failed, caused by TypeError: expected a number";
    assert.deepEqual(
      jobs.map(({ lastError }) => lastError),
      ["1970-01-01T00:00:00.000Z", failure, "no time"],
    );
    assert.match(jobs[1]?.stack ?? "", /parseTime/);
    assert.throws(() => client.queue("typed", { decode: async () => Promise.resolve() }), /decode is .* not async/);
  });

  test("JSON jobs work with schemas", async () => {
    for (const name of ["json", "avro", "protobuf"]) {
      await using own = await server.connect();
      const queue = own.queue(name);
      const [invalid, valid] = await Promise.allSettled([queue.send({ cents: "many" }), queue.send({ cents: 5 })]);
      assert.match(String(invalid.status === "rejected" && invalid.reason), /InvalidArgumentError.*cents/);
      assert.equal(valid.status, "fulfilled");
      await queue.work((job) => new Reject(JSON.stringify(job.json())), { untilEmpty });
      const [letter] = await client.listDeadLetters(name);
      assert(letter);
      await queue.send({ cents: 6 });
      const records = await (await own.reader(letter.topic)).poll({ maxRecords: 1 });
      for await (const record of await own.reader(letter.topic, { untilEnd: true })) records.push(record);
      await own.close();
      assert.notEqual(letter.value?.toString()[0], "{");
      const values = [letter, ...records].map((record): unknown => record.json());
      assert.deepEqual([letter.reason, values], ['{"cents":5}', [5, 5, 5, 6].map((cents) => ({ cents }))]);
    }
  });

  test("a worker can skip delays, backoffs and the circuit breaker", async () => {
    const queue = client.queue("hurried");
    await queue.create({ partitions: 1, backoffMs: 3_600_000, backoffMaxMs: 3_600_000 });
    await Promise.all(numbers(8).map((job) => queue.send(job, { delayMs: 3_600_000 })));
    await queue.work(() => new Retry(), { untilEmpty, skipDelays: true });
    const attempts = (await client.listDeadLetters("hurried")).map((letter) => letter.attempts);
    assert.deepEqual(attempts, Array(8).fill(5));
  });

  test("the server has Kafka and web ports", async () => {
    const subjects = (await (await fetch(`${server.webUrl}/subjects`)).json()) as string[];
    assert.deepEqual(subjects.sort(), ["avro", "json", "protobuf"]);
    const [host, port] = server.kafkaEndpoint.split(":");
    assert(host === "127.0.0.1" && server.kafkaEndpoint !== server.endpoint);
    const socket = createConnection(Number(port), host);
    await once(socket, "connect");
    socket.destroy();
  });

  test("definitions that cannot be applied are explained", async (t) => {
    await assert.rejects(startServer({ program, definitions: "missing.yaml" }), /apply .* failed:\n.*missing\.yaml/);
    const directory = mkdtempSync(join(tmpdir(), "flotilla-"));
    t.after(() => rmSync(directory, { recursive: true }));
    symlinkSync(program, join(directory, "flotilla-server"));
    const options = JSON.stringify({ program: join(directory, "flotilla-server"), definitions });
    const script = `process.env.PATH = ${JSON.stringify(directory)}; require("flotilla-client/testing").startServer(${options})`;
    assert.match((await runNode(["--eval", script], server)).stderr, /definitions requires the program flotilla/);
  });
});
