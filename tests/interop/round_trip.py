"""A record that a Python program produces and consumes, in the trace of whoever called the program.

    round_trip.py NODES TOPIC COLLECTOR TRACE

NODES: host:port,...; COLLECTOR: OTLP over gRPC, such as http://127.0.0.1:4317; TRACE: the id of the trace, in hexadecimal.
Prints the ids of its spans, the record's offset and its leader as one JSON object.
"""

import json
import sys

import flotilla_client
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import Link, SpanKind
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from leader import Leader

W3C = TraceContextTextMapPropagator()
# The call that this program answers: somebody else's trace, with a word of a vendor's.
CALLER = {"traceparent": "00-{:032x}-00f067aa0ba902b7-01", "tracestate": "congo=t61rcWkgMzE"}


def carrier() -> dict[str, str]:
    """What the current span tells others."""
    told: dict[str, str] = {}
    W3C.inject(told)
    return told


def main(nodes: str, topic: str, collector: str, trace_id: str) -> None:
    provider = TracerProvider(resource=Resource.create({"service.name": "python-client"}))
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(endpoint=collector, insecure=True)))
    recorded = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(recorded))
    trace.set_tracer_provider(provider)
    tracer = provider.get_tracer("interop")
    leader = Leader(nodes, topic)
    caller = dict(CALLER, traceparent=CALLER["traceparent"].format(int(trace_id, 16)))
    told: dict[str, object] = {"leader": leader.node_id({}), "spoiled": leader.produce({}, corrupt=True)}
    with (
        flotilla_client.connect(nodes) as client,
        tracer.start_as_current_span("checkout", context=W3C.extract(caller), kind=SpanKind.SERVER),
        tracer.start_as_current_span(f"create {topic}", kind=SpanKind.PRODUCER) as create,
    ):
        told["offset"] = offset = client.producer().send(topic, b"from Python").result().offset

    # The package's readers prefetch outside any span, so a single call tests the context of a fetch.
    with tracer.start_as_current_span(f"receive {topic}", kind=SpanKind.CLIENT, links=[Link(create.get_span_context())]):
        [record] = leader.fetch({0: offset}, carrier())
    if (record.offset, record.value) != (offset, b"from Python"):
        sys.exit(f"round_trip: {topic}/0@{offset} came back as {record}")
    with record.process_span():
        told["tracestate"] = trace.get_current_span().get_span_context().trace_state.to_header()
    for span in recorded.get_finished_spans():
        told[span.name.split()[0]] = {"trace": f"{span.context.trace_id:032x}", "span": f"{span.context.span_id:016x}"}
    provider.shutdown()
    print(json.dumps(told))


if __name__ == "__main__":
    main(*sys.argv[1:])
