// The reasons of failed attempts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { reasonOf } from "../src/failure.js";

test("a reason has the causes and the inner errors", () => {
  const refusals = new AggregateError([new Error("refused ::1"), new Error("refused 127.0.0.1", { cause: 7 })]);
  const cycle = new Error("a");
  cycle.cause = new AggregateError([cycle], "b", { cause: cycle });
  const cases = [
    [
      new TypeError("fetch failed", { cause: refusals }),
      "TypeError: fetch failed, caused by AggregateError [Error: refused ::1; Error: refused 127.0.0.1, caused by 7]",
    ],
    [cycle, "Error: a, caused by AggregateError: b [...], caused by ..."],
    [runInNewContext('new RangeError("a", { cause: { code: 1 } })'), "RangeError: a, caused by { code: 1 }"],
    [new AggregateError(["a", "a"]), "AggregateError [a; a]"],
    [new Error("a", { cause: { toString: () => assert.fail() } }), "Error: a, caused by an unprintable value"],
  ] as const;
  for (const [thrown, reason] of cases) assert.equal(reasonOf(thrown), reason);
});

test("a reason is bounded", () => {
  const endless = (): Error => Object.defineProperty(new Error(), "cause", { get: endless });
  assert.equal(reasonOf(endless()), `${"Error, caused by ".repeat(10)}...`);
  const many = new AggregateError(Array.from({ length: 100_000 }, (_, index) => index));
  assert.equal(reasonOf(many), "AggregateError [0; 1; 2; 3; 4; 5; 6; 7; 8; 99991 more]");
  assert.equal(reasonOf("x".repeat(5000)).length, 1000);
});
