"""OpenTelemetry spans and context propagation."""

import copy
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from typing import Any

from opentelemetry import context, trace
from opentelemetry.propagators.textmap import TextMapPropagator
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from ._runtime import log
from ._types import Job, Record, Span

_W3C = TraceContextTextMapPropagator()
_TRACER = trace.get_tracer("flotilla_client")
_CORRELATION_ID_MAX = 256

_has_warned = False


def has_sdk() -> bool:
    return not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)


def w3c_headers() -> dict[str, str]:
    """Returns `traceparent` and `tracestate` regardless of the application's propagator, because nodes read only these."""
    carrier: dict[str, str] = {}
    _W3C.inject(carrier)
    return carrier


def outgoing(own: object) -> list[dict[str, str]]:
    """The most important group is first. A record with its own `traceparent` gets none, which would mix two contexts."""
    pairs = own.items() if isinstance(own, Mapping) else own if isinstance(own, Sequence) else ()
    names = [pair[0] for pair in pairs if isinstance(pair, tuple | list) and pair]
    if "traceparent" in names:
        return []
    w3c, extras = w3c_headers(), {}
    try:
        carrier: dict[str, object] = {}
        _propagator_getter()().inject(carrier)
        # Baggage often identifies users, and every reader of the topic could see it.
        if "baggage" in carrier and os.environ.get("FLOTILLA_BAGGAGE", "").strip() not in ("true", "1"):
            del carrier["baggage"]
        extras = {name: str(value) for name, value in carrier.items() if name not in names and name not in w3c}
    except Exception as error:
        _warn(error)
    return [{name: w3c[name] for name in w3c if name not in names}, extras]


def record(span: Span) -> None:
    """Records the span of a batch: a child of its first sampled record, with links to the others."""
    parent = _W3C.extract({"traceparent": span.traceparent, "tracestate": span.tracestate or ""})
    others = (trace.get_current_span(_W3C.extract({"traceparent": link})) for link in span.links)
    links = [trace.Link(other.get_span_context()) for other in others]
    # The node's spans already name their parent, and only an SDK's tracer has a way to choose an ID.
    tracer: Any = copy.copy(trace.get_tracer("flotilla_client"))
    if hasattr(tracer, "id_generator"):
        tracer.id_generator = copy.copy(tracer.id_generator)
        tracer.id_generator.generate_span_id = lambda: int(span.id, 16)
    recorded = tracer.start_span(span.name, parent, trace.SpanKind.PRODUCER, span.attributes, links, span.start_ns)
    if span.error is not None:
        recorded.set_status(trace.StatusCode.ERROR, span.error)
    recorded.end(span.end_ns)


@contextmanager
def process_span(job: Record) -> Iterator[None]:
    """Restores the record's context. Without one, the span starts a trace."""
    attributes: dict[str, str | int] = {
        "messaging.system": "flotilla",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": job.topic,
        "messaging.destination.partition.id": str(job.partition),
        "messaging.flotilla.offset": job.offset,
    }
    if isinstance(job, Job):
        attributes["messaging.flotilla.attempt"] = job.attempt
    if job._group:
        attributes["messaging.consumer.group.name"] = job._group
    if correlation_id := job.header("correlation-id"):
        try:
            text = correlation_id.decode()
        except UnicodeDecodeError:
            text = correlation_id.hex()
        attributes["messaging.message.conversation_id"] = text[:_CORRELATION_ID_MAX]
    # The span in which a worker runs must not become the parent of all its jobs.
    extracted = trace.set_span_in_context(trace.INVALID_SPAN)
    carrier = {name: value.decode(errors="replace") for name, value in reversed(job.headers)}
    try:
        extracted = _propagator_getter()().extract(carrier, extracted)
    except Exception as error:
        _warn(error)
    token = context.attach(parent := _W3C.extract(carrier, extracted))
    try:
        with _TRACER.start_as_current_span(f"process {job.topic}", parent, trace.SpanKind.CONSUMER, attributes) as span:
            try:
                yield
            except Exception as error:
                span.set_attribute("error.type", type(error).__name__)
                raise
    finally:
        context.detach(token)


@cache
def _propagator_getter() -> Callable[[], TextMapPropagator]:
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
