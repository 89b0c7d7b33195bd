// A node in the test's process. Each test receives the requests that it is interested in, and writes their responses.

import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import * as grpc from "@grpc/grpc-js";
import { checksum, encodeBatch, Log } from "../src/codec/batch.js";
import { Admin } from "../src/generated/flotilla/v1/admin_pb.js";
import { Changes } from "../src/generated/flotilla/v1/changes_pb.js";
import { Cluster } from "../src/generated/flotilla/v1/cluster_pb.js";
import { ErrorAction, ErrorReason } from "../src/generated/flotilla/v1/errors_pb.js";
import { Groups } from "../src/generated/flotilla/v1/groups_pb.js";
import { Queue } from "../src/generated/flotilla/v1/queue_pb.js";
import { Compression, RecordSchema } from "../src/generated/flotilla/v1/records_pb.js";
import { Transactions } from "../src/generated/flotilla/v1/transactions_pb.js";
import { type ClientOptions, connect } from "../src/index.js";
import { Condition } from "../src/waiting.js";

// The developer's settings must not reach the tests.
for (const name of Object.keys(process.env)) if (/^FLOTILLA_(?!BIN$)/.test(name)) process.env[name] = "";

type Method<I, O> = DescMethod & { input: I; output: O };

export interface Call<I extends DescMessage = DescMessage, O extends DescMessage = DescMessage> {
  request: MessageShape<I>;
  headers: Record<string, unknown>;
  /** The same for all requests of a stream. */
  stream: object;
  /** Also ends the call, unless it is a Receive stream. */
  reply(response: MessageInitShape<O>): void;
  fail(code?: grpc.status): void;
  /** Fails with the details of a node. */
  refuse(reason: keyof typeof ErrorReason): void;
}

export class FakeNode {
  endpoint = "";
  /** The node that leads all partitions. */
  leader: FakeNode = this;
  metadata = { clusterId: "fake", topicId: "first", partitions: 1, leaderEpoch: 1n };
  /** The methods that respond as a node of another cluster. */
  foreign: string[] = [];
  /** Whether the refusal of the handshake reports forwarding. If unset, the node ignores the handshake. */
  forwards: boolean | undefined;
  readonly #server = new grpc.Server({ "grpc.max_concurrent_streams": 256 });
  readonly #handlers = new Map<string, (call: Call) => void>();
  readonly #calls: [string, Call][] = [];
  readonly #received = new Condition();

  static async start(t: TestContext): Promise<FakeNode> {
    const node = new FakeNode();
    const server = node.#server;
    for (const { methods } of [Admin, Changes, Cluster, Groups, Log, Queue, Transactions]) {
      for (const method of methods) node.#register(method);
    }
    const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", grpc.ServerCredentials.createInsecure());
    node.endpoint = `127.0.0.1:${port}`;
    // The signal follows the test's hooks, which close the clients.
    t.signal.addEventListener("abort", () => node.stop());
    let producerId = 0n;
    node.on(Transactions.method.initProducer, (call) => call.reply({ producerId: ++producerId }));
    node.on(Log.method.listOffsets, (call) => call.reply({ results: [{ offset: 0n }] }));
    node.on(Cluster.method.getMetadata, (call) => {
      const { clusterId, topicId, partitions, leaderEpoch } = node.metadata;
      const leaders = Array.from({ length: partitions }, () => ({ nodeId: 1, leaderEpoch }));
      const topics = call.request.topics.map((topic) => ({ topic, topicId, leaders }));
      call.reply({ clusterId, controllerNodeId: 1, nodes: [{ nodeId: 1, endpoint: node.leader.endpoint }], topics });
    });
    return node;
  }

  stop(): void {
    this.#server.forceShutdown();
  }

  /** Handles all further requests of a method. */
  on<I extends DescMessage, O extends DescMessage>(method: Method<I, O>, handler: (call: Call<I, O>) => void): void {
    this.#handlers.set(method.name, handler);
  }

  /** Waits for the oldest request that matches and has not been returned yet. */
  async next<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    matches: (request: MessageShape<I>) => unknown = () => true,
  ): Promise<Call<I, O>> {
    const find = () =>
      this.#calls.findIndex(([name, call]) => name === method.name && matches(call.request as MessageShape<I>));
    assert(await this.#received.until(() => find() >= 0, 30_000), `no matching ${method.name} request`);
    return this.#calls.splice(find(), 1)[0]?.[1] as Call<I, O>;
  }

  #register({ name, parent, input, output }: DescMethod): void {
    type Response = MessageInitShape<DescMessage>;
    const handle = (stream: grpc.ServerDuplexStream<Call["request"], Response>) =>
      stream.on("data", (request: Call["request"]) => {
        const call: Call = {
          request,
          stream,
          headers: stream.metadata.getMap(),
          reply: (response) => {
            stream.write(response);
            if (name !== "Receive") stream.end();
          },
          fail: (code = grpc.status.UNAVAILABLE) => stream.emit("error", { code, details: "planned failure" }),
          refuse: (reason) => stream.emit("error", refusal(reason, "planned failure", ["action", "FAIL"])),
        };
        const handler = this.#handlers.get(name);
        const isHandshake = call.headers["flotilla-cluster-id"] === "?";
        if (isHandshake && this.forwards !== undefined) stream.emit("error", refuseHandshake(this.forwards));
        else if (this.foreign.includes(name)) stream.emit("error", wrongCluster());
        else if (handler) handler(call);
        else this.#calls.push([name, call]);
        this.#received.notify();
      });
    const encode = (response: Response) => Buffer.from(toBinary(output, create(output, response)));
    this.#server.register(`/${parent.typeName}/${name}`, handle, encode, (bytes) => fromBinary(input, bytes), "bidi");
  }
}

function refuseHandshake(forwards: boolean) {
  const metadata = new grpc.Metadata();
  metadata.set("flotilla-cluster-id", "fake");
  if (forwards) metadata.set("flotilla-forward", "true");
  return { code: grpc.status.INVALID_ARGUMENT, details: "handshake", metadata };
}

function wrongCluster() {
  return refusal("INVALID_ARGUMENT", "another cluster", ["expected_cluster_id", "fake"]);
}

function refusal(reason: string, details: string, [key, value]: [string, string]) {
  const message = (fields: Record<number, string | Uint8Array>) => {
    const writer = new BinaryWriter();
    for (const [number, value] of Object.entries(fields)) {
      writer.tag(Number(number), WireType.LengthDelimited).bytes(Buffer.from(value));
    }
    return Buffer.from(writer.finish());
  };
  const info = message({
    1: reason,
    2: "flotilla.v1",
    3: message({ 1: key, 2: value }),
  });
  const metadata = new grpc.Metadata();
  metadata.set("grpc-status-details-bin", message({ 3: message({ 1: "/google.rpc.ErrorInfo", 2: info }) }));
  return { code: grpc.status.INVALID_ARGUMENT, details, metadata };
}

export async function setUp(t: TestContext, options: ClientOptions = {}) {
  const node = await FakeNode.start(t);
  const warnings: string[] = [];
  const client = await connect(node.endpoint, { logger: { warn: (message) => warnings.push(message) }, ...options });
  t.after(() => client.close({ signal: AbortSignal.abort() }));
  return { node, client, warnings };
}

export function failure(
  reason: keyof typeof ErrorReason,
  action: keyof typeof ErrorAction = "FAIL",
  metadata: Record<string, string> = {},
) {
  return { reason: ErrorReason[reason], action: ErrorAction[action], message: "planned failure", metadata };
}

/** A batch with records at these offsets. */
export function batchAt(...offsets: bigint[]) {
  const batch = encodeBatch(
    offsets.map((offsetDelta) => create(RecordSchema, { offsetDelta })),
    1n,
    Compression.UNSPECIFIED,
  );
  batch.crc32c = checksum(batch);
  return batch;
}
