// Describes where a handler has failed, compactly enough for the few bytes that a job keeps.

import { basename, join, sep } from "node:path";
import { fileURLToPath } from "node:url";

const FRAMES_MAX = 10;
const CAUSES_MAX = 5;
const MESSAGE_MAX = 120;
const LINE_MAX = 2000;
const FRAME = /^ +at (?:async )?(?:(.+?) \((.+):(\d+):\d+\)|(.+):(\d+):\d+)$/;
/** In a bundle, the package has no directory, so its frames follow those of the handler. */
const PACKAGE =
  typeof __filename === "string" && basename(__filename) === "stack.js" ? join(__filename, "..") + sep : undefined;

type Thrown = Partial<Record<"name" | "message" | "stack" | "cause" | "errors", unknown>>;

/** Returns one `file:line in function` for each frame, innermost first, and then the same for each cause. */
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
