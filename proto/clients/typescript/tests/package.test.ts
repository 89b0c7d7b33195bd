// The package in an application's tools: JSON, bundlers and tests.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { build } from "esbuild";
import { Log } from "../src/codec/batch.js";
import { Queue } from "../src/generated/flotilla/v1/queue_pb.js";
import { Compression, type RecordBatch } from "../src/generated/flotilla/v1/records_pb.js";
import { createJob, startServer } from "../src/testing.js";
import { setUp } from "./fake.js";

/** A thread that does not start causes a warning on stderr. */
const APPLICATION = `
  import { connect } from "flotilla-client";
  connect().then(async (client) => {
    await client.producer({ compression: "zstd" }).send("t", "z".repeat(500));
    const [record] = await (await client.reader("t")).poll();
    await client.work("t", { group: "g", handler: () => client.close() });
    console.log(record.value.length);
  });`;
const REQUIRE = 'import { createRequire } from "node:module"; const require = createRequire(import.meta.url);';

test("results with offsets can be serialized, and still equal plain values", async (t) => {
  const { node, client } = await setUp(t);
  const offset = 2n ** 62n + 1n;
  node.on(Log.method.produce, (call) => call.reply({ baseOffset: offset }));
  const receipt = await client.producer().send("t", "v");
  assert.deepEqual(receipt, { topic: "t", partition: 0, offset, duplicate: false });
  assert.deepEqual(JSON.parse(JSON.stringify(receipt)), { ...receipt, offset: "4611686018427387905" });
  const positions = (await client.reader("t", { start: 3n })).positions();
  assert.equal(JSON.stringify([await client.listOffsets("t"), positions]), '[{"0":"0"},{"0":"3"}]');
  assert.match(JSON.stringify(createJob("v", { offset: 7n })), /"offset":"7".*"data":\[118\].*"attempt":1/);
});

test("a bundle has Zstandard and the lease thread", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "flotilla-"));
  t.after(() => rmSync(directory, { recursive: true }));
  for (const format of ["cjs", "esm"] as const) {
    const { node } = await setUp(t);
    const batches: RecordBatch[] = [];
    node.on(Log.method.produce, (call) => {
      if (call.request.batch?.compression === Compression.ZSTD) batches.push(call.request.batch);
      call.reply({ baseOffset: 0n });
    });
    node.on(Log.method.fetch, (call) => {
      if (call.request.partitions[0]?.fetchOffset === 0n) call.reply({ partitions: [{ batches, nextOffset: 1n }] });
    });
    node.on(Queue.method.receive, (call) => {
      const { request } = call.request;
      if (request.case === "open") call.reply({ response: { case: "group", value: {} } });
      if (request.case === "credit") call.reply({ response: { case: "deliveries", value: { deliveries: [{}] } } });
      if (request.case !== "settle") return;
      call.reply({ response: { case: "settled", value: { results: request.value.settlements.map(() => ({})) } } });
    });
    const outfile = join(directory, format === "esm" ? "app.mjs" : "app.cjs");
    const { warnings } = await build({
      stdin: { contents: APPLICATION, resolveDir: __dirname },
      bundle: true,
      platform: "node",
      minify: format === "esm",
      banner: { js: format === "esm" ? REQUIRE : "" },
      format,
      outfile,
    });
    const options = { cwd: directory, env: { FLOTILLA_ENDPOINTS: node.endpoint } };
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [outfile], options);
    assert.deepEqual([warnings, stdout, stderr], [[], "500\n", ""]);
  }
});

test("a created job has the given fields", () => {
  const losing = new AbortController();
  const job = createJob("v", { key: "k", routingKey: "eu.de", attempt: 3, signal: losing.signal });
  assert.deepEqual([String(job.key), job.routingKey, job.attempt, job.leaseLost], ["k", "eu.de", 3, false]);
  losing.abort();
  assert(job.signal.aborted && job.leaseLost && !job.cancelSignal.aborted);
  const cancelled = createJob("v", { cancelSignal: AbortSignal.abort() });
  assert(cancelled.cancelSignal.aborted && !cancelled.signal.aborted && !cancelled.leaseLost);
});

test("the fixture explains a missing or wrong program", async () => {
  await assert.rejects(startServer({ program: join(__dirname, "missing") }), /missing.*ENOENT.*set FLOTILLA_SERVER/);
  await assert.rejects(startServer({ program: process.execPath }), /exited with code 9 before it was ready.*--dev/s);
  assert.equal(
    process.listeners("exit").some(({ name }) => name === "discardAll"),
    false,
  );
});
