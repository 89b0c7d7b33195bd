// Receivers and dead letters against responses that real nodes rarely send.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Groups, GroupType } from "../src/generated/flotilla/v1/groups_pb.js";
import { Queue, SettleRequest_Outcome as Outcome } from "../src/generated/flotilla/v1/queue_pb.js";
import { failure, setUp } from "./fake.js";

const { pull, settle, replayDeadLetters } = Queue.method;
const OPTIONS = { group: "g", leaseMs: 3_600_000 };
const deliveries = ["a", "b", "c"].map((id) => ({ topic: "t", deliveryId: Buffer.from(id) }));

test("settlements share a request, and their retries report what is known", async (t) => {
  const { node, client } = await setUp(t);
  node.on(pull, (call) => call.reply({ deliveries }));
  const jobs = await client.receiver("t", OPTIONS).receive();
  const results = Promise.all(jobs.map((job) => job.ack().catch((error: unknown) => (error as Error).name)));
  (await node.next(settle)).fail();
  const errors = [
    failure("INVALID_RECORD_STATE", "FAIL", { applied: "true" }),
    failure("NOT_LEADER", "RETRY"),
    failure("LEASE_EXPIRED"),
  ];
  (await node.next(settle)).reply({ results: errors.map((error) => ({ error })) });
  const retry = await node.next(settle);
  assert.deepEqual(
    retry.request.settlements.map(({ deliveryId }) => Buffer.from(deliveryId).toString()),
    ["b"],
  );
  retry.reply({ results: [{}] });
  assert.deepEqual(await results, [undefined, undefined, "FencedError"]);
  assert.deepEqual(
    jobs.map(({ signal }) => signal.aborted),
    [false, false, true],
  );
});

test("jobs that arrive after an interrupted receive are released without an attempt", async (t) => {
  const { node, client } = await setUp(t);
  const stopping = new AbortController();
  const receiving = client.receiver("t", OPTIONS).receive({ signal: stopping.signal });
  const call = await node.next(pull);
  stopping.abort();
  await assert.rejects(receiving, { name: "AbortError" });
  const closing = client.close();
  call.reply({ deliveries });
  const released = await node.next(settle);
  assert(released.request.settlements.every(({ outcome, unprocessed }) => outcome === Outcome.RELEASE && unprocessed));
  released.reply({ results: [{}, {}, {}] });
  await closing;
});

test("a receive ends after its timeout, and on close", async (t) => {
  const { node, client } = await setUp(t);
  node.on(pull, (call) => call.reply({}));
  const receiver = client.receiver("t", OPTIONS);
  assert.deepEqual(await receiver.receive({ timeoutMs: 0 }), []);
  assert.deepEqual(await Promise.all([receiver.receive(), receiver.close()]), [[], undefined]);
  await assert.rejects(receiver.receive(), { name: "ClosedError" });
  await assert.rejects(client.receiver("t", { ...OPTIONS, canary: true }).receive(), { name: "UnsupportedError" });
});

test("an extension is retried, and only a lost lease aborts the signal", async (t) => {
  const { node, client } = await setUp(t);
  node.on(pull, (call) => call.reply({ deliveries }));
  const [job] = await client.receiver("t", OPTIONS).receive();
  assert(job);
  const errors = [failure("NOT_LEADER", "REFRESH_METADATA"), undefined, failure("LEASE_EXPIRED")];
  node.on(settle, (call) => call.reply({ results: [{ error: errors.shift() }] }));
  await job.extend();
  assert(!job.leaseLost);
  await assert.rejects(job.extend(), { name: "FencedError" });
  assert(job.signal.aborted);
});

test("a lease still expires after a failed settlement or extension", async (t) => {
  const { node, client } = await setUp(t);
  node.on(pull, (call) => call.reply({ deliveries }));
  node.on(settle, (call) => call.refuse("PERMISSION_DENIED"));
  const [shortened] = await client.receiver("t", OPTIONS).receive();
  const [unsettled] = await client.receiver("t", { ...OPTIONS, leaseMs: 1000 }).receive();
  assert(shortened && unsettled);
  const aborts = [shortened, unsettled].map(({ signal }) => once(signal, "abort"));
  await Promise.all([assert.rejects(unsettled.ack()), assert.rejects(shortened.extend({ leaseMs: 1000 })), ...aborts]);
  assert(shortened.leaseLost && unsettled.leaseLost);
});

test("a canary without a share warns", async (t) => {
  const { node, client, warnings } = await setUp(t);
  node.on(pull, (call) => call.reply({ canary: true }));
  await client.receiver("t", { ...OPTIONS, canary: true }).receive({ timeoutMs: 0 });
  (await node.next(Groups.method.getGroup)).reply({ groupType: GroupType.QUEUE });
  while (!warnings.join().includes("group g has no canary share")) await setTimeout(5);
});

test("an unfinished replay is neither repeated nor reported as complete", async (t) => {
  const { node, client } = await setUp(t);
  const replaying = client.replayDeadLetters("t", { group: "g" });
  (await node.next(replayDeadLetters)).reply({ matched: 2n, done: 1n });
  await assert.rejects(replaying, { outcomeUnknown: true, message: /before the replay had finished/ });
});
