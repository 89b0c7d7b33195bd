// The callbacks, turns and promises of transactions.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Transaction, TransactionAbortedError } from "../src/index.js";
import { numbers, skip, until, useNode } from "./node.js";

describe("transactions", { concurrency: 3, skip }, () => {
  const setUp = useNode();

  test("concurrent ones take turns, and nested ones are refused", async (t) => {
    const { client, topic } = await setUp(t);
    const producer = await client.transactionalProducer(topic);
    const events: string[] = [];
    const run = (value: string) =>
      producer.transaction(async (transaction) => {
        events.push(value);
        await transaction.send(topic, value);
        await assert.rejects(async () => {
          await producer.transaction(() => undefined);
        }, /cannot be nested/);
        return events.push(value);
      });
    assert.deepEqual(await Promise.all(numbers(3).map(run)), [2, 4, 6]);
    assert.deepEqual([events.join(""), await producer.outcome()], ["001122", "committed"]);
  });

  test("a failure prevents the commit even if the application catches or ignores it", async (t) => {
    const { client, topic } = await setUp(t);
    const producer = await client.transactionalProducer(topic);
    const faults: ((transaction: Transaction) => unknown)[] = [
      (transaction) => assert.throws(() => transaction.send("a b", "")),
      (transaction) => void transaction.send("missing", ""),
      (transaction) => transaction.send("missing", ""),
      (transaction) => transaction.sendBatch(topic, [""], { partition: 0, expectedOffset: 99n }).catch(() => undefined),
      (transaction) => assert.throws(() => transaction.setOffsets([]), /no consumer/),
    ];
    for (const fault of faults) {
      const run = producer.transaction((transaction) => {
        void transaction.send(topic, "aborted");
        return fault(transaction);
      });
      await assert.rejects(run, TransactionAbortedError);
    }
    await producer.transaction((transaction) => void transaction.send(topic, "committed"));
    assert.equal(String((await (await client.reader(topic)).poll())[0]?.value), "committed");
    await client.close();
  });

  test("a signal and close abort one whose callback hangs", async (t) => {
    const { client, topic } = await setUp(t);
    const producer = await client.transactionalProducer(topic);
    const stopping = new AbortController();
    const hang = (stop: () => unknown) => async (transaction: Transaction) => {
      await transaction.send(topic, "");
      stop();
      await new Promise(() => undefined);
    };
    const abort = () => stopping.abort(new RangeError());
    await assert.rejects(producer.transaction(hang(abort), { signal: stopping.signal }), RangeError);
    assert.equal(await producer.outcome(), "aborted");
    await assert.rejects(producer.transaction(hang(() => producer.close())), { name: "ClosedError" });
  });

  test("explicit offsets replace those of the consumer, and a refused start rewinds it", async (t) => {
    const { client, topic } = await setUp(t, numbers(5));
    const producer = await client.transactionalProducer(topic);
    const consumer = await client.consumer(topic, { group: topic, transactional: true });
    await consumer.poll();
    await assert.rejects(producer.transaction(() => undefined, { consumer, signal: AbortSignal.abort() }));
    assert.equal((await consumer.poll())[0]?.offset, 0n);
    await producer.transaction((it) => it.setOffsets([{ topic, partition: 0, offset: 2n }]), { consumer });
    await until(t, async () => (await client.groupLag(topic)).lag < 5);
    assert.equal((await client.groupLag(topic)).lag, 3);
  });
});
