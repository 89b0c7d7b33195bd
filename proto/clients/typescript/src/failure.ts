// Describes what a handler has thrown. That can be any value, and even reading its properties can throw.

import { basename, join, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { inspect, types } from "node:util";
import { describe } from "./errors.js";

const REASON_MAX = 1000;
const ERRORS_MAX = 10;
const FRAMES_MAX = 10;
const CAUSES_MAX = 5;
const MESSAGE_MAX = 120;
const LINE_MAX = 2000;
const FRAME = /^ +at (?:async )?(?:(.+?) \((.+):(\d+):\d+\)|(.+):(\d+):\d+)$/;
/** In a bundle, the package has no directory, so its frames follow those of the handler. */
const PACKAGE =
  typeof __filename === "string" && basename(__filename) === "failure.js" ? join(__filename, "..") + sep : undefined;

type Thrown = Partial<Record<"name" | "message" | "stack" | "cause" | "errors", unknown>>;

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
    return "an unprintable value";
  }
}

function summarizeAll(errors: unknown[], shown: unknown[]): string {
  const texts = [];
  for (const error of errors.slice(0, ERRORS_MAX)) if (shown.length < ERRORS_MAX) texts.push(summarize(error, shown));
  if (texts.length < errors.length) texts.push(`${errors.length - texts.length} more`);
  return texts.join("; ");
}

/** One `file:line in function` per frame, innermost first, then the same for each cause. A job keeps few bytes of it. */
export function stackOf(thrown: unknown): string {
  const lines = [];
  const shown = new Set<unknown>();
  try {
    for (let value = thrown; typeof value === "object" && value && !shown.has(value) && shown.size <= CAUSES_MAX;) {
      const { name, message, stack, cause, errors } = value as Thrown;
      if (typeof stack !== "string") break;
      const text = typeof message === "string" ? message : "";
      const summary = [name, text.split("\n", 1)[0]?.slice(0, MESSAGE_MAX)].filter(Boolean).join(": ");
      if (shown.size > 0) lines.push(`caused by ${summary}`);
      shown.add(value);
      // A message can contain the frames of another error.
      lines.push(...framesOf(text.includes("\n") ? stack.replace(text, "") : stack));
      value = cause ?? (Array.isArray(errors) ? errors[0] : undefined);
    }
  } catch {
    // Even reading a property can throw. The lines so far remain valid.
  }
  return lines.join("\n");
}

/** The frames of dependencies would displace the application's, so they appear only if there are no others. */
function framesOf(stack: string): string[] {
  const frames = stack.split("\n").flatMap((text) => {
    const [, name, namedFile, namedLine, file = namedFile, line = namedLine] =
      FRAME.exec(text.slice(0, LINE_MAX)) ?? [];
    if (!file || file.startsWith("node:")) return [];
    const path = file.startsWith("file://") ? fileURLToPath(file) : file;
    if (PACKAGE && path.startsWith(PACKAGE)) return [];
    const parts = path.split(/[/\\]/);
    const place = `${parts.slice(-2).join("/")}:${line}`;
    return {
      text: name ? `${place} in ${name.replace(/^Object\.| \[as .*\]$/g, "")}` : place,
      isOwn: !parts.includes("node_modules"),
    };
  });
  const own = frames.filter(({ isOwn }) => isOwn);
  const lines = (own.length > 0 ? own : frames).map(({ text }) => text);
  return lines.filter((line, index) => line !== lines[index - 1]).slice(0, FRAMES_MAX);
}
