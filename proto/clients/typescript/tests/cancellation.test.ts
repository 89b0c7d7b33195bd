// What handlers observe when their jobs are cancelled, or their leases are lost.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Queue } from "../src/generated/flotilla/v1/queue_pb.js";
import type { FlotillaError, Job, WorkerOptions } from "../src/index.js";
import { setUp } from "./fake.js";
import { type FakeJob, FakeLeader } from "./leader.js";

const aborted = async (signal: AbortSignal) => signal.aborted || once(signal, "abort");

/** `work` runs a worker until the job `last` is settled. */
async function setUpQueue(t: TestContext, jobs: FakeJob[]) {
  const { node, client, warnings } = await setUp(t);
  const leader = new FakeLeader(node);
  leader.add(jobs);
  const results: (FlotillaError | null)[] = [];
  const stopping = new AbortController();
  const onSettled = (job: Job, error: FlotillaError | null) => {
    results.push(error);
    if (String(job.value) === "last") stopping.abort();
  };
  const work = (options: Omit<WorkerOptions, "group">) =>
    client.work("t", { group: "g", signal: stopping.signal, onSettled, ...options });
  return { leader, work, results, warnings };
}

test("a cancelled handler keeps its lease, and can acknowledge the job", async (t) => {
  for (const way of ["notice", "extension"]) {
    const { leader, work, results } = await setUpQueue(t, [{ id: "last" }]);
    const seen: unknown[] = [];
    const handler = async (job: Job) => {
      seen.push(job.cancelSignal.aborted);
      if (way === "notice") leader.notify("cancelled", "last");
      else leader.cancelled.add("last");
      await aborted(job.cancelSignal);
      leader.events.length = 0;
      await leader.until("EXTEND last");
      seen.push((job.cancelSignal.reason as Error).name, job.signal.aborted, job.leaseLost);
    };
    await work({ handler, leaseMs: 6000 });
    assert.deepEqual([seen, results], [[false, "AbortError", false, false], [null]]);
    assert(leader.events.includes("ACK last"));
  }
});

test("a job does not start if its confirmation reports a cancellation", async (t) => {
  const { leader, work } = await setUpQueue(t, [{ id: "a", confirmStart: true }, { id: "last" }]);
  leader.cancelled.add("a");
  const started: string[] = [];
  await work({ handler: (job) => started.push(String(job.value)) });
  assert.deepEqual(started, ["last"]);
  assert(leader.events.includes("UNPROCESSED a"));
});

test("the failures of cancelled jobs do not open the breaker, and stopping for the signal is not logged", async (t) => {
  const { leader, work, warnings } = await setUpQueue(t, [{ id: "stops" }, { id: "fails" }, { id: "last" }]);
  const handler = async ({ value, cancelSignal: signal }: Job) => {
    if (String(value) === "last") return;
    leader.notify("cancelled", String(value));
    if (String(value) === "stops") await setTimeout(3_600_000, undefined, { signal });
    await aborted(signal);
    throw new Error("bug");
  };
  await work({ handler, breaker: { failures: 1 } });
  assert(leader.events.includes("RETRY stops") && leader.events.includes("RETRY fails"));
  assert.equal(warnings.length, 1);
  assert.match(warnings.join(), /the handler failed.*Error: bug/);
});

test("a handler that returns after its lease was lost acknowledges the job", async (t) => {
  const { leader, work, results } = await setUpQueue(t, [{ id: "last" }]);
  const seen: boolean[] = [];
  const handler = async (job: Job) => {
    leader.notify("leaseLost", "last");
    await aborted(job.signal);
    seen.push(job.leaseLost, job.cancelSignal.aborted);
  };
  await work({ handler });
  assert.deepEqual([seen, results], [[true, false], [null]]);
  assert(leader.events.includes("ACK last"));
});

test("a receiver notices a cancellation in an extension, and acknowledges an expired job", async (t) => {
  const { node, client } = await setUp(t);
  node.on(Queue.method.pull, (call) => call.reply({ deliveries: [{ topic: "t" }] }));
  const results = [{}, { cancelRequested: true }, {}];
  node.on(Queue.method.settle, (call) => call.reply({ results: results.splice(0, 1) }));
  const [job] = await client.receiver("t", { group: "g", leaseMs: 3_600_000 }).receive();
  assert(job);
  await job.extend();
  assert.equal(job.cancelSignal.aborted, false);
  await job.extend({ leaseMs: 1000 });
  assert.equal(job.cancelSignal.aborted, true);
  await aborted(job.signal);
  await job.ack();
  assert.deepEqual(results, []);
});
