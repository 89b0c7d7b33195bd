// What the package adds to the Rust producer: a `send` that never waits, and promises that can be ignored.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { connect, partitionFor } from "../src/index.js";
import { numbers, runApplication, skip, startProxy, useNode } from "./node.js";

/** Above the batch limit of the topics. */
const REFUSED = randomBytes(100_000);

test("keys map to the same partitions as in the other clients", () => {
  const text = readFileSync(join(__dirname, "../../../partitioner.json"), "utf8");
  const vectors = JSON.parse(text) as { key_hex: string; partitions: number; murmur2: number; crc32: number }[];
  assert.notEqual(vectors.length, 0);
  for (const { key_hex, partitions, murmur2, crc32 } of vectors) {
    const key = Buffer.from(key_hex, "hex");
    assert.deepEqual([partitionFor(key, partitions), partitionFor(key, partitions, "crc32")], [murmur2, crc32]);
  }
});

describe("a producer", { concurrency: 3, skip }, () => {
  const setUp = useNode();

  test("records and batches stay in order behind the lookup of their topic", async (t) => {
    const { client, topic } = await setUp(t);
    const producer = client.producer();
    const sent = numbers(1000).map((value, index) =>
      index % 100 === 7 ? producer.sendBatch(topic, [value], { partition: 0 }) : producer.send(topic, value),
    );
    await producer.flush();
    assert.deepEqual(
      (await Promise.all(sent)).map(({ offset }) => String(offset)),
      numbers(1000),
    );
  });

  test("all fields arrive, and the caller can reuse its buffers", async (t) => {
    const { client, topic } = await setUp(t);
    const bytes = new Uint8Array([0, 1, 2, 3]).subarray(1, 3);
    const fields = { key: "é", messageId: "id", routingKey: "eu.de", timestampMs: 2 ** 41 + 1 };
    const producer = client.producer();
    void producer.send(topic, bytes, { ...fields, headers: new Map([["ü", bytes]]) });
    bytes.fill(9);
    void producer.send(topic, null, { key: "", headers: new Set([["a", ""] as const, ["a", "b"] as const]) });
    const receipt = await producer.send(topic, new Uint8Array(), { messageId: "id" });
    assert.deepEqual(receipt, { topic, partition: 0, offset: 0n, duplicate: true });
    assert.deepEqual(JSON.parse(JSON.stringify(receipt)), { ...receipt, offset: "0" });
    const records = [];
    for await (const record of await client.reader(topic, { untilEnd: true })) records.push(record.toJSON());
    const [value, key, common] = [Buffer.of(1, 2), Buffer.from("é"), { topic, partition: 0, schemaId: null }];
    const headers = Object.entries({ ü: value, "routing-key": Buffer.from("eu.de") });
    const repeated = ["", "b"].map((text) => ["a", Buffer.from(text)]);
    const { timestampMs } = records[1] ?? {};
    assert.deepEqual(records, [
      { ...common, offset: "0", value, key, headers, messageId: "id", timestampMs: fields.timestampMs },
      { ...common, offset: "1", value: null, key: Buffer.of(), headers: repeated, messageId: null, timestampMs },
    ]);
  });

  test("a failure is reported once, by its promise or else by flush", async (t) => {
    const { client, topic, warnings } = await setUp(t);
    const producer = client.producer();
    for (const [send, reason] of [
      [() => producer.send("missing", ""), "UNKNOWN_TOPIC_OR_PARTITION"],
      [() => producer.send(topic, "", { partition: 1 }), "UNKNOWN_TOPIC_OR_PARTITION"],
      [() => producer.send(topic, REFUSED), "BATCH_TOO_LARGE"],
    ] as const) {
      await assert.rejects(send(), { reason });
      await producer.flush();
      const ignored = send();
      const stored = producer.send(topic, "");
      await assert.rejects(producer.flush(), { reason });
      await producer.flush();
      await assert.rejects(ignored, { reason });
      assert.equal((await stored).duplicate, false);
    }
    assert.match(warnings.join(), /not awaited yet has failed.*missing/);
    void producer.send(topic, REFUSED);
    await assert.rejects(client.close(), { reason: "BATCH_TOO_LARGE" });
    assert.throws(() => producer.send(topic, ""), { name: "ClosedError" });
  });

  test("ready waits for buffer space, except for another topic, and an aborted close fails the rest", async (t) => {
    const { server, topic } = await setUp(t);
    const proxy = await startProxy(t, server.endpoint);
    const client = await connect(proxy.endpoint, { forward: true });
    const producer = client.producer({ bufferBytes: 8000, compression: "none" });
    await producer.send(topic, "");
    proxy.pause();
    const held = producer.send(topic, Buffer.alloc(7100));
    await assert.rejects(producer.ready({ topic, signal: AbortSignal.timeout(10) }), { name: "TimeoutError" });
    await producer.ready({ topic: "other" });
    await assert.rejects(producer.close({ signal: AbortSignal.abort("planned") }), (error) => error === "planned");
    await assert.rejects(held, { outcomeUnknown: true });
    await producer.ready({ topic });
    await client.close();
  });

  test("a loop that awaits only ready stores all records", async (t) => {
    const { client, topic } = await setUp(t);
    const producer = client.producer({ bufferBytes: 20_000 });
    for (const value of numbers(5000)) {
      void producer.send(topic, value);
      await producer.ready({ topic });
    }
    await producer.close();
    assert.equal(JSON.stringify(await client.listOffsets(topic)), '{"0":"5000"}');
  });

  test("the process ends by itself, and fails if it loses an ignored record", async (t) => {
    const { server, topic } = await setUp(t);
    const send = (name: string) => `client.producer().send("${name}", "v");`;
    const cases = [
      ["", 0, /^$/],
      [send(topic), 0, /^$/],
      [send("missing"), 1, /exiting with code 1.*missing/],
      [`${send(topic)} process.exit();`, 1, /exited before client.close/],
    ] as const;
    for (const [source, expected, message] of cases) {
      const { code, stderr } = await runApplication(source, server);
      assert.equal(code, expected, stderr);
      assert.match(stderr, message);
    }
  });
});
