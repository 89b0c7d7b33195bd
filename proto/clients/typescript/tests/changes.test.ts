// Each administrative change is one request with only the given fields.

import assert from "node:assert/strict";
import { test } from "node:test";
import { toJson } from "@bufbuild/protobuf";
import * as pb from "../src/generated/flotilla/v1/changes_pb.js";
import type { Changed, ChangeOptions } from "../src/index.js";
import { setUp } from "./fake.js";

const { change } = pb.Changes.method;

test("only the given fields are sent", async (t) => {
  const { node, client } = await setUp(t);
  const options = { backoffJitter: 0, deadLetterTopic: null, filter: null, maxRate: { records: 5, periodMs: 1500 } };
  const configuring = client.configureQueueGroup("t", options);
  const call = await node.next(change);
  call.reply({ result: { case: "queue", value: {} } });
  await configuring;
  assert.deepEqual(toJson(change.input, call.request), {
    updateQueue: {
      groupId: "t",
      topics: ["t"],
      policy: { backoff: {} },
      policyFields: ["backoff.jitter", "dead_letter_topic"],
      settings: { filter: "", max_rate: "5/1500ms" },
    },
  });
});

test("a group that is created concurrently is updated", async (t) => {
  const { node, client } = await setUp(t);
  const configuring = client.configureQueueGroup("t", { leaseMs: 5000 });
  const next = (kind: string) => node.next(change, (request) => request.change.case === kind);
  (await next("updateQueue")).refuse("NOT_FOUND");
  (await next("createQueue")).refuse("ALREADY_EXISTS");
  (await next("updateQueue")).reply({ result: { case: "queue", value: { groupId: "t" } } });
  assert.equal((await configuring).name, "t");
});

test("each change returns and confirms effects", async (t) => {
  const { node, client } = await setUp(t);
  const queue = client.queue("t");
  const wire = [
    { id: "a", kind: pb.Effect_Kind.DEAD_LETTERS, name: "d", count: 3n, precision: pb.Effect_Precision.UP_TO },
    { id: "b", precision: pb.Effect_Precision.UNKNOWN },
  ];
  const calls: [pb.ChangeResponse["result"]["case"], (options: ChangeOptions) => Promise<Changed>][] = [
    ["queue", (options) => queue.create(options)],
    ["seeked", (options) => queue.purge(options)],
    ["deletedQueue", (options) => queue.delete(options)],
    ["queue", (options) => client.configureQueueGroup("t", options)],
    ["topic", (options) => client.updateTopic("t", { retentionMs: 1000, ...options })],
    [undefined, (options) => client.deleteTopic("t", options)],
    [undefined, (options) => client.deleteSchedule("t", options)],
  ];
  for (const [result, call] of calls) {
    const sent: unknown[] = [];
    node.on(change, (received) => {
      const { confirm } = received.request;
      sent.push(confirm.case === "confirmEffects" ? confirm.value.ids : confirm.case);
      received.reply({ effects: wire, result: result && { case: result, value: {} } });
    });
    const { effects } = await call({ dryRun: true, confirm: true });
    assert.deepEqual(
      effects.map(({ kind, name, count, exact }) => [kind, name, count, exact]),
      [
        ["dead_letters", "d", 3, false],
        ["unspecified", null, null, false],
      ],
    );
    for (const confirm of [false, true, [], effects]) await call({ confirm });
    assert.deepEqual(sent, ["validateOnly", undefined, "confirmAll", [], ["a", "b"]]);
  }
});
