// Iteration across the addon's chunks, and the callbacks of a consumer.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { describe, test } from "node:test";
import type { Client, Consumer } from "../src/index.js";
import { numbers, skip, useNode } from "./node.js";

async function committed(client: Client, group: string): Promise<bigint> {
  return (await client.groupLag(group)).partitions[0]?.committedOffset ?? 0n;
}

describe("readers and consumers", { concurrency: 3, skip }, () => {
  const setUp = useNode();

  test("an iteration follows polls and seeks in the middle of a chunk", async (t) => {
    const { client, topic } = await setUp(t, numbers(2000));
    const reader = await client.reader(topic, { untilEnd: true });
    const seen = [];
    for await (const { offset, value } of reader) {
      assert.equal(String(value), String(offset));
      seen.push(String(value));
      if (seen.length === 10) seen.push(...(await reader.poll({ maxRecords: 5 })).map(({ value }) => String(value)));
      if (seen.length === 20) await reader.seek(0, 3n);
    }
    assert.deepEqual(seen, [...numbers(20), ...numbers(2000).slice(3)]);
    await reader.close();
    assert.deepEqual([reader.atEnd(), JSON.stringify(reader.positions())], [true, '{"0":"2000"}']);
    const all = await (await client.reader(topic)).poll({ maxRecords: 2000 });
    assert.deepEqual(
      all.map(({ value }) => String(value)),
      numbers(2000),
    );
  });

  test("a timeout, a signal and close end a wait", async (t) => {
    const { client, topic } = await setUp(t);
    for (const source of [await client.reader(topic), await client.consumer(topic, { group: topic })]) {
      assert.deepEqual(await source.poll({ timeoutMs: 0 }), []);
      await assert.rejects(source.poll({ signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
      assert.equal((await source.records({ signal: AbortSignal.timeout(1) }).next()).done, true);
      assert.deepEqual(await Promise.all([source.poll(), source.close()]), [[], undefined]);
      await assert.rejects(source.poll(), { name: "ClosedError" });
    }
  });

  test("a buffered record counts as processed only when the next is requested", async (t) => {
    const { client, topic } = await setUp(t, numbers(100));
    const first = await client.consumer(topic, { group: topic });
    for await (const { offset } of first) if (offset === 40n) break;
    await first.close();
    assert.equal(await committed(client, topic), 40n);
    const second = await client.consumer(topic, { group: topic });
    const stopping = new AbortController();
    for await (const { offset } of second.records({ signal: stopping.signal })) if (offset === 60n) stopping.abort();
    await second.close();
    assert.equal(await committed(client, topic), 61n);
  });

  test("a busy loop lets timers run", async (t) => {
    const { client, topic } = await setUp(t, numbers(2000));
    let timer: NodeJS.Timeout | undefined;
    const stopping = new AbortController();
    const reader = await client.reader(topic);
    for await (const { offset } of reader.records({ signal: stopping.signal })) {
      timer ??= setTimeout(() => stopping.abort());
      assert(offset < 1000n);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    }
  });

  test("an ignored failure prevents the commit, whether or not the record has joined a batch", async (t) => {
    for (const isMissing of [true, false]) {
      const { client, topic } = await setUp(t, numbers(10));
      const consumer = await client.consumer(topic, { group: topic });
      await assert.rejects(
        async () => {
          for await (const { offset } of consumer) {
            if (offset === 0n) void client.producer().send(isMissing ? "missing" : topic, randomBytes(100_000));
            if (offset === 5n) await consumer.commit();
          }
        },
        isMissing ? /missing/ : /maxBatchBytes/,
      );
      assert.equal(await committed(client, topic), 0n);
    }
  });

  test("callbacks can seek and commit, and a failed onAssign runs again", async (t) => {
    const { client, topic } = await setUp(t, numbers(10));
    const events: unknown[] = [];
    const partition = { topic, partition: 0 };
    const consumer: Consumer = await client.consumer(topic, {
      group: topic,
      autoCommit: false,
      onAssign: async (partitions) => {
        if (events.push(partitions) === 1) throw new RangeError();
        await consumer.seek(partition, 4n);
      },
      onRevoke: () => consumer.commit([{ ...partition, offset: 7n }]),
    });
    await assert.rejects(consumer.poll(), RangeError);
    assert.equal((await consumer.poll())[0]?.offset, 4n);
    assert.deepEqual([events, consumer.assignment()], [[[partition], [partition]], [partition]]);
    await consumer.close();
    assert.equal(await committed(client, topic), 7n);
  });

  test("every callback can close the consumer or the client", async (t) => {
    for (const name of ["onAssign", "onRevoke"]) {
      for (const closesClient of [false, true]) {
        const { client, topic, warnings } = await setUp(t, ["a"]);
        const events: string[] = [];
        const callback = async () => {
          await client.listTopics();
          await (closesClient ? client : consumer).close();
          events.push("returned");
        };
        const consumer: Consumer = await client.consumer(topic, { group: topic, autoCommit: false, [name]: callback });
        assert.equal((await consumer.poll()).length, name === "onAssign" ? 0 : 1);
        await consumer.close();
        await client.close();
        assert.deepEqual([events, warnings], [["returned"], []]);
      }
    }
  });
});
