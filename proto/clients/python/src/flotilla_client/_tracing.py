"""OpenTelemetry spans and context propagation, if the application has installed OpenTelemetry."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import cache
from typing import TypeAlias

from ._runtime import log

try:
    from opentelemetry import context, trace
    from opentelemetry.propagators.textmap import TextMapPropagator
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _INSTALLED = False
else:
    _INSTALLED = True
    _W3C = TraceContextTextMapPropagator()
    _TRACER = trace.get_tracer("flotilla_client")

Headers = Sequence[tuple[str, bytes]]
Parent: TypeAlias = "trace.SpanContext"
Attributes = dict[str, str | int]

LINKS_MAX = 128
_CORRELATION_ID_MAX = 256
_NO_SPAN = nullcontext()
_has_warned = False


def has_context() -> bool:
    return _INSTALLED and bool(context.get_current())


def trace_headers() -> dict[str, str]:
    """Returns `traceparent` and `tracestate` regardless of the application's propagator, because nodes read only these."""
    carrier: dict[str, str] = {}
    if has_context():
        _W3C.inject(carrier)
    return carrier


def outgoing(own: Headers) -> tuple["Parent | None", list[Headers]]:
    """Returns a new record's parent if it is sampled, and the groups of headers to add, the most important first.

    A record with its own `traceparent` gets no headers, which would mix two contexts.
    """
    if not _INSTALLED:
        return None, []
    names = {name for name, _ in own}
    if "traceparent" in names:
        return _sampled(_W3C.extract(_carrier(own))), []
    if not has_context():
        return None, []
    w3c = trace_headers()
    extras: list[tuple[str, bytes]] = []
    try:
        carrier: dict[str, object] = {}
        _propagator_getter()().inject(carrier)
        # Baggage often identifies users, and every reader of the topic could see it.
        if "baggage" in carrier and os.environ.get("FLOTILLA_BAGGAGE", "").strip() not in ("true", "1"):
            del carrier["baggage"]
        extras = [(name, str(value).encode()) for name, value in carrier.items() if name not in names and name not in w3c]
    except Exception as error:
        _warn(error)
    return _sampled(context.get_current()), [[(name, w3c[name].encode()) for name in w3c if name not in names], extras]


def _extract(headers: Headers) -> "context.Context":
    # The span in which a worker runs must not become the parent of all its jobs.
    extracted, carrier = trace.set_span_in_context(trace.INVALID_SPAN), _carrier(headers)
    try:
        extracted = _propagator_getter()().extract(carrier, extracted)
    except Exception as error:
        _warn(error)
    return _W3C.extract(carrier, extracted)


@cache
def _propagator_getter() -> Callable[[], "TextMapPropagator"]:
    """Imports late, because the import reads OTEL_PROPAGATORS and fails if one of them is not installed."""
    try:
        from opentelemetry.propagate import get_global_textmap
    except Exception as error:
        _warn(error)
        return lambda: _W3C
    return get_global_textmap


def _warn(error: Exception) -> None:
    """A propagator's failure must not fail a record or a job."""
    global _has_warned
    if not _has_warned:
        _has_warned = True
        log.warning("the OpenTelemetry propagator has failed, so only traceparent and tracestate are used: %r", error)


def _carrier(headers: Headers) -> dict[str, str]:
    return {name: value.decode(errors="replace") for name, value in reversed(headers)}


def _sampled(source: "context.Context") -> "Parent | None":
    parent = trace.get_current_span(source).get_span_context()
    return parent if parent.trace_flags.sampled else None


@contextmanager
def send_span(topic: str, partition: int, count: int, parents: Sequence[Parent]) -> Iterator[Attributes]:
    """The span of a batch: a child of its first sampled record, with links to the others. Yields its attributes."""
    if not parents:
        yield {}
        return
    attributes: Attributes = {"messaging.batch.message_count": count}
    parent = trace.set_span_in_context(trace.NonRecordingSpan(parents[0]))
    with _span("send", trace.SpanKind.PRODUCER, topic, partition, parent, attributes, parents[1:]):
        yield attributes


def process_span(
    topic: str, partition: int, offset: int, group: str | None, headers: Headers, attempt: int | None = None
) -> AbstractContextManager[None]:
    """Restores the record's context. Without one, the span starts a trace."""
    # The provider is a proxy until the application configures an SDK.
    if not _INSTALLED or (not headers and isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)):
        return _NO_SPAN
    return _process_span(topic, partition, offset, group, headers, attempt)


@contextmanager
def _process_span(
    topic: str, partition: int, offset: int, group: str | None, headers: Headers, attempt: int | None
) -> Iterator[None]:
    attributes: Attributes = {"messaging.flotilla.offset": offset}
    if attempt is not None:
        attributes["messaging.flotilla.attempt"] = attempt
    if group:
        attributes["messaging.consumer.group.name"] = group
    if correlation_id := dict(headers).get("correlation-id"):
        try:
            text = correlation_id.decode()
        except UnicodeDecodeError:
            text = correlation_id.hex()
        attributes["messaging.message.conversation_id"] = text[:_CORRELATION_ID_MAX]
    token = context.attach(parent := _extract(headers))
    try:
        with _span("process", trace.SpanKind.CONSUMER, topic, partition, parent, attributes):
            yield
    finally:
        context.detach(token)


@contextmanager
def _span(
    operation: str,
    kind: "trace.SpanKind",
    topic: str,
    partition: int,
    parent: "context.Context",
    attributes: Attributes,
    linked: Sequence[Parent] = (),
) -> Iterator[None]:
    attributes |= {
        "messaging.system": "flotilla",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
        "messaging.destination.partition.id": str(partition),
    }
    links = [trace.Link(other) for other in linked]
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
