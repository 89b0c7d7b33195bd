// The public API on real nodes. The package is imported by name, so that these tests also apply to an installed copy.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import * as flotilla from "flotilla-client";
import { Cluster } from "./cluster.js";

const skip = !process.env.FLOTILLA_BIN && "FLOTILLA_BIN is not set";

// More concurrent tests would overload the unoptimized nodes, so that requests time out.
describe("three nodes with TLS and tokens", { concurrency: 3, skip }, () => {
  const cluster = new Cluster();
  let client: flotilla.Client;
  before(async () => {
    await cluster.start();
    client = await flotilla.connect(cluster.endpoints, { cafile: cluster.cafile, token: cluster.token });
  });
  after(async () => {
    try {
      await client.close();
    } finally {
      await cluster.stop();
    }
  });

  async function read(source: flotilla.Reader | flotilla.Consumer, count: number) {
    const records = [];
    while (records.length < count) records.push(...(await source.poll()));
    return records;
  }

  async function work(topic: string, count: number, options: Partial<flotilla.WorkerOptions> = {}) {
    const jobs: flotilla.Job[] = [];
    const stopping = new AbortController();
    const onSettled = (job: flotilla.Job, error: unknown) => {
      assert.ifError(error);
      if (jobs.push(job) === count) stopping.abort();
    };
    await client.work(topic, {
      group: topic,
      handler: () => undefined,
      handleSignals: false,
      signal: stopping.signal,
      onSettled,
      ...options,
    });
    return jobs;
  }

  /** Starts an ES module that has a `client`. It must exit by itself, without errors or warnings. */
  function application(t: TestContext, code: string) {
    const source = `import { connect } from "flotilla-client"; import fs from "node:fs"; const client = await connect(); ${code}`;
    const child = spawn(process.execPath, ["--input-type=module", "--eval", source], {
      cwd: __dirname,
      env: cluster.env,
    });
    t.after(() => child.kill("SIGKILL"));
    const result = Promise.all([text(child.stderr), once(child, "exit")]);
    return { child, exited: async () => assert.deepEqual(await result, ["", [0, null]]) };
  }

  test("credentials are verified in both directions", async () => {
    const { endpoints, cafile, token, directory } = cluster;
    await assert.rejects(flotilla.connect(endpoints, { cafile }), flotilla.AuthenticationError);
    await assert.rejects(flotilla.connect(`https://${endpoints}`, { token }), {
      action: "FAIL",
      message: /certificate/,
    });
    await using billing = await flotilla.connect(endpoints, {
      cafile,
      cert: join(directory, "billing.crt"),
      certKey: join(directory, "billing.key"),
    });
    await assert.rejects(billing.createTopic("denied"), { name: "PermissionDeniedError", message: /billing/ });
    await assert.rejects(billing.producer().send("denied", ""), {
      reason: "PERMISSION_DENIED",
      outcomeUnknown: false,
    });
  });

  test("a failed connection has a remedy", async () => {
    const { endpoints, cafile, token } = cluster;
    for (const [portOffset, options, message] of [
      [0, { token }, /requires TLS.*set cafile/],
      [0, { cafile }, /set token/],
      [100, { cafile, token }, /instead of the peer port/],
      [200, { cafile, token }, /not a gRPC port/],
    ] as const) {
      const shifted = endpoints.replace(/(?<=:)\d+/g, (port) => String(Number(port) + portOffset));
      await assert.rejects(flotilla.connect(shifted, options), { message, retriable: false });
    }
  });

  test("records carry the producer's schema ID", async () => {
    writeFileSync(join(cluster.directory, "count.avsc"), '"int"');
    await cluster.cli("schema register count count.avsc");
    await cluster.cli("topic create counts --schema-subject count --schema-check id");
    const send = (schemaId?: number) => client.producer({ schemaId }).send("counts", Uint8Array.of(0x54));
    for (const schemaId of [undefined, 99]) await assert.rejects(send(schemaId), { reason: "UNKNOWN_SCHEMA" });
    assert.throws(() => send(0), /schemaId/);
    await send(1);
    assert.equal((await work("counts", 1))[0]?.schemaId, 1);
  });

  test("a consumer reports a deleted topic", async (t) => {
    const { endpoints, cafile, token } = cluster;
    const warnings: string[] = [];
    const logger = { warn: (message: string) => warnings.push(message) };
    await using own = await flotilla.connect(endpoints, { cafile, token, logger });
    await own.createTopic("deleted");
    await own.consumer("deleted", { group: "deleted", autoCommit: false });
    await client.deleteTopic("deleted");
    while (!warnings.join().includes("topic deleted was deleted")) await setTimeout(20, null, { signal: t.signal });
  });

  test("the warnings of the node are logged", async (t) => {
    const { endpoints, cafile, token } = cluster;
    const warnings: string[] = [];
    const logger = { warn: (message: string) => warnings.push(message) };
    await using own = await flotilla.connect(endpoints, { cafile, token, logger });
    await own.createTopic("warned", { retentionMs: 3000, replicationFactor: 2 });
    // The client skips a check that a slow node does not complete in time.
    while (!/apply only to queue groups.*is one pattern/.test(warnings.join())) {
      t.signal.throwIfAborted();
      const producer = own.producer();
      await producer.send("warned", "x", { delayMs: 1000 });
      await producer.flush();
      await own.reader("warned", { filter: 'route("a,b")' });
    }
    await own.updateTopic("warned", { cleanup: "compact+delete", confirm: true });
    assert.match(warnings.join(), /with replication factor 2.*records older than 3s are deleted/);
  });

  test("a certificate for another address is rejected", async (t) => {
    await cluster.cli("cert node other flotilla.invalid --dir .");
    const [cert, key] = ["other.crt", "other.key"].map((name) => readFileSync(join(cluster.directory, name)));
    const server = createSecureServer({ cert, key }).listen(0, "127.0.0.2");
    t.after(() => server.close());
    await once(server, "listening");
    const { port } = server.address() as { port: number };
    await assert.rejects(flotilla.connect(`127.0.0.2:${port}`, { cafile: cluster.cafile }), /does not match/);
  });

  test("topics are created, updated and deleted", async () => {
    const settings = {
      partitions: 1,
      replicationFactor: 3,
      retentionMs: 60_000,
      retentionBytes: 1 << 30,
      maxBatchBytes: 2048,
      dedupWindowMs: 5000,
      labels: { team: "a" },
    };
    const created = await client.createTopic("admin", settings);
    assert.deepEqual(created, { name: "admin", id: created.id, cleanup: "delete", ...settings });
    await assert.rejects(client.createTopic("admin"), flotilla.AlreadyExistsError);
    await assert.rejects(client.createTopic("wide", { replicationFactor: 5 }), { reason: "NOT_ENOUGH_REPLICAS" });
    assert.deepEqual(await client.createTopic("admin", { existOk: true }), created);
    const changes = { retentionMs: null, retentionBytes: null, dedupWindowMs: null, maxBatchBytes: 4096, labels: {} };
    const { effects, ...updated } = await client.updateTopic("admin", changes);
    assert.deepEqual(updated, { ...created, ...changes });
    assert.equal(effects.map(({ kind }) => kind).join(), "protection");
    assert.equal((await client.updateTopic("admin", { partitions: 2 })).partitions, 2);
    for (const cleanup of ["compact", "compact+delete", "delete"] as const) {
      assert.equal((await client.updateTopic("admin", { cleanup })).cleanup, cleanup);
    }
    await client.deleteTopic("admin");
    await client.deleteTopic("admin", { missingOk: true });
    const uses = [
      client.producer().send("absent", ""),
      client.reader("absent"),
      client.consumer("absent", { group: "g" }),
      work("absent", 1),
    ];
    await Promise.all(uses.map((use) => assert.rejects(use, flotilla.NotFoundError)));
  });

  test("a batch above 4 MiB is written and read with each codec", async () => {
    await client.createTopic("large", { partitions: 1, maxBatchBytes: 8 << 20 });
    const values = [...Array.from({ length: 5 }, () => randomBytes(900_000)), Buffer.alloc(1 << 20)];
    await using reader = await client.reader("large");
    for (const compression of ["none", "lz4", "zstd"] as const) {
      await client.producer({ compression }).sendBatch("large", values, { partition: 0 });
      assert((await read(reader, 6)).every(({ value }, index) => value && values[index]?.equals(value)));
    }
    const conflicting = client.producer().sendBatch("large", ["a"], { partition: 0, expectedOffset: 0n });
    await assert.rejects(
      conflicting,
      (error) => error instanceof flotilla.OffsetConflictError && error.metadata.actual_offset === "18",
    );
  });

  test("a record above the buffer size is written and read", async () => {
    await client.createTopic("huge", { partitions: 1, maxBatchBytes: 64 << 20 });
    const value = randomBytes(40 << 20);
    await client.producer({ compression: "none" }).send("huge", value);
    await using reader = await client.reader("huge");
    assert((await read(reader, 1)).every((record) => record.value && value.equals(record.value)));
  });

  test("batches are split for the topic's limit and for repeated message IDs", async () => {
    await client.createTopic("ids", { partitions: 1, dedupWindowMs: 600_000, maxBatchBytes: 1024 });
    const producer = client.producer();
    const ids = ["a", "b", "a", "c", "d", "b", "e", "e", "f"];
    const receipts = await Promise.all(ids.map((messageId) => producer.send("ids", randomBytes(200), { messageId })));
    assert.equal(
      receipts.map(({ offset, duplicate }) => `${offset}${duplicate ? "*" : ""}`).join(),
      "0,1,0*,2,3,1*,4,4*,5",
    );
    await assert.rejects(producer.send("ids", randomBytes(2000)), {
      reason: "BATCH_TOO_LARGE",
      message: /raise maxBatchBytes of topic ids/,
    });
    assert.deepEqual(await client.listOffsets("ids", new Date(Date.now() + 60_000)), new Map([[0, 6n]]));
  });

  test("readers, consumers and workers apply a filter", async (t) => {
    await client.createTopic("orders", { partitions: 1 });
    // Without `close`, the process still runs until its records are stored.
    await application(
      t,
      `const producer = client.producer(); for (const routingKey of ["us.a", "eu.b", "us.c"]) producer.send("orders", "", { routingKey });`,
    ).exited();
    const filter = 'route("eu.#")';
    await using reader = await client.reader("orders", { filter });
    await using consumer = await client.consumer("orders", { group: "audit", filter });
    const handler = () => Promise.reject(new flotilla.Reject("out of stock"));
    const records = [await read(reader, 1), await read(consumer, 1), await work("orders", 1, { filter, handler })];
    assert.deepEqual(
      records.flat().map(({ routingKey }) => routingKey),
      ["eu.b", "eu.b", "eu.b"],
    );
  });

  test("a handler that blocks the event loop keeps its job, and other jobs go to other workers", async (t) => {
    await client.createTopic("blocked", { partitions: 1 });
    await cluster.cli("queue create blocked -g blocked --lease-duration 1h");
    await client.producer().sendBatch("blocked", ["slow", "prefetched"], { partition: 0 });
    const flag = join(cluster.directory, "unblock");
    const { child, exited } = application(
      t,
      `
      const handler = (job) => {
        fs.writeSync(1, "blocking");
        while (!fs.existsSync("${flag}")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
        if (job.leaseLost) console.error("lost");
        client.close();
      };
      await client.work("blocked", { group: "blocked", concurrency: 2, handler });`,
    );
    await once(child.stdout, "data");
    const others = await work("blocked", 1);
    await client.producer().send("blocked", "last");
    others.push(...(await work("blocked", 1)));
    assert.deepEqual(
      others.map(({ value, attempt }) => [value, attempt].join()),
      ["prefetched,1", "last,1"],
    );
    writeFileSync(flag, "");
    await exited();
  });

  test("a cancellation stops a running and a prefetched job while the event loop is blocked", async (t) => {
    const group = "cancelled";
    await client.createTopic(group, { partitions: 1 });
    await client.producer().sendBatch(group, ["running", "prefetched"], { partition: 0 });
    const { child, exited } = application(
      t,
      `
      const handler = (job) => {
        if (job.offset > 0n) console.error("started");
        fs.writeSync(1, "blocking");
        while (!job.cancelSignal.aborted) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
        job.cancelSignal.throwIfAborted();
      };
      await client.work("${group}", { group: "${group}", concurrency: 2, untilEmpty: true, handler });
      await client.close();`,
    );
    await once(child.stdout, "data");
    // The running job is last, because its end unblocks the event loop.
    for (const offset of [1n, 0n]) await client.cancelJobs(group, { group, positions: [{ partition: 0, offset }] });
    await exited();
    const states = [];
    for await (const { state } of client.listJobs(group, { group })) states.push(state);
    assert.deepEqual(states, ["cancelled", "cancelled"]);
  });

  test("a receiver keeps its jobs through a leader change", async () => {
    const group = "transfer";
    await client.createTopic(group, { partitions: 1 });
    await client.producer().sendBatch(group, ["held", "next"], { partition: 0 });
    await using receiver = client.receiver(group, { group, leaseMs: 3_600_000 });
    const [held] = await receiver.receive({ maxJobs: 1 });
    assert(held);
    await cluster.cli(`cluster transfer-leader ${group} 0`);
    assert.equal((await receiver.receive()).map(({ value }) => value).join(), "next");
    const { state, leaseExpires } = await client.getJob(group, held, { group });
    assert(Number(leaseExpires) > Date.now() + 1_800_000);
    await held.extend();
    await held.ack();
    assert.deepEqual([state, held.signal.aborted], ["running", false]);
  });

  test("SIGTERM completes the running job and releases the waiting ones", async (t) => {
    await client.createTopic("stop", { partitions: 1 });
    // A job that is not released stays leased for longer than the test may run.
    await cluster.cli("queue create stop -g stop --lease-duration 1h");
    await client.producer().sendBatch("stop", Array<string>(100).fill(""), { partition: 0 });
    await application(
      t,
      `
      await client.reader("stop");
      await client.consumer("stop", { group: "idle" });
      let count = 0;
      const handler = () => ++count === 10 && new Promise((resolve) => process.once("SIGTERM", resolve).kill(process.pid));
      await client.work("stop", { group: "stop", handler });
      await client.close();`,
    ).exited();
    const jobs = await work("stop", 90);
    assert.deepEqual(
      jobs.map(({ offset, attempt }) => `${offset} ${attempt}`).sort(),
      Array.from({ length: 90 }, (_, index) => `${index + 10} 1`),
    );
  });
});
