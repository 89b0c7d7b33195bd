// OpenTelemetry spans and context propagation, if the application has installed `@opentelemetry/api`.

import { isUtf8 } from "node:buffer";
import type * as Api from "@opentelemetry/api";
import { loadPropagators } from "./embedded/propagators.js";
import { describe, FlotillaError } from "./errors.js";
import type { ConsumedRecord, TopicPartition } from "./records.js";

const LINKS_MAX = 128;
const CORRELATION_ID_MAX = 256;

const api = loadApi();
const w3c = api && loadPropagators(api);

export type Context = Api.SpanContext;
export type Carrier = Record<string, string>;
type Headers = ConsumedRecord["headers"];

const getter: Api.TextMapGetter<Headers> = {
  keys: (headers) => headers.map(([name]) => name),
  get: (headers, name) => headers.find(([key]) => key === name)?.[1].toString(),
};
const setter: Api.TextMapSetter<Carrier> = {
  set(carrier, name, value: string | number) {
    if (name && value !== "") carrier[name] = String(value);
  },
};

/** Returns `traceparent` and `tracestate` regardless of the application's propagator, because nodes read only these. */
export function traceHeaders(context = api?.context.active()): Carrier {
  const carrier = {};
  if (context) w3c?.traceContext.inject(context, carrier, setter);
  return carrier;
}

/** The context of a new record. */
interface Outgoing {
  parent?: Context;
  /** The groups of headers to add, the most important first. */
  groups?: [string, string][][];
}

/** A record with its own `traceparent` gets no headers, which would mix two contexts. */
export function outgoing(own: Headers): Outgoing {
  if (!api || !w3c) return {};
  if (own.some(([name]) => name === "traceparent")) {
    return { parent: api.trace.getSpanContext(w3c.traceContext.extract(api.ROOT_CONTEXT, own, getter)) };
  }
  const context = api.context.active();
  if (context === api.ROOT_CONTEXT) return {};
  const trace = traceHeaders(context);
  const all: Carrier = {};
  withPropagator((propagator) => propagator.inject(context, all, setter));
  // Baggage often identifies users, and every reader of the topic could see it.
  if (all.baggage && !["true", "1"].includes(process.env.FLOTILLA_BAGGAGE?.trim() ?? "")) delete all.baggage;
  const missing = (carrier: Carrier) => Object.entries(carrier).filter(([name]) => !own.some(([key]) => key === name));
  return {
    parent: trace.traceparent ? api.trace.getSpanContext(context) : undefined,
    groups: [missing(trace), missing(all).filter(([name]) => !(name in trace))],
  };
}

/** Calls the application's propagator, or else the one for baggage. Its failure must not fail a record or a job. */
function withPropagator<T>(use: (propagator: Api.TextMapPropagator) => T): T | undefined {
  if (!api || !w3c) return undefined;
  try {
    return use(api.propagation.fields().length > 0 ? api.propagation : w3c.baggage);
  } catch (error) {
    api.diag.warn(`flotilla: the propagator has failed: ${describe(error)}`);
    return undefined;
  }
}

/** Runs `send` in the span of a batch: a child of its first sampled record, with links to the others. */
export async function inSendSpan<T>(
  target: TopicPartition,
  records: { context?: Context }[],
  send: (carrier: Carrier) => Promise<T>,
): Promise<T> {
  const sampled = new Set(records.flatMap(({ context }) => (context && context.traceFlags & 1 ? [context] : [])));
  const [first, ...others] = sampled;
  if (!api || !first) return send({});
  const attributes = { "messaging.batch.message_count": records.length };
  const links = others.slice(0, LINKS_MAX).map((context) => ({ context }));
  const parent = api.trace.setSpanContext(api.ROOT_CONTEXT, first);
  return inSpan("send", target, parent, { attributes, links }, (context) => send(traceHeaders(context)));
}

/** Runs `run` in the record's context. Without one, the span starts a trace. */
export function inProcessSpan<T>(
  record: ConsumedRecord & { readonly attempt?: number },
  group: string | undefined,
  run: () => T | PromiseLike<T>,
): T | PromiseLike<T> {
  if (!api || !w3c) return run();
  const extracted = withPropagator((propagator) => propagator.extract(api.ROOT_CONTEXT, record.headers, getter));
  const parent = w3c.traceContext.extract(extracted ?? api.ROOT_CONTEXT, record.headers, getter);
  const id = record.header("correlation-id");
  const attributes = {
    "messaging.flotilla.offset": Number(record.offset),
    "messaging.flotilla.attempt": record.attempt,
    "messaging.consumer.group.name": group,
    "messaging.message.conversation_id": id?.toString(isUtf8(id) ? "utf8" : "hex").slice(0, CORRELATION_ID_MAX),
  };
  return inSpan("process", record, parent, { attributes }, () => run());
}

async function inSpan<T>(
  operation: "send" | "process",
  { topic, partition }: TopicPartition,
  parent: Api.Context,
  { attributes, links }: Api.SpanOptions,
  run: (context: Api.Context) => T | PromiseLike<T>,
): Promise<T> {
  if (!api) return run(parent);
  const options = {
    kind: operation === "send" ? api.SpanKind.PRODUCER : api.SpanKind.CONSUMER,
    links,
    attributes: {
      "messaging.system": "flotilla",
      "messaging.operation.name": operation,
      "messaging.operation.type": operation,
      "messaging.destination.name": topic,
      "messaging.destination.partition.id": String(partition),
      ...attributes,
    },
  };
  const span = api.trace.getTracer("flotilla-client").startSpan(`${operation} ${topic}`, options, parent);
  const context = api.trace.setSpan(parent, span);
  try {
    return await api.context.with(context, () => run(context));
  } catch (error) {
    const { type, message } = classify(error);
    span.setAttribute("error.type", type);
    span.setStatus({ code: api.SpanStatusCode.ERROR, message });
    throw error;
  } finally {
    span.end();
  }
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
