"""The only owner of gRPC's objects, which it releases on close.

gRPC stops its threads once none of its objects is referenced, and only then can a forked child use it. These wrappers
therefore also keep the objects out of tracebacks, which the application or a cancelled task may retain.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import TypeVar

import grpc

from .. import _clock
from .._errors import ClosedError

T = TypeVar("T")
Metadata = tuple[tuple[str, str], ...]

_OPTIONS = (
    ("grpc.max_receive_message_length", 72 << 20),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.dns_min_time_between_resolutions_ms", 1000),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
)


class Channel:
    def __init__(self, endpoint: str, tls: grpc.ChannelCredentials | None) -> None:
        self.calls = 0
        # Whether the node has confirmed that it forwards requests.
        self.forwards = False
        target = f"dns:///{endpoint}"
        self._channel: grpc.aio.Channel | None = (
            grpc.aio.secure_channel(target, tls, _OPTIONS) if tls else grpc.aio.insecure_channel(target, _OPTIONS)
        )

    def is_ready(self) -> bool:
        return self._channel is not None and self._channel.get_state() == grpc.ChannelConnectivity.READY

    async def call(self, method: str, request: bytes, timeout: float, metadata: Metadata) -> bytes:
        if not _clock.is_patched():
            return await _detach(self._stub(method)(request, timeout=timeout, metadata=metadata))
        # gRPC would add the timeout to the fake time, and compare that deadline with the real time.
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                return await _detach(self._stub(method)(request, metadata=metadata))
        empty = grpc.aio.Metadata()
        raise grpc.aio.AioRpcError(grpc.StatusCode.DEADLINE_EXCEEDED, empty, empty, "Deadline Exceeded")

    def stream(self, method: str, metadata: Metadata) -> "Call":
        return Call(self._open().stream_stream(f"/flotilla.v1.{method}")(metadata=metadata))

    async def close(self) -> None:
        if self._channel:
            closing, self._channel = _detach(self._channel.close(None)), None
            await closing

    def _stub(self, method: str) -> "grpc.aio.UnaryUnaryMultiCallable[bytes, bytes]":
        return self._open().unary_unary(f"/flotilla.v1.{method}")

    def _open(self) -> grpc.aio.Channel:
        if not self._channel:
            raise ClosedError("the client is closed")
        return self._channel


class Call:
    """A streaming call."""

    def __init__(self, call: "grpc.aio.StreamStreamCall[bytes, bytes]") -> None:
        self._call = call

    async def read(self) -> bytes | None:
        """Returns None at the end of the stream."""
        message = await _detach(self._call.read())
        return message if isinstance(message, bytes) else None

    async def write(self, message: bytes) -> None:
        await _detach(self._call.write(message))

    async def end_requests(self) -> None:
        await _detach(self._call.done_writing())

    def close(self) -> None:
        self._call.cancel()
        del self._call


async def _detach(operation: Awaitable[T]) -> T:
    try:
        return await operation
    except BaseException as error:
        del operation
        error.__context__ = None
        raise error.with_traceback(None)  # noqa: B904
