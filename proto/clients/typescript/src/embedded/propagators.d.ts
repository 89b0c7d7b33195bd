// The W3C propagators of `@opentelemetry/core`, which scripts/embed.mjs bundles so that OpenTelemetry stays optional.

import type * as Api from "@opentelemetry/api";

export function loadPropagators(api: typeof Api): Record<"traceContext" | "baggage", Api.TextMapPropagator>;
