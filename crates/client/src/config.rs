//! Client, producer and consumer options, with their defaults and limits.

use crate::partitioner::Partitioner;
use crate::token::Token;
use crate::traces::Traces;
use flotilla_types::random::Seeded;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, Compression, Random, limits};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

pub use flotilla_tls::ClientFiles as Tls;

/// Settings of a [`crate::Client`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Timeout of a connection attempt. Default 2 s.
    pub connect_timeout: Duration,
    /// Timeout of a unary call, including all retries. Default 30 s.
    pub call_timeout: Duration,
    /// Interval between HTTP/2 keepalive pings, including on idle connections. Default 10 s. Capped at 1 s on
    /// the connection that carries the metadata watch.
    pub keepalive_interval: Duration,
    /// How long to wait for a ping response before closing the connection. Default 5 s. Capped at 1 s on the
    /// connection that carries the metadata watch.
    pub keepalive_timeout: Duration,
    /// Bearer token for clusters that require authentication. It requires TLS or a loopback address. Default:
    /// none.
    pub token: Option<Token>,
    /// Whether to send the token without TLS to other hosts, where it can be intercepted. Default: false, unless the
    /// environment variable `FLOTILLA_ALLOW_PLAINTEXT` is `true` or `1`.
    pub allow_plaintext: bool,
    /// TLS settings for all connections. Default: no TLS, unless an endpoint starts with `https://`, in which
    /// case the system's trusted CAs are used.
    pub tls: Option<Tls>,
    /// The clock for timestamps and deadlines. Default: the system clock.
    pub clock: Arc<dyn Clock>,
    /// The random source for jitter, sticky partitioning and producer IDs. Default: seeded from system
    /// entropy.
    pub random: Arc<dyn Random>,
    /// Trace sampling and export settings. Default: tracing is disabled.
    pub traces: Traces,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(2),
            call_timeout: Duration::from_secs(30),
            keepalive_interval: Duration::from_secs(10),
            keepalive_timeout: Duration::from_secs(5),
            token: None,
            allow_plaintext: std::env::var("FLOTILLA_ALLOW_PLAINTEXT")
                .is_ok_and(|text| matches!(text.trim().to_ascii_lowercase().as_str(), "true" | "1")),
            tls: None,
            clock: Arc::new(SystemClock::new()),
            random: Arc::new(Seeded::from_entropy()),
            traces: Traces::off(),
        }
    }
}

/// Settings of a [`crate::Producer`].
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// How long a batch waits for more records while an earlier batch of the same partition is in flight. If
    /// none is in flight, the batch is sent immediately. While 64 of this producer's batches are in flight to
    /// a node, further batches are queued unless they are full or flushed. Zero disables waiting. Default 5
    /// ms.
    pub linger: Duration,
    /// Maximum batch size in bytes, before compression. Capped at the topic's `max_batch_bytes`, which is
    /// fetched once per topic. Default 512 KiB.
    pub batch_bytes: usize,
    /// Maximum number of records per batch. The default and upper limit is [`limits::BATCH_MAX_RECORDS`].
    pub batch_records: u32,
    /// The compression codec. A batch is sent uncompressed if compression does not reduce its size. Default
    /// LZ4.
    pub compression: Compression,
    /// Whether batches carry a producer ID and sequence number, so that a retried batch is stored only once.
    /// If disabled, delivery is *at least once*: a retry after a lost response can duplicate or reorder
    /// records. Disabling it is intended for comparisons. Transactional producers ignore this option. Default
    /// true.
    pub idempotence: bool,
    /// The hash function that maps a key to a partition. Default MurmurHash2.
    pub partitioner: Partitioner,
    /// Maximum number of in-flight batches per partition, from 1 to [`limits::PRODUCER_REMEMBERED_BATCHES`]
    /// (the default).
    pub in_flight: usize,
    /// Maximum total size of the records that are buffered or in flight. `send` waits while the buffer is
    /// full. All partitions share the buffer, so with hundreds of busy partitions a larger buffer gives
    /// larger batches and higher throughput. One topic can use seven eighths of it. Default 32 MiB.
    pub buffer_bytes: usize,
    /// Timeout of a single produce attempt. The outcome of an attempt that times out is unknown. Default 10
    /// s.
    pub request_timeout: Duration,
    /// Timeout for the acknowledgement of a record, including all retries. Default 120 s. If an attempt may
    /// have stored the record, it fails no later than [`limits::PRODUCER_REPEAT_MAX`] after that attempt,
    /// because duplicates are detected only for that long.
    pub delivery_timeout: Duration,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            linger: Duration::from_millis(5),
            batch_bytes: 512 << 10,
            batch_records: limits::BATCH_MAX_RECORDS,
            compression: Compression::Lz4,
            idempotence: true,
            partitioner: Partitioner::default(),
            in_flight: limits::PRODUCER_REMEMBERED_BATCHES,
            buffer_bytes: 32 << 20,
            request_timeout: Duration::from_secs(10),
            delivery_timeout: Duration::from_secs(120),
        }
    }
}

impl ProducerOptions {
    /// The useful range of [`buffer_bytes`](Self::buffer_bytes). A smaller buffer limits the size of batches.
    pub const BUFFER_BYTES: RangeInclusive<usize> = 2 * limits::BATCH_MAX_BYTES..=1 << 31;

    /// The same, with every value inside its bounds.
    pub(crate) fn bounded(mut self) -> Self {
        self.batch_bytes = self.batch_bytes.clamp(1 << 10, limits::BATCH_MAX_BYTES);
        self.batch_records = self.batch_records.clamp(1, limits::BATCH_MAX_RECORDS);
        self.in_flight = self.in_flight.clamp(1, limits::PRODUCER_REMEMBERED_BATCHES);
        self.buffer_bytes = self.buffer_bytes.clamp(1 << 10, *Self::BUFFER_BYTES.end());
        self
    }
}

pub use flotilla_proto::convert::log::Isolation;

/// What a consumer does when its position is out of range.
///
/// It also applies if a forced recovery has lost records that the consumer had read. [`Self::Fail`] returns an
/// error with `diverging_offset` in its metadata. The other policies continue at that offset and report a
/// [`crate::Truncation`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OutOfRange {
    /// `poll` fails with an error that contains the valid range. The partition is stopped until the next
    /// seek.
    #[default]
    Fail,
    /// Reset to the start of the log. Records may have been missed, and a warning is logged with their
    /// number.
    Earliest,
    /// Reset to the end of the log. Records may have been missed, and a warning is logged.
    Latest,
}

/// Settings of a [`crate::Consumer`].
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Maximum bytes to prefetch across all partitions. Each partition can exceed it by one fetch that is
    /// waiting for buffer space and one that is in flight, of up to `partition_bytes` each. Default 16 MiB.
    pub prefetch_bytes: usize,
    /// Maximum records to prefetch across all partitions, applied like `prefetch_bytes`. Default 100,000.
    pub prefetch_records: usize,
    /// Maximum bytes per partition in one fetch. A single batch may exceed it. Default: zero, which means the
    /// node's `broker.fetch_partition_bytes` (1 MiB), up to 3 MiB.
    pub partition_bytes: usize,
    /// How long the leader holds a fetch when there are no new records. Default 500 ms. From 32 partitions per node,
    /// idle ones wait longer, up to 10 s. That does not delay their records.
    pub max_wait: Duration,
    /// The isolation level. Default: read committed.
    pub isolation: Isolation,
    /// What to do when a position is out of range. Default: fail.
    pub out_of_range: OutOfRange,
    /// The rack or zone of this process. If a partition's leader is elsewhere, a follower in this rack serves the
    /// records, which may then arrive later. Default: none, which reads from leaders.
    pub rack: Option<String>,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            prefetch_bytes: 16 << 20,
            prefetch_records: 100_000,
            partition_bytes: 0,
            max_wait: Duration::from_millis(500),
            isolation: Isolation::default(),
            out_of_range: OutOfRange::default(),
            rack: None,
        }
    }
}
