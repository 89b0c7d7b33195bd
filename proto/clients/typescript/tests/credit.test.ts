// The credit rule, without I/O.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Capacity, Credit } from "../src/queue/credit.js";

const streams = (count: number, isWithdrawable = true) =>
  Array.from({ length: count }, () => new Credit(isWithdrawable));
const records = (credits: Credit[]) => credits.map((credit) => credit.records);

test("a limit includes the received records, and those that arrive after a withdrawal", () => {
  const credit = new Credit(true);
  const state = () => [credit.limit, credit.records, credit.mayDeliver];
  credit.raiseTo(5, 0);
  credit.onDelivered(2);
  assert.deepEqual(state(), [5, 3, true]);
  credit.withdraw(0);
  assert.deepEqual(state(), [2, 0, true]);
  credit.onDelivered(3);
  assert.deepEqual(state(), [2, 0, false]);
  credit.raiseTo(1, 0);
  assert.deepEqual(state(), [6, 1, true]);
});

test("a stream is dry while its leader seems to have no job", () => {
  const cases: [string, (credit: Credit) => void, number, boolean][] = [
    ["a recent grant", () => undefined, 199, false],
    ["no response", () => undefined, 200, true],
    ["no response to the first grant", (credit) => credit.raiseTo(4, 150), 200, true],
    ["empty", (credit) => credit.onEmpty(), 0, true],
    ["a partial delivery", (credit) => credit.onDelivered(1), 0, true],
    ["a complete delivery", (credit) => credit.onDelivered(2), 1000, false],
    ["an early withdrawal", (credit) => credit.withdraw(199), 1000, false],
    ["a late withdrawal", (credit) => credit.withdraw(200), 200, true],
  ];
  for (const [name, event, time, isDry] of cases) {
    const credit = new Credit(true);
    assert(!credit.isDry(1000));
    credit.raiseTo(2, 0);
    event(credit);
    assert.equal(credit.isDry(time), isDry, name);
  }
});

test("partitions with jobs share the free capacity in turn", () => {
  const [capacity, credits] = [new Capacity(1, 500), streams(3)];
  for (const expected of [0, 1, 2, 0]) {
    capacity.grant(credits, 0, 0);
    capacity.grant(credits, 0, 0);
    assert.deepEqual(records(credits), [0, 0, 0].with(expected, 1));
    credits[expected]?.onDelivered(1);
  }
});

test("dry partitions keep their credit, and leave the budget to the others", () => {
  const [capacity, credits] = [new Capacity(1, 500), streams(3)];
  capacity.grant(credits, 0, 0);
  credits[0]?.onEmpty();
  capacity.grant(credits, 0, 0);
  assert.deepEqual(records(credits), [1, 1, 0]);
  capacity.grant(credits, 0, 200);
  assert.deepEqual(records(credits), [1, 1, 1]);
});

test("credit is raised only once half of the share is used", () => {
  const [capacity, credit] = [new Capacity(10, 0), new Credit(true)];
  const after = [0, 4, 1].map((delivered) => {
    credit.onDelivered(delivered);
    capacity.grant([credit], 0, 0);
    return credit.records;
  });
  assert.deepEqual(after, [10, 6, 10]);
});

test("every older leader gets a share, which cannot be withdrawn", () => {
  const credits = streams(3, false);
  new Capacity(1, 500).grant(credits, 0, 0);
  for (const credit of credits) credit.withdraw(0);
  assert.deepEqual(records(credits), [1, 1, 1]);
});

test("a worker prefetches only what can start within the lookahead", () => {
  const cases = [
    { name: "unknown duration", held: 2, credit: 0, isFull: true },
    { name: "a free slot", held: 1, credit: 1, isFull: false },
    { name: "quick jobs", durationMs: 50, held: 2, credit: 8, isFull: false },
    { name: "the prefetch limit", durationMs: 1, held: 2, credit: 20, isFull: false },
    { name: "slow jobs", durationMs: 401, held: 2, credit: 0, isFull: true },
    { name: "no recent start", durationMs: 50, time: 200, held: 2, credit: 0, isFull: true },
    { name: "no recent job", durationMs: 50, time: 200, held: 1, credit: 9, isFull: false },
    { name: "a probe", durationMs: 50, breakerLimit: 1, held: 0, credit: 1, isFull: false },
    { name: "an open breaker", durationMs: 50, breakerLimit: 0, held: 0, credit: 0, isFull: true },
  ];
  for (const { name, durationMs, breakerLimit, time = 0, held, ...expected } of cases) {
    const [capacity, credit] = [new Capacity(2, 20), new Credit(true)];
    capacity.breakerLimit = breakerLimit;
    if (durationMs) capacity.onFinished(durationMs, 0);
    capacity.grant([credit], held, time);
    assert.deepEqual({ credit: credit.records, isFull: capacity.isFull(held, time) }, expected, name);
  }
});

test("a delivery counts as a start only if a slot was free", () => {
  const capacity = new Capacity(1, 500);
  capacity.onFinished(1, 0);
  capacity.onDelivered(0, 1000);
  capacity.onDelivered(1, 1100);
  assert.deepEqual([capacity.isFull(2, 1199), capacity.isFull(2, 1200)], [false, true]);
});
