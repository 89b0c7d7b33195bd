"""OpenTelemetry spans and W3C context propagation, if the application has installed OpenTelemetry."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

try:
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _INSTALLED = False
else:
    _INSTALLED = True
    _W3C = TraceContextTextMapPropagator()
    _TRACER = trace.get_tracer("flotilla_client")

# The headers traceparent and tracestate.
Carrier = dict[str, str]
Attributes = dict[str, str | int]

LINKS_MAX = 128
_CORRELATION_ID_MAX = 256


def current() -> Carrier:
    """Returns the caller's context, which is empty outside a span."""
    carrier: Carrier = {}
    if _INSTALLED and context.get_current():
        _W3C.inject(carrier)
    return carrier


def from_headers(headers: Sequence[tuple[str, bytes]]) -> Carrier:
    return {name: value.decode(errors="replace") for name, value in reversed(headers) if name in ("traceparent", "tracestate")}


def is_sampled(carrier: Carrier) -> bool:
    return _INSTALLED and carrier.get("traceparent", "")[54:55] in tuple("13579bdf")


@contextmanager
def send_span(topic: str, partition: int, count: int, parents: Sequence[Carrier]) -> Iterator[Attributes]:
    """The span of a batch: a child of its first sampled record, with links to the others. Yields its attributes."""
    if not parents:
        yield {}
        return
    attributes: Attributes = {"messaging.batch.message_count": count}
    with _span("send", trace.SpanKind.PRODUCER, topic, partition, parents, attributes):
        yield attributes


@contextmanager
def process_span(
    topic: str, partition: int, offset: int, group: str | None, headers: Sequence[tuple[str, bytes]]
) -> Iterator[None]:
    if not (_INSTALLED and "traceparent" in (parent := from_headers(headers))):
        yield
        return
    attributes: Attributes = {"messaging.flotilla.offset": offset}
    if group:
        attributes["messaging.consumer.group.name"] = group
    if correlation_id := dict(headers).get("correlation-id"):
        try:
            text = correlation_id.decode()
        except UnicodeDecodeError:
            text = correlation_id.hex()
        attributes["messaging.message.conversation_id"] = text[:_CORRELATION_ID_MAX]
    with _span("process", trace.SpanKind.CONSUMER, topic, partition, [parent], attributes):
        yield


@contextmanager
def _span(
    operation: str, kind: "trace.SpanKind", topic: str, partition: int, parents: Sequence[Carrier], attributes: Attributes
) -> Iterator[None]:
    attributes |= {
        "messaging.system": "flotilla",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
        "messaging.destination.partition.id": str(partition),
    }
    parent, *others = map(_W3C.extract, parents)
    links = [trace.Link(trace.get_current_span(other).get_span_context()) for other in others]
    with _TRACER.start_as_current_span(f"{operation} {topic}", parent, kind, attributes, links) as span:
        try:
            yield
        except Exception as error:
            span.set_attribute("error.type", type(error).__name__)
            raise
        finally:
            span.set_attributes(attributes)
            if "error.type" in attributes:
                span.set_status(trace.StatusCode.ERROR)
