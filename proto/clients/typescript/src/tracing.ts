// OpenTelemetry spans and context propagation, if the application has installed `@opentelemetry/api`.

import { isUtf8 } from "node:buffer";
import type * as Api from "@opentelemetry/api";
import { describe, FlotillaError } from "./errors.js";
import type { ConsumedRecord } from "./records.js";

const CORRELATION_ID_MAX = 256;
const TRACER = "flotilla-client";
const TRACEPARENT =
  /^\s*(?:00(?=.{53}\s*$)|(?!00|ff)[\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(?:-|\s*$)/;
const BAGGAGE_MAX_BYTES = 8192;

const api = loadApi();
const baggage = api && baggagePropagator(api);

type Carrier = Record<string, string>;
type Group = [name: string, value: string][];

/** A finished span of the Rust client. Its `traceparent` is that of its parent. */
interface SendSpan {
  name: string;
  id: string;
  traceparent: string;
  tracestate: string | null;
  links: string[];
  attributes: Api.Attributes;
  startNs: bigint;
  endNs: bigint;
  error: string | null;
}

const NONE: Group[] = [];
const getter: Api.TextMapGetter<ConsumedRecord["headers"]> = {
  keys: (headers) => headers.map(([name]) => name),
  get: (headers, name) => headers.find(([key]) => key === name)?.[1].toString(),
};
const setter: Api.TextMapSetter<Carrier> = {
  set(carrier, name, value: string | number) {
    if (name && value !== "") carrier[name] = String(value);
  },
};

/**
 * Returns the groups of headers for a new record, the most important first. They include `traceparent` and `tracestate`
 * regardless of the application's propagator, because nodes read only these.
 */
export function traceHeaders(): Group[] {
  const context = api?.context.active();
  if (!api || !context || context === api.ROOT_CONTEXT) return NONE;
  const [trace, all]: [Carrier, Carrier] = [{}, {}];
  const span = api.trace.getSpanContext(context);
  if (span && api.isSpanContextValid(span)) {
    trace.traceparent = `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, "0")}`;
    setter.set(trace, "tracestate", span.traceState?.serialize() ?? "");
  }
  withPropagator((propagator) => propagator.inject(context, all, setter));
  // Baggage often identifies users, and every reader of the topic could see it.
  if (all.baggage && !["true", "1"].includes(process.env.FLOTILLA_BAGGAGE?.trim() ?? "")) delete all.baggage;
  const groups = [Object.entries(trace), Object.entries(all).filter(([name]) => !(name in trace))];
  return groups.filter(({ length }) => length > 0);
}

/** Calls the application's propagator, or else the one for baggage. Its failure must not fail a record or a job. */
function withPropagator<T>(use: (propagator: Api.TextMapPropagator) => T): T | undefined {
  if (!api || !baggage) return undefined;
  try {
    return use(api.propagation.fields().length > 0 ? api.propagation : baggage);
  } catch (error) {
    api.diag.warn(`flotilla: the propagator has failed: ${describe(error)}`);
    return undefined;
  }
}

export function recordSendSpan({ name, traceparent, tracestate, links, attributes, ...rest }: SendSpan): void {
  if (!api) return;
  const time = (ns: bigint): Api.HrTime => [Number(ns / 1_000_000_000n), Number(ns % 1_000_000_000n)];
  const options = {
    kind: api.SpanKind.PRODUCER,
    attributes,
    links: links.flatMap((link) => parseTraceparent(link) ?? []).map((context) => ({ context })),
    startTime: time(rest.startNs),
  };
  const parent = withParent(api, api.ROOT_CONTEXT, traceparent, tracestate);
  const span = api.trace.getTracer(TRACER).startSpan(name, options, parent);
  // The node's spans already name their parent, and the API has no way to choose an ID.
  if (span.isRecording()) Reflect.set(span.spanContext(), "spanId", rest.id);
  if (rest.error !== null) span.setStatus({ code: api.SpanStatusCode.ERROR, message: rest.error });
  span.end(time(rest.endNs));
}

/** Runs `run` in the record's context. Without one, the span starts a trace. */
export async function inProcessSpan<T>(
  record: ConsumedRecord & { readonly attempt?: number },
  group: string | undefined,
  run: () => T | PromiseLike<T>,
): Promise<T> {
  if (!api) return await run();
  const { topic, headers } = record;
  const extracted = withPropagator((propagator) => propagator.extract(api.ROOT_CONTEXT, headers, getter));
  const [traceparent, tracestate] = ["traceparent", "tracestate"].map((name) => getter.get(headers, name)?.toString());
  const parent = withParent(api, extracted ?? api.ROOT_CONTEXT, traceparent, tracestate);
  const id = record.header("correlation-id");
  const attributes = {
    "messaging.system": "flotilla",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": topic,
    "messaging.destination.partition.id": String(record.partition),
    "messaging.flotilla.offset": Number(record.offset),
    "messaging.flotilla.attempt": record.attempt,
    "messaging.consumer.group.name": group,
    "messaging.message.conversation_id": id?.toString(isUtf8(id) ? "utf8" : "hex").slice(0, CORRELATION_ID_MAX),
  };
  const options = { kind: api.SpanKind.CONSUMER, attributes };
  const span = api.trace.getTracer(TRACER).startSpan(`process ${topic}`, options, parent);
  try {
    return await api.context.with(api.trace.setSpan(parent, span), run);
  } catch (error) {
    const { type, message } = classify(error);
    span.setAttribute("error.type", type);
    span.setStatus({ code: api.SpanStatusCode.ERROR, message });
    throw error;
  } finally {
    span.end();
  }
}

function withParent(api: typeof Api, context: Api.Context, traceparent = "", tracestate?: string | null): Api.Context {
  const span = parseTraceparent(traceparent);
  if (!span) return context;
  return api.trace.setSpanContext(
    context,
    tracestate ? { ...span, traceState: api.createTraceState(tracestate) } : span,
  );
}

/** A value that cannot be read must still reach the caller unchanged. */
function classify(error: unknown): { type: string; message?: string } {
  try {
    const name = error instanceof Error ? error.name : "_OTHER";
    return { type: error instanceof FlotillaError ? error.reason : name, message: describe(error) };
  } catch {
    return { type: "_OTHER" };
  }
}

function loadApi(): typeof Api | undefined {
  try {
    // eslint-disable-next-line @typescript-eslint/no-require-imports -- An import statement cannot be optional.
    return require("@opentelemetry/api") as typeof Api;
  } catch {
    return undefined;
  }
}

function parseTraceparent(text: string): Api.SpanContext | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(text) ?? [];
  return traceId && spanId && flags ? { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true } : undefined;
}

/** OpenTelemetry's own propagators are in its SDK, which may be missing. */
function baggagePropagator({ propagation }: typeof Api): Api.TextMapPropagator {
  return {
    fields: () => ["baggage"],
    inject(context, carrier, setter) {
      const entries = propagation.getBaggage(context)?.getAllEntries() ?? [];
      const pairs = entries.map(([name, { value }]) => `${encodeURIComponent(name)}=${encodeURIComponent(value)}`);
      while (pairs.join().length > BAGGAGE_MAX_BYTES) pairs.pop();
      setter.set(carrier, "baggage", pairs.join());
    },
    extract(context, carrier, getter) {
      const pairs = [...String(getter.get(carrier, "baggage") ?? "").matchAll(/(?:^|,)([^=,;]+)=([^,;]*)/g)];
      if (pairs.length === 0) return context;
      const decode = (text = "") => decodeURIComponent(text.trim());
      const entries = pairs.map(([, name, value]) => [decode(name), { value: decode(value) }] as const);
      return propagation.setBaggage(context, propagation.createBaggage(Object.fromEntries(entries)));
    },
  };
}
