// The protections of a worker: the circuit breaker and the handler timeout.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { status } from "@grpc/grpc-js";
import {
  Queue,
  ReceiveRequest_Probe as Probe,
  SettleRequest_Outcome as Outcome,
} from "../src/generated/flotilla/v1/queue_pb.js";
import type { Job } from "../src/index.js";
import { Breaker } from "../src/queue/breaker.js";
import { Condition } from "../src/waiting.js";
import { failure, setUp } from "./fake.js";

const GROUP = { customPolicy: { leaseDuration: { seconds: 3600n } } };

/** A leader with an endless queue. The offset of each job is the probe of its stream. */
async function endlessQueue(t: TestContext, fields: (index: number) => object = () => ({})) {
  const context = await setUp(t);
  const reasons: string[] = [];
  let probe = Probe.UNSPECIFIED;
  let count = 0;
  context.node.on(Queue.method.receive, (call) => {
    const { request } = call.request;
    if (request.case === "open") {
      probe = request.value.probe;
      call.reply({ response: { case: "group", value: GROUP } });
    } else if (request.case === "credit") {
      const deliveries = Array.from({ length: Number(request.value.records) }, (_, index) => ({
        topic: "t",
        offset: BigInt(probe),
        deliveryId: Buffer.from(String(++count)),
        deliveryCount: 1,
        ...fields(index),
      }));
      call.reply({ response: { case: "deliveries", value: { deliveries } } });
    } else if (request.case === "settle") {
      const { settlements } = request.value;
      for (const { outcome, reason } of settlements) if (outcome === Outcome.RETRY) reasons.push(reason);
      call.reply({ response: { case: "settled", value: { results: settlements.map(() => ({})) } } });
    }
  });
  return { ...context, reasons };
}

test("only consecutive failures open the breaker, and failed probes double the pause", () => {
  const breaker = new Breaker({ failures: 2, pauseMs: 1, pauseMaxMs: 3 });
  const state = () => [breaker.limit, breaker.pauseEnd];
  breaker.recordFailure(0, true);
  breaker.recordSuccess();
  breaker.recordFailure(0, true);
  assert.deepEqual(state(), [undefined, undefined]);
  breaker.recordFailure(0, true);
  breaker.recordSuccess();
  assert.deepEqual(state(), [0, 1]);
  for (const pause of [2, 3, 3]) {
    breaker.endPause();
    assert.deepEqual(state(), [1, undefined]);
    breaker.recordFailure(0, true);
    assert.deepEqual(state(), [0, pause]);
  }
  const disabled = new Breaker(false);
  for (let count = 0; count < 100; count++) disabled.recordFailure(0, true);
  assert.equal(disabled.state, "closed");
});

test("jobs that have failed before do not delay the probe of a fresh one", () => {
  const breaker = new Breaker({ failures: 1 });
  breaker.recordFailure(0, true);
  breaker.endPause();
  for (const pause of [2000, 4000]) {
    assert.deepEqual([breaker.probe, breaker.pauseEnd], [Probe.FRESH_FIRST, undefined]);
    breaker.recordFailure(0, false);
    assert.equal(breaker.pauseEnd, 1000);
    breaker.endPause();
    assert.deepEqual([breaker.probe, breaker.pauseEnd], [Probe.FRESH_ONLY, pause]);
    breaker.endPause();
  }
});

test("an open breaker releases prefetched jobs, and probes until a job succeeds", async (t) => {
  const { client, warnings } = await endlessQueue(t);
  const stopping = new AbortController();
  const probes: number[] = [];
  const handler = (job: Job) => {
    if (probes.push(Number(job.offset)) <= 4) throw new Error("outage");
    if (probes.length > 5 && job.offset === 0n) stopping.abort();
  };
  await client.work("t", { group: "g", handler, breaker: { failures: 3, pauseMs: 20 }, signal: stopping.signal });
  const { UNSPECIFIED: NONE, FRESH_FIRST } = Probe;
  assert.deepEqual(probes.slice(0, 5), [NONE, NONE, NONE, FRESH_FIRST, FRESH_FIRST]);
  assert.match(warnings.join(), /for 20 ms after 3 consecutive failures \(last: Error: outage\).*for 40 ms.*resuming/s);
});

test("the breaker counts each tenant once in a series of failures", () => {
  const cases = [
    [[0n, 0n, 0n], "closed"],
    [[0n, 0n, 1n], "open"],
    [[0n, "ok", 0n, 1n], "open"],
    [[0n, 1n, "probe", 0n], "open"],
  ] as const;
  for (const [results, state] of cases) {
    const breaker = new Breaker({ failures: 2 });
    for (const result of results) {
      if (result === "ok") breaker.recordSuccess();
      else if (result === "probe") breaker.endPause();
      else breaker.recordFailure(0, true, result);
    }
    assert.equal(breaker.state, state, results.join());
  }
});

test("only a tenant's own consecutive failures release its prefetched jobs", () => {
  const breaker = new Breaker({ failures: 2 });
  const steps = [
    [0n, true, false],
    [1n, false, false],
    [0n, true, true],
    [0n, false, false],
    [0n, true, false],
  ] as const;
  for (const [tenant, hasFailed, releases] of steps) {
    assert.equal(breaker.recordTenantResult(tenant, hasFailed), releases);
  }
});

test("jobs start by priority, and one failing tenant does not pause the worker", async (t) => {
  const fields = (index: number) => ({ offset: BigInt(index), priority: [0, 4, 9, 4, 9][index], tenant: 0n });
  const { client, warnings } = await endlessQueue(t, fields);
  const stopping = new AbortController();
  const started: bigint[] = [];
  const handler = (job: Job) => {
    if (started.push(job.offset) === 20) stopping.abort();
    throw new Error("outage");
  };
  await client.work("t", { group: "g", handler, concurrency: 5, breaker: { failures: 2 }, signal: stopping.signal });
  // On a busy machine, the later jobs can be released before they start.
  assert.equal(started[0], 2n);
  assert.doesNotMatch(warnings.join(), /pausing/);
});

test("a hung handler times out, and the next job starts", async (t) => {
  const { client, reasons } = await endlessQueue(t);
  const jobs: Job[] = [];
  // Closing in a handler waits for the other handlers, but not for one that has timed out.
  const handler = (job: Job) => (jobs.push(job) === 1 ? new Condition().wait() : client.close());
  await client.work("t", { group: "g", handler, handlerTimeoutMs: 200 });
  assert.deepEqual([reasons[0], jobs[0]?.leaseLost], ["timed out after 200ms", true]);
  assert.equal((jobs[0]?.signal.reason as Error).name, "TimeoutError");
});

test("a handler that blocks the event loop times out on the lease thread", async (t) => {
  const { client, reasons } = await endlessQueue(t);
  const stopping = new AbortController();
  const handler = (job: Job) => {
    stopping.abort();
    while (!job.leaseLost) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  };
  await client.work("t", { group: "g", handler, handlerTimeoutMs: 1, signal: stopping.signal });
  assert.deepEqual(reasons, ["timed out after 1ms"]);
});

test("a queue is not empty while a partition is unavailable or has a delayed job", async (t) => {
  const { node, client } = await setUp(t);
  node.on(Queue.method.receive, (call) => call.reply({ response: { case: "group", value: GROUP } }));
  const responses = [{ error: failure("LEADER_NOT_AVAILABLE", "RETRY") }, { delayed: 1n }, { inTransaction: 1n }, {}];
  node.on(Queue.method.stats, (call) => call.reply({ partitions: [{}, responses.shift() ?? {}] }));
  const options = { group: "g", handler: () => undefined, untilEmpty: true };
  await client.work("t", options);
  assert.deepEqual(responses, []);
  node.on(Queue.method.stats, (call) => call.fail(status.PERMISSION_DENIED));
  await assert.rejects(client.work("t", options), { name: "PermissionDeniedError" });
});
