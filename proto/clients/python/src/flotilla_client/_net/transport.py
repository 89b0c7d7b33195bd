"""gRPC calls to a given node or to any node. Runs on the I/O thread."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TypeVar

import grpc
from google.protobuf.message import Message

from .. import _tracing
from .._errors import AuthenticationError, ClosedError, FlotillaError, UnavailableError
from .._runtime import log
from . import status
from .retry import ATTEMPT_TIMEOUT, RANDOM, Backoff
from .settings import Settings

M = TypeVar("M", bound=Message)
_Metadata = tuple[tuple[str, str], ...]

_CONNECT_TIMEOUT = 2
# The calls that continue the application's trace. A produce request has its context in the message.
_TRACED = ("Admin/", "Groups/CommitOffsets")
# By default, a node serves 256 calls per connection. Further ones would wait behind long polls.
_CALLS_PER_CHANNEL = 100
_CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", 32 << 20),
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


class Transport:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.cluster_id = ""
        # The node for calls that any node accepts.
        self.preferred = RANDOM.choice(settings.endpoints)
        self._endpoints = list(dict.fromkeys(settings.endpoints))
        # The channels of each endpoint, with their numbers of calls.
        self._channels: dict[str, dict[grpc.aio.Channel, int]] = {}
        # The endpoints whose last response came from another cluster.
        self._foreign: set[str] = set()
        self._closed = False
        is_local = all(endpoint.startswith(("127.", "localhost:", "[::1]")) for endpoint in settings.endpoints)
        if settings.token.get() and not settings.tls and not is_local:
            log.warning("sending the token in plaintext because TLS is not enabled")

    async def call(self, endpoint: str, method: str, request: Message, response: type[M], timeout: float) -> M:
        """Sends one attempt."""
        async with self._channel(endpoint) as (channel, metadata):
            if method.startswith(_TRACED):
                metadata += tuple(_tracing.current().items())
            stub: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(f"/flotilla.v1.{method}")
            return response.FromString(await stub(request.SerializeToString(), timeout=timeout, metadata=metadata))

    async def call_any(self, method: str, request: Message, response: type[M], *, idempotent: bool = True) -> M:
        """Retries on other nodes. After an unknown outcome, it does so only if the request is idempotent."""
        backoff = Backoff(method, self.settings.timeout)
        while True:
            timeout = backoff.attempt_timeout(ATTEMPT_TIMEOUT if idempotent else self.settings.timeout)
            try:
                return await self.call(self.preferred, method, request, response, timeout)
            except FlotillaError as error:
                # Only an operator can add nodes or raise a limit, so waiting would only delay the error.
                needs_operator = error.reason in ("NOT_ENOUGH_REPLICAS", "QUOTA_EXCEEDED") and method.startswith("Admin/")
                if needs_operator or (error.outcome_unknown and not idempotent):
                    raise
                await backoff.retry(error)

    @asynccontextmanager
    async def stream(self, endpoint: str, method: str) -> AsyncIterator["grpc.aio.StreamStreamCall[bytes, bytes]"]:
        async with self._channel(endpoint) as (channel, metadata):
            stub: grpc.aio.StreamStreamMultiCallable[bytes, bytes] = channel.stream_stream(f"/flotilla.v1.{method}")
            call = stub(metadata=metadata)
            try:
                yield call
            finally:
                call.cancel()

    def avoid(self, endpoint: str) -> None:
        """Prefers the next node, if this one was preferred."""
        if endpoint == self.preferred:
            index = self._endpoints.index(endpoint) if endpoint in self._endpoints else -1
            self.preferred = self._endpoints[(index + 1) % len(self._endpoints)]

    async def set_nodes(self, endpoints: list[str]) -> None:
        """Closes idle connections to nodes that have left. The bootstrap endpoints remain."""
        self._endpoints = list(dict.fromkeys(self.settings.endpoints + endpoints))
        for endpoint in self._channels.keys() - self._endpoints:
            self.avoid(endpoint)
            if not any(self._channels.get(endpoint, {}).values()):
                await self._disconnect(endpoint)

    async def close(self) -> None:
        self._closed = True
        for endpoint in list(self._channels):
            await self._disconnect(endpoint)

    async def _disconnect(self, endpoint: str) -> None:
        for channel in self._channels.pop(endpoint, {}):
            await channel.close(None)

    @asynccontextmanager
    async def _channel(self, endpoint: str) -> AsyncIterator[tuple[grpc.aio.Channel, _Metadata]]:
        """Lends a connected channel with the request headers, and converts the errors of the call."""
        if self._closed:
            raise ClosedError("the client is closed")
        calls = self._channels.setdefault(endpoint, {})
        channel = next((channel for channel in calls if calls[channel] < _CALLS_PER_CHANNEL), None) or self._open(endpoint)
        token = self.settings.token.get()
        headers = {"authorization": token and f"Bearer {token}", "flotilla-cluster-id": self.cluster_id}
        calls[channel] = calls.get(channel, 0) + 1
        try:
            if channel.get_state() != grpc.ChannelConnectivity.READY:
                await self._connect(channel, endpoint)
            yield channel, tuple((name, value) for name, value in headers.items() if value)
            self._foreign.discard(endpoint)
        except grpc.aio.AioRpcError as failure:
            error = status.from_status(failure, endpoint)
            if isinstance(error, AuthenticationError) and self.settings.token.get(reload=True) != token:
                error.action = "RETRY"
            if status.is_wrong_cluster(error):
                self._foreign.add(endpoint)
                error.action = "FAIL" if self._foreign.issuperset(self._endpoints) else "RETRY"
            if isinstance(error, UnavailableError) or status.is_wrong_cluster(error) or error.reason == "STORAGE_FAILURE":
                self.avoid(endpoint)
            raise error from None
        except asyncio.CancelledError:
            if self._closed and (task := asyncio.current_task()) and not task.cancelling():
                raise ClosedError("the client was closed during the call", outcome_unknown=True) from None
            raise
        finally:
            calls[channel] -= 1

    def _open(self, endpoint: str) -> grpc.aio.Channel:
        if self.settings.tls:
            return grpc.aio.secure_channel(f"dns:///{endpoint}", self.settings.tls, _CHANNEL_OPTIONS)
        return grpc.aio.insecure_channel(f"dns:///{endpoint}", _CHANNEL_OPTIONS)

    async def _connect(self, channel: grpc.aio.Channel, endpoint: str) -> None:
        """Connects with a request that has no effect, so that a failure to connect is not an unknown outcome."""
        probe: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/flotilla.v1.Cluster/GetMetadata")
        try:
            await probe(b"", timeout=_CONNECT_TIMEOUT, metadata=(("flotilla-cluster-id", "?"),))
        except grpc.aio.AioRpcError as failure:
            if self._closed or channel.get_state() != grpc.ChannelConnectivity.READY:
                self.avoid(endpoint)
                cause = re.sub(r"^.*last error: (\w+: ipv[46]:\S+ )?", "", failure.details() or "")
                raise UnavailableError(f"cannot connect to {endpoint}: {cause}", action="RETRY") from None
