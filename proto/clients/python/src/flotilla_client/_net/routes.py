"""The partitions and leaders of the topics in use. Runs on the I/O thread; other threads may read `topics`."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

from .. import _clock
from .._errors import FlotillaError, InvalidArgumentError, NotFoundError, PermissionDeniedError, UnavailableError
from .._modes import IO, Signal
from .._proto import cluster_pb2 as pb
from .._types import TopicPartition
from .retry import Backoff
from .status import is_wrong_cluster
from .transport import Transport

REFRESH_INTERVAL = 1.0
_REFRESH_INTERVAL_MIN = 0.05
_REFRESH_TIMEOUT = 2
# How long an unresponsive endpoint delays a connection that another one has accepted.
VERIFY_TIMEOUT = 0.5
# A node can briefly omit a new topic.
UNKNOWN_TOPIC_WAIT = 1.0
# How long a replaced leader has to respond to the calls in flight.
_PREVIOUS_LEADER_GRACE = 0.5
# Parts of the messages with which a connection fails, and their remedies.
_REMEDIES = {
    "requires TLS": "set cafile or FLOTILLA_CAFILE",
    "neither a token": "set token, token_file or FLOTILLA_TOKEN",
    "requires a client certificate": "use the client port (7401 by default) instead of the peer port, or set cert and cert_key",
    "NO_APPLICATION_PROTOCOL": "this is not a gRPC port, so use the client port (7401 by default)",
    "Connection refused": "check the endpoints, and that the nodes are running",
}
_DEFAULT_REMEDY = "check the endpoints, and that cafile is set if and only if the cluster uses TLS"


class Leader(NamedTuple):
    # Empty if no leader is known.
    endpoint: str
    epoch: int
    topic_id: str


class Routes:
    def __init__(self, transport: Transport) -> None:
        # Indexed by partition.
        self.topics: dict[str, list[Leader]] = {}
        self._refreshed = Signal()
        self._transport = transport
        self._epoch = -1
        self._is_stale = False
        self._became_stale = Signal()
        self._calls: dict[TopicPartition, set[asyncio.Timeout]] = {}

    async def bootstrap(self) -> None:
        backoff = Backoff("connect", self._transport.settings.connect_timeout)
        failures: dict[str, str] = {}
        while True:
            endpoint = self._transport.preferred
            try:
                await self._refresh([])
                break
            except FlotillaError as error:
                if isinstance(error, UnavailableError):
                    failures[endpoint] = error.message
                    remedies = dict.fromkeys(_remedy(failure) or _DEFAULT_REMEDY for failure in failures.values())
                    error.message = "; ".join([*failures.values(), *remedies])
                    if all("handshake" in failures.get(tried, "").lower() for tried in self._transport.settings.endpoints):
                        raise
                elif remedy := _remedy(error.message):
                    error.message += f"; {remedy}"
                await backoff.retry(error)
        others = [other for other in self._transport.settings.endpoints if other != endpoint]
        for other, is_foreign in zip(others, await asyncio.gather(*map(self._is_other_cluster, others)), strict=True):
            if is_foreign:
                raise InvalidArgumentError(f"{endpoint} and {other} belong to different clusters; list the nodes of only one")

    async def _is_other_cluster(self, endpoint: str) -> bool:
        transport, request = self._transport, pb.GetMetadataRequest()
        try:
            async with asyncio.timeout(VERIFY_TIMEOUT):
                metadata = await transport.call(endpoint, "Cluster/GetMetadata", request, pb.Metadata, VERIFY_TIMEOUT)
        except TimeoutError:
            return False
        except FlotillaError as error:
            return is_wrong_cluster(error)
        return metadata.cluster_id not in ("", transport.cluster_id)

    async def run(self) -> None:
        """Refreshes the routes periodically, and soon after an error."""
        while True:
            await asyncio.sleep(_REFRESH_INTERVAL_MIN)
            await IO.until(self._became_stale, lambda: self._is_stale, REFRESH_INTERVAL)
            self._is_stale = False
            # The calls that depend on the routes report persistent failures.
            with suppress(FlotillaError):
                try:
                    if self.topics:
                        await self._refresh(list(self.topics))
                except PermissionDeniedError:
                    # One topic fails the whole request. Those that are still allowed are looked up again.
                    for topic in list(self.topics):
                        self.forget(topic)

    async def lookup(self, topic: str, partition: int = 0, *, fresh: bool = False) -> list[Leader]:
        """Returns a topic's leaders. Raises NotFoundError unless it has this partition."""
        backoff = Backoff(f"look up topic {topic}", self._transport.settings.timeout)
        missing_at = _clock.monotonic() + UNKNOWN_TOPIC_WAIT
        while fresh or partition >= len(self.topics.get(topic, ())):
            try:
                is_current, fresh = await self._refresh([topic]), False
                if partition < (count := len(self.topics.get(topic, ()))):
                    break
                if not is_current:
                    raise UnavailableError(f"no node has current metadata for topic {topic}", action="RETRY")
                defect = (
                    f"has no partition {partition}, expected 0 to {count - 1}" if count else "does not exist; create it first"
                )
                action = "RETRY" if _clock.monotonic() < missing_at else "FAIL"
                raise NotFoundError(f"topic {topic} {defect}", reason="UNKNOWN_TOPIC_OR_PARTITION", action=action)
            except FlotillaError as error:
                error.outcome_unknown = False
                await backoff.retry(error)
        return self.topics[topic]

    async def next_partition_count(self, topic: str, known: int) -> int:
        """Waits until the topic exists with another number of partitions."""
        await IO.until(self._refreshed, lambda: len(self.topics.get(topic, ())) not in (0, known))
        return len(self.topics[topic])

    def forget(self, topic: str) -> None:
        """Discards a route, and interrupts the calls that use it so that they look it up again."""
        for partition in range(len(self.topics.pop(topic, ()))):
            self._interrupt(TopicPartition(topic, partition))

    @asynccontextmanager
    async def leader(self, target: TopicPartition) -> AsyncIterator[Leader]:
        """Surrounds one attempt at a leader. Learns from its error, and interrupts it if the leader is replaced."""
        leader = (await self.lookup(*target))[target.partition]
        calls, forward = self._calls.setdefault(target, set()), self._transport.settings.forward
        try:
            if not leader.endpoint:
                raise UnavailableError(f"partition {target} has no leader", reason="LEADER_NOT_AVAILABLE", action="RETRY")
            async with asyncio.timeout(None) as call:
                calls.add(call)
                try:
                    yield leader._replace(endpoint=self._transport.preferred) if forward else leader
                finally:
                    calls.discard(call)
        except TimeoutError:
            message = f"the previous leader of {target} did not respond"
            raise UnavailableError(message, reason="NOT_LEADER", action="RETRY", outcome_unknown=True) from None
        except FlotillaError as error:
            if is_wrong_cluster(error) and not forward:
                error.action = "FAIL"  # No other node can serve the request.
            elif not isinstance(error, UnavailableError | NotFoundError):
                raise
            hint = Leader(
                error.metadata.get("leader_endpoint", ""), int(error.metadata.get("leader_epoch", 0)), leader.topic_id
            )
            if hint.epoch > leader.epoch:
                self._update(target, hint)
            self._is_stale = True
            self._became_stale.notify()
            raise

    async def _refresh(self, topics: list[str]) -> bool:
        """Returns whether the response proves that the topics it omits do not exist."""
        transport, endpoint = self._transport, self._transport.preferred
        request = pb.GetMetadataRequest(topics=topics)
        metadata = await transport.call(endpoint, "Cluster/GetMetadata", request, pb.Metadata, _REFRESH_TIMEOUT)
        transport.cluster_id = transport.cluster_id or metadata.cluster_id
        # Older nodes do not check the cluster ID of a request.
        is_usable = metadata.metadata_epoch >= self._epoch and metadata.cluster_id in ("", transport.cluster_id)
        is_current = is_usable and metadata.controller_node_id != 0
        if not is_current:
            transport.avoid(endpoint)
        if not is_usable:
            return False
        self._epoch = metadata.metadata_epoch
        nodes = {node.node_id: node.endpoint for node in metadata.nodes}
        found = {route.topic: route for route in metadata.topics if route.leaders and not route.deleted}
        for topic in topics:
            if route := found.get(topic):
                self._merge(
                    topic, [Leader(nodes.get(one.node_id, ""), one.leader_epoch, route.topic_id) for one in route.leaders]
                )
            elif is_current:
                self.forget(topic)
        self._refreshed.notify()
        await transport.set_nodes(nodes)
        return is_current

    def _merge(self, topic: str, leaders: list[Leader]) -> None:
        known = self.topics.get(topic)
        if not known or known[0].topic_id != leaders[0].topic_id:
            self.topics[topic] = leaders
        elif known != leaders:
            known += leaders[len(known) :]
            for partition, leader in enumerate(leaders):
                self._update(TopicPartition(topic, partition), leader)

    def _update(self, target: TopicPartition, new: Leader) -> None:
        leaders = self.topics.get(target.topic, [])
        if target.partition >= len(leaders) or not new.endpoint:
            return
        old = leaders[target.partition]
        if new.topic_id == old.topic_id and (new.epoch >= old.epoch or not old.endpoint):
            leaders[target.partition] = new
            if new.endpoint != old.endpoint:
                self._interrupt(target)

    def _interrupt(self, target: TopicPartition) -> None:
        for call in self._calls.get(target, ()):
            if call.when() is None:
                call.reschedule(asyncio.get_running_loop().time() + _PREVIOUS_LEADER_GRACE)


def _remedy(message: str) -> str | None:
    return next((remedy for symptom, remedy in _REMEDIES.items() if symptom in message), None)
