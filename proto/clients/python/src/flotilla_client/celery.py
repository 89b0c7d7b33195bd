"""The transport for Celery. Importing this module registers the scheme `flotilla://` with kombu.

    import flotilla_client.celery
    from celery import Celery

    app = Celery("tasks", broker="flotilla://node-1:7401,node-2:7401")

A message is a job whose value is the body, and whose key is the task's ID. Its header `celery` has the rest as JSON.
"""

# kombu has no type annotations.
# mypy: allow-subclassing-any, disable-error-code="import-not-found,import-untyped"

import itertools
import os
import re
import socket
import threading
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import Any, Self

from kombu.transport import TRANSPORT_ALIASES, base, virtual
from kombu.utils import json

from . import (
    Client,
    ClientOptions,
    FencedError,
    InvalidArgumentError,
    Job,
    NotFoundError,
    PermissionDeniedError,
    Producer,
    QueueOptions,
    UnavailableError,
    UnsupportedError,
    connect,
)
from ._clock import monotonic
from ._runtime import log
from ._session import CLOSE_TIMEOUT

__all__ = ["Transport"]

TRANSPORT_ALIASES["flotilla"] = f"{__name__}:Transport"

_ENVELOPE, _PRIORITY = "celery", "priority"
_OPTIONS = {*ClientOptions.__annotations__, "endpoints", "delivery_timeout", "queue_options"}
# kombu keeps its retry policy among the transport options.
_RETRY_OPTIONS = {"max_retries", "interval_start", "interval_step", "interval_max", "retry_errors", "connect_retries_timeout"}
_RETRY_CALLBACKS = {"errback", "callback", "on_revive"}
# The delivery limit of RabbitMQ's quorum queues.
_MAX_DELIVERIES = 20
_TRANSIENT = 1
_BATCH_MAX = 1000
# Leasing a job takes a commit. To hide it, as many are leased in advance as were settled in this many seconds.
_READ_AHEAD_TIME, _READ_AHEAD_MIN, _READ_AHEAD_MAX = 0.05, 10, 100
# Seconds until a waiting `receive` notices a cancellation or another prefetch count.
_RECEIVE_TIMEOUT = 1
# The range of seconds between wake-ups of the event loop while the prefetch count is reached.
_WAKE_INTERVAL_MIN, _WAKE_INTERVAL_MAX = 0.01, 0.5


class _Inbox:
    """Passes calls from the background threads to the thread that drains events. Its socket is readable while any wait."""

    def __init__(self) -> None:
        self._calls: deque[Callable[[], None]] = deque()
        self.socket, self._writer = socket.socketpair()
        self._writer.setblocking(False)

    def post(self, *calls: Callable[[], None]) -> None:
        self._calls.extend(calls)
        with suppress(OSError):  # The socket is full, and thus readable, or it is closed.
            self._writer.send(b"\0")

    def run_next(self, timeout: float | None) -> None:
        """Runs at most one call, so that Celery can acknowledge or shut down between two tasks of the solo pool."""
        if not self._calls:
            self.socket.settimeout(timeout)
            try:
                self.socket.recv(4096)
            except BlockingIOError:
                raise TimeoutError from None
            if not self._calls:
                return
            self.post()
        self._calls.popleft()()

    def close(self) -> None:
        self.socket.close()
        self._writer.close()


class _Subscription:
    """A consumer of one queue. One thread receives its jobs and another settles them, so the event loop never waits."""

    def __init__(self, channel: "Channel", queue: str, deliver: Callable[["_Subscription", Job], None]) -> None:
        self._receiver = channel.connection.cluster().receiver(queue)
        self.queue, self._deliver, self._inbox = queue, deliver, channel.connection.inbox
        self._prefetch_count: int = channel.prefetch_count
        # The jobs that count toward the prefetch count, and those that wait for it.
        self._held = 0
        self._ahead: deque[Job] = deque()
        self._settled_at: deque[float] = deque(maxlen=_READ_AHEAD_MAX)
        self._outcomes: dict[str, list[Job]] = {}
        self._is_cancelled = self._is_closed = False
        lock = threading.RLock()
        self._has_capacity, self._has_outcomes = threading.Condition(lock), threading.Condition(lock)
        self._settler = self._start(self._run_settlements)
        self._start(self._run_receives)

    def set_prefetch_count(self, count: int) -> None:
        with self._has_capacity:
            self._prefetch_count = count
            self._admit()

    def settle(self, job: Job, outcome: str) -> None:
        with self._has_outcomes:
            self._outcomes.setdefault(outcome, []).append(job)
            self._held -= 1
            self._settled_at.append(monotonic())
            self._has_outcomes.notify()
            self._admit()

    def cancel(self) -> None:
        """Ends the deliveries. The delivered jobs keep their leases, and can still be settled."""
        with self._has_capacity:
            self._is_cancelled = True
            self._admit()

    def close(self) -> None:
        """Stores the outcomes so far, and releases the other jobs."""
        self.cancel()
        with self._has_outcomes:
            self._is_closed = True
            self._has_outcomes.notify()
        self._settler.join(CLOSE_TIMEOUT)
        if self._settler.is_alive():
            log.warning(
                "tasks of queue %s may run again: their outcomes were not stored within %d s", self.queue, CLOSE_TIMEOUT
            )
        self._receiver.close()

    def _start(self, loop: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                loop()
            except Exception as error:
                self._inbox.post(partial(self._fail, error))

        thread = threading.Thread(target=run, name=f"flotilla-celery-{self.queue}", daemon=True)
        thread.start()
        return thread

    def _fail(self, error: Exception) -> None:
        if not self._is_closed:
            raise error

    def _run_receives(self) -> None:
        while capacity := self._await_capacity():
            if jobs := self._receiver.receive(_RECEIVE_TIMEOUT, max_jobs=capacity):
                with self._has_capacity:
                    self._ahead.extend(jobs)
                    self._admit()

    def _admit(self) -> None:
        """Delivers what the prefetch count allows. Jobs wait for it only while tasks are short. The caller has the lock."""
        limit, read_ahead = self._prefetch_count or self._held + len(self._ahead), self._read_ahead()
        if count := 0 if self._is_cancelled else max(0, min(len(self._ahead), limit - self._held)):
            self._held += count
            self._inbox.post(*(partial(self._dispatch, self._ahead.popleft()) for _ in range(count)))
        if self._ahead and (self._is_cancelled or not read_ahead):
            self._outcomes.setdefault("release", []).extend(self._ahead)
            self._ahead.clear()
            self._has_outcomes.notify()
        if self._is_cancelled or self._capacity():
            self._has_capacity.notify()

    def _read_ahead(self) -> int:
        start = monotonic() - _READ_AHEAD_TIME
        while self._settled_at and self._settled_at[0] < start:
            self._settled_at.popleft()
        return len(self._settled_at) if len(self._settled_at) >= _READ_AHEAD_MIN else 0

    def _capacity(self) -> int:
        read_ahead = self._read_ahead()
        if not self._prefetch_count:
            return _BATCH_MAX
        # Waiting until half of the jobs ahead are used makes fewer and larger requests.
        free = self._prefetch_count + read_ahead - self._held - len(self._ahead)
        return min(free, _BATCH_MAX) if free > read_ahead // 2 else 0

    def _await_capacity(self) -> int:
        """Returns 0 after a cancellation."""
        interval = _WAKE_INTERVAL_MIN
        with self._has_capacity:
            while not self._is_cancelled:
                if capacity := self._capacity():
                    return capacity
                if not self._has_capacity.wait(interval):
                    self._admit()
                    # The thread pool leaves its acknowledgements to the event loop, but does not wake it.
                    self._inbox.post()
                    interval = min(2 * interval, _WAKE_INTERVAL_MAX)
        return 0

    def _dispatch(self, job: Job) -> None:
        if self._is_cancelled:
            self.settle(job, "release")
        else:
            self._deliver(self, job)

    def _run_settlements(self) -> None:
        receiver = self._receiver
        calls: dict[str, Callable[[list[Job]], None]] = {
            "ack": receiver.ack,
            "release": receiver.release,
            "requeue": partial(receiver.retry, reason="the Celery worker requeued the task", delay=0),
            "reject": partial(receiver.reject, reason="the Celery worker rejected the task"),
            "invalid": partial(receiver.reject, reason=f"not a Celery message: the header {_ENVELOPE} is missing or invalid"),
        }
        while True:
            with self._has_outcomes:
                self._has_outcomes.wait_for(lambda: self._outcomes or self._is_closed)
                outcomes, self._outcomes = self._outcomes, {}
            if not outcomes:
                return
            for outcome, jobs in outcomes.items():
                try:
                    calls[outcome](jobs)
                except (FencedError, UnavailableError) as error:
                    log.warning("a task of queue %s may run again: %s", self.queue, error)


class Channel(virtual.Channel):
    """Maps queues to those of the cluster. Exchanges and bindings exist only in the connection that declares them."""

    body_encoding = None
    from_transport_options = ()

    def __init__(self, connection: "Transport", **options: Any) -> None:
        super().__init__(connection, **options)
        self.prefetch_count = 0
        self._tags = itertools.count(1)
        self._subscriptions: list[tuple[str, _Subscription]] = []
        self._unsettled: dict[int, tuple[_Subscription, Job]] = {}
        self._pid = os.getpid()

    def exchange_declare(self, exchange: str | None = None, type: str = "direct", *args: Any, **options: Any) -> None:
        """Refuses an exchange whose messages would be dropped."""
        if type and type not in Transport.implements.exchange_type:
            raise UnsupportedError(
                f"exchange {exchange} has the type {type}, but the transport has only direct and topic exchanges, and thus no "
                "remote control or broadcast; inspect and cancel tasks with `flotilla queue`"
            )
        super().exchange_declare(exchange, type, *args, **options)

    def prepare_queue_arguments(self, arguments: Mapping[str, Any], **options: Any) -> Any:
        """Adds the options of a kombu queue, such as `max_priority`, to its arguments."""
        return base.to_rabbitmq_queue_arguments(arguments, **options)

    def basic_publish(self, message: dict[str, Any], exchange: str, routing_key: str, **options: Any) -> None:
        """Returns once the cluster has stored the message."""
        headers, properties = message["headers"], message["properties"]
        queues = self._lookup(exchange, routing_key)
        # Events are transient, and have no receiver.
        if not queues and ("task" in headers or properties.get("delivery_mode") != _TRANSIENT):
            raise InvalidArgumentError(
                f"no queue of this sender is bound to exchange {exchange} with the routing key {routing_key!r}; "
                "name the queue in the task's route"
            )
        body, producer = message.pop("body"), self.connection.producer()
        key = str(headers["id"]) if "id" in headers else None
        for queue in queues:
            fields = {_ENVELOPE: json.dumps(message), _PRIORITY: str(self._get_message_priority(message))}
            delivery = producer.send(queue, body, key=key, headers=fields, delay=_delay(headers.get("eta")))
            delivery.result(options.get("confirm_timeout") or options.get("timeout"))

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        """Limits the unacknowledged messages of each queue."""
        self.prefetch_count = prefetch_count
        for _, subscription in self._subscriptions:
            subscription.set_prefetch_count(prefetch_count)

    def basic_consume(self, queue: str, no_ack: bool, callback: Callable[[Any], None], consumer_tag: str, **_: Any) -> None:
        """Starts to receive. `callback` runs in the thread that drains the connection's events."""
        self._subscriptions.append((consumer_tag, _Subscription(self, queue, partial(self._deliver, callback, no_ack))))
        self._pid = os.getpid()

    def basic_cancel(self, consumer_tag: str) -> None:
        """Stops receiving. A warm shutdown acknowledges its running tasks afterwards."""
        for tag, subscription in self._subscriptions:
            if tag == consumer_tag and self._pid == os.getpid():
                subscription.cancel()

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        """Acknowledges in the background."""
        for tag in [tag for tag in self._unsettled if tag <= delivery_tag] if multiple else [delivery_tag]:
            self._settle(tag, "ack")

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        """Dead-letters in the background. With `requeue`, it fails the attempt without a backoff instead."""
        self._settle(delivery_tag, "requeue" if requeue else "reject")

    def close(self) -> None:
        """Waits for the settlements, and releases the other messages. Those of a parent process are not affected."""
        subscriptions, self._subscriptions, self._unsettled = self._subscriptions, [], {}
        for _, subscription in subscriptions if self._pid == os.getpid() else ():
            subscription.close()
        super().close()

    def _deliver(self, callback: Callable[[Any], None], no_ack: bool, subscription: _Subscription, job: Job) -> None:
        tag = next(self._tags)
        # Celery sends a retry along this route. The original one may need a binding that the worker has not declared.
        route = {"exchange": "", "routing_key": subscription.queue, "redelivered": job.attempt > 1}
        try:
            envelope = json.loads(job.header(_ENVELOPE) or b"")
            envelope["properties"].update(delivery_tag=tag, delivery_info=route)
            # The cluster has decided that it is due, possibly because an operator has run it early.
            if _delay(envelope["headers"].get("eta")):
                envelope["headers"]["eta"] = datetime.now(UTC).isoformat()
            message = self.Message(envelope | {"body": job.value or b""}, channel=self)
        except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
            log.warning("dead-lettering %s, which is not a Celery message", job.address)
            subscription.settle(job, "invalid")
            return
        if no_ack:
            subscription.settle(job, "ack")
        else:
            self._unsettled[tag] = subscription, job
        callback(message)

    def _settle(self, tag: int, outcome: str) -> None:
        # A task can end after its channel was closed, which has released it.
        if held := self._unsettled.pop(tag, None):
            held[0].settle(held[1], outcome)

    def _has_queue(self, queue: str, **_: Any) -> bool:
        try:
            self.connection.cluster().describe_topic(queue)
        except NotFoundError:
            return False
        return True

    def _new_queue(self, queue: str, arguments: Mapping[str, Any] | None = None, **flags: Any) -> None:
        arguments = arguments or {}
        if flags.get("auto_delete") or flags.get("exclusive") or "x-expires" in arguments:
            raise UnsupportedError(
                f"queue {queue} is temporary, but the transport has only permanent queues, and thus no remote control, events "
                "or rpc:// results; use another result backend, and inspect tasks with `flotilla queue`"
            )
        # The lookup needs no permission to create, and leaves the policy of an existing queue to its operator.
        if not self._has_queue(queue):
            options: QueueOptions = {"max_deliveries": _MAX_DELIVERIES}
            if arguments.get("x-max-priority"):
                options["priority_by"] = f"header:{_PRIORITY}"
            options.update(self.connection.client.transport_options.get("queue_options", {}))
            self.connection.cluster().queue(queue).create(**options)

    def _size(self, queue: str) -> int:
        # Every declaration returns the size, also to a sender that may not read it.
        with suppress(NotFoundError, PermissionDeniedError):
            depth = self.connection.cluster().queue_depth(queue)
            return int(depth.depth - depth.acquired)
        return 0

    def _purge(self, queue: str) -> int:
        with suppress(NotFoundError):
            jobs = self.connection.cluster().queue(queue)
            count: int = jobs.depth()
            jobs.purge()
            return count
        return 0

    def _delete(self, queue: str, *_: Any, **__: Any) -> None:
        self.connection.cluster().queue(queue).delete(missing_ok=True)


class Transport(virtual.Transport):
    """A kombu connection to a cluster. Its transport options are those of `connect`, `delivery_timeout` and `queue_options`."""

    Channel = Channel
    can_parse_url = True
    driver_type = driver_name = "flotilla"
    implements = virtual.Transport.implements.extend(asynchronous=True)
    # Celery reconnects after these, and so declares a deleted queue again.
    connection_errors = (*virtual.Transport.connection_errors, UnavailableError, NotFoundError)

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        self._cluster: Client | None = None
        self._producer: Producer | None = None
        self._hub: Any = None
        self._pid = os.getpid()

    def cluster(self) -> Client:
        """Returns the client of this process. The child of a fork connects again."""
        if not self._cluster or self._pid != os.getpid():
            self._cluster = _connect(self.client)
            self._producer, self._hub, self._pid, self.inbox = None, None, os.getpid(), _Inbox()
        return self._cluster

    def producer(self) -> Producer:
        """Returns the producer of this process."""
        cluster, options = self.cluster(), self.client.transport_options
        if not self._producer:
            self._producer = cluster.producer(**{name: options[name] for name in options.keys() & {"delivery_timeout"}})
        return self._producer

    def establish_connection(self) -> Self:
        """Connects, so that Celery can report and retry a failure."""
        self.cluster()
        return self

    def close_connection(self, connection: Self) -> None:
        """Closes the channels and the client."""
        super().close_connection(connection)
        cluster, self._cluster = self._cluster, None
        # A child shares the event loop's epoll instance with its parent.
        if cluster and self._pid == os.getpid():
            if self._hub:
                self._hub.remove(self.inbox.socket)
            self.inbox.close()
            cluster.close()

    def register_with_event_loop(self, connection: Self, loop: Any) -> None:
        """Delivers messages from the worker's event loop."""
        self._hub = loop
        loop.add_reader(self.inbox.socket, self._on_readable)

    def drain_events(self, connection: Self, timeout: float | None = None) -> None:
        """Delivers at most one message, or raises `TimeoutError`."""
        self.inbox.run_next(timeout)

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Returns the URL for logs, which kombu cannot parse if it has several endpoints."""
        return uri if include_password else re.sub(r"(?<=://).*@|(?<=\?).*", lambda _: mask, uri)

    def _on_readable(self) -> None:
        with suppress(TimeoutError):
            self.inbox.run_next(0)


def _connect(settings: Any) -> Client:
    """`settings` is the kombu connection."""
    given = settings.transport_options
    if unknown := given.keys() - _OPTIONS - _RETRY_OPTIONS - _RETRY_CALLBACKS:
        raise InvalidArgumentError(
            f"broker_transport_options has {', '.join(sorted(unknown))}, expected only {', '.join(sorted(_OPTIONS))}"
        )
    if settings.ssl:
        raise InvalidArgumentError("broker_use_ssl does not apply; set cafile in broker_transport_options, or FLOTILLA_CAFILE")
    # Celery's alternative URLs are further nodes of the cluster.
    hosts = [url.removeprefix("flotilla://").rstrip("/") for url in settings.alt or [settings.hostname]]
    if any(re.search("[@/?]", each) for each in hosts):
        raise InvalidArgumentError(
            "the broker URL has credentials, a path or a query, expected flotilla://HOST:PORT,HOST:PORT; "
            "put other settings into broker_transport_options"
        )
    options: dict[str, Any] = {"connect_timeout": settings.connect_timeout} if settings.connect_timeout else {}
    options |= {name: given[name] for name in given.keys() & ClientOptions.__annotations__.keys()}
    return connect(",".join(filter(None, hosts)) or given.get("endpoints"), **options)


def _delay(eta: str | None) -> float | None:
    if not eta:
        return None
    due = datetime.fromisoformat(eta)
    # A worker also takes a time without a zone as UTC.
    seconds = (due.replace(tzinfo=due.tzinfo or UTC) - datetime.now(UTC)).total_seconds()
    return seconds if seconds > 0 else None
