// The caller's context travels from every way to write a record to every way to process it, on a real node.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import * as api from "@opentelemetry/api";
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from "@opentelemetry/core";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import type { ConsumedRecord } from "../src/index.js";
import { createJob, startServer } from "../src/testing.js";
import { recordSendSpan } from "../src/tracing.js";
import { program, skip } from "./node.js";

const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();

const TENANT = api.createContextKey("tenant");
const STANDARD = new CompositePropagator({
  propagators: [new W3CTraceContextPropagator(), new W3CBaggagePropagator()],
});
const CUSTOM: api.TextMapPropagator = {
  fields: () => ["tenant"],
  inject: (context, carrier, setter) => setter.set(carrier, "tenant", context.getValue(TENANT) as string),
  extract: (context, carrier, getter) => context.setValue(TENANT, getter.get(carrier, "tenant")),
};
const FAILING = { ...CUSTOM, inject: () => assert.fail(), extract: () => assert.fail() };

const SPAN = {
  traceId: "a".repeat(32),
  spanId: "b".repeat(16),
  traceFlags: 1,
  traceState: api.createTraceState("v=1"),
};
const BAGGAGE = api.propagation.setBaggage(api.ROOT_CONTEXT, api.propagation.createBaggage({ user: { value: "ann" } }));
const CALLER = api.trace.setSpanContext(BAGGAGE, SPAN).setValue(TENANT, "acme");
const OTHER = "d".repeat(16);
const TRACE = ["traceparent", "tracestate"];
const ALL = [...TRACE, "baggage"];
const CONTINUED = { parent: SPAN.spanId, state: "v=1" };

interface Case {
  context?: api.Context;
  propagator?: api.TextMapPropagator | null;
  headers?: Record<string, string>;
  bytes?: number;
  limit?: number;
  sendsBaggage?: string;
  added: string[];
  seen: { parent?: string; state?: string; user?: string; tenant?: string; unsampled?: true };
}

const filler = (length: number) => Object.fromEntries(Array.from({ length }, (_, index) => [`h${index}`, ""]));
const CASES: Record<string, Case> = {
  "whole context": { added: ALL, seen: { ...CONTINUED, user: "ann" } },
  "default settings": { sendsBaggage: "", added: TRACE, seen: CONTINUED },
  "default settings without a propagator": { sendsBaggage: "", propagator: null, added: TRACE, seen: CONTINUED },
  "no context": { context: api.ROOT_CONTEXT, added: [], seen: {} },
  "only baggage": { context: BAGGAGE, added: ["baggage"], seen: { user: "ann" } },
  unsampled: {
    context: api.trace.setSpanContext(BAGGAGE, { ...SPAN, traceFlags: 0 }),
    added: ALL,
    seen: { state: "v=1", user: "ann", unsampled: true },
  },
  "no propagator": { propagator: null, added: ALL, seen: { ...CONTINUED, user: "ann" } },
  "custom propagator": { propagator: CUSTOM, added: [...TRACE, "tenant"], seen: { ...CONTINUED, tenant: "acme" } },
  "failing propagator": { propagator: FAILING, added: TRACE, seen: CONTINUED },
  "own baggage": { headers: { baggage: "user=bob" }, added: TRACE, seen: { ...CONTINUED, user: "bob" } },
  "own traceparent": {
    headers: { traceparent: `00-${OTHER}${OTHER}-${OTHER}-01` },
    added: [],
    seen: { parent: OTHER },
  },
  "malformed headers": { headers: { traceparent: "?", baggage: "%=%" }, added: [], seen: {} },
  "at the header limit": { headers: filler(1000), added: [], seen: {} },
  "near the header limit": { headers: filler(998), added: TRACE, seen: CONTINUED },
  "at the size limit": { bytes: 1 << 20, added: [], seen: {} },
  "at the topic's limit": { bytes: 1000, limit: 1024, added: [], seen: {} },
  "baggage above the topic's limit": {
    context: api.propagation.setBaggage(
      CALLER,
      api.propagation.createBaggage({ id: { value: randomBytes(1500).toString("hex") } }),
    ),
    limit: 1024,
    added: TRACE,
    seen: CONTINUED,
  },
};

function observe(record: ConsumedRecord) {
  const span = api.trace.getActiveSpan() as api.Span & { name: string; parentSpanContext?: api.SpanContext };
  const seen = {
    parent: span.parentSpanContext?.spanId,
    state: span.spanContext().traceState?.serialize(),
    user: api.propagation.getActiveBaggage()?.getEntry("user")?.value,
    tenant: api.context.active().getValue(TENANT),
    unsampled: span.name !== `process ${record.topic}`,
  };
  return [record.headers.map(([name]) => name), Object.fromEntries(Object.entries(seen).filter(([, value]) => value))];
}

test("the context arrives", { skip }, async (t) => {
  const server = await startServer({ program });
  t.after(() => server.stop());
  const client = await server.connect();
  await client.createTopic("t", { partitions: 1 });
  const reader = await client.reader("t");
  const consumer = await client.consumer("t", { group: "consumer" });
  const receiver = client.receiver("t", { group: "receiver" });
  const inSpans = (records: ConsumedRecord[]) => Promise.all(records.map((one) => one.withSpan(() => observe(one))));
  const ways: Record<string, () => Promise<unknown[]>> = {
    reader: async () => inSpans(await reader.poll()),
    consumer: async () => inSpans(await consumer.poll()),
    async receiver() {
      const jobs = await receiver.receive();
      await Promise.all(jobs.map((job) => job.ack()));
      return inSpans(jobs);
    },
    async worker() {
      const results: unknown[] = [];
      await client.work("t", { group: "worker", untilEmpty: true, handler: (job) => void results.push(observe(job)) });
      return results;
    },
  };

  for (const [name, row] of Object.entries(CASES)) {
    const { context = CALLER, propagator = STANDARD, headers = {}, bytes = 1, limit = 1 << 20, added, seen } = row;
    await t.test(name, async () => {
      process.env.FLOTILLA_BAGGAGE = row.sendsBaggage ?? "true";
      api.propagation.disable();
      if (propagator) api.propagation.setGlobalPropagator(propagator);
      await client.updateTopic("t", { maxBatchBytes: limit });
      const value = randomBytes(bytes);
      // A producer reads the limit once.
      await using transactional = await client.transactionalProducer("id");
      const transaction = await transactional.begin();
      await api.context.with(context, async () => {
        for (const writer of [client.producer(), transaction]) {
          await writer.send("t", value, { headers });
          await writer.sendBatch("t", [{ value, headers }], { partition: 0 });
        }
      });
      await transaction.commit();
      const expected = Array<unknown>(4).fill([[...Object.keys(headers), ...added], seen]);
      for (const [way, next] of Object.entries(ways)) {
        const results = [];
        while (results.length < expected.length) results.push(...(await next()));
        assert.deepEqual({ way, results }, { way, results: expected });
      }
    });
  }
});

test("the span of a job has its attempt", async () => {
  await createJob("v", { topic: "retried", attempt: 3 }).withSpan(() => undefined);
  const find = () => exporter.getFinishedSpans().find(({ name }) => name === "process retried");
  while (!find()) await setImmediate();
  assert.equal(find()?.attributes["messaging.flotilla.attempt"], 3);
});

test("a batch has a send span, which the application's tracer records", { skip }, async () => {
  await using server = await startServer({ program });
  const client = await server.connect();
  await client.createTopic("orders");
  await api.context.with(CALLER, () => client.producer().send("orders", "v"));
  await client.close();
  const find = () => exporter.getFinishedSpans().find(({ name }) => name === "send orders");
  while (!find()) await setImmediate();
  const span = find();
  assert.deepEqual(
    [span?.kind, span?.spanContext().traceId, span?.parentSpanContext?.spanId, span?.attributes["messaging.system"]],
    [api.SpanKind.PRODUCER, SPAN.traceId, SPAN.spanId, "flotilla"],
  );
  // The node's spans refer to the ID that the Rust client has chosen.
  const fields = { name: "chosen", traceparent: `00-${SPAN.traceId}-${SPAN.spanId}-01`, tracestate: null, error: null };
  recordSendSpan({ ...fields, id: "00000000000000ab", links: [], attributes: {}, startNs: 1n, endNs: 2n });
  const chosen = () => exporter.getFinishedSpans().find(({ name }) => name === "chosen");
  while (!chosen()) await setImmediate();
  assert.equal(chosen()?.spanContext().spanId, "00000000000000ab");
});
