// Starts the lease thread, which runs the queue protocol for all workers of a client. On the application's thread, a
// handler that blocks the event loop would stop the extension of every lease.

import { once } from "node:events";
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { MessageChannel, type MessagePort, Worker } from "node:worker_threads";
import { THREAD_SCRIPT } from "../embedded/thread.js";
import { describe } from "../errors.js";
import type { Session } from "../session.js";
import { Dispatcher } from "./dispatcher.js";
import type { QueueSettings, ThreadData } from "./messages.js";

export class LeaseThread {
  #thread: Promise<Worker | undefined> | undefined;

  constructor(private readonly session: Session) {}

  /** Starts a dispatcher and returns its port, which closes when the dispatcher has ended. */
  async dispatch(settings: QueueSettings): Promise<MessagePort> {
    const thread = await (this.#thread ??= this.#start());
    const { port1, port2 } = new MessageChannel();
    if (thread) thread.postMessage({ settings, port: port2 }, [port2]);
    else new Dispatcher(this.session.routes, settings, port2).start();
    return port1;
  }

  async close(): Promise<void> {
    await (await this.#thread)?.terminate();
  }

  async #start(): Promise<Worker | undefined> {
    const { transport, warn } = this.session;
    const { settings, preferred, addresses } = transport;
    const workerData: ThreadData = { settings, preferred, nodes: addresses.advertised };
    try {
      // The application's flags, such as --import, do not apply to this thread.
      const file = findEntryPoint();
      const thread = new Worker(file ?? THREAD_SCRIPT, { workerData, execArgv: [], eval: !file });
      await once(thread, "message");
      thread.on("message", warn);
      thread.on("error", (error) => warn(`the lease thread has failed: ${describe(error)}`));
      thread.on("exit", () => (this.#thread = undefined));
      thread.unref();
      return thread;
    } catch (error) {
      warn(`cannot start the lease thread, so leases expire while the event loop is blocked: ${describe(error)}`);
      return undefined;
    }
  }
}

/** A bundle does not have this file. Elsewhere it is preferred, because it uses the installed dependencies. */
function findEntryPoint(): string | undefined {
  if (typeof __filename !== "string" || basename(__filename) !== "thread.js") return undefined;
  const file = join(__filename, "../thread-main.js");
  return existsSync(file) ? file : undefined;
}
