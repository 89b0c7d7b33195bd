// Detects that a worker's queue is empty. A worker that receives nothing cannot conclude this, because jobs can be
// delayed or leased to other workers.

import { queueDepth } from "../admin/backlog.js";
import { FlotillaError, NotFoundError } from "../errors.js";
import type { Transport } from "../net/transport.js";
import { sleep } from "../waiting.js";
import type { QueueSettings } from "./messages.js";

const INTERVAL_MIN_MS = 20;
const INTERVAL_MAX_MS = 1000;

export interface Activity {
  /** Resolves when the worker has no jobs, or has stopped. */
  waitUntilIdle(): Promise<unknown>;
  /** The number of jobs that the worker has received. */
  deliveries(): number;
}

/** Resolves when the group has no unsettled job in the topics, or when `signal` is aborted. */
export async function waitUntilEmpty(
  transport: Transport,
  { group, topics }: QueueSettings,
  worker: Activity,
  signal: AbortSignal,
): Promise<void> {
  let intervalMs = INTERVAL_MIN_MS;
  let before = 0;
  while (!signal.aborted) {
    await worker.waitUntilIdle();
    intervalMs = worker.deliveries() === before ? Math.min(2 * intervalMs, INTERVAL_MAX_MS) : INTERVAL_MIN_MS;
    before = worker.deliveries();
    try {
      let unsettled = 0;
      for (const topic of topics) unsettled ||= (await queueDepth(transport, group, { topic, signal })).unsettled;
      // A handler may have sent a job to a partition that was already counted.
      if (unsettled === 0 && worker.deliveries() === before) return;
    } catch (error) {
      // The worker's streams create the group, and report a missing topic or an outage.
      const isTransient = error instanceof NotFoundError || (error instanceof FlotillaError && error.retriable);
      if (!isTransient && error !== signal.reason) throw error;
    }
    await sleep(intervalMs, signal);
  }
}
