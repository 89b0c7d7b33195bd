// The W3C headers `traceparent` and `baggage`. OpenTelemetry's own propagators are in its SDK, which may be missing.

import type * as Api from "@opentelemetry/api";

const TRACEPARENT =
  /^\s*(?:00(?=.{53}\s*$)|(?!00|ff)[\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(?:-|\s*$)/;
const BAGGAGE_MAX_BYTES = 8192;

export function formatTraceparent({ traceId, spanId, traceFlags }: Api.SpanContext): string {
  return `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`;
}

export function parseTraceparent(text: string): Api.SpanContext | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(text) ?? [];
  return traceId && spanId && flags ? { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true } : undefined;
}

export function baggagePropagator({ propagation }: typeof Api): Api.TextMapPropagator {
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
