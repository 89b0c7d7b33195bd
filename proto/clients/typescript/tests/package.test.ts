// The package in an application's tools: bundlers, worker threads and tests.

import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { build } from "esbuild";
import { createJob, startServer } from "../src/testing.js";
import { runNode, skip, useNode } from "./node.js";

const REQUIRE = 'import { createRequire } from "node:module"; const require = createRequire(import.meta.url);';

describe("the addon", { skip }, () => {
  const setUp = useNode();

  test("a bundle runs with the addon beside it, and explains its absence", async (t) => {
    for (const format of ["cjs", "esm"] as const) {
      const { server, topic } = await setUp(t, ["job"]);
      const directory = mkdtempSync(join(tmpdir(), "flotilla-"));
      t.after(() => rmSync(directory, { recursive: true }));
      const contents = `
        import { connect } from "flotilla-client";
        connect().then((client) => client.work("${topic}", { handler: async (job) => {
          await client.listTopics();
          await client.close();
          console.log(String(job.value));
        }}));`;
      const outfile = join(directory, format === "esm" ? "app.mjs" : "app.cjs");
      const { warnings } = await build({
        stdin: { contents, resolveDir: __dirname },
        bundle: true,
        platform: "node",
        minify: format === "esm",
        banner: { js: format === "esm" ? REQUIRE : "" },
        format,
        outfile,
      });
      const { stderr } = await runNode([outfile], server, tmpdir());
      assert.match(stderr, /Error: .*cannot find its addon flotilla\.\S+\.node\. For a bundle, copy node_modules/);
      cpSync(join(__dirname, "../../addons"), directory, { recursive: true });
      assert.deepEqual(
        [warnings, await runNode([outfile], server, tmpdir())],
        [[], { code: 0, stdout: "job\n", stderr: "" }],
      );
    }
  });

  test("worker threads have their own clients, and can end or be terminated", async (t) => {
    const { server, client, topic } = await setUp(t);
    const start = (code: string) => {
      const source = `
        const { parentPort } = require("node:worker_threads");
        require(${JSON.stringify(join(__dirname, "../src/index.js"))}).connect().then(async (client) => { ${code} });`;
      return new Worker(source, { eval: true, env: { FLOTILLA_ENDPOINTS: server.endpoint } });
    };
    const send = `client.producer().send("${topic}", "v");`;
    const codes = [send, `${send} await client.close();`].map((code) => once(start(code), "exit"));
    assert.deepEqual(await Promise.all(codes), [[0], [0]]);
    const busy = start(`
      (await client.reader("${topic}", { start: "latest" })).poll();
      await client.work("${topic}", { handler: () => new Promise(() => parentPort.postMessage("running")) });`);
    await once(busy, "message");
    await busy.terminate();
    assert.equal((await client.producer().send(topic, "v")).offset, 2n);
  });
});

test("a created job has the given fields", () => {
  const losing = new AbortController();
  const job = createJob("v", { key: "k", routingKey: "eu.de", attempt: 3, signal: losing.signal });
  assert.deepEqual([String(job.key), job.routingKey, job.attempt, job.leaseLost], ["k", "eu.de", 3, false]);
  assert.match(JSON.stringify(createJob("v", { offset: 7n })), /"offset":"7".*"data":\[118\].*"attempt":1/);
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
