"""The keyword arguments that the blocking and asyncio APIs share."""

from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from os import PathLike
from typing import Literal, TypedDict

from ._errors import FlotillaError
from ._types import Cleanup, Data, Duration, Headers, Job, Position, TopicPartition


class ClientOptions(TypedDict, total=False):
    """Keyword arguments of `connect`.

    A missing argument comes from its environment variable, and then from the CLI profile in FLOTILLA_PROFILE, if set.
    The profile's credentials apply only to its own endpoints.

    Attributes:
        token: The bearer token (FLOTILLA_TOKEN).
        token_file: A file with the bearer token. It is reloaded, so you can rotate the token.
        cafile: A PEM file of the CAs that verify the nodes (FLOTILLA_CAFILE). Enables TLS.
        cert: A PEM file of the client certificate (FLOTILLA_CERT). Enables TLS.
        cert_key: A PEM file of its private key (FLOTILLA_CERT_KEY). Default: the `cert` file.
        allow_plaintext: Whether to send the token without TLS to other hosts, where it can be intercepted
            (FLOTILLA_ALLOW_PLAINTEXT). Default False.
        forward: Whether to connect only to `endpoints`, whose nodes then forward requests to the leaders
            (FLOTILLA_FORWARD). Use it behind a port forwarder or a load balancer. Default False.
        connect_timeout: How long `connect` tries to reach a node. Default 10 s.
        timeout: The timeout of lookups, commits and administrative calls, including retries. Default 30 s.
    """

    token: str | None
    token_file: str | PathLike[str] | None
    cafile: str | PathLike[str] | None
    cert: str | PathLike[str] | None
    cert_key: str | PathLike[str] | None
    allow_plaintext: bool | None
    forward: bool | None
    connect_timeout: Duration
    timeout: Duration


class ProducerOptions(TypedDict, total=False):
    """Keyword arguments of `Client.producer`.

    Attributes:
        compression: Default "lz4".
        partitioner: The hash of keys. Default "murmur2", as in Kafka's Java client. "crc32" matches librdkafka.
        batch_bytes: The batch size before compression, from 1 KiB to 8 MiB. Default 1 MiB.
        buffer_bytes: `send` waits while this many bytes are unacknowledged, or seven eighths of it in one topic.
            Default 32 MiB.
        delivery_timeout: The timeout of a record, including retries. Default 120 s.
        schema_id: The ID of the registered schema with which you encode all values. It is stored with the records.
    """

    compression: Literal["none", "lz4", "zstd"]
    partitioner: Literal["murmur2", "crc32"]
    batch_bytes: int
    buffer_bytes: int
    delivery_timeout: Duration
    schema_id: int | None


class TransactionOptions(ProducerOptions, total=False):
    """Keyword arguments of `Client.transactional_producer`, in addition to `ProducerOptions`.

    Attributes:
        transaction_timeout: The cluster aborts a transaction that is open for longer. Until then, the transaction of a
            crashed producer blocks consumers. It also limits `delivery_timeout`. Default 60 s.
    """

    transaction_timeout: Duration


class FetchOptions(TypedDict, total=False):
    """The options that readers and group consumers share."""

    filter: str | None
    isolation: Literal["read_committed", "read_uncommitted"]
    out_of_range: Literal["fail", "earliest", "latest"]
    rack: str | None


class ReaderOptions(FetchOptions, total=False):
    """Keyword arguments of `Client.reader`.

    Attributes:
        partitions: Default: all, including those that are added later.
        start: "earliest" (the default), "latest", an offset, a datetime with a time zone, or a mapping from
            partitions to these. Partitions that the mapping omits start at their earliest record.
        until_end: Whether to stop at the current end of the partitions instead of waiting for new records. In a compacted
            topic, the reader continues as far as needed to return every key. Default False.
        filter: An expression such as `route("eu.#") && headers.tier == "gold"`.
        isolation: Default "read_committed", which hides open and aborted transactions.
        out_of_range: Where to continue, with a warning, if the position is not in the log. With "fail", the default,
            `poll` raises `OffsetOutOfRangeError` until you seek.
        rack: The rack or zone of this process. If a partition's leader is elsewhere, a follower in this rack serves it.
    """

    partitions: Iterable[int] | None
    start: Position | Mapping[int, Position]
    until_end: bool


class ConsumerOptions(FetchOptions, total=False):
    """Keyword arguments of `Client.consumer`. `isolation`, `out_of_range` and `rack` are as in `ReaderOptions`.

    Callbacks run inside `poll`, iteration and `close`. With asyncio, they can be coroutine functions.

    Attributes:
        start: Where a partition without a committed offset starts. Default "earliest".
        filter: The filter of a new group. An existing group must have the same one. Default: the group's.
        auto_commit: Whether to commit processed records periodically, before a revocation and on close. Default True.
        auto_commit_interval: Default 5 s.
        transactional: Whether transactions commit the offsets. It disables `auto_commit`, and a new partition waits for
            the open transaction of its previous owner. Default False.
        instance_id: Enables static membership, in which a member keeps its partitions across a restart.
        rebalance_timeout: How long the group waits for this member to poll and release partitions. Default 30 s.
        max_poll_interval: After this time without a poll, the member leaves the group until it polls. Default 300 s.
        on_assign: Receives new partitions before their first record. It can seek.
        on_revoke: Receives partitions before they move to another member. It can commit.
        on_lost: Receives partitions that may already belong to another member. It cannot commit them.
    """

    start: Literal["earliest", "latest"]
    auto_commit: bool
    auto_commit_interval: Duration
    transactional: bool
    instance_id: str | None
    rebalance_timeout: Duration
    max_poll_interval: Duration
    on_assign: Callable[[list[TopicPartition]], object] | None
    on_revoke: Callable[[list[TopicPartition]], object] | None
    on_lost: Callable[[list[TopicPartition]], object] | None


class LeaseOptions(TypedDict, total=False):
    """The options that workers and receivers share."""

    lease: Duration | None
    filter: str | None
    canary: bool


class WorkerOptions(LeaseOptions, total=False):
    """Keyword arguments of `Client.worker` and `Client.work`.

    Attributes:
        concurrency: The number of handlers that run at once, in threads or asyncio tasks. Default 1.
        processes: Whether each of these handlers runs in its own child process. The handler must then be importable.
            Default False.
        handler_timeout: The time after which a job fails its attempt. A process is then killed, and a task is cancelled.
            A thread cannot be ended: it is replaced, and sees `Job.lease_lost`. Default: none.
        breaker_failures: The number of consecutive failed attempts after which the nodes deliver only probes. 0 exempts the
            worker from the circuit breaker. Default 10. With other values than the defaults of the three breaker options, the
            worker has its own breaker instead of the queue's.
        breaker_pause: The time until one job is tried as a probe. It doubles after each failed probe. Default 1 s.
        breaker_pause_max: The limit of that time, at most 1 h. Default 10 s.
        until_empty: Whether to stop once the group has no unsettled jobs, including delayed ones and those of other
            workers. Default False.
        skip_delays: For tests: whether the group's delayed and retrying jobs become due at once while this worker runs. It
            also changes the default of `breaker_failures` to 0. Default False.
        prefetch: The limit of records that are requested ahead, if they can start within about 200 ms. Default 500.
        lease: The duration of each lease extension, from 1 s to 12 h. Default: the group's `lease`.
        filter: The filter of a new group. An existing group must have the same one. Default: the group's.
        canary: Whether the worker receives only the group's canary share. Default False.
        shutdown_timeout: How long running handlers have to finish before their records are released. Default 30 s.
        handle_sigterm: Whether SIGTERM stops a worker that runs in the main thread, unless the application has its own
            signal handler. Default True.
        on_settled: Called inside `run` for each handled job, with None if the cluster accepted its outcome.
    """

    concurrency: int
    processes: bool
    handler_timeout: Duration | None
    breaker_failures: int
    breaker_pause: Duration
    breaker_pause_max: Duration
    until_empty: bool
    skip_delays: bool
    prefetch: int
    shutdown_timeout: Duration
    handle_sigterm: bool
    on_settled: Callable[[Job, FlotillaError | None], object] | None


class ReceiverOptions(LeaseOptions, total=False):
    """Keyword arguments of `Client.receiver`. `lease`, `filter` and `canary` are as in `WorkerOptions`.

    Attributes:
        auto_extend: Whether leases are extended until their jobs are settled, for at most 12 h. Default True.
    """

    auto_extend: bool


class QueueGroupOptions(TypedDict, total=False):
    """Keyword arguments of `Client.configure_queue_group`. The defaults apply to a new group.

    Attributes:
        start: Where the group starts in the topics that are new to it: "oldest" (the default), "end", or a past datetime with a
            time zone.
        lease: The lease duration, from 100 ms to 12 h. Default 30 s.
        max_deliveries: The number of failed attempts after which a job is dead-lettered, from 1 to 1,000. Default 5.
        max_in_flight: The limit of leased jobs in each partition, from 1 to 10,000. Default 2,000.
        order: With "key", a job is delivered only after the previous one with its key is settled. Default "none".
        backoff: The delay after the first failed attempt. Default 1 s.
        backoff_max: The limit of the delay, at most 7 days. Default 5 min.
        backoff_multiplier: The factor by which the delay grows, from 1 to 100. Default 2.
        backoff_jitter: The randomized fraction of the delay, from 0 to 1. Default 0.2.
        dead_letter_topic: None, the default, selects TOPIC.GROUP.dlq.
        dead_letter_copy_value: Whether a dead letter contains the value instead of only a reference. Default True.
        filter: The expression that selects the group's records, or None for all.
        max_rate: The limit of deliveries across all workers, such as (100, 60) for 100 in 60 seconds, or None for no limit.
        canary_percent: The share of the jobs that canary workers receive, from 0 to 100, or None.
        priority_by: The header with a job's priority, such as "header:priority". 9 is first, 0 is last, and the default is 4.
        fair_by: "key" or "header:NAME", which identifies a job's tenant. The tenant with the fewest leases is served first.
        max_in_flight_per_tenant: The limit of one tenant's leased jobs in each partition. Requires `fair_by`.
        settings: Settings by name, as text, such as {"unique": "true", "max_releases": "50"}. None restores a default. A
            setting's own argument takes precedence.
    """

    start: Literal["end", "oldest"] | datetime
    lease: Duration
    max_deliveries: int
    max_in_flight: int
    order: Literal["none", "key"]
    backoff: Duration
    backoff_max: Duration
    backoff_multiplier: float
    backoff_jitter: float
    dead_letter_topic: str | None
    dead_letter_copy_value: bool
    filter: str | None
    max_rate: tuple[int, Duration] | None
    canary_percent: float | None
    priority_by: str | None
    fair_by: str | None
    max_in_flight_per_tenant: int | None
    settings: Mapping[str, str | None]


class ScheduleOptions(TypedDict, total=False):
    """Keyword arguments of `Client.create_schedule`. Pass either `cron` or `every`.

    Attributes:
        cron: Minute, hour, day of month, month and day of week, such as "0 3 * * *".
        zone: The IANA time zone of `cron`. Default "UTC".
        every: A fixed interval, from 1 s to 366 days.
        key: The key of the records. The key, the value and the headers have at most 16 KiB together.
        headers: Their headers, to which `schedule.name` and `schedule.time` are added.
        partition: Default: the partition of the key, or else of the name.
        expire_after: Each record expires this long after it was produced, from 1 s to 366 days. Default: never.
        replace: Whether to update an existing schedule instead of raising `AlreadyExistsError`. It keeps its pause, and its
            next time unless the rule changes.
        dry_run: Only validates the schedule, and returns it with its next times.
    """

    cron: str
    zone: str
    every: Duration
    key: Data | None
    headers: Headers
    partition: int
    expire_after: Duration | None
    replace: bool
    dry_run: bool


class TopicOptions(TypedDict, total=False):
    """Keyword arguments of `Client.create_topic` and `Client.update_topic`.

    Attributes:
        partitions: From 1 to 10,000. An update can only increase it.
        replication_factor: From 1 to 7.
        retention: How long records are kept, or None for no limit.
        retention_bytes: The retained size of each partition, or None for no limit.
        max_batch_bytes: The batch size after compression, from 1 KiB to 64 MiB. Above 1 MiB, it also limits a record.
        dedup_window: How long message IDs are deduplicated, from 1 s to 7 days, or None to disable this. Default 5 minutes.
        cleanup: "delete" applies the retention, "compact" keeps the latest record of each key, "compact+delete" both.
        labels: An update replaces all labels.
    """

    partitions: int
    replication_factor: int
    retention: Duration | None
    retention_bytes: int | None
    max_batch_bytes: int
    dedup_window: Duration | None
    cleanup: Cleanup
    labels: Mapping[str, str]


class QueueOptions(QueueGroupOptions, TopicOptions, total=False):
    """Keyword arguments of `Queue.create`: the policy as in `QueueGroupOptions`, and the settings as in `TopicOptions`.

    Attributes:
        topics: The existing topics that the queue reads, usually with a `filter`. It excludes the `TopicOptions`.
            Default: a topic with the queue's name.
    """

    topics: str | Iterable[str]
