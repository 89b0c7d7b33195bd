// Describes what a handler has thrown. That can be any value, and even reading its properties can throw.

import { inspect, types } from "node:util";
import { describe } from "./errors.js";

const REASON_MAX = 1000;
const ERRORS_MAX = 10;
const UNPRINTABLE = "an unprintable value";

/** The reason of a failed attempt, such as `TypeError: fetch failed, caused by AggregateError [Error: a; Error: b]`. */
export function reasonOf(thrown: unknown): string {
  return summarize(thrown, []).slice(0, REASON_MAX);
}

/** The text for the log, with stack traces. */
export function detailsOf(thrown: unknown): string {
  try {
    return inspect(thrown);
  } catch {
    return reasonOf(thrown);
  }
}

/** `shown` limits the size of the text, and ends cycles. */
function summarize(value: unknown, shown: unknown[]): string {
  if (shown.length === ERRORS_MAX || (typeof value === "object" && shown.includes(value))) return "...";
  shown.push(value);
  try {
    // In a sandbox such as Jest's, Node's own errors have another prototype.
    if (!(value instanceof Error || types.isNativeError(value))) return describe(value);
    const { name, message, cause, errors } = value as Error & { errors?: unknown };
    let text = message === "" ? describe(name) : `${describe(name)}: ${describe(message)}`;
    if (Array.isArray(errors) && errors.length > 0) text += ` [${summarizeAll(errors, shown)}]`;
    return cause === undefined || cause === null ? text : `${text}, caused by ${summarize(cause, shown)}`;
  } catch {
    return UNPRINTABLE;
  }
}

function summarizeAll(errors: unknown[], shown: unknown[]): string {
  const texts = [];
  for (const error of errors.slice(0, ERRORS_MAX)) if (shown.length < ERRORS_MAX) texts.push(summarize(error, shown));
  if (texts.length < errors.length) texts.push(`${errors.length - texts.length} more`);
  return texts.join("; ");
}
