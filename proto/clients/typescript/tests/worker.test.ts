// The worker against responses that real nodes rarely send. The tests share a client, and thus its lease thread.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { inspect } from "node:util";
import { MessageChannel } from "node:worker_threads";
import { Log } from "../src/codec/batch.js";
import { Queue, type ReceiveRequest, SettleRequest_Outcome as Outcome } from "../src/generated/flotilla/v1/queue_pb.js";
import {
  type Client,
  type FlotillaError,
  type Job,
  Reject,
  Release,
  Retry,
  UnsupportedError,
  type WorkerOptions,
} from "../src/index.js";
import { Dispatcher } from "../src/queue/dispatcher.js";
import { type Notice, LeaseState } from "../src/queue/messages.js";
import { Session } from "../src/session.js";
import { Condition, deferred } from "../src/waiting.js";
import { failure, type FakeNode, setUp } from "./fake.js";

const { receive } = Queue.method;
const GROUP = { customPolicy: { leaseDuration: { seconds: 3600n } } };
let groups = 0;

/** Runs a worker that receives one record. `respond` returns the result of each settlement, or breaks the stream. */
async function runOnce(
  node: FakeNode,
  client: Client,
  options: Omit<WorkerOptions, "group">,
  respond: (outcome: Outcome) => ReturnType<typeof failure> | "break" | undefined = () => undefined,
  confirmStart = false,
  groupState: object = GROUP,
) {
  const requests: ReceiveRequest["request"][] = [];
  const delivery = { topic: "t", deliveryId: Buffer.from("id"), deliveryCount: 1, confirmStart };
  const deliveries = [delivery];
  const group = `g${++groups}`;
  let isOpen = false;
  node.on(receive, (call) => {
    const { request } = call.request;
    if (request.case === "settle" && request.value.settlements[0]?.unprocessed) {
      // On a busy machine, the job can be released before it starts.
      deliveries.push(delivery);
      call.reply({ response: { case: "settled", value: { results: [{}] } } });
      return;
    }
    requests.push(request);
    if (request.case === "open") {
      isOpen = true;
      call.reply({ response: { case: "group", value: groupState } });
    } else if (request.case === "credit" && isOpen && deliveries.length > 0) {
      call.reply({ response: { case: "deliveries", value: { deliveries: deliveries.splice(0) } } });
    } else if (request.case === "settle") {
      const error = respond(request.value.settlements[0]?.outcome ?? Outcome.UNSPECIFIED);
      if (error === "break") call.fail();
      else call.reply({ response: { case: "settled", value: { results: [{ error }] } } });
    }
  });
  const stopping = new AbortController();
  const errors: (FlotillaError | null)[] = [];
  const onSettled = (_: Job, error: FlotillaError | null) => {
    errors.push(error);
    stopping.abort();
  };
  await client.work("t", { group, signal: stopping.signal, onSettled, ...options });
  return {
    error: errors[0],
    settlements: requests.flatMap((request) => (request.case === "settle" ? request.value.settlements : [])),
    opens: requests.flatMap((request) => (request.case === "open" ? [request.value] : [])),
  };
}

test("worker", async (t) => {
  const { node, client, warnings } = await setUp(t);
  const run = runOnce.bind(undefined, node, client);
  const succeed = () => undefined;
  const throwing = (error: unknown) => () => {
    throw error;
  };

  await t.test("the way a handler ends selects the outcome", async () => {
    const revoked = Proxy.revocable({}, {});
    revoked.revoke();
    const hostile = (name: string | symbol) => Object.defineProperty(new Error("a"), name, { get: throwing(1) });
    const endings = [
      [succeed, Outcome.ACK, ""],
      [() => Promise.reject(new TypeError("bug")), Outcome.RETRY, "TypeError: bug"],
      [throwing(undefined), Outcome.RETRY, "undefined"],
      [throwing(null), Outcome.RETRY, "null"],
      [throwing(Symbol("a")), Outcome.RETRY, "Symbol(a)"],
      [throwing(Object.create(null)), Outcome.RETRY, "[Object: null prototype] {}"],
      [() => ({ then: (_: unknown, reject: (value: number) => void) => reject(0) }), Outcome.RETRY, "0"],
      [throwing(new Error("a", { cause: new RangeError("b") })), Outcome.RETRY, "Error: a, caused by RangeError: b"],
      [throwing(hostile(inspect.custom)), Outcome.RETRY, "Error: a"],
      [throwing(hostile("message")), Outcome.RETRY, "an unprintable value"],
      [throwing(revoked.proxy), Outcome.RETRY, "an unprintable value"],
      [throwing(new Retry("busy", { delayMs: 2000 })), Outcome.RETRY, "busy", 2n],
      [throwing(new Reject("x".repeat(5000))), Outcome.REJECT, "x".repeat(1000)],
      [throwing(new Reject("\ud83d")), Outcome.REJECT, "\ufffd"],
      [() => new Reject("returned"), Outcome.REJECT, "returned"],
      [throwing(new Release()), Outcome.RELEASE, ""],
      [throwing(new Release({ delayMs: 2000 })), Outcome.RELEASE, "", 2n],
      [throwing(new Release("busy", { cause: 1, delayMs: 3000 })), Outcome.RELEASE, "", 3n],
    ] as const;
    for (const [handler, outcome, reason, delay] of endings) {
      const [sent] = (await run({ handler })).settlements;
      assert.deepEqual([sent?.outcome, sent?.reason, sent?.delay?.seconds], [outcome, reason, delay]);
    }
    assert.match(warnings.join(), /t\/0@0 in attempt 1: TypeError: bug/);
    assert.equal(process.listenerCount("SIGTERM"), 0);
  });

  await t.test("a failure has the handler's frames and causes", async () => {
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
      [() => inner(), `${here} in inner\n${here} in handler`],
      [parse, `${here} in parse`],
      [recurse, `${here} in recurse`],
      [wrap, `${here} in wrap\ncaused by RangeError: c\n${here} in wrap`],
      [withStack(dependency, "async file:///my%20app/a.mjs:3:1", "x (node:internal/x:1:1)"), "my app/a.mjs:N"],
      [withStack(dependency, "Array.map (<anonymous>)"), "got/index.js:N in get"],
      [withStack("async send (C:\\app (x86)\\a.js:3:1)"), "app (x86)/a.js:N in send"],
      [withStack(`${"f".repeat(1500)} (/a/b.js:1:1)`), `a/b.js:N in ${"f".repeat(1024 - 8 - 12)}`],
      [throwing("text"), ""],
      [() => new Release(), ""],
    ] as const;
    for (const [handler, stack] of cases) {
      const [sent] = (await run({ handler })).settlements;
      assert.equal(sent?.stack.replace(/:\d+/g, ":N"), stack);
    }
  });

  await t.test(
    "a job depends on the records of its handler, unless the handler has received their failure",
    async () => {
      const producer = client.producer();
      const denied = failure("PERMISSION_DENIED");
      const cases = [
        [undefined, () => void producer.send("t", "v"), Outcome.ACK],
        [denied, () => void producer.send("t", "v"), Outcome.RETRY],
        [denied, () => producer.send("t", "v").catch(succeed), Outcome.ACK],
      ] as const;
      for (const [error, handler, outcome] of cases) {
        const events: string[] = [];
        node.on(Log.method.produce, (call) => {
          events.push("send");
          call.reply({ error });
        });
        await run({ handler }, (settled) => void events.push(Outcome[settled]));
        assert.deepEqual(events, ["send", Outcome[outcome]]);
      }
      await producer.flush();
    },
  );

  await t.test("a new stream keeps the lease, and a retried settlement reports what is known", async () => {
    const cases = [
      [{ applied: "true" }, undefined],
      [{ applied: "false" }, false],
      [{ state: "SETTLED" }, true],
      [{ state: "DEAD" }, false],
    ] as const;
    for (const [metadata, outcomeUnknown] of cases) {
      const results = ["break" as const, failure("INVALID_RECORD_STATE", "FAIL", metadata)];
      const { error, opens } = await run({ handler: succeed }, () => results.shift());
      assert.deepEqual([error?.outcomeUnknown, opens[1]?.held.length], [outcomeUnknown, 1]);
    }
  });

  await t.test("a job that requires it starts after its confirmation", async () => {
    const events: string[] = [];
    await run({ handler: () => events.push("handler") }, (outcome) => void events.push(Outcome[outcome]), true);
    assert.deepEqual(events, ["EXTEND", "handler", "ACK"]);
  });

  await t.test("an extension is retried after a transient error", async () => {
    for (const first of ["break" as const, failure("NOT_LEADER", "REFRESH_METADATA")]) {
      const results = [first];
      const { settlements } = await run({ handler: succeed }, () => results.shift(), true);
      assert.equal(settlements.map(({ outcome }) => Outcome[outcome]).join(), "EXTEND,EXTEND,ACK");
    }
  });

  await t.test("a running worker does not recreate its group", async () => {
    const results = ["break" as const];
    const { opens } = await run({ handler: succeed }, () => results.shift());
    assert.deepEqual([opens[0]?.requireGroup, opens[1]?.requireGroup], [false, true]);
  });

  await t.test("a canary without a share warns once", async () => {
    for (const [canaryPercent, count] of [
      [0, 0],
      [undefined, 1],
    ]) {
      const results = ["break" as const];
      await run({ handler: succeed, canary: true }, () => results.shift(), false, { canary: true, canaryPercent });
      assert.equal(warnings.filter((warning) => warning.includes("no canary share")).length, count);
    }
  });

  await t.test("the leader receives the options of the breaker", async () => {
    for (const [breaker, expected] of [
      [{ failures: 3, pauseMs: 2000 }, [3, 2n, 60n]],
      [false, undefined],
    ] as const) {
      const sent = (await run({ handler: succeed, breaker })).opens[0]?.tenantBreaker;
      assert.deepEqual(sent && [sent.failures, sent.pause?.seconds, sent.pauseMax?.seconds], expected);
    }
  });

  await t.test("a rejected extension aborts the job's signal", async () => {
    const lost = deferred<boolean>();
    const handler = (job: Job) => once(job.signal, "abort").then(() => lost.resolve(job.leaseLost));
    const { error } = await run({ handler, leaseMs: 3000 }, () => failure("LEASE_EXPIRED"));
    assert.deepEqual([await lost.promise, error?.name], [true, "FencedError"]);
  });

  await t.test("a handler that outlasts the shutdown has its job released", async () => {
    const stopping = new AbortController();
    const handler = () => {
      stopping.abort();
      return new Condition().wait();
    };
    const { settlements } = await run({ handler, signal: stopping.signal, shutdownTimeoutMs: 0 });
    assert.equal(settlements.at(-1)?.outcome, Outcome.RELEASE);
  });

  await t.test("permanent errors reject with their class", async () => {
    await assert.rejects(run({ handler: succeed, onSettled: throwing(new RangeError()) }), RangeError);
    await assert.rejects(run({ handler: succeed, canary: true }), UnsupportedError);
    await assert.rejects(run({ handler: succeed, filter: 'key == "a"' }), UnsupportedError);
  });
});

test("every callback can stop, flush and close, and its job is still acknowledged", async (t) => {
  for (const name of ["handler", "onSettled"]) {
    const { node, client, warnings } = await setUp(t);
    const events: string[] = [];
    node.on(Log.method.produce, (call) => {
      events.push("produced");
      call.reply({});
    });
    const stopping = new AbortController();
    const callback = async () => {
      stopping.abort();
      for (const step of ["flush", "close", "client"] as const) {
        const producer = client.producer();
        void producer.send("t", step);
        await (step === "client" ? client.close() : producer[step]());
        events.push(step);
      }
    };
    const options = {
      handler: () => undefined,
      [name]: callback,
      signal: stopping.signal,
      shutdownTimeoutMs: 3_600_000,
    };
    const { settlements } = await runOnce(node, client, options);
    await client.close();
    assert.deepEqual(events, ["produced", "flush", "produced", "close", "produced", "client"]);
    assert.deepEqual([settlements.map(({ outcome }) => outcome), warnings], [[Outcome.ACK], []]);
  }
});

test("a blocked event loop keeps its lease, and gets no jobs until it responds", async (t) => {
  const { hrtime } = process;
  let time = hrtime()[0];
  t.mock.method(process, "hrtime", () => [time, 0]);
  for (const concurrency of [2, 3, 100]) {
    const { node } = await setUp(t);
    const session = new Session(
      { endpoints: [node.endpoint], clusterId: "fake", timeoutMs: 3_600_000 },
      () => undefined,
    );
    const changed = new Condition();
    const deliveries = ["running", "waiting"].map((id) => ({ topic: "t", deliveryId: Buffer.from(id) }));
    let [credit, extensions] = [0, 0];
    node.on(receive, (call) => {
      const { request } = call.request;
      if (request.case === "open") {
        credit = 0;
        call.reply({ response: { case: "group", value: GROUP } });
      } else if (request.case === "credit") {
        credit += Number(request.value.records) - deliveries.length;
        call.reply({ response: { case: "deliveries", value: { deliveries: deliveries.splice(0) } } });
      } else if (request.case === "settle") {
        extensions += request.value.settlements.filter(({ outcome }) => outcome === Outcome.EXTEND).length;
        call.reply({ response: { case: "settled", value: { results: request.value.settlements.map(() => ({})) } } });
      }
      changed.notify();
    });
    // The test takes the place of the application's thread.
    const { port1, port2 } = new MessageChannel();
    new Dispatcher(
      session.routes,
      { topics: ["t"], group: "g", concurrency, prefetch: 500, leaseMs: 6000 },
      port2,
    ).start();
    const [[delivered]] = (await once(port1, "message")) as [Notice[]];
    assert(delivered?.kind === "delivered" && new LeaseState(delivered.memory, 0).claim());
    for (const round of [1, 2]) {
      time += 2;
      await changed.until(() => extensions >= round);
    }
    const creditWhileBlocked = credit;
    port1.postMessage({ kind: "pong" });
    await changed.until(() => credit > 0);
    port1.postMessage({ kind: "settle", lease: 0, settlement: { outcome: Outcome.ACK } });
    port1.postMessage({ kind: "close" });
    await once(
      port1.on("message", () => undefined),
      "close",
    );
    await session.close({});
    assert.equal(creditWhileBlocked, 0);
  }
});
