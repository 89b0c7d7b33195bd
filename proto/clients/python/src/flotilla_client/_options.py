"""The keyword arguments that the blocking and asyncio APIs share."""

from collections.abc import Callable, Iterable, Mapping
from os import PathLike
from typing import Literal, TypedDict

from ._errors import FlotillaError
from ._types import Cleanup, Duration, Job, Position, TopicPartition


class ClientOptions(TypedDict, total=False):
    """Keyword arguments of `connect`.

    A missing argument comes from its environment variable, and then from the CLI profile in FLOTILLA_PROFILE, if set.

    Attributes:
        token: The bearer token (FLOTILLA_TOKEN).
        token_file: A file with the bearer token. It is reloaded, so you can rotate the token.
        cafile: A PEM file of the CAs that verify the nodes (FLOTILLA_CAFILE). Enables TLS.
        cert: A PEM file of the client certificate (FLOTILLA_CERT). Enables TLS.
        cert_key: A PEM file of its private key (FLOTILLA_CERT_KEY). Default: the `cert` file.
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


class FetchOptions(TypedDict, total=False):
    """The options that readers and group consumers share."""

    filter: str | None
    isolation: Literal["read_committed", "read_uncommitted"]
    out_of_range: Literal["fail", "earliest", "latest"]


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
    """

    partitions: Iterable[int] | None
    start: Position | Mapping[int, Position]
    until_end: bool


class ConsumerOptions(FetchOptions, total=False):
    """Keyword arguments of `Client.consumer`. `isolation` and `out_of_range` are as in `ReaderOptions`.

    Callbacks run inside `poll`, iteration and `close`. With asyncio, they can be coroutine functions.

    Attributes:
        start: Where a partition without a committed offset starts. Default "earliest".
        filter: The filter of a new group. An existing group must have the same one. Default: the group's.
        auto_commit: Whether to commit processed records periodically, before a revocation and on close. Default True.
        auto_commit_interval: Default 5 s.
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
    instance_id: str | None
    rebalance_timeout: Duration
    max_poll_interval: Duration
    on_assign: Callable[[list[TopicPartition]], object] | None
    on_revoke: Callable[[list[TopicPartition]], object] | None
    on_lost: Callable[[list[TopicPartition]], object] | None


class WorkerOptions(TypedDict, total=False):
    """Keyword arguments of `Client.worker` and `Client.work`.

    Attributes:
        concurrency: The number of handlers that run at once, in threads or asyncio tasks. Default 1.
        prefetch: The limit of records that are requested ahead, if they can start within about 200 ms. Default 500.
        lease: The duration of each lease extension, from 1 s to 12 h. Default: the group's `lease_duration`.
        filter: The filter of a new group. An existing group must have the same one. Default: the group's.
        canary: Whether the worker receives only the group's canary share. Default False.
        shutdown_timeout: How long running handlers have to finish before their records are released. Default 30 s.
        handle_sigterm: Whether SIGTERM stops a worker that runs in the main thread, unless the application has its own
            signal handler. Default True.
        on_settled: Called inside `run` for each handled job, with None if the cluster accepted its outcome.
    """

    concurrency: int
    prefetch: int
    lease: Duration | None
    filter: str | None
    canary: bool
    shutdown_timeout: Duration
    handle_sigterm: bool
    on_settled: Callable[[Job, FlotillaError | None], object] | None


class TopicOptions(TypedDict, total=False):
    """Keyword arguments of `Client.create_topic` and `Client.update_topic`.

    Attributes:
        partitions: From 1 to 10,000. An update can only increase it.
        replication_factor: From 1 to 7.
        retention: How long records are kept, or None for no limit.
        retention_bytes: The retained size of each partition, or None for no limit.
        max_batch_bytes: The batch size after compression, from 1 KiB to 8 MiB.
        dedup_window: How long message IDs are deduplicated, from 1 s to 7 days, or None to disable this.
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
