// The entry point of the lease thread. Its first message reports that it has started, and all others are warnings.

import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { Session } from "../session.js";
import { Dispatcher } from "./dispatcher.js";
import type { QueueSettings, ThreadData } from "./messages.js";

const data = workerData as ThreadData;
const { routes, transport } = new Session(data.settings, (warning) => parentPort?.postMessage(warning));
transport.setNodes(data.nodes);
transport.preferred = data.preferred;

parentPort?.on("message", ({ settings, port }: { settings: QueueSettings; port: MessagePort }) => {
  new Dispatcher(routes, settings, port).start();
});
parentPort?.postMessage("started");
