// Shares one listener for SIGTERM and SIGINT among all workers.

import { now } from "./waiting.js";

const SIGNALS = ["SIGTERM", "SIGINT"];
/** Supervisors such as npm and timeout(1) signal both a process and its group. */
const DEBOUNCE_MS = 200;

const listeners = new Set<() => void>();
let signalledAt = -Infinity;

/** Returns a function that unsubscribes. Without subscribers, the signals terminate the process again. */
export function onTermination(listener: () => void): () => void {
  if (listeners.size === 0) for (const signal of SIGNALS) process.on(signal, dispatch);
  listeners.add(listener);
  return () => {
    listeners.delete(listener);
    if (listeners.size === 0) for (const signal of SIGNALS) process.off(signal, dispatch);
  };
}

function dispatch(): void {
  if (now() < signalledAt + DEBOUNCE_MS) return;
  signalledAt = now();
  for (const listener of listeners) listener();
}
