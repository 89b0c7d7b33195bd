// Arguments and settings.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import { Log } from "../src/codec/batch.js";
import { Admin, TopicConfig_Cleanup } from "../src/generated/flotilla/v1/admin_pb.js";
import { Changes } from "../src/generated/flotilla/v1/changes_pb.js";
import { Groups } from "../src/generated/flotilla/v1/groups_pb.js";
import { type Client, connect, partitionFor, Retry } from "../src/index.js";
import { Transport } from "../src/net/transport.js";
import { FakeNode, setUp } from "./fake.js";

test("an invalid argument fails with its value and the remedy", async (t) => {
  const { node, client } = await setUp(t);
  const { endpoint } = node;
  const producer = client.producer();
  const reader = await client.reader("t");
  const module = { connect, partitionFor, retry: (...given: []) => new Retry(...given) };
  const worker = { group: "g", handler: () => undefined };
  const cases: [object, string, unknown[], RegExp][] = [
    [module, "connect", [""], /endpoints '': pass at least one HOST:PORT/],
    [module, "connect", [7401], /endpoints 7401/],
    [module, "connect", ["127.0.0.1:70000"], /70000.*1 to 65535/],
    [module, "connect", [{ endpoints: endpoint }], /first argument/],
    [module, "connect", [endpoint, { timeout: 5 }], /"timeout".*timeoutMs/],
    [module, "connect", [endpoint, { token: "Bearer secret" }], /^(?!.*secret).*without spaces/],
    [module, "connect", [endpoint, { token: "a", tokenFile: "b" }], /only one/],
    [module, "connect", [endpoint, { tokenFile: "/dev/zero" }], /exceeds 4194304 bytes/],
    [module, "connect", [endpoint, { cafile: __filename }], /contains no certificate/],
    [module, "connect", [endpoint, { cert: "-----BEGIN secret" }], /^(?!.*secret).*not its content/],
    [module, "connect", [endpoint, { certKey: "key" }], /without cert/],
    [module, "partitionFor", ["k", 0], /partitions 0: pass an integer from 1/],
    [module, "retry", [{ delayMs: 5 }], /reason { delayMs: 5 }: pass a string/],
    [module, "retry", ["", { delayMs: Infinity }], /Infinity.*0 to 604800000/],
    [client, "producer", [{ compression: "gzip" }], /'gzip'.*"zstd"/],
    [client, "producer", ["t"], /options 't': pass an object/],
    [client, "producer", [{ deliveryTimeoutMs: 2 ** 31 }], /2147483648.*1 to 86400000/],
    [client, "reader", ["t", { start: 5 }], /start 5.*42n/],
    [client, "reader", ["t", { start: new Date(NaN) }], /Invalid Date/],
    [client, "reader", ["t", { partitions: [0, "1"] }], /partitions\[1\] '1'/],
    [client, "reader", ["t", { partitions: [0], start: new Map([[1, 0n]]) }], /add it to partitions/],
    [client, "consumer", ["t"], /such as { group }/],
    [client, "consumer", [[], { group: "eu/é 1" }], /non-empty array/],
    [client, "consumer", ["t", { group: "a\nb" }], /without control characters/],
    [client, "work", ["t", { ...worker, group: "é".repeat(513) }], /1024 bytes/],
    [client, "consumer", ["t", { group: "g", autoCommit: "false" }], /true or false/],
    [client, "work", ["t", worker.handler], /such as { handler }/],
    [client, "work", ["t", { group: "g" }], /handler undefined/],
    [client, "work", ["t", { ...worker, leaseMs: 30 }], /leaseMs 30.*1000 to 43200000/],
    [client, "work", ["t", { ...worker, concurrency: NaN }], /NaN.*1 to 10000/],
    [client, "work", ["t", { ...worker, signal: new AbortController() }], /controller.signal/],
    [client, "work", ["t", { ...worker, handlerTimeoutMs: 0 }], /handlerTimeoutMs 0.*1 to 43200000/],
    [client, "work", ["t", { ...worker, breaker: 5 }], /breaker 5: pass false, or an object/],
    [client, "work", ["t", { ...worker, breaker: { failures: 0 } }], /failures 0.*1 to 1000000/],
    [client, "consumer", ["t", { group: "g", transactional: true, autoCommit: true }], /remove autoCommit/],
    [client, "receiver", ["t", "g"], /such as { group, leaseMs }/],
    [client.receiver("t", { group: "g" }), "receive", [{ maxJobs: 1001 }], /1001.*1 to 1000/],
    [client, "configureQueueGroup", ["t", { group: "g", maxDeliveries: 0 }], /maxDeliveries 0.*1 to 1000/],
    [client, "configureQueueGroup", ["t", { group: "g", maxRate: 5 }], /maxRate 5.*records, periodMs/],
    [client, "purgeDeadLetters", ["t", { group: "g", storedOffsets: [1] }], /storedOffsets\[0\] 1.*42n/],
    [client, "purgeDeadLetters", ["t", { group: "g", filter: "" }], /non-empty string/],
    [client, "replayDeadLetters", ["t", { group: "g", filter: "age<1h", storedOffsets: [] }], /only one/],
    [client, "transactionalProducer", [{}], /transactionalId {}/],
    [await client.transactionalProducer("id"), "begin", [{ consumer: reader }], /from client.consumer/],
    [client, "createTopic", ["a b"], /'a b'.*1 to 249/],
    [client, "createTopic", ["t", { partitions: 1.5 }], /1.5.*1 to 10000/],
    [client, "createTopic", ["t", { labels: new Map() }], /string values/],
    [client, "updateTopic", ["t", {}], /at least one/],
    [client, "deleteTopic", [], /topic undefined/],
    [client, "deleteTopic", ["t", { confirm: ["id"] }], /confirm.*effects of a dry run/],
    [client, "listOffsets", ["t", "end"], /'end'.*"latest"/],
    [producer, "send", ["t", { id: 1 }], /{ id: 1 }.*JSON.stringify/],
    [producer, "send", ["t"], /value undefined/],
    [producer, "send", ["t", "é".repeat(1 << 25), { key: "k" }], /67108865 bytes.*67108864: split/],
    [producer, "send", ["t", "", { key: 7 }], /key 7/],
    [producer, "send", ["t", "", { headers: { n: 1 } }], /header n 1/],
    [producer, "send", ["t", "", { headers: ["ab"] }], /pair/],
    [producer, "send", ["t", "", { headers: Array(1001).fill(["a", ""]) }], /1001 headers.*1000/],
    [producer, "send", ["t", "", { delayMs: 5, ttlMs: 5 }], /more than the delayMs/],
    [producer, "sendBatch", ["t", ["a"], {}], /partition undefined/],
    [producer, "sendBatch", ["t", ["a"], { partition: 0, expectedOffset: 1 }], /42n/],
    [producer, "sendBatch", ["t", Array(10_001).fill(""), { partition: 0 }], /10001 records.*10000/],
    [producer, "flush", [1000], /such as { signal }/],
    [reader, "poll", [1000], /timeoutMs/],
    [reader, "seek", [4, 0n], /t\/4 is not assigned/],
    [reader, "seek", [0, -1n], /-1n.*non-negative/],
  ];
  for (const [target, method, given, message] of cases) {
    const call = () => (Reflect.get(target, method) as (...given: unknown[]) => unknown).apply(target, given);
    await assert.rejects(Promise.resolve().then(call), { name: "InvalidArgumentError", action: "FAIL", message });
  }
});

test("a profile applies, and a rotated token file is reloaded", async (t) => {
  const node = await FakeNode.start(t);
  const directory = mkdtempSync(join(tmpdir(), "flotilla-"));
  t.after(() => {
    process.env.FLOTILLA_PROFILE = "";
    rmSync(directory, { recursive: true });
  });
  const file = join(directory, "token");
  writeFileSync(file, "\ufeffold\r\n");
  mkdirSync(join(directory, "flotilla"));
  writeFileSync(
    join(directory, "flotilla/config.toml"),
    `[profiles.p]\r\nendpoints = ['${node.endpoint}']\r\ntoken_file = '${file}'`,
  );
  Object.assign(process.env, { XDG_CONFIG_HOME: directory, FLOTILLA_PROFILE: "p" });
  await using client = await connect();
  const listing = client.listTopics();
  const first = await node.next(Admin.method.listTopics);
  writeFileSync(file, "\ufeffnew", "utf16le");
  first.fail(status.UNAUTHENTICATED);
  const second = await node.next(Admin.method.listTopics);
  assert.deepEqual([first.headers.authorization, second.headers.authorization], ["Bearer old", "Bearer new"]);
  second.reply({ nextPageToken: "more" });
  (await node.next(Admin.method.listTopics, ({ pageToken }) => pageToken === "more")).reply({
    topics: [{ topic: "t" }],
  });
  assert.equal((await listing)[0]?.name, "t");

  const other = await FakeNode.start(t);
  await using stranger = await connect(other.endpoint);
  const anonymous = stranger.listTopics();
  const request = await other.next(Admin.method.listTopics);
  assert.equal(request.headers.authorization, undefined);
  request.reply({});
  await anonymous;
});

test("a token needs TLS or loopback", async () => {
  await assert.rejects(connect("node.invalid", { token: "secret" }), {
    name: "AuthenticationError",
    message: /refusing to send the token to node.invalid:7401 without TLS/,
  });
});

test("endpoints of two clusters are rejected", async (t) => {
  const [one, other] = [await FakeNode.start(t), await FakeNode.start(t)];
  other.metadata.clusterId = "other";
  // With a stopped clock, the second response cannot be too late.
  t.mock.method(process, "hrtime", () => [1, 0]);
  await assert.rejects(connect([one.endpoint, other.endpoint]), /is in cluster other.*endpoints of one cluster/);
});

test("a node of another cluster is skipped, unless no other node can serve the request", async (t) => {
  const send = (client: Client) => client.producer().send("t", "v");
  const calls: [method: string, needsLeader: boolean, call: (client: Client) => Promise<unknown>][] = [
    ["GetMetadata", false, (client) => client.listOffsets("t")],
    ["Change", false, (client) => client.deleteTopic("t")],
    ["InitProducer", false, send],
    ["Heartbeat", false, (client) => client.consumer("t", { group: "g" })],
    ["Produce", true, send],
    ["ListOffsets", true, (client) => client.listOffsets("t")],
    ["Fetch", true, async (client) => (await client.reader("t")).poll()],
    ["Receive", true, (client) => client.work("t", { group: "g", handler: () => undefined })],
  ];
  for (const [method, needsLeader, call] of calls) {
    await t.test(method, async (t) => {
      const [first, leader] = [await FakeNode.start(t), await FakeNode.start(t)];
      first.leader = leader;
      leader.on(Changes.method.change, (call) => call.reply({}));
      leader.on(Log.method.produce, (call) => call.reply({}));
      leader.on(Groups.method.heartbeat, (call) => call.reply({ memberEpoch: 1n, sessionTimeout: { seconds: 600n } }));
      await using client = await connect(first.endpoint);
      if (!needsLeader) {
        await using skipping = await connect(first.endpoint);
        first.foreign = [method];
        await call(skipping);
      }
      leader.foreign = [method];
      await assert.rejects(call(client), {
        name: "InvalidArgumentError",
        message: /another cluster/,
        retriable: false,
        outcomeUnknown: false,
      });
    });
  }
});

test("creating an existing topic reports the requested settings that differ", async (t) => {
  const { node, client, warnings } = await setUp(t);
  node.on(Admin.method.createTopic, (call) => call.refuse("ALREADY_EXISTS"));
  node.on(Admin.method.getTopic, (call) =>
    call.reply({ topic: "t", partitionCount: 1, labels: { a: "1", b: "2" }, config: { retention: { seconds: 2n } } }),
  );
  const same = { existOk: true, retentionMs: 1999.5, retentionBytes: null, labels: { b: "2", a: "1" } };
  await client.createTopic("t", same);
  await client.createTopic("t", { ...same, partitions: 3, retentionBytes: 4096 });
  node.on(Admin.method.getTopic, (call) => call.reply({ topic: "defaults" }));
  await client.createTopic("defaults", { existOk: true, retentionMs: 604_800_000, maxBatchBytes: 1 << 20 });
  await client.createTopic("defaults", { existOk: true, retentionMs: 1000 });
  for (const unsafe of [{ retentionMs: null }, { dedupWindowMs: 1000 }, { cleanup: "compact" as const }]) {
    await assert.rejects(client.createTopic("defaults", { existOk: true, ...unsafe }), { name: "AlreadyExistsError" });
  }
  assert.deepEqual(warnings, [
    "flotilla: topic t already exists and was not changed: partitions is 1 instead of 3, retentionBytes is null instead of 4096; use updateTopic",
    "flotilla: topic defaults already exists and was not changed: retentionMs is 604800000 instead of 1000; use updateTopic",
  ]);
});

test("an unset setting of a topic has its default", async (t) => {
  const { node, client } = await setUp(t);
  const { COMPACT, COMPACT_DELETE } = TopicConfig_Cleanup;
  const cases = [
    [{ config: {}, effectiveConfig: { retention: { seconds: 60n }, maxBatchBytes: 4096 } }, 60_000, 4096],
    [{ effectiveConfig: { retention: { seconds: -1n }, maxBatchBytes: 4096 } }, null, 4096],
    [{ effectiveConfig: { retention: { seconds: 60n }, cleanup: COMPACT } }, null, 1 << 20],
    // Older nodes.
    [{}, 604_800_000, 1 << 20],
    [{ config: { retention: { seconds: -1n } } }, null, 1 << 20],
    [{ config: { cleanup: COMPACT } }, null, 1 << 20],
    [{ config: { cleanup: COMPACT_DELETE, maxBatchBytes: 2048 } }, 604_800_000, 2048],
  ] as const;
  for (const [wire, ...expected] of cases) {
    node.on(Admin.method.createTopic, (call) => call.reply(wire));
    node.on(Admin.method.getTopic, (call) => call.reply(wire));
    for (const topic of [await client.createTopic("t"), await client.describeTopic("t")]) {
      assert.deepEqual([topic.retentionMs, topic.maxBatchBytes], expected);
    }
  }
});

test("a deletion with an unknown outcome is not repeated", async (t) => {
  const { node, client } = await setUp(t);
  const deleting = client.deleteTopic("t");
  (await node.next(Changes.method.change)).fail();
  await assert.rejects(deleting, { outcomeUnknown: true, message: /planned failure/ });
});

test("a request that could not connect has a known outcome", async (t) => {
  const node = await FakeNode.start(t);
  node.stop();
  const transport = new Transport({ endpoints: [node.endpoint], timeoutMs: 30_000 }, () => undefined);
  t.after(() => transport.close());
  await assert.rejects(transport.call(transport.preferred, Admin.method.listTopics, {}, 30_000), {
    retriable: true,
    outcomeUnknown: false,
    message: /^[\d.:]+ connect ECONNREFUSED/,
  });
});
