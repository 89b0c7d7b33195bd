// OpenTelemetry spans and W3C context propagation, if the application has installed `@opentelemetry/api`.

import { isUtf8 } from "node:buffer";
import type * as Api from "@opentelemetry/api";
import { describe, FlotillaError } from "./errors.js";
import type { ConsumedRecord, TopicPartition } from "./records.js";

const LINKS_MAX = 128;
const CORRELATION_ID_MAX = 256;
const TRACEPARENT = /^(?!ff)[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(?:-|$)/;

const api = loadApi();

export type Context = Api.SpanContext;

/** The W3C headers. Nodes read only this format, so the application's propagator is not used. */
export interface Carrier {
  traceparent?: string;
  tracestate?: string;
}

export function activeContext(): Context | undefined {
  const context = api?.trace.getSpanContext(api.context.active());
  return context && api?.isSpanContextValid(context) ? context : undefined;
}

export function inject(context: Context | undefined): Carrier {
  if (!context) return {};
  const traceparent = `00-${context.traceId}-${context.spanId}-${context.traceFlags.toString(16).padStart(2, "0")}`;
  const tracestate = context.traceState?.serialize();
  return tracestate ? { traceparent, tracestate } : { traceparent };
}

export function extract(headers: ConsumedRecord["headers"]): Context | undefined {
  const first = (name: string) => headers.find(([key]) => key === name)?.[1].toString();
  const [, traceId, spanId, flags] = TRACEPARENT.exec(first("traceparent") ?? "") ?? [];
  if (!api || !traceId || !spanId || !flags) return undefined;
  const traceState = api.createTraceState(first("tracestate"));
  const context = { traceId, spanId, traceFlags: parseInt(flags, 16), traceState, isRemote: true };
  return api.isSpanContextValid(context) ? context : undefined;
}

/** Runs `send` in the span of a batch: a child of its first sampled record, with links to the others. */
export async function inSendSpan<T>(
  target: TopicPartition,
  records: { context?: Context }[],
  send: (carrier: Carrier) => Promise<T>,
): Promise<T> {
  const sampled = new Set(records.flatMap(({ context }) => (context && context.traceFlags & 1 ? [context] : [])));
  const attributes = { "messaging.batch.message_count": records.length };
  return inSpan("send", target, [...sampled], attributes, (context) => send(inject(context)));
}

export function inProcessSpan<T>(
  record: ConsumedRecord,
  group: string | undefined,
  run: () => T | PromiseLike<T>,
): T | PromiseLike<T> {
  const parent = extract(record.headers);
  if (!parent) return run();
  const id = record.header("correlation-id");
  const attributes = {
    "messaging.flotilla.offset": Number(record.offset),
    "messaging.consumer.group.name": group,
    "messaging.message.conversation_id": id?.toString(isUtf8(id) ? "utf8" : "hex").slice(0, CORRELATION_ID_MAX),
  };
  return inSpan("process", record, [parent], attributes, () => run());
}

async function inSpan<T>(
  operation: "send" | "process",
  { topic, partition }: TopicPartition,
  [parent, ...others]: Context[],
  attributes: Api.Attributes,
  run: (context?: Context) => T | PromiseLike<T>,
): Promise<T> {
  if (!api || !parent) return run();
  const options = {
    kind: operation === "send" ? api.SpanKind.PRODUCER : api.SpanKind.CONSUMER,
    links: others.slice(0, LINKS_MAX).map((context) => ({ context })),
    attributes: {
      "messaging.system": "flotilla",
      "messaging.operation.name": operation,
      "messaging.operation.type": operation,
      "messaging.destination.name": topic,
      "messaging.destination.partition.id": String(partition),
      ...attributes,
    },
  };
  const context = api.trace.setSpanContext(api.ROOT_CONTEXT, parent);
  const span = api.trace.getTracer("flotilla-client").startSpan(`${operation} ${topic}`, options, context);
  try {
    return await api.context.with(api.trace.setSpan(context, span), () => run(span.spanContext()));
  } catch (error) {
    const name = error instanceof Error ? error.name : "_OTHER";
    span.setAttribute("error.type", error instanceof FlotillaError ? error.reason : name);
    span.setStatus({ code: api.SpanStatusCode.ERROR, message: describe(error) });
    throw error;
  } finally {
    span.end();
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
