// What the package adds to the Rust worker: handlers, their errors, their signals and their records.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { describe, test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import { inspect } from "node:util";
import { type Job, Reject, Release, Retry, type WorkerOptions } from "../src/index.js";
import { numbers, runApplication, skip, useNode } from "./node.js";

const succeed = () => undefined;
const throwing = (error: unknown) => () => {
  throw error;
};

describe("a worker", { skip }, () => {
  const setUp = useNode();

  /** `run` calls each handler for its own job, and returns the statuses of these jobs. */
  async function prepare(t: TestContext) {
    const context = await setUp(t);
    const { client, topic } = context;
    await client.configureQueueGroup(topic, { backoffMs: 3_600_000, backoffMaxMs: 3_600_000 });
    const run = async (handlers: WorkerOptions["handler"][], options: Partial<WorkerOptions> = {}, reruns = 0) => {
      const { offset } = await client.producer().sendBatch(
        topic,
        handlers.map(() => "v"),
        { partition: 0 },
      );
      const stopping = new AbortController();
      let left = handlers.length + reruns;
      await client.work(topic, {
        handler: (job) => handlers[Number(job.offset - offset)]?.call(undefined, job),
        onSettled: () => --left === 0 && stopping.abort(),
        signal: stopping.signal,
        breaker: false,
        ...options,
      });
      return Promise.all(
        handlers.map((_, index) => client.getJob(topic, { partition: 0, offset: offset + BigInt(index) })),
      );
    };
    return { ...context, run };
  }

  test("the way a handler ends selects the outcome", async (t) => {
    const { run, warnings } = await prepare(t);
    const revoked = Proxy.revocable({}, {});
    revoked.revoke();
    const hostile = (name: string | symbol) => Object.defineProperty(new Error("a"), name, { get: throwing(1) });
    const endings = [
      [succeed, "finished", ""],
      [() => Promise.reject(new TypeError("bug")), "retrying", "TypeError: bug"],
      [throwing(undefined), "retrying", "undefined"],
      [throwing(null), "retrying", "null"],
      [throwing(Symbol("a")), "retrying", "Symbol(a)"],
      [throwing(Object.create(null)), "retrying", "[Object: null prototype] {}"],
      [() => ({ then: (_: unknown, reject: (value: number) => void) => reject(0) }), "retrying", "0"],
      [throwing(new Error("a", { cause: new RangeError("b") })), "retrying", "Error: a, caused by RangeError: b"],
      [throwing(hostile(inspect.custom)), "retrying", "Error: a"],
      [throwing(hostile("message")), "retrying", "an unprintable value"],
      [throwing(revoked.proxy), "retrying", "an unprintable value"],
      [throwing(new Retry("busy", { delayMs: 3_600_000 })), "retrying", "busy"],
      [throwing(new Reject("x".repeat(5000))), "dead", "x".repeat(256)],
      [throwing(new Reject("\ud83d")), "dead", "\ufffd"],
      [() => new Reject("returned"), "dead", "returned"],
      [throwing(new Release({ delayMs: 3_600_000 })), "delayed", ""],
      [throwing(new Release("busy", { cause: 1, delayMs: 3_600_000 })), "delayed", ""],
    ] as const;
    const statuses = await run(endings.map(([handler]) => handler));
    assert.deepEqual(
      statuses.map(({ state, lastError }) => [state, lastError ?? ""]),
      endings.map(([, state, reason]) => [state, reason]),
    );
    assert.match(warnings.join(), /\/0@1 in attempt 1: TypeError: bug/);
    assert.equal(process.listenerCount("SIGTERM"), 0);
  });

  test("a failure has the handler's frames and causes", async (t) => {
    const { run } = await prepare(t);
    function inner(error = new Error("a")): never {
      throw error;
    }
    const parse = (job: Job): unknown => job.json();
    const recurse = (): number => recurse() + 1;
    const wrap = () => inner(new Reject("b", { cause: new RangeError("c\n    at quoted (/x/y.js:1:1)") }));
    const withStack = (...frames: string[]) =>
      throwing(Object.assign(new Error("a"), { stack: ["Error: a", ...frames].join("\n    at ") }));
    const here = "tests/worker.test.js:N";
    const dependency = "get (/app/node_modules/got/index.js:2:1)";
    const cases = [
      [() => inner(), `${here} in inner\n${here}`],
      [parse, `${here} in parse`],
      [recurse, `${here} in recurse`],
      [wrap, `${here} in wrap\ncaused by RangeError: c\n${here} in wrap`],
      [withStack(dependency, "async file:///my%20app/a.mjs:3:1", "x (node:internal/x:1:1)"), "my app/a.mjs:N"],
      [withStack(dependency, "Array.map (<anonymous>)"), "got/index.js:N in get"],
      [withStack("async send (C:\\app (x86)\\a.js:3:1)"), "app (x86)/a.js:N in send"],
      [throwing("text"), ""],
    ] as const;
    const handlers = cases.map(([handler]) => handler);
    // The frame of the test's own dispatch follows those of each case.
    const stacks = (await run(handlers)).map(({ stack }) => (stack ?? "").replace(/:\d+/g, ":N"));
    assert.deepEqual(
      stacks.map((stack) => stack.replaceAll(`\n${here} in handler`, "")),
      cases.map(([, stack]) => stack),
    );
  });

  test("a job depends on the records of its handler, unless the handler has received their failure", async (t) => {
    const { client, run } = await prepare(t);
    await client.createTopic("results", { maxBatchBytes: 1024 });
    const producer = client.producer();
    const refused = () => producer.send("results", randomBytes(2048));
    const late = async () => {
      await setImmediate();
      void refused();
    };
    const states = async (...parameters: Parameters<typeof run>) =>
      (await run(...parameters)).map(({ state }) => state).join();
    const handlers = [() => void producer.send("results", ""), () => void refused(), () => refused().catch(succeed)];
    assert.equal(await states(handlers, { concurrency: 3 }), "finished,retrying,finished");
    await producer.flush();
    // Nothing identifies the sender of the first late record, so its job runs again, and the producer reports it.
    assert.equal(await states([late, succeed], {}, 1), "retrying,finished");
    await assert.rejects(producer.flush(), { reason: "BATCH_TOO_LARGE" });
    // A record from outside the handlers fails no job.
    const outside = new EventTarget();
    const strayed = once(outside, "started").then(late);
    const innocent = () => (outside.dispatchEvent(new Event("started")), strayed);
    assert.equal(await states([innocent], {}, 1), "finished");
    await assert.rejects(producer.flush(), { reason: "BATCH_TOO_LARGE" });
    // Later ones count only for their own handlers.
    const failed = new EventTarget();
    const first = async () => {
      await setImmediate();
      void producer.send("results", "");
    };
    const bystander = () => once(failed, "sent");
    const culprit = () => late().then(() => failed.dispatchEvent(new Event("sent")));
    assert.equal(await states([first, bystander, culprit], { concurrency: 2 }), "finished,finished,retrying");
  });

  test("it does not track the promises of the process", { skip: parseInt(process.versions.node) >= 24 }, async (t) => {
    const { server, topic } = await setUp(t, numbers(3));
    // With promise hooks, each continuation has an ID.
    const source = `
      import { executionAsyncId } from "node:async_hooks";
      const isTracked = async () => { await null; const id = executionAsyncId(); await null; return id !== executionAsyncId(); };
      await client.createTopic("tracked");
      const producer = client.producer();
      const seen = [];
      const handler = async (job) => {
        seen.push(await isTracked());
        const sent = producer.send("tracked", "");
        if (job.offset === 0n) await sent;
      };
      await client.work("${topic}", { untilEmpty: true, handler });
      await client.listTopics();
      console.log(seen.join(), await isTracked());`;
    assert.deepEqual(await runApplication(source, server), { code: 0, stdout: "false,false,true false\n", stderr: "" });
  });

  test("the signals of a job report a timeout, a cancellation and a lost lease", async (t) => {
    const { client, topic, run, warnings } = await prepare(t);
    const reasons: string[] = [];
    const stop = async (signal: AbortSignal, cause?: () => Promise<unknown>) => {
      await Promise.all([once(signal, "abort"), cause?.()]);
      reasons.push((signal.reason as Error).name);
      signal.throwIfAborted();
    };
    const [cancelled] = await run(
      [(job) => stop(job.cancelSignal, () => client.cancelJobs(topic, { positions: [job] }))],
      { leaseMs: 1000 },
    );
    assert.deepEqual([cancelled?.state, warnings], ["cancelled", []]);
    const [timedOut] = await run([({ signal }) => stop(signal)], { handlerTimeoutMs: 50 });
    assert.equal(timedOut?.lastError, "timed out after 50ms");
    const revoke = (job: Job) => client.cancelJobs(topic, { positions: [job], revokeLeases: true });
    await run([(job) => stop(job.signal, () => revoke(job))], { leaseMs: 1000 });
    assert.deepEqual(reasons, ["AbortError", "TimeoutError", "FencedError"]);
  });

  test("a handler that outlasts the shutdown is aborted, and its job is released", async (t) => {
    const { run } = await prepare(t);
    const stopping = new AbortController();
    const handler = ({ signal }: Job) => {
      stopping.abort();
      return once(signal, "abort").then(() => signal.throwIfAborted());
    };
    const [status] = await run([handler], { signal: stopping.signal, shutdownTimeoutMs: 0 });
    assert.deepEqual([status?.state, status?.attempts], ["waiting", 0]);
  });

  test("an exception of onSettled stops it", async (t) => {
    const { run } = await prepare(t);
    await assert.rejects(run([succeed], { onSettled: throwing(new RangeError()) }), RangeError);
  });

  test("every callback can flush and close, and its job is still acknowledged", async (t) => {
    for (const name of ["handler", "onSettled"]) {
      const { server, client, topic, warnings } = await setUp(t, ["job"]);
      await client.createTopic(`${topic}-out`, { partitions: 1 });
      const callback = async () => {
        for (const step of ["flush", "close", "client"] as const) {
          const producer = client.producer();
          void producer.send(`${topic}-out`, step);
          await (step === "client" ? client.close() : producer[step]());
        }
      };
      const timeouts = { shutdownTimeoutMs: 3_600_000, handlerTimeoutMs: 3_600_000 };
      await client.work(topic, { handler: succeed, [name]: callback, ...timeouts });
      await client.close();
      await using other = await server.connect();
      const [{ state }, offsets] = [await other.getJob(topic, `${topic}/0@0`), await other.listOffsets(`${topic}-out`)];
      assert.deepEqual([state, offsets.get(0), warnings], ["finished", 3n, []]);
    }
  });
});
