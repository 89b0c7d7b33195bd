// Receivers and dead letters against responses that real nodes rarely send.

import assert from "node:assert/strict";
import { test } from "node:test";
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

test("an unfinished replay is neither repeated nor reported as complete", async (t) => {
  const { node, client } = await setUp(t);
  const replaying = client.replayDeadLetters("t", { group: "g" });
  (await node.next(replayDeadLetters)).reply({ matched: 2n, done: 1n });
  await assert.rejects(replaying, { outcomeUnknown: true, message: /before the replay had finished/ });
});
