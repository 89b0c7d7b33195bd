// The producer against responses that real nodes rarely send.

import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeBatch, Log } from "../src/codec/batch.js";
import { Admin } from "../src/generated/flotilla/v1/admin_pb.js";
import type { ProduceRequest } from "../src/generated/flotilla/v1/log_pb.js";
import { ClosedError, PermissionDeniedError } from "../src/index.js";
import { failure, FakeNode, setUp } from "./fake.js";

const { produce } = Log.method;
const stampOf = ({ batch }: ProduceRequest) => [batch?.producerId, batch?.producerEpoch, batch?.baseSequence];
const valuesOf = ({ batch }: ProduceRequest) =>
  batch && decodeBatch(batch, "").map(({ value }) => Buffer.from(value ?? []).toString());

test("a retry keeps its records and its sequence", async (t) => {
  const { node, client } = await setUp(t);
  const producer = client.producer();
  const reused = Buffer.from("a");
  const sends = [producer.send("t", reused), producer.send("t", reused.fill("b"))];
  const first = await node.next(produce);
  assert.deepEqual(valuesOf(first.request), ["a", "b"]);
  sends.push(producer.send("t", "c"));
  first.fail();
  const retry = await node.next(produce);
  assert.deepEqual(retry.request.batch, first.request.batch);
  retry.reply({ baseOffset: 2n ** 60n, duplicate: true });
  const next = await node.next(produce);
  assert.deepEqual(stampOf(next.request), [1n, 0n, 2n]);
  next.reply({ baseOffset: 2n ** 60n + 2n });
  assert.deepEqual(
    (await Promise.all(sends)).map(({ offset }) => offset - 2n ** 60n),
    [0n, 1n, 2n],
  );
});

test("retries end after four minutes, and the next batch fences them", async (t) => {
  const { node, client } = await setUp(t);
  const producer = client.producer({ deliveryTimeoutMs: 3_600_000 });
  const send = producer.send("t", "a");
  const first = await node.next(produce);
  const later = Date.now() + 240_000;
  t.mock.method(Date, "now", () => later);
  first.fail();
  await assert.rejects(send, { outcomeUnknown: true, message: /four minutes/ });
  t.mock.restoreAll();
  void producer.send("t", "b");
  const next = await node.next(produce);
  assert.deepEqual(stampOf(next.request), [1n, 1n, 0n]);
  next.reply({});
  await producer.close();
});

const REJECTIONS = [
  // The error, whether it follows a lost response, whether the record fails, and the stamp of the next request.
  [failure("PERMISSION_DENIED"), false, true, [1n, 0n, 0n]],
  [failure("PERMISSION_DENIED"), true, true, [1n, 1n, 0n]],
  [failure("OVERLOADED", "RETRY"), true, false, [1n, 0n, 0n]],
  [failure("PRODUCER_STATE_EXPIRED", "REINIT_PRODUCER"), false, false, [2n, 0n, 0n]],
  [failure("PRODUCER_STATE_EXPIRED", "REINIT_PRODUCER"), true, true, [2n, 0n, 0n]],
  [failure("OUT_OF_ORDER_SEQUENCE", "RETRY"), false, true, [2n, 0n, 0n]],
  [{ ...failure("UNSPECIFIED", "RETRY"), reason: 999 as never }, false, false, [1n, 0n, 0n]],
] as const;

test("no rejection can store a record twice or hide an unknown outcome", async (t) => {
  for (const [error, followsLoss, fails, stamp] of REJECTIONS) {
    const { node, client } = await setUp(t);
    const producer = client.producer();
    const send = producer.send("t", "a");
    if (followsLoss) (await node.next(produce)).fail();
    (await node.next(produce)).reply({ error });
    if (fails) {
      await assert.rejects(send, { outcomeUnknown: followsLoss });
      void producer.send("t", "b");
    }
    const next = await node.next(produce);
    assert.deepEqual(stampOf(next.request), stamp);
    next.reply({});
    await producer.close();
  }
});

test("an invalid record fails alone, and a duplicate by ID does not cover records without one", async (t) => {
  const { node, client } = await setUp(t);
  const producer = client.producer();
  const [invalid, known, plain] = [
    producer.send("t", "a"),
    producer.send("t", "b", { messageId: "b" }),
    producer.send("t", "c"),
  ];
  const recordErrors = [{ index: 0, error: failure("INVALID_RECORD") }];
  (await node.next(produce)).reply({ error: failure("INVALID_ARGUMENT", "FAIL", { subject: "s" }), recordErrors });
  (await node.next(produce)).reply({ duplicate: true, baseOffset: 3n });
  const rest = await node.next(produce);
  assert.deepEqual([valuesOf(rest.request), stampOf(rest.request)], [["c"], [1n, 0n, 2n]]);
  rest.reply({ baseOffset: 9n });
  await assert.rejects(invalid, { reason: "INVALID_RECORD" });
  assert.deepEqual([(await known).offset, (await plain).offset], [3n, 9n]);
});

test("message IDs cause one warning for each topic that is known to ignore them", async (t) => {
  const { node, client, warnings } = await setUp(t);
  node.on(produce, (call) => call.reply({}));
  node.on(Admin.method.getTopic, (call) => {
    if (call.request.topic === "denied") call.refuse("PERMISSION_DENIED");
    else call.reply({ config: call.request.topic === "window" ? { dedupWindow: { seconds: 60n } } : {} });
  });
  const producer = client.producer();
  await producer.send("no-ids", "v");
  for (const topic of ["t", "t", "window", "denied"]) await producer.send(topic, "v", { messageId: "id" });
  await producer.flush();
  assert.deepEqual(warnings, ["flotilla: topic t has no dedupWindowMs, so message IDs do not prevent duplicates"]);
});

test("a batch follows a leader hint, and leaves a replaced leader that does not respond", async (t) => {
  const { node, client } = await setUp(t);
  const other = await FakeNode.start(t);
  const send = client.producer().send("t", "a");
  const leader = { endpoint: other.endpoint, leaderEpoch: 2n };
  (await node.next(produce)).reply({ error: { ...failure("NOT_LEADER", "REFRESH_METADATA"), leader } });
  assert.equal((await other.next(produce)).headers["flotilla-cluster-id"], "fake");
  node.metadata.leaderEpoch = 3n;
  (await node.next(produce)).reply({ baseOffset: 4n });
  assert.equal((await send).offset, 4n);
});

test("a failure that nothing awaits is reported once, without an unhandled rejection", async (t) => {
  const { node, client, warnings } = await setUp(t);
  node.on(produce, (call) => call.reply({ error: failure("PERMISSION_DENIED") }));
  const producer = client.producer();
  void producer.send("t", "a");
  await assert.rejects(producer.flush(), PermissionDeniedError);
  await producer.flush();
  assert.match(warnings.join(), /not awaited/);
  void producer.send("t", "b");
  await assert.rejects(client.close(), PermissionDeniedError);
  assert.throws(() => producer.send("t", "c"), ClosedError);
});

test("ready waits for buffer space, and an aborted close reports what may be stored", async (t) => {
  const { node, client } = await setUp(t);
  const producer = client.producer({ bufferBytes: 1024 });
  const sent = producer.send("t", "a".repeat(1024));
  await node.next(produce);
  const queued = producer.send("t", "b");
  await assert.rejects(producer.ready({ signal: AbortSignal.abort() }), { name: "AbortError" });
  await assert.rejects(producer.close({ signal: AbortSignal.abort() }), { name: "AbortError" });
  await assert.rejects(sent, { reason: "CLOSED", outcomeUnknown: true });
  await assert.rejects(queued, { reason: "CLOSED", outcomeUnknown: false });
});

test("a topic that waits leaves buffer space for another", async (t) => {
  const { node, client } = await setUp(t);
  const producer = client.producer({ bufferBytes: 8192 });
  const sent = producer.send("t", "a".repeat(7200));
  const call = await node.next(produce);
  await assert.rejects(producer.ready({ topic: "t", signal: AbortSignal.abort() }), { name: "AbortError" });
  await producer.ready({ topic: "other", signal: AbortSignal.abort() });
  call.reply({});
  await producer.ready({ topic: "t" });
  await sent;
});

test("a throttled producer sends nothing, and reports the quota at its timeout", async (t) => {
  const { node, client } = await setUp(t);
  node.on(produce, (call) => call.reply({ throttleTimeMs: 3_600_000n }));
  const producer = client.producer();
  await producer.send("t", "a");
  const send = producer.send("t", "b");
  const { hrtime } = process;
  t.mock.method(process, "hrtime", () => [hrtime()[0] + 121, 0]);
  await assert.rejects(send, { name: "ThrottledError", outcomeUnknown: false });
});

test("a record above the topic's limit fails before it is sent, without its neighbors", async (t) => {
  const { node, client } = await setUp(t);
  const producer = client.producer({ batchBytes: 8 << 20 });
  const allowed = "a".repeat(2 << 20);
  const before = producer.send("t", allowed);
  const refused = assert.rejects(producer.send("t", `${allowed}a`), {
    reason: "BATCH_TOO_LARGE",
    message: /2097153 bytes.*2097152.*raise maxBatchBytes of topic t/,
  });
  const after = producer.send("t", "b");
  (await node.next(Admin.method.getTopic)).reply({ config: { maxBatchBytes: 2 << 20 } });
  const sent = await node.next(produce);
  assert.deepEqual(valuesOf(sent.request), [allowed, "b"]);
  sent.reply({});
  await Promise.all([before, refused, after]);
});
