// What the lease thread requests from leaders. The test takes the place of the application's thread, and sets the clock.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test, type TestContext } from "node:test";
import { MessageChannel } from "node:worker_threads";
import {
  ReceiveRequest_Probe as Probe,
  SettleRequest_Outcome as Outcome,
} from "../src/generated/flotilla/v1/queue_pb.js";
import { Dispatcher } from "../src/queue/dispatcher.js";
import { type Command, LeaseState, type Notice } from "../src/queue/messages.js";
import { Session } from "../src/session.js";
import { Condition } from "../src/waiting.js";
import { FakeNode } from "./fake.js";
import { FakeLeader } from "./leader.js";

async function start(t: TestContext, { partitions = 1, concurrency = 1, isOlder = false }) {
  const clock = { ms: 1000 * process.hrtime()[0] };
  t.mock.method(process, "hrtime", () => [0, clock.ms * 1e6]);
  const node = await FakeNode.start(t);
  const leader = new FakeLeader(node, partitions, isOlder);
  const session = new Session({ endpoints: [node.endpoint], clusterId: "fake", timeoutMs: 3_600_000 }, () => undefined);
  const { port1, port2 } = new MessageChannel();
  const notices: Notice[] = [];
  const leases = new Map<string, { lease: number; state: LeaseState }>();
  const changed = new Condition();
  port1.on("message", (received: Notice[]) => {
    notices.push(...received);
    for (const notice of received) {
      if (notice.kind !== "delivered") continue;
      for (const [index, { deliveryId }] of notice.deliveries.entries()) {
        const state = new LeaseState(notice.memory, index);
        leases.set(Buffer.from(deliveryId).toString(), { lease: notice.firstLease + index, state });
      }
    }
    changed.notify();
  });
  const closed = once(port1, "close");
  const post = (command: Command) => port1.postMessage(command);
  t.after(async () => {
    // The dispatcher then ends without the outcomes of its jobs.
    post({ kind: "close" });
    const timer = setInterval(() => (clock.ms += 3_600_000), 10);
    await closed;
    clearInterval(timer);
    await session.close({});
  });
  new Dispatcher(session.routes, { topics: ["t"], group: "g", concurrency, prefetch: 500 }, port2).start();
  await leader.until(() => leader.credits.every((credit) => credit > 0));

  const receive = async (id: string) => {
    await changed.until(() => leases.has(id));
    return leases.get(id) ?? assert.fail();
  };
  const run = async (id: string) => {
    const { lease, state } = await receive(id);
    assert(state.claim());
    return lease;
  };
  const ack = (lease: number, durationMs: number) =>
    post({ kind: "settle", lease, settlement: { outcome: Outcome.ACK }, durationMs });
  const hasStalled = () => notices.some(({ kind }) => kind === "ping");
  return { leader, clock, post, receive, run, ack, hasStalled, closed };
}

test("a full worker withdraws its credit without reopening, and releases the jobs that were in transit", async (t) => {
  const { leader, run, ack, hasStalled } = await start(t, { partitions: 3 });
  leader.add([{ id: "a" }], 0);
  leader.add([{ id: "b", priority: -1 }], 1);
  await leader.until(() => leader.events.includes("UNPROCESSED b") && leader.credits.join() === "0,0,0");
  assert.equal(leader.partition(1).ready.length, 1);
  ack(await run("a"), 1000);
  await leader.until(() => leader.partition(1).leased.has("b"));
  assert.deepEqual(leader.opens.map(({ sequence }) => sequence).sort(), [1n, 2n, 3n]);
  assert(leader.opens.every((open) => open.creditLimits && open.reportCancelled && !open.credit));
  assert(!hasStalled());
});

test("when no job starts, the limit precedes the release of the jobs that would start last", async (t) => {
  const { leader, clock, run, receive, ack, hasStalled } = await start(t, { concurrency: 2 });
  leader.add([{ id: "quick" }]);
  ack(await run("quick"), 1);
  await leader.until(() => leader.events.includes("ACK quick") && leader.partition().credit > 100);
  leader.add([0, 4, 9, 4].map((priority, index) => ({ id: "abcd".charAt(index), priority })));
  await run("c");
  leader.events.length = 0;
  clock.ms += 200;
  await leader.until("UNPROCESSED d");
  assert.deepEqual(leader.events, ["limit 5", "UNPROCESSED a", "UNPROCESSED d"]);
  assert((await receive("b")).state.claim() && !hasStalled());
});

test("a handler keeps its slot after a transaction has settled its job", async (t) => {
  const { leader, post, run } = await start(t, {});
  leader.add([{ id: "a" }]);
  const lease = await run("a");
  leader.partition().leased.delete("a");
  post({ kind: "forget", lease, isRunning: true });
  // Credit that was granted for the slot would precede the third stream.
  post({ kind: "limit", limit: 1, probe: Probe.FRESH_FIRST });
  await leader.until(() => leader.opens.length === 2);
  post({ kind: "limit", limit: 1, probe: Probe.FRESH_ONLY });
  await leader.until(() => leader.opens.length === 3);
  post({ kind: "finish", lease, durationMs: 1000 });
  await leader.until(() => leader.partition().credit > 0);
  assert.deepEqual(leader.events, ["open", "limit 1", "open", "open", "limit 1"]);
});

test("an older leader keeps its credit in a full worker, until a job is overdue", async (t) => {
  const { leader, clock, run, receive } = await start(t, { partitions: 3, isOlder: true });
  leader.add([{ id: "a" }], 0);
  leader.add([{ id: "b" }], 1);
  await run("a");
  assert(!(await receive("b")).state.isClaimed());
  clock.ms += 1000;
  await leader.until("UNPROCESSED b");
  assert.deepEqual(leader.credits, [0, 0, 1]);
  assert(!leader.events.some((event) => event.startsWith("limit")));
});

test("a pause withdraws the credit, and only an older leader needs a new stream for that", async (t) => {
  for (const [isOlder, expected] of [
    [false, ["open", "limit 1", "limit 0"]],
    [true, ["open", "credit 1", "open"]],
  ] as const) {
    await t.test(expected.join(), async (t) => {
      const { leader, post } = await start(t, { isOlder });
      post({ kind: "limit", limit: 0, probe: Probe.UNSPECIFIED });
      await leader.until(() => leader.partition().credit === 0);
      assert.deepEqual(leader.events, expected);
      assert.equal(leader.opens.at(-1)?.sequence, BigInt(leader.opens.length));
    });
  }
});

test("closing returns the jobs that have not arrived", async (t) => {
  const { leader, post, closed } = await start(t, {});
  leader.partition().leased.set("in transit", { id: "in transit" });
  post({ kind: "stop" });
  await leader.until("limit 0");
  post({ kind: "close" });
  await closed;
  assert.equal(leader.partition().ready.length, 1);
});

test("a cancellation reaches the jobs of a blocked event loop", async (t) => {
  const { leader, run, receive, hasStalled } = await start(t, { concurrency: 2 });
  leader.add([{ id: "running" }, { id: "waiting" }]);
  await run("running");
  leader.notify("cancelled", "running", "waiting");
  await leader.until("UNPROCESSED waiting");
  assert((await receive("running")).state.isCancelled());
  assert(!(await receive("waiting")).state.claim());
  leader.add([{ id: "next" }]);
  await run("next");
  assert(!hasStalled() && !leader.events.includes("UNPROCESSED running"));
});
