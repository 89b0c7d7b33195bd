// Argument validation. Callers in plain JavaScript have no compiler, so types and option names are checked too.

import { inspect, types } from "node:util";
import { invalid } from "./errors.js";

/** Throws an `InvalidArgumentError` unless `value` is valid for the argument `name`. */
export type Rule = (name: string, value: unknown) => void;

export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

export function rule(expected: string, accepts: (value: unknown) => boolean): Rule {
  return (name, value) => {
    if (accepts(value)) return;
    const shown = inspect(value, { depth: 0, maxStringLength: 80, maxArrayLength: 5, breakLength: Infinity });
    throw invalid(`invalid ${name} ${shown}: pass ${expected}`);
  };
}

export function isInteger(value: unknown, min: number, max: number): boolean {
  return typeof value === "number" && Number.isInteger(value) && value >= min && value <= max;
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

export function isOffset(value: unknown): boolean {
  return typeof value === "bigint" && value >= 0n && value < 2n ** 63n;
}

export function isDate(value: unknown): value is Date {
  return types.isDate(value) && !Number.isNaN(value.getTime());
}

export const integer = (min: number, max: number) =>
  rule(`an integer from ${min} to ${max}`, (value) => isInteger(value, min, max));
export const milliseconds = (min: number, max: number) =>
  rule(
    `a number of milliseconds from ${min} to ${max}`,
    (value) => typeof value === "number" && value >= min && value <= max,
  );
export const number = (min: number, max: number) =>
  rule(`a number from ${min} to ${max}`, (value) => typeof value === "number" && value >= min && value <= max);
export const oneOf = (...choices: string[]) =>
  rule(choices.map((choice) => `"${choice}"`).join(" or "), (value) => choices.includes(value as string));

export const boolean = rule("true or false", (value) => typeof value === "boolean");
export const text = rule("a non-empty string", (value) => typeof value === "string" && value !== "");
export const callback = rule("a function", (value) => typeof value === "function");
export const signal = rule("an AbortSignal, such as controller.signal", (value) => value instanceof AbortSignal);
export const offset = rule("a bigint from 0 to 2^63 - 1, such as 42n", isOffset);
export const list = rule("a non-empty array", (value) => Array.isArray(value) && value.length > 0);
export const partition = integer(0, 9999);
export const bytes = rule(
  "a string or a Uint8Array; serialize other values first, for example with JSON.stringify",
  (value) => typeof value === "string" || types.isUint8Array(value),
);
export const name = rule(
  "a name of 1 to 249 letters, digits, '.', '_' and '-'",
  (value) => typeof value === "string" && /^[\w.-]{1,249}$/.test(value),
);
const ID = /^[^\p{Cc}\p{Cs}\p{Bidi_Control}\u2028\u2029]+$/u;
export const group = rule(
  "a name of 1 to 1024 bytes of UTF-8 without control characters",
  (value) => typeof value === "string" && ID.test(value) && Buffer.byteLength(value) <= 1024,
);

export function nullable(inner: Rule): Rule {
  return (name, value) => {
    if (value !== null) inner(name, value);
  };
}

export function listOf(item: Rule): Rule {
  return (name, value) => {
    list(name, value);
    for (const [index, entry] of (value as unknown[]).entries()) item(`${name}[${index}]`, entry);
  };
}

/** A rule for every option of `T`, so that the compiler reports an option without one. */
export type Rules<T> = Record<keyof T, Rule>;

/** Validates an options object. An option that is `undefined` has its default. */
export function options<T extends object>(given: T, rules: Rules<T>, required: (keyof T & string)[] = []): void {
  if (!isPlainObject(given)) {
    const names = required.length > 0 ? required : Object.keys(rules).slice(0, 2);
    rule(`an object such as { ${names.join(", ")} }`, () => false)("options", given);
  }
  for (const [key, value] of Object.entries(given)) {
    if (!Object.hasOwn(rules, key)) {
      throw invalid(`unknown option "${key}": the valid options are ${Object.keys(rules).join(", ")}`);
    }
    if (value !== undefined) rules[key as keyof T](key, value);
  }
  for (const key of required) rules[key](key, given[key]);
}

/** Validates one topic name or an array of names, and returns them without repeats. */
export function topics(given: string | readonly string[]): string[] {
  if (Array.isArray(given)) listOf(name)("topics", given);
  else name("topic", given);
  return [...new Set([given].flat())];
}

/** A queue group has the name of its topic by default. */
export function queueGroup(given: string | undefined, [first, ...others]: string[]): string {
  if (given !== undefined) return given;
  if (first !== undefined && others.length === 0) return first;
  throw invalid(`invalid group undefined: pass a name, because there are ${others.length + 1} topics`);
}
