"""gRPC calls to a given node or to any node. Runs on the I/O thread."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TypeVar

import grpc
from google.protobuf.message import Message

from .. import _tracing
from .._errors import AuthenticationError, ClosedError, FlotillaError, UnavailableError, UnsupportedError
from . import status
from .channel import Call, Channel, Metadata
from .retry import ATTEMPT_TIMEOUT, RANDOM, Backoff
from .settings import Settings

M = TypeVar("M", bound=Message)

_CONNECT_TIMEOUT = 2
_LOOPBACK = re.compile(r"(localhost|127(\.(25[0-5]|2[0-4]\d|1?\d?\d)){3}|\[::1\]):\d+", re.IGNORECASE)
_ADMINISTRATIVE = ("Admin/", "Changes/")
# The calls that continue the application's trace. A produce request has its context in the message.
_TRACED = (*_ADMINISTRATIVE, "Groups/CommitOffsets")
# By default, a node serves 256 calls per connection. Further ones would wait behind long polls.
_CALLS_PER_CHANNEL = 100
_FORWARD = ("flotilla-forward", "true")


class Transport:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.cluster_id = ""
        # The node for calls that any node accepts.
        self.preferred = RANDOM.choice(settings.endpoints)
        self._endpoints = list(dict.fromkeys(settings.endpoints))
        self._advertisers: dict[str, int] = {}
        self._headers: Metadata = (_FORWARD,) if settings.forward else ()
        self._channels: dict[str, list[Channel]] = {}
        # The endpoints whose last response came from another cluster.
        self._foreign: set[str] = set()
        self._closed = False

    async def call(self, endpoint: str, method: str, request: Message, response: type[M], timeout: float) -> M:
        """Sends one attempt."""
        async with self._channel(endpoint) as (channel, metadata):
            if method.startswith(_TRACED):
                metadata += tuple(_tracing.trace_headers().items())
            return response.FromString(await channel.call(method, request.SerializeToString(), timeout, metadata))

    async def call_any(self, method: str, request: Message, response: type[M], *, idempotent: bool = True) -> M:
        """Retries on other nodes. After an unknown outcome, it does so only if the request is idempotent."""
        backoff = Backoff(method, self.settings.timeout)
        while True:
            timeout = backoff.attempt_timeout(ATTEMPT_TIMEOUT if idempotent else self.settings.timeout)
            try:
                return await self.call(self.preferred, method, request, response, timeout)
            except FlotillaError as error:
                # Only an operator can add nodes or raise a limit, so waiting would only delay the error.
                needs_operator = error.reason in ("NOT_ENOUGH_REPLICAS", "QUOTA_EXCEEDED") and method.startswith(
                    _ADMINISTRATIVE
                )
                if needs_operator or (error.outcome_unknown and not idempotent):
                    raise
                await backoff.retry(error)

    @asynccontextmanager
    async def stream(self, endpoint: str, method: str) -> AsyncIterator[Call]:
        async with self._channel(endpoint) as (channel, metadata):
            call = channel.stream(method, metadata)
            try:
                yield call
            finally:
                call.close()

    def avoid(self, endpoint: str) -> None:
        """Prefers the next node, if this one was preferred."""
        if endpoint == self.preferred:
            index = self._endpoints.index(endpoint) if endpoint in self._endpoints else -1
            self.preferred = self._endpoints[(index + 1) % len(self._endpoints)]

    async def set_nodes(self, nodes: dict[int, str]) -> None:
        """Closes idle connections to nodes that have left. The bootstrap endpoints remain."""
        if self.settings.forward:
            return
        self._advertisers = {address: node for node, address in nodes.items() if address}
        self._endpoints = list(dict.fromkeys([*self.settings.endpoints, *self._advertisers]))
        for endpoint in self._channels.keys() - self._endpoints:
            self.avoid(endpoint)
            if not any(channel.calls for channel in self._channels.get(endpoint, ())):
                await self._disconnect(endpoint)

    async def close(self) -> None:
        self._closed = True
        for endpoint in list(self._channels):
            await self._disconnect(endpoint)

    async def _disconnect(self, endpoint: str) -> None:
        for channel in self._channels.pop(endpoint, ()):
            await channel.close()

    @asynccontextmanager
    async def _channel(self, endpoint: str) -> AsyncIterator[tuple[Channel, Metadata]]:
        """Lends a connected channel with the request headers, and converts the errors of the call."""
        if self._closed:
            raise ClosedError("the client is closed")
        token = self.settings.token.get()
        if token and not (self.settings.tls or self.settings.allow_plaintext or _LOOPBACK.fullmatch(endpoint)):
            self.avoid(endpoint)
            raise AuthenticationError(
                f"refusing to send the token to {endpoint} without TLS; set cafile, or set allow_plaintext or "
                f"FLOTILLA_ALLOW_PLAINTEXT if the network is trusted{self._origin(endpoint)}"
            )
        channels = self._channels.setdefault(endpoint, [])
        if not (channel := next((channel for channel in channels if channel.calls < _CALLS_PER_CHANNEL), None)):
            channels.append(channel := Channel(endpoint, self.settings.tls))
        headers = {"authorization": token and f"Bearer {token}", "flotilla-cluster-id": self.cluster_id}
        channel.calls += 1
        try:
            if not channel.is_ready() or (self.settings.forward and not channel.forwards):
                await self._connect(channel, endpoint)
            yield channel, self._headers + tuple((name, value) for name, value in headers.items() if value)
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
            channel.calls -= 1

    async def _connect(self, channel: Channel, endpoint: str) -> None:
        """Connects with a request that has no effect, so that a failure to connect is not an unknown outcome."""
        try:
            await channel.call("Cluster/GetMetadata", b"", _CONNECT_TIMEOUT, (("flotilla-cluster-id", "?"), *self._headers))
        except grpc.aio.AioRpcError as failure:
            channel.forwards = _FORWARD in (*(failure.initial_metadata() or ()), *(failure.trailing_metadata() or ()))
            is_unconfirmed = self.settings.forward and not channel.forwards
            has_no_response = is_unconfirmed and status.from_status(failure, endpoint).retriable
            if self._closed or not channel.is_ready() or has_no_response:
                self.avoid(endpoint)
                cause = re.sub(r"^.*last error: (\w+: ipv[46]:\S+ )?", "", failure.details() or "")
                raise UnavailableError(
                    f"cannot connect to {endpoint}: {cause}{self._origin(endpoint)}", action="RETRY"
                ) from None
        if self.settings.forward and not channel.forwards:
            self.avoid(endpoint)
            raise UnsupportedError(f"the node at {endpoint} cannot forward requests; upgrade it, or connect without forward")

    def _origin(self, endpoint: str) -> str:
        if endpoint in self.settings.endpoints or endpoint not in self._advertisers:
            return ""
        return (
            f"; node {self._advertisers[endpoint]} advertises this address in advertise.client or initial_nodes.client; "
            "if only the given endpoints are reachable, connect with forward=True"
        )
