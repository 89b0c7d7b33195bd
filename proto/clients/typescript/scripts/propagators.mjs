// The entry point of dist/src/embedded/propagators.js.

import { W3CBaggagePropagator, W3CTraceContextPropagator } from "@opentelemetry/core";

export const traceContext = new W3CTraceContextPropagator();
export const baggage = new W3CBaggagePropagator();
