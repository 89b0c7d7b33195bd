// What the producers, readers, consumers and workers of one client share.

import { Closer } from "./closing.js";
import type { Warn } from "./net/retry.js";
import { Routes } from "./net/routes.js";
import type { Settings } from "./net/settings.js";
import { Transport } from "./net/transport.js";
import type { CallOptions } from "./options.js";
import { Outcomes } from "./produce/outcomes.js";

/** The timeout of final commits and settlements. */
export const CLOSE_TIMEOUT_MS = 10_000;

interface Resource {
  close(options: CallOptions): Promise<void>;
}

export class Session {
  readonly transport: Transport;
  readonly routes: Routes;
  readonly closer: Closer;
  readonly outcomes: Outcomes;
  /** Open readers, consumers and workers. They close first, because their callbacks may still send. A consumer waits for the producers. */
  readonly receivers = new Set<Resource>();
  /** The transactional producers, and the others that have unacknowledged records or unreported failures. */
  readonly producers = new Set<Resource & { flush?(options: CallOptions): Promise<void> }>();

  constructor(
    settings: Settings,
    readonly warn: Warn,
  ) {
    this.transport = new Transport(settings, warn);
    this.routes = new Routes(this.transport);
    this.closer = new Closer(warn);
    this.outcomes = new Outcomes(warn);
  }

  async flush(options: CallOptions): Promise<void> {
    if (options.signal?.aborted) return;
    await Promise.all([...this.producers].map(async (producer) => producer.flush?.(options)));
  }

  /** Closes everything, and then throws the first error. */
  async close(options: CallOptions): Promise<void> {
    const results = [];
    while (this.receivers.size + this.producers.size > 0) {
      const resources = this.receivers.size > 0 ? this.receivers : this.producers;
      const closing = [...resources];
      resources.clear();
      results.push(...(await Promise.allSettled(closing.map((resource) => resource.close(options)))));
    }
    this.transport.close();
    this.outcomes.releaseIfFinished();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }
}
