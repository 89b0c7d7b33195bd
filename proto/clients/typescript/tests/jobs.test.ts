// The paging and selection of jobs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Job_State, Queue } from "../src/generated/flotilla/v1/queue_pb.js";
import { Release } from "../src/index.js";
import { setUp } from "./fake.js";

const { listJobs, cancel, reschedule } = Queue.method;
const group = "g";

test("a list continues after empty pages, and requests them on demand", async (t) => {
  const { node, client } = await setUp(t);
  const pages = [
    { jobs: [{ state: Job_State.DEAD }], nextPageToken: "a" },
    { nextPageToken: "b" },
    { jobs: [{ state: 99 }] },
  ];
  const events: string[] = [];
  node.on(listJobs, (call) => {
    events.push(call.request.pageToken);
    call.reply(pages.shift() ?? {});
  });
  for await (const { state } of client.listJobs("t", { group })) events.push(state);
  assert.deepEqual(events, ["", "dead", "a", "b", "unspecified"]);
});

test("the counts of all pages are added, and an empty array selects no jobs", async (t) => {
  const { node, client } = await setUp(t);
  node.on(listJobs, (call) => call.reply({ jobs: [{}] }));
  node.on(cancel, (call) =>
    call.reply(call.request.pageToken ? { leased: 2n, coversLeased: true } : { leased: 1n, nextPageToken: "a" }),
  );
  node.on(reschedule, (call) => call.reply({ rescheduled: 2n, nextPageToken: call.request.pageToken ? "" : "a" }));
  for (const [selection, expected] of [
    [{ messageId: "m" }, [3, false, 4, false]],
    [{ positions: [] }, [0, false, 0, true]],
  ] as const) {
    const options = { group, ...selection };
    const { leased, coversLeased } = await client.cancelJobs("t", options);
    const { rescheduled } = await client.rescheduleJobs("t", { ...options, delayMs: 0 });
    assert.deepEqual([leased, coversLeased, rescheduled, (await client.listJobs("t", options).next()).done], expected);
  }
  assert((await client.listJobs("t", { group, states: [] }).next()).done);
});

test("a cancellation fails if the node has not revoked the leases", async (t) => {
  const { node, client } = await setUp(t);
  const options = { group, key: "k", revokeLeases: true };
  node.on(cancel, (call) => call.reply(call.request.revokeLeases ? { cancelled: 1n } : { leased: 1n }));
  assert.equal((await client.cancelJobs("t", options)).cancelled, 1);
  node.on(cancel, (call) => call.reply({ leased: 1n }));
  await assert.rejects(client.cancelJobs("t", options), { name: "UnsupportedError", message: /feature level 17/ });
  node.on(reschedule, (call) => call.reply({ rescheduled: call.request.revokeLeases ? 2n : 0n, leased: 1n }));
  assert.deepEqual(await client.rescheduleJobs("t", { ...options, delayMs: 0 }), { rescheduled: 2, leased: 1 });
});

test("invalid selections and times report the remedy", async (t) => {
  const { client } = await setUp(t);
  const cases = [
    [() => client.getJob("t", 5n as never, { group }), /position 5n: pass a receipt/],
    [() => client.listJobs("t", { group, key: "k", messageId: "m" }).next(), /at most one of/],
    [() => client.listJobs("t", { group, states: ["done" as never] }).next(), /'done'.*"finished"/],
    [() => client.cancelJobs("t", { group }), /exactly one of key/],
    [() => client.rescheduleJobs("t", { group, key: "k" }), /exactly one of due/],
    [() => client.rescheduleJobs("t", { group, key: "k", due: new Date(NaN) }), /a valid Date/],
    [() => client.configureQueueGroup("t", { group, settings: { a: false as never } }), /settings.a false/],
  ] as const;
  for (const [call, message] of cases) await assert.rejects(call, { name: "InvalidArgumentError", message });
  assert.throws(() => new Release({ delayMs: -1 }), /delayMs -1.*604800000/);
});
