// Validates the names of options, and the values that stay in JavaScript. The addon validates all others.

import { inspect } from "node:util";
import { invalid } from "./errors.js";

export const DAY_MS = 86_400_000;
const namesOf = new Map<string, Set<string>>();

export function that(name: string, value: unknown, isValid: boolean, expected: string): void {
  if (isValid) return;
  const shown = inspect(value, { depth: 0, maxStringLength: 80, maxArrayLength: 5, breakLength: Infinity });
  throw invalid(`${name} is ${shown}, expected ${expected}`);
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

export function callback(name: string, value: unknown): void {
  that(name, value, typeof value === "function", "a function");
}

/** Accepts `undefined`. */
export function range(name: string, value: unknown, min: number, max: number): void {
  if (value === undefined || (typeof value === "number" && value >= min && value <= max)) return;
  that(name, value, false, `a number from ${min} to ${max}${name.endsWith("Ms") ? " milliseconds" : ""}`);
}

type Words<S, Found = never> = S extends `${infer First} ${infer Rest}` ? Words<Rest, Found | First> : Found | S;

/** All keys of `T`, separated by spaces, as the compiler verifies. */
export type Names<T, S> = S & ([keyof T, Words<S>] extends [Words<S>, keyof T] ? unknown : never);

export function options<T extends object, S extends string>(given: T, names: Names<T, S>): void {
  let valid = namesOf.get(names);
  if (!valid) namesOf.set(names, (valid = new Set(names.split(" "))));
  if (!isPlainObject(given)) {
    that("options", given, false, `an object such as { ${[...valid].slice(0, 2).join(", ")} }`);
  }
  for (const name of Object.keys(given)) {
    if (!valid.has(name)) throw invalid(`unknown option "${name}": the valid options are ${[...valid].join(", ")}`);
    const value: unknown = given[name as keyof T];
    if (value === undefined) continue;
    if (name === "signal" || name === "cancelSignal") {
      that(name, value, value instanceof AbortSignal, "an AbortSignal, such as controller.signal");
    } else if (name.startsWith("on")) {
      callback(name, value);
    }
  }
}
