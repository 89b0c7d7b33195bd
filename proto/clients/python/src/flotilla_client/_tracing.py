"""Imports the OpenTelemetry support in `_otel` only when there is a context to propagate, because that import is slow."""

import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import cache
from types import ModuleType
from typing import Any

_NO_SPAN = nullcontext()


@cache
def _otel() -> ModuleType | None:
    """None unless OpenTelemetry is installed."""
    try:
        return __import__("flotilla_client._otel", fromlist=["*"])
    except ImportError:
        return None


def has_context() -> bool:
    get_current = "opentelemetry.context" in sys.modules and getattr(sys.modules["opentelemetry.context"], "get_current", None)
    return bool(get_current and get_current())


def traceparent() -> str | None:
    return otel.w3c_headers().get("traceparent") if has_context() and (otel := _otel()) else None


def outgoing(own: object) -> object:
    """Returns the groups of headers to add to a record with these headers."""
    return otel.outgoing(own) if has_context() and (otel := _otel()) else None


def record(span: object) -> None:
    if "opentelemetry.trace" in sys.modules and (otel := _otel()):
        otel.record(span)


def process_span(job: Any, headers: Sequence[tuple[str, bytes]]) -> AbstractContextManager[None]:
    if (headers or "opentelemetry.trace" in sys.modules) and (otel := _otel()) and (headers or otel.has_sdk()):
        span: AbstractContextManager[None] = otel.process_span(job)
        return span
    return _NO_SPAN
