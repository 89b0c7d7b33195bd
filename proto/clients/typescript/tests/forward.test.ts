// Clusters whose advertised addresses are unreachable.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Log } from "../src/codec/batch.js";
import { Cluster } from "../src/generated/flotilla/v1/cluster_pb.js";
import { Queue } from "../src/generated/flotilla/v1/queue_pb.js";
import { connect } from "../src/index.js";
import { FakeNode, setUp } from "./fake.js";

async function forwarder(t: TestContext, leader: FakeNode): Promise<FakeNode> {
  return Object.assign(await FakeNode.start(t), { leader, forwards: true });
}

test("with forward, all calls use the given endpoints and fail over among them", async (t) => {
  const leader = await FakeNode.start(t);
  let direct = 0;
  leader.on(Cluster.method.getMetadata, () => direct++);
  const nodes = [await forwarder(t, leader), await forwarder(t, leader)];
  const seen = new Set<string>();
  let used: FakeNode | undefined;
  const stopping = new AbortController();
  for (const node of nodes) {
    node.on(Log.method.produce, (call) => {
      used = node;
      seen.add(`produce ${String(call.headers["flotilla-forward"])}`);
      call.reply({});
    });
    node.on(Queue.method.receive, (call) => {
      seen.add(`receive ${String(call.headers["flotilla-forward"])}`);
      stopping.abort();
    });
  }
  await using client = await connect(
    nodes.map(({ endpoint }) => endpoint),
    { forward: true },
  );
  const producer = client.producer();
  await producer.send("t", "first");
  const first = used;
  first?.stop();
  await producer.send("t", "second");
  await client.listOffsets("t");
  await client.work("t", { group: "g", handler: () => undefined, signal: stopping.signal });
  assert.notEqual(used, first);
  assert.deepEqual([[...seen], direct], [["produce true", "receive true"], 0]);
});

test("forward requires a node that supports it, and a valid variable", async (t) => {
  const node = await FakeNode.start(t);
  t.after(() => (process.env.FLOTILLA_FORWARD = ""));
  process.env.FLOTILLA_FORWARD = "1";
  for (node.forwards of [undefined, false]) {
    await assert.rejects(connect(node.endpoint), { name: "UnsupportedError", message: /cannot forward.*upgrade it/ });
  }
  await (await connect(node.endpoint, { forward: false })).close();
  process.env.FLOTILLA_FORWARD = "yes";
  await assert.rejects(connect(node.endpoint), /FLOTILLA_FORWARD 'yes': pass "true" or "1"/);
});

test("an unreachable advertised address is explained", async (t) => {
  const { node, client } = await setUp(t, { timeoutMs: 1000 });
  node.leader = await FakeNode.start(t);
  node.leader.stop();
  await assert.rejects(client.listOffsets("t"), {
    message: /node 1 advertises this address in advertise.client.*forward: true/,
    metadata: { address: node.leader.endpoint, advertised_by: "1" },
  });
});
