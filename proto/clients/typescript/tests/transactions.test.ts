// Transactions against lost responses, refusals and rebalances.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Log } from "../src/codec/batch.js";
import { Groups } from "../src/generated/flotilla/v1/groups_pb.js";
import { Transactions } from "../src/generated/flotilla/v1/transactions_pb.js";
import type { ClientOptions, Transaction, TransactionalProducerOptions } from "../src/index.js";
import { Condition } from "../src/waiting.js";
import { batchAt, failure, setUp } from "./fake.js";

const { initProducer, addToTransaction, endTransaction } = Transactions.method;
const sendOne = (transaction: Transaction) => void transaction.send("t", "v");

async function start(t: TestContext, options: TransactionalProducerOptions = {}, clientOptions: ClientOptions = {}) {
  const context = await setUp(t, clientOptions);
  const events: string[] = [];
  const { node, client } = context;
  node.on(Log.method.produce, (call) => {
    const { transactionalId = "", batch } = call.request;
    assert(batch?.transactional);
    events.push(`send ${transactionalId} ${String(batch.producerEpoch)}.${String(batch.baseSequence)}`);
    call.reply({});
  });
  const endNormally = () =>
    node.on(endTransaction, (call) => {
      events.push(call.request.commit ? "commit" : "abort");
      call.reply({ producerId: 1n, producerEpoch: (call.request.transaction?.producerEpoch ?? 0n) + 1n });
    });
  endNormally();
  return { ...context, events, endNormally, producer: await client.transactionalProducer("id", options) };
}

test("concurrent transactions take turns, each with its own epoch", async (t) => {
  const { producer, events } = await start(t);
  const sendTwo = async (transaction: Transaction) => {
    await transaction.send("t", "v");
    await assert.rejects(producer.transaction(sendOne), /cannot be nested/);
    await assert.rejects(producer.begin(), /has an open transaction/);
    sendOne(transaction);
    return "result";
  };
  const results = await Promise.all(
    [sendTwo, () => undefined, sendOne].map((callback) => producer.transaction<unknown>(callback)),
  );
  assert.deepEqual(results, ["result", undefined, undefined]);
  assert.deepEqual(events, ["send id 0.0", "send id 0.1", "commit", "send id 1.0", "commit"]);
});

test("a failure prevents the commit even if the application catches it", async (t) => {
  const { node, producer, events } = await start(t);
  const invalid = producer.transaction((transaction) => assert.throws(() => transaction.send("a b", "v")));
  await assert.rejects(invalid, { name: "TransactionAbortedError", reason: "INVALID_ARGUMENT" });
  node.on(Log.method.produce, (call) => call.reply({ error: failure("INVALID_PRODUCER_EPOCH", "REINIT_PRODUCER") }));
  const refused = producer.transaction((transaction) => transaction.send("t", "v").catch(() => undefined));
  await assert.rejects(refused, { name: "TransactionAbortedError", reason: "INVALID_PRODUCER_EPOCH" });
  assert.deepEqual([events, await producer.outcome()], [["abort"], "aborted"]);
});

test("a commit without a response is completed before the next transaction", async (t) => {
  const { node, producer, events, endNormally } = await start(t, {}, { timeoutMs: 2000 });
  node.on(endTransaction, (call) => call.fail());
  await assert.rejects(producer.transaction(sendOne), { outcomeUnknown: true, message: /call outcome\(\)/ });
  endNormally();
  assert.equal(await producer.outcome(), "committed");
  await producer.transaction(sendOne);
  assert.deepEqual(events, ["send id 0.0", "commit", "send id 1.0", "commit"]);
});

test("a refusal after a lost response is an abort only if it rules out the commit", async (t) => {
  const cases = [
    ["TRANSACTION_TIMED_OUT", { name: "TransactionAbortedError", outcomeUnknown: false }],
    ["PRODUCER_FENCED", { name: "FencedError", outcomeUnknown: true }],
    ["PRODUCER_STATE_EXPIRED", { name: "FlotillaError", outcomeUnknown: true }],
  ] as const;
  for (const [reason, expected] of cases) {
    const { node, producer } = await start(t);
    let calls = 0;
    node.on(endTransaction, (call) => (calls++ === 0 ? call.fail() : call.refuse(reason)));
    const recoveries: unknown[] = [];
    node.on(initProducer, (call) => {
      recoveries.push(call.request.producerId);
      call.reply({ producerId: 1n, producerEpoch: 5n });
    });
    await assert.rejects(producer.transaction(sendOne), expected);
    if (expected.outcomeUnknown) await assert.rejects(producer.begin(), expected);
    assert.deepEqual(recoveries, expected.outcomeUnknown ? [] : [1n]);
  }
});

test("a hung callback does not block the producer, and closing aborts", async (t) => {
  const { client, producer, events } = await start(t, { transactionTimeoutMs: 100 });
  let late: Transaction | undefined;
  const hang = (transaction: Transaction) => {
    late = transaction;
    return new Condition().wait();
  };
  await assert.rejects(producer.transaction(hang), {
    name: "TransactionAbortedError",
    reason: "TRANSACTION_TIMED_OUT",
  });
  assert.throws(() => late?.send("t", "v"), { name: "TransactionAbortedError" });
  await producer.transaction(() => undefined);
  const open = await (await client.transactionalProducer("other")).begin();
  await open.send("t", "v");
  await client.close();
  await assert.rejects(open.commit(), { name: "ClosedError" });
  assert.deepEqual(events, ["send other 0.0", "abort"]);
});

test("a consumer waits for pending offsets, and cannot commit records of a lost partition", async (t) => {
  const { node, client, producer, events } = await start(t);
  node.metadata.partitions = 2;
  let partitions = [0];
  let assigned: number[] | undefined;
  node.on(Groups.method.heartbeat, (call) => {
    const entries = partitions.map((partition) => ({ topic: "t", partition, topicId: "first", committedOffset: 0n }));
    const assignment = assigned === partitions ? undefined : { entries };
    assigned = partitions;
    call.reply({ memberEpoch: 1n, assignment, sessionTimeout: { seconds: 600n }, heartbeatInterval: { nanos: 1 } });
  });
  let lookups = 0;
  node.on(Groups.method.fetchOffsets, (call) => {
    assert(call.request.requireStable);
    const errors = [{ error: failure("UNSTABLE_OFFSET_COMMIT", "RETRY") }];
    call.reply(lookups++ === 0 ? { errors } : { offsets: [{ committedOffset: 5n }] });
  });
  node.on(Log.method.fetch, (call) => {
    if (call.request.partitions[0]?.fetchOffset !== 5n) return;
    call.reply({ partitions: [{ batches: [batchAt(5n, 6n)], nextOffset: 7n }] });
  });
  node.on(addToTransaction, (call) => {
    const { item } = call.request;
    assert(item.case === "offsets");
    events.push(item.value.offsets.map(({ partition, committedOffset }) => `${partition}@${committedOffset}`).join());
    call.reply({});
  });
  await using consumer = await client.consumer("t", { group: "g", transactional: true });
  const poll = async () => (await consumer.poll()).map(({ partition, offset }) => `${partition}@${offset}`);
  assert.deepEqual(await poll(), ["0@5", "0@6"]);
  partitions = [1];
  assert.deepEqual(await poll(), ["1@5", "1@6"]);
  await assert.rejects(
    producer.transaction(() => undefined, { consumer }),
    { name: "TransactionAbortedError", reason: "FENCED_MEMBER_EPOCH" },
  );
  assert.deepEqual(await poll(), ["1@5", "1@6"]);
  await producer.transaction((transaction) => transaction.setOffsets([{ topic: "t", partition: 1, offset: 6n }]), {
    consumer,
  });
  await producer.transaction(() => undefined, { consumer });
  assert.deepEqual(events, ["1@6", "commit", "1@7", "commit"]);
});
