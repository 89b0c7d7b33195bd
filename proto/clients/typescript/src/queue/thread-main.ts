// The entry point of the lease thread. Its first message reports that it has started, and all others are warnings.

import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import type { Settings } from "../net/settings.js";
import { Session } from "../session.js";
import { Dispatcher } from "./dispatcher.js";
import type { QueueSettings } from "./messages.js";

const { routes } = new Session(workerData as Settings, (warning) => parentPort?.postMessage(warning));

parentPort?.on("message", ({ settings, port }: { settings: QueueSettings; port: MessagePort }) => {
  new Dispatcher(routes, settings, port).start();
});
parentPort?.postMessage("started");
