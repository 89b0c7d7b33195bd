// Readers and group consumers against responses that real nodes rarely send.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { checksum, Log } from "../src/codec/batch.js";
import { Groups } from "../src/generated/flotilla/v1/groups_pb.js";
import {
  type ConsumedRecord,
  type ConsumerOptions,
  CorruptBatchError,
  FencedError,
  UnsupportedError,
} from "../src/index.js";
import { Condition, sleep } from "../src/waiting.js";
import { batchAt, failure, FakeNode, setUp } from "./fake.js";

const { fetch, produce } = Log.method;
const { heartbeat, commitOffsets } = Groups.method;
const offsetsOf = (records: ConsumedRecord[]) => records.map(({ offset }) => offset);
const fetchAt = (node: FakeNode, offset: bigint) =>
  node.next(fetch, ({ partitions }) => partitions[0]?.fetchOffset === offset);

test("a reader skips gaps and earlier records, and continues at next_offset", async (t) => {
  const { node, client } = await setUp(t);
  const reader = await client.reader("t", { start: 3n });
  (await fetchAt(node, 3n)).reply({
    partitions: [{ batches: [batchAt(1n, 5n, 6n)], nextOffset: 9n, leaderEpoch: 4n }],
  });
  assert.deepEqual(offsetsOf(await reader.poll()), [5n, 6n]);
  assert.deepEqual(reader.positions(), new Map([[0, 9n]]));
  const { request } = await fetchAt(node, 9n);
  assert.deepEqual([request.sparse, request.partitions[0]?.lastFetchedEpoch], [true, 4n]);
  await assert.rejects(reader.poll({ signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
  const waiting = reader.records().next();
  await client.close();
  assert.equal((await waiting).done, true);
});

test("the checksum covers the bytes as received, and damage is an error until a seek", async (t) => {
  const { node, client } = await setUp(t);
  const reader = await client.reader("t", { isolation: "read_uncommitted" });
  // The value precedes the key, so encoding the record again would change it.
  const unusual = batchAt(0n);
  unusual.body.value = Buffer.from("0a062201761a016b", "hex");
  unusual.crc32c = checksum(unusual);
  (await fetchAt(node, 0n)).reply({
    partitions: [{ batches: [unusual, { ...batchAt(1n), crc32c: 1 }], nextOffset: 2n }],
  });
  assert.deepEqual(
    (await reader.poll()).map(({ key, value }) => [key, value].join()),
    ["k,v"],
  );
  await assert.rejects(reader.poll(), CorruptBatchError);
  await assert.rejects(reader.poll(), /checksum mismatch/);
  await reader.seek(0, 5n);
  (await fetchAt(node, 5n)).reply({ partitions: [{ batches: [batchAt(7n)], nextOffset: 8n }] });
  await assert.rejects(reader.poll(), /offsets 5 to 6 of t\/0 are missing/);
});

test("a reader with a rack moves to a follower and back", async (t) => {
  for (const isRedirect of [true, false]) {
    const { node, client } = await setUp(t);
    const follower = await FakeNode.start(t);
    const reader = await client.reader("t", { rack: "b" });
    const preferredReadReplica = { nodeId: 2, endpoint: follower.endpoint, leaderEpoch: 1n };
    (await fetchAt(node, 0n)).reply({ partitions: [{ preferredReadReplica }] });
    const first = await fetchAt(follower, 0n);
    assert.equal(first.request.rackId, "b");
    first.reply({ partitions: [{ batches: [batchAt(0n)], nextOffset: 1n }] });
    assert.deepEqual(offsetsOf(await reader.poll()), [0n]);
    const second = await fetchAt(follower, 1n);
    if (isRedirect) second.reply({ partitions: [{ error: failure("NOT_LEADER", "REFRESH_METADATA") }] });
    else follower.stop();
    assert.equal((await fetchAt(node, 1n)).request.rackId, isRedirect ? "b" : "");
  }
});

test("lost records are an error, or a warning with outOfRange", async (t) => {
  const losses = [
    [{ error: failure("OFFSET_OUT_OF_RANGE") }, "first", 0n],
    [{ divergingOffset: 3n, nextOffset: 3n }, "first", 3n],
    [{ error: failure("UNKNOWN_TOPIC_OR_PARTITION", "REFRESH_METADATA") }, "recreated", 0n],
  ] as const;
  for (const [response, topicId, resumeAt] of losses) {
    const { node, client, warnings } = await setUp(t);
    const strict = await client.reader("t", { start: 8n });
    const lenient = await client.reader("t", { start: 8n, outOfRange: "earliest" });
    const calls = [await fetchAt(node, 8n), await fetchAt(node, 8n)];
    node.metadata.topicId = topicId;
    node.on(fetch, (call) => {
      const offset = call.request.partitions[0]?.fetchOffset;
      if (offset === 8n) call.reply({ partitions: [response] });
      if (offset === resumeAt) call.reply({ partitions: [{ batches: [batchAt(offset)], nextOffset: offset + 1n }] });
    });
    for (const call of calls) call.reply({ partitions: [response] });
    await assert.rejects(strict.poll(), { name: "OffsetOutOfRangeError", message: /set outOfRange/ });
    assert.deepEqual(offsetsOf(await lenient.poll()), [resumeAt]);
    assert.match(warnings.join(), /continues at (offset \d|the \w+ offset)/);
  }
});

test("a reader follows added partitions, beyond the streams of one connection", async (t) => {
  const { node, client } = await setUp(t);
  const reader = await client.reader("t");
  node.metadata.partitions = 270;
  await client.listOffsets("t");
  const calls = [];
  while (calls.length < 270) calls.push(await node.next(fetch));
  for (const call of calls.filter(({ request }) => request.partitions[0]?.partition === 269)) {
    call.reply({ partitions: [{ batches: [batchAt(0n)], nextOffset: 1n }] });
  }
  assert.equal((await reader.poll())[0]?.partition, 269);
});

test("a read to the end continues as far as compaction has moved the keys", async (t) => {
  for (const compacted of [false, true]) {
    const { node, client } = await setUp(t);
    node.on(Log.method.listOffsets, (call) => call.reply({ results: [{ offset: 2n }] }));
    const reader = await client.reader("t", { start: 0n, untilEnd: true });
    (await fetchAt(node, 0n)).reply({
      partitions: [{ batches: [batchAt(0n)], nextOffset: 1n, lastStableOffset: 4n, compacted }],
    });
    (await fetchAt(node, 1n)).reply({ partitions: [{ batches: [batchAt(1n, 3n, 4n)], nextOffset: 5n }] });
    assert.equal(reader.atEnd(), false);
    const offsets = [];
    for await (const { offset } of reader) offsets.push(offset);
    assert.deepEqual(offsets, compacted ? [0n, 1n, 3n] : [0n, 1n]);
    assert.deepEqual([reader.atEnd(), await reader.poll(), reader.positions().get(0)], [true, [], compacted ? 4n : 2n]);
    assert.deepEqual(await (await client.reader("t", { start: 2n, untilEnd: true })).poll(), []);
  }
});

const entry = { topic: "t", topicId: "first", assignmentEpoch: 1n, committedOffset: 10n };

/** Returns a member that has received offset 10, while 11 is buffered. Tests change `group` to control the coordinator. */
async function joined(t: TestContext, options: Partial<ConsumerOptions> = {}) {
  const { node, client, warnings } = await setUp(t);
  const events: string[] = [];
  const group = {
    memberEpoch: 1n,
    entries: [entry],
    sessionTimeout: { seconds: 600n },
    errors: [] as ReturnType<typeof failure>[],
  };
  let owned = 0;
  node.on(heartbeat, (call) => {
    const { request } = call;
    if (request.leave) events.push("leave");
    else if (request.memberEpoch > 0n && request.owned && request.owned.partitions.length < owned) {
      events.push("released");
    }
    owned = request.owned?.partitions.length ?? owned;
    call.reply({
      memberEpoch: group.memberEpoch,
      sessionTimeout: group.sessionTimeout,
      assignment: { entries: group.entries },
    });
    beats.notify();
  });
  node.on(commitOffsets, (call) => {
    events.push(`commit ${call.request.offsets[0]?.committedOffset}`);
    call.reply({ errors: group.errors.splice(0, 1).map((error) => ({ topic: "t", error })) });
  });
  node.on(fetch, (call) => {
    const offset = call.request.partitions[0]?.fetchOffset ?? 0n;
    if (offset <= 10n) call.reply({ partitions: [{ batches: [batchAt(offset, 11n)], nextOffset: 12n }] });
  });
  const beats = new Condition();
  /** The second heartbeat proves that the member has processed the response to the first. */
  const synchronize = () => beats.wait().then(() => beats.wait());
  const callbacks = { onRevoke: () => events.push("revoke"), onLost: () => events.push("lost") };
  const consumer = await client.consumer("t", { group: "g", autoCommitIntervalMs: 600_000, ...callbacks, ...options });
  assert.deepEqual(offsetsOf(await consumer.poll({ maxRecords: 1 })), [10n]);
  return { node, client, consumer, group, events, warnings, synchronize };
}

test("a partition is released only after its records are processed and committed", async (t) => {
  const { consumer, group, events, synchronize } = await joined(t);
  group.entries = [];
  await synchronize();
  assert.deepEqual(events, []);
  assert.deepEqual(await consumer.poll({ timeoutMs: 0 }), []);
  await synchronize();
  assert.deepEqual(events, ["revoke", "commit 11", "released"]);
});

test("close commits the last record only if the loop has completed it", async (t) => {
  for (const throws of [true, false]) {
    const { consumer, events } = await joined(t);
    const stopping = new AbortController();
    const loop = async () => {
      for await (const { offset } of consumer.records({ signal: stopping.signal })) {
        if (throws) throw new Error(`cannot process ${offset}`);
        stopping.abort();
      }
    };
    await (throws ? assert.rejects(loop, /cannot process 11/) : loop());
    await consumer.close();
    assert.deepEqual(events, ["revoke", throws ? "commit 11" : "commit 12", "leave"]);
  }
});

test("a commit in a callback of close excludes the last records", async (t) => {
  const member = await joined(t, { autoCommit: false, onRevoke: (): Promise<void> => member.consumer.commit() });
  assert.deepEqual(offsetsOf(await member.consumer.poll()), [11n]);
  await member.consumer.close();
  assert.deepEqual(member.events, ["commit 11", "leave"]);
});

test("closing after the only poll commits nothing, and warns", async (t) => {
  const { consumer, events, warnings } = await joined(t);
  await consumer.close();
  assert.deepEqual(events, ["revoke", "leave"]);
  assert.match(warnings.join(), /call commit\(\)/);
});

test("a commit waits for sent records, also for a topic that the client consumes", async (t) => {
  const { node, client, consumer, events, synchronize } = await joined(t);
  void client.producer().send("t", "v");
  const committing = consumer.commit();
  const result = await node.next(produce);
  await sleep(1100);
  await synchronize();
  assert.deepEqual(events, []);
  result.reply({});
  await committing;
  assert.deepEqual(events, ["commit 11"]);
});

test("a commit waits only briefly for a consumed topic that max_backlog throttles", async (t) => {
  const { node, client, consumer, events } = await joined(t);
  node.on(produce, (call) => call.reply({ error: failure("OVERLOADED", "RETRY", { max_backlog: "1" }) }));
  const sending = client.producer().send("t", "v");
  await consumer.commit();
  assert.deepEqual(events, ["commit 11"]);
  node.on(produce, (call) => call.reply({}));
  await sending;
});

test("automatic commits stop after a failed send, until the application has seen it and has continued", async (t) => {
  for (const continues of [true, false]) {
    const { node, client, consumer, events, warnings } = await joined(t, { autoCommitIntervalMs: 10 });
    node.on(produce, (call) => call.reply({ error: failure("PERMISSION_DENIED") }));
    const producer = client.producer();
    void producer.send("results", "v");
    await consumer.poll();
    while (!warnings.join().includes("not committing")) await sleep(10);
    await assert.rejects(producer.flush(), { reason: "PERMISSION_DENIED" });
    assert.equal(events.length, 0);
    if (continues) await consumer.poll({ timeoutMs: 0 });
    await client.close();
    assert.deepEqual(events.includes("commit 12"), continues);
    assert.deepEqual(events.join().includes("commit"), continues);
  }
});

test("a commit does not undo a seek of the group", async (t) => {
  const { consumer, group, events, synchronize } = await joined(t);
  group.entries = [{ ...entry, assignmentEpoch: 2n, committedOffset: 2n }];
  await synchronize();
  await assert.rejects(consumer.commit(), FencedError);
  assert.deepEqual([offsetsOf(await consumer.poll()), events], [[2n, 11n], []]);
});

test("a stale commit is retried, and a fenced member rejoins at the committed offset", async (t) => {
  const { consumer, group, events } = await joined(t, { autoCommit: false });
  group.errors = [failure("STALE_MEMBER_EPOCH", "REFRESH_MEMBER"), failure("FENCED_MEMBER_EPOCH", "REJOIN")];
  await assert.rejects(consumer.commit([{ topic: "t", partition: 0, offset: 7n }]), FencedError);
  assert.deepEqual(
    [offsetsOf(await consumer.poll()), events],
    [
      [10n, 11n],
      ["commit 7", "commit 7", "lost"],
    ],
  );
});

test("after an event loop that was blocked for a session, buffered records are discarded", async (t) => {
  const { consumer, events } = await joined(t, { maxPollIntervalMs: 3_600_000 });
  const { hrtime } = process;
  t.mock.method(process, "hrtime", () => hrtime().map((part, index) => (index === 0 ? part + 601 : part)));
  assert.deepEqual([offsetsOf(await consumer.poll()), events], [[10n, 11n], ["lost"]]);
});

test("a member that stops polling leaves, and rejoins with its next poll", async (t) => {
  const { consumer, events } = await joined(t, { maxPollIntervalMs: 200_000 });
  const { hrtime } = process;
  t.mock.method(process, "hrtime", () => hrtime().map((part, index) => (index === 0 ? part + 201 : part)));
  while (!events.includes("leave")) await sleep(10);
  assert.equal((await consumer.poll())[0]?.offset, 10n);
});

test("a cluster that ignores the filter is detected", async (t) => {
  const { client } = await joined(t);
  await assert.rejects(client.consumer("t", { group: "g", filter: 'key == "a"' }), UnsupportedError);
});

test("every rebalance callback can close the consumer or the client", async (t) => {
  const cases = [
    ["onAssign", "assignment", ["returned", "revoke", "commit 11", "leave"]],
    ["onRevoke", "revocation", ["returned", "commit 11", "leave"]],
    ["onRevoke", "consumer", ["returned", "leave"]],
    ["onRevoke", "client", ["returned", "leave"]],
    ["onLost", "fencing", ["commit 11", "returned", "leave"]],
  ] as const;
  for (const [name, cause, expected] of cases) {
    for (const target of ["consumer", "client"] as const) {
      await t.test(`${name} after ${cause} closes the ${target}`, async (t) => {
        let callback = () => Promise.resolve();
        const member = await joined(t, { [name]: () => callback() });
        const { client, consumer, group, events } = member;
        // With a stopped clock, no timeout can end a deadlock.
        const time = process.hrtime();
        t.mock.method(process, "hrtime", () => time);
        callback = async () => {
          await member[target].close();
          events.push("returned");
        };
        if (cause === "consumer" || cause === "client") {
          await member[cause].close();
        } else {
          if (cause === "fencing") {
            group.errors = [failure("FENCED_MEMBER_EPOCH", "REJOIN")];
            await assert.rejects(consumer.commit(), FencedError);
          } else group.entries = cause === "revocation" ? [] : [entry, { ...entry, topic: "u" }];
          await member.synchronize();
          assert.deepEqual(await consumer.poll(), []);
        }
        await client.close();
        assert.deepEqual(events, expected);
      });
    }
  }
});
