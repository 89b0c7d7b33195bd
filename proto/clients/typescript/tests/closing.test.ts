// What `close` waits for, depending on where it is called.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Closer } from "../src/waiting.js";

test("close returns early only to a callback that is still running", async () => {
  type Callback = (close: () => Promise<unknown>, events: string[]) => unknown;
  const awaiting: Callback = (close) => close();
  const cases: [Callback[], string][] = [
    [[awaiting], "returned,closed"],
    [[awaiting, awaiting], "returned,returned,closed"],
    [[awaiting, (_, events) => sleep(20).then(() => events.push("other"))], "other,returned,closed"],
    [[(close) => void close()], "closed,returned"],
  ];
  for (const [callbacks, expected] of cases) {
    const events: string[] = [];
    const closer = new Closer((warning) => events.push(warning));
    const calls: Promise<unknown>[] = [];
    const shutDown = async () => {
      await Promise.all(running);
      await sleep(20);
      events.push("closed");
    };
    const close = () => {
      const call = closer.close(shutDown).then(() => events.push("returned"));
      calls.push(call);
      return call;
    };
    const running: Promise<unknown>[] = callbacks.map((callback) =>
      closer.invoke(() => sleep(0).then(() => callback(close, events))),
    );
    await Promise.all(running);
    await Promise.all([closer.close(shutDown), ...calls]);
    assert.equal(events.join(), expected);
  }
});

test("a failure that a callback does not wait for is logged, and thrown by the next close", async () => {
  const warnings: string[] = [];
  const closer = new Closer((warning) => warnings.push(warning));
  const close = () => closer.close(() => Promise.reject(new Error("planned")));
  await closer.invoke(close);
  await assert.rejects(close, /planned/);
  await close();
  assert.deepEqual(warnings, ["closing has failed: planned"]);
});
