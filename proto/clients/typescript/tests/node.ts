// One real node for the tests of a file, from the programs in $FLOTILLA_BIN/plain.

import { execFile } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer, type Socket } from "node:net";
import { resolve } from "node:path";
import { after, before, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import type { ClientOptions } from "../src/index.js";
import { startServer, type TestServer } from "../src/testing.js";

export const skip = !process.env.FLOTILLA_BIN && "FLOTILLA_BIN is not set";
export const program = resolve(process.env.FLOTILLA_BIN ?? "", "plain/flotilla-server");

/** Call it in a suite. */
export function useNode() {
  let server: TestServer;
  let topics = 0;
  before(async () => {
    server = await startServer({ program });
  });
  after(() => server.stop());

  /** Connects a client, and creates a topic with one partition that has these values. */
  return async (t: TestContext, values: string[] = [], options: ClientOptions = {}) => {
    const warnings: string[] = [];
    const client = await server.connect({ logger: { warn: (message) => warnings.push(message) }, ...options });
    t.after(() => client.close({ signal: AbortSignal.abort() }).catch(() => undefined));
    const topic = `t${++topics}`;
    await client.createTopic(topic, { partitions: 1, maxBatchBytes: 65_536 });
    if (values.length > 0) await client.producer().sendBatch(topic, values, { partition: 0 });
    return { server, client, topic, warnings };
  };
}

/** After `pause`, the node receives nothing. */
export async function startProxy(t: TestContext, endpoint: string) {
  const sockets: Socket[] = [];
  const proxy = createServer((socket) => {
    const upstream = createConnection(Number(endpoint.split(":")[1]), "127.0.0.1");
    for (const each of [socket, upstream]) sockets.push(each.on("error", () => undefined));
    socket.pipe(upstream).pipe(socket);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    proxy.close();
    for (const socket of sockets) socket.destroy();
  });
  const pause = () => sockets.forEach((socket) => socket.unpipe());
  return { endpoint: `127.0.0.1:${(proxy.address() as AddressInfo).port}`, pause };
}

export async function until(t: TestContext, isMet: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isMet())) await setTimeout(10, null, { signal: t.signal });
}

export function numbers(length: number): string[] {
  return Array.from({ length }, (_, index) => String(index));
}

/** Runs Node.js until it exits by itself. */
export function runNode(parameters: string[], server: TestServer, cwd = __dirname) {
  const options = { cwd, env: { FLOTILLA_ENDPOINTS: server.endpoint } };
  return new Promise<{ code: unknown; stdout: string; stderr: string }>((resolve) => {
    execFile(process.execPath, parameters, options, (error, stdout, stderr) =>
      resolve({ code: error ? (error.code ?? error.signal) : 0, stdout, stderr }),
    );
  });
}

/** Runs an ES module that has a `client`. */
export function runApplication(code: string, server: TestServer) {
  const source = `import { connect } from "flotilla-client"; const client = await connect(); ${code}`;
  return runNode(["--input-type=module", "--eval", source], server);
}
