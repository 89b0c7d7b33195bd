// Arguments, settings and the cancellation of calls.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect, partitionFor, type QueueOptions, Retry } from "../src/index.js";
import { skip, useNode } from "./node.js";

describe("a client", { skip }, () => {
  const setUp = useNode();

  test("an invalid argument fails with its value and the remedy", async (t) => {
    const { server, client, topic } = await setUp(t);
    const { endpoint } = server;
    const producer = client.producer();
    const reader = await client.reader(topic);
    await client.createTopic("t", { partitions: 2 });
    const module = { connect, partitionFor, retry: (...given: []) => new Retry(...given) };
    const worker = { group: "g", handler: () => undefined };
    const cycle: unknown[] = [];
    cycle.push({ cycle });
    const cases: [object, string, unknown[], RegExp][] = [
      [module, "connect", [""], /endpoints is '', expected at least one HOST:PORT/],
      [module, "connect", [7401], /endpoints is 7401/],
      [module, "connect", ["127.0.0.1:70000"], /70000.*1 to 65535/],
      [module, "connect", [{ endpoints: endpoint }], /first argument/],
      [module, "connect", [endpoint, { timeout: 5 }], /"timeout".*timeoutMs/],
      [module, "connect", [endpoint, { token: "Bearer secret" }], /^(?!.*secret).*only the token/],
      [module, "connect", [endpoint, { token: "a", tokenFile: "b" }], /only one/],
      [module, "connect", [endpoint, { tokenFile: "/dev/zero" }], /exceeds the limit of 1MiB/],
      [module, "connect", [endpoint, { cafile: "/missing" }], /\/missing/],
      [module, "connect", [endpoint, { cert: "-----BEGIN secret" }], /^(?!.*secret).*the path of a file/],
      [module, "connect", [endpoint, { certKey: "key" }], /without cert/],
      [module, "partitionFor", ["k", 0], /partitions is 0, expected 1 to/],
      [module, "retry", [{ delayMs: 5 }], /reason is { delayMs: 5 }, expected a string/],
      [module, "retry", ["", { delayMs: Infinity }], /Infinity.*0 to 604800000/],
      [client, "producer", [{ compression: "gzip" }], /'gzip'.*'zstd'/],
      [client, "producer", ["t"], /options is 't', expected an object/],
      [client, "producer", [{ deliveryTimeoutMs: 2 ** 40 }], /1099511627776.*1 to 31536000000/],
      [client, "reader", ["t", { start: 5 }], /start is 5.*42n/],
      [client, "reader", ["t", { start: new Date(NaN) }], /Invalid Date/],
      [client, "reader", ["t", { partitions: [0, "1"] }], /item of partitions is '1'/],
      [client, "reader", ["t", { partitions: [0], start: new Map([[1, 0n]]) }], /add it to partitions/],
      [client, "consumer", ["t"], /such as { group, start }/],
      [client, "consumer", [[], { group: "eu/é 1" }], /1 to 1000 topics/],
      [client, "consumer", ["t", { group: "a\nb" }], /without control characters/],
      [client, "work", ["t", { ...worker, group: "é".repeat(513) }], /1024 bytes/],
      [client, "consumer", ["t", { group: "g", autoCommit: "false" }], /'false', expected a boolean/],
      [client, "work", ["t", worker.handler], /such as { handler, group }/],
      [client, "work", ["t", { group: "g" }], /handler is undefined/],
      [client, "work", ["t", { ...worker, leaseMs: 30 }], /leaseMs is 30.*1000 to 43200000/],
      [client, "work", ["t", { ...worker, concurrency: NaN }], /concurrency is NaN/],
      [client, "work", ["t", { ...worker, signal: new AbortController() }], /controller.signal/],
      [client, "work", ["t", { ...worker, handlerTimeoutMs: 0 }], /handlerTimeoutMs is 0.*1 to 43200000/],
      [client, "work", ["t", { ...worker, breaker: 5 }], /breaker is 5, expected false, or an object/],
      [client, "work", ["t", { ...worker, breaker: { failures: 0 } }], /failures is 0.*1 to 1000000/],
      [
        client,
        "consumer",
        ["t", { group: "g", transactional: true, autoCommit: true }],
        /autoCommit is true, expected false/,
      ],
      [client, "receiver", ["t", "g"], /such as { group, leaseMs }/],
      [client.receiver("t", { group: "g" }), "receive", [{ maxJobs: 1001 }], /1001.*1 to 1000/],
      [client, "configureQueueGroup", ["t", { group: "g", maxDeliveries: 0 }], /maxDeliveries is 0.*1 to 1000/],
      [client, "configureQueueGroup", ["t", { group: "g", maxRate: 5 }], /maxRate is 5.*records, periodMs/],
      [client, "purgeDeadLetters", ["t", { group: "g", storedOffsets: [1] }], /storedOffsets is 1.*42n/],
      [client, "purgeDeadLetters", ["t", { group: "g", filter: "" }], /at least one character/],
      [client, "replayDeadLetters", ["t", { group: "g", filter: "age<1h", storedOffsets: [] }], /only one/],
      [client, "transactionalProducer", [{}], /transactionalId is {}/],
      [await client.transactionalProducer("id"), "begin", [{ consumer: reader }], /from client.consumer/],
      [client, "createTopic", ["a b"], /'a b'.*1 to 249/],
      [client, "createTopic", ["t", { partitions: 1.5 }], /1.5, expected an integer/],
      [client, "createTopic", ["t", { labels: { a: 1 } }], /labels\['a'\] is 1, expected a string/],
      [client, "updateTopic", ["t", {}], /at least one/],
      [client, "deleteTopic", [], /topic is null/],
      [client, "deleteTopic", ["t", { confirm: ["id"] }], /confirm.*effects of a dry run/],
      [client, "listOffsets", ["t", "end"], /'end'.*'latest'/],
      [producer, "send", ["t", { id: 1 }], /{'id': 1}.*JSON.stringify/],
      [producer, "send", ["t", cycle], /cycle/],
      [producer, "send", ["t", new Uint16Array(1)], /Uint16Array/],
      [producer, "send", ["t"], /value is undefined/],
      [producer, "send", ["t", "é".repeat(1 << 25), { key: "k" }], /67108865 bytes.*67108864; split/],
      [producer, "send", ["t", "", { key: 7 }], /key is 7/],
      [producer, "send", ["t", "", { headers: { n: 1 } }], /headers\['n'\] is 1/],
      [producer, "send", ["t", "", { headers: ["ab"] }], /pair/],
      [producer, "send", ["t", "", { headers: Array(1001).fill(["a", ""]) }], /1001 headers.*1000/],
      [producer, "send", ["t", "", { delayMs: 5, ttlMs: 5 }], /more than the delay/],
      [producer, "sendBatch", ["t", ["a"], {}], /partition is null/],
      [producer, "sendBatch", ["t", ["a"], { partition: 0, expectedOffset: 1 }], /42n/],
      [producer, "sendBatch", ["t", Array(10_001).fill(""), { partition: 0 }], /records is 10001.*10000/],
      [producer, "flush", [1000], /such as { signal }/],
      [reader, "poll", [1000], /timeoutMs/],
      [reader, "seek", [4, 0n], /\/4 is not assigned/],
      [reader, "seek", [0, -1n], /-1n.*an offset/],
    ];
    for (const [target, method, given, message] of cases) {
      const call = () => (Reflect.get(target, method) as (...given: unknown[]) => unknown).apply(target, given);
      await assert.rejects(Promise.resolve().then(call), { name: "InvalidArgumentError", action: "FAIL", message });
    }
  });

  test("invalid arguments of a queue report the value and the remedy", async (t) => {
    const { client } = await setUp(t);
    const queue = client.queue("t");
    const handler = () => undefined;
    const cases: [() => unknown, RegExp][] = [
      [() => client.queue("a b"), /'a b'.*249/],
      [() => queue.create({ maxRetries: 3 } as QueueOptions), /maxRetries.*maxDeliveries/],
      [() => queue.send(undefined), /type undefined/],
      [() => queue.send(Buffer.from("a")), /Uint8Array.*with a producer/],
      [() => queue.send({ id: 1n }), /BigInt/],
      [() => queue.send(1, { delayMs: 5, expireAfterMs: 5 }), /expireAfterMs is 5.*more than/],
      [() => client.producer().send("t", "", { ttlMs: 5, expireAfterMs: 5 }), /another name/],
      [() => queue.job("0:3"), /'0:3'.*"t\/0@3"/],
      [() => queue.job("t/0@9223372036854775808"), /2\^63/],
      [() => queue.retry("other/0@3"), /other\/0@3 is not in queue t, which reads t/],
      [() => queue.pause({ durationMs: 0 }), /1000 to/],
      [() => queue.work(handler, { group: "g" } as object), /without group/],
      [() => client.work(["t", "u"], { handler }), /there are 2 topics/],
      [() => client.configureQueueGroup(["t", "u"]), /there are 2 topics/],
    ];
    for (const [call, message] of cases) {
      await assert.rejects(Promise.resolve().then(call), { name: "InvalidArgumentError", message });
    }
  });

  test("a signal and close end a call with their own errors", async (t) => {
    const { client } = await setUp(t);
    const controller = new AbortController();
    const listing = client.listTopics({ signal: controller.signal });
    controller.abort(new RangeError());
    await assert.rejects(listing, RangeError);
    await assert.rejects(client.listTopics({ signal: controller.signal }), RangeError);
    await Promise.all([assert.rejects(client.listTopics(), { name: "ClosedError" }), client.close()]);
    assert.throws(() => client.producer(), { name: "ClosedError" });
  });
});
