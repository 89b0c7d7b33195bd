// No callback, promise or signal loses an event that precedes the application's first use of it. Callbacks are options of
// the call that creates their object, so each row lets the event happen before the call that reports it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Log } from "../src/codec/batch.js";
import { Groups } from "../src/generated/flotilla/v1/groups_pb.js";
import { Queue } from "../src/generated/flotilla/v1/queue_pb.js";
import type { Job, TopicPartition } from "../src/index.js";
import { Condition } from "../src/waiting.js";
import { batchAt, failure, setUp } from "./fake.js";

type Row = (context: Awaited<ReturnType<typeof setUp>>) => Promise<void>;

const delivery = { topic: "t", deliveryId: Buffer.from("id"), deliveryCount: 1 };

function rebalance(callback: "onAssign" | "onRevoke" | "onLost"): Row {
  return async ({ node, client }) => {
    const calls: TopicPartition[][] = [];
    const beats = new Condition();
    /** The second heartbeat proves that the member has processed the response to the first. */
    const synchronize = () => beats.wait().then(() => beats.wait());
    let entries = [{ topic: "t", topicId: "first", assignmentEpoch: 1n, committedOffset: 0n }];
    node.on(Groups.method.heartbeat, (call) => {
      call.reply({ memberEpoch: 1n, sessionTimeout: { seconds: 600n }, assignment: { entries } });
      beats.notify();
    });
    node.on(Log.method.fetch, (call) => {
      if (call.request.partitions[0]?.fetchOffset !== 0n) return;
      call.reply({ partitions: [{ batches: [batchAt(0n)], nextOffset: 1n }] });
    });
    const record = (partitions: TopicPartition[]) => calls.push(partitions);
    const consumer = await client.consumer("t", { group: "g", autoCommit: false, [callback]: record });
    await synchronize();
    assert.equal((await consumer.poll()).length, 1);
    if (callback !== "onAssign") entries = [];
    if (callback === "onLost") {
      const errors = [{ topic: "t", error: failure("FENCED_MEMBER_EPOCH", "REJOIN") }];
      node.on(Groups.method.commitOffsets, (call) => call.reply({ errors }));
      await assert.rejects(consumer.commit(), { name: "FencedError" });
    }
    await synchronize();
    await consumer.poll({ timeoutMs: 0 });
    assert.deepEqual(calls, [[{ topic: "t", partition: 0 }]]);
  };
}

const ROWS: Record<string, Row> = {
  onAssign: rebalance("onAssign"),
  onRevoke: rebalance("onRevoke"),
  onLost: rebalance("onLost"),

  "handler and onSettled": async ({ node, client }) => {
    const deliveries = [delivery];
    node.on(Queue.method.receive, (call) => {
      const { request } = call.request;
      if (request.case === "open") {
        call.reply({ response: { case: "group", value: { customPolicy: { leaseDuration: { seconds: 3600n } } } } });
      } else if (request.case === "settle") {
        // On a busy machine, the job can be released before it starts.
        if (request.value.settlements[0]?.unprocessed) deliveries.push(delivery);
        call.reply({ response: { case: "settled", value: { results: [{}] } } });
      } else if (request.case === "credit" && deliveries.length > 0) {
        call.reply({ response: { case: "deliveries", value: { deliveries: deliveries.splice(0) } } });
      }
    });
    const stopping = new AbortController();
    const jobs: Job[] = [];
    const onSettled = (job: Job) => {
      jobs.push(job);
      stopping.abort();
    };
    await client.work("t", { group: "g", signal: stopping.signal, handler: (job) => void jobs.push(job), onSettled });
    assert.equal(jobs.length, 2);
  },

  "the signal option": async ({ client }) => {
    await client.work("t", { group: "g", signal: AbortSignal.abort(), handler: () => undefined });
  },

  "job.signal": async ({ node, client }) => {
    node.on(Queue.method.pull, (call) => call.reply({ deliveries: [delivery] }));
    node.on(Queue.method.settle, (call) => call.reply({ results: [{ error: failure("LEASE_EXPIRED") }] }));
    const [job] = await client.receiver("t", { group: "g", leaseMs: 3_600_000 }).receive();
    assert(job);
    await assert.rejects(job.ack(), { name: "FencedError" });
    assert(job.signal.aborted);
  },

  "the promise of send": async ({ node, client }) => {
    node.on(Log.method.produce, (call) => call.reply({ baseOffset: 7n }));
    const producer = client.producer();
    const sent = producer.send("t", "a");
    await producer.flush();
    assert.equal((await sent).offset, 7n);
  },

  logger: async ({ node, client, warnings }) => {
    node.on(Log.method.fetch, (call) => {
      const offset = call.request.partitions[0]?.fetchOffset;
      if (offset === 8n) call.reply({ partitions: [{ error: failure("OFFSET_OUT_OF_RANGE") }] });
      if (offset === 0n) call.reply({ partitions: [{ batches: [batchAt(0n)], nextOffset: 1n }] });
    });
    await (await client.reader("t", { start: 8n, outOfRange: "earliest" })).poll();
    assert.match(warnings.join(), /continues at/);
  },
};

for (const [name, row] of Object.entries(ROWS)) {
  test(`an early event is not missed: ${name}`, async (t) => row(await setUp(t)));
}
