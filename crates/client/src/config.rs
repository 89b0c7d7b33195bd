//! Settings with defaults and bounds.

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
    /// A connection attempt fails after this. Default 2 s.
    pub connect_timeout: Duration,
    /// A unary call, with all its retries, fails after this. Default 30 s.
    pub call_timeout: Duration,
    /// Pause between HTTP/2 pings, also on idle connections. Default 10 s; at most 1 s to the node whose
    /// metadata is watched.
    pub keepalive_interval: Duration,
    /// A connection whose ping is not answered within this is closed. Default 5 s; at most 1 s to the node whose
    /// metadata is watched.
    pub keepalive_timeout: Duration,
    /// Says who calls, for clusters that want to know. Without TLS others can read it on its way. Default: none.
    pub token: Option<Token>,
    /// TLS to all nodes, and whom it trusts. Default: none, unless an address begins with `https://`; then the
    /// authorities that the machine trusts.
    pub tls: Option<Tls>,
    /// The clock for timestamps and deadlines. Default: the system's.
    pub clock: Arc<dyn Clock>,
    /// Random numbers for jitter, sticky partitions and producer ids. Default: seeded from the system's entropy.
    pub random: Arc<dyn Random>,
    /// Which requests are traced, and where their spans go. Default: none.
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
    /// How long a batch waits for more records while an earlier batch of its partition is on the way; with
    /// nothing on the way it is sent at once. While a node has 64 of this producer's batches to answer, others wait
    /// for their turn, unless they are full or flushed. Zero never waits. Default 5 ms.
    pub linger: Duration,
    /// A batch is closed when its body reaches this, before compression. At most the topic's
    /// `max_batch_bytes`, which is looked up once per topic. Default 512 KiB.
    pub batch_bytes: usize,
    /// Records in a batch, at most [`limits::BATCH_MAX_RECORDS`], which is the default.
    pub batch_records: u32,
    /// How bodies are compressed; one that does not shrink is sent as it is. Default LZ4.
    pub compression: Compression,
    /// Batches carry the producer's id and sequence, so that a batch that is sent again is stored once. Off, a
    /// batch whose answer was lost is sent again and may then be stored twice, and order may change: records
    /// come *at least* once. For comparisons; a transactional producer ignores it. Default true.
    pub idempotence: bool,
    /// The hash that chooses the partition of a record with a key. Default MurmurHash2.
    pub partitioner: Partitioner,
    /// Batches of one partition on the way at once, 1 to [`limits::PRODUCER_REMEMBERED_BATCHES`] (the default).
    pub in_flight: usize,
    /// Bytes of records accepted and not yet settled; beyond it `send` waits. All partitions share it, so with
    /// hundreds of busy ones a larger buffer makes larger batches and a higher rate. Default 32 MiB.
    pub buffer_bytes: usize,
    /// One attempt is given up after this, its outcome unknown. Default 10 s.
    pub request_timeout: Duration,
    /// A record that is not acknowledged after this, with all retries, fails. Default 120 s. Where an attempt may have
    /// stored it, it fails [`limits::PRODUCER_REPEAT_MAX`] after that attempt at the latest: for so long a repeat is
    /// noticed.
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
    /// The bounds of [`buffer_bytes`](Self::buffer_bytes).
    pub const BUFFER_BYTES: RangeInclusive<usize> = 2 * limits::BATCH_MAX_BYTES..=1 << 31;

    /// The same, with every value inside its bounds.
    pub(crate) fn bounded(mut self) -> Self {
        self.batch_bytes = self.batch_bytes.clamp(1 << 10, limits::BATCH_MAX_BYTES);
        self.batch_records = self.batch_records.clamp(1, limits::BATCH_MAX_RECORDS);
        self.in_flight = self.in_flight.clamp(1, limits::PRODUCER_REMEMBERED_BATCHES);
        // A record may take all of it, so that no record waits for ever.
        self.buffer_bytes = self.buffer_bytes.clamp(*Self::BUFFER_BYTES.start(), *Self::BUFFER_BYTES.end());
        self
    }
}

pub use flotilla_proto::convert::log::Isolation;

/// What a consumer does when its position is not in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OutOfRange {
    /// `poll` fails and names the valid range; the partition stands still until a seek.
    #[default]
    Fail,
    /// Goes on at the log's start. Records may have been missed; a warning says how many.
    Earliest,
    /// Goes on at the end. Records may have been missed; a warning says so.
    Latest,
}

/// Settings of a [`crate::Consumer`].
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Bytes fetched ahead of the application, all partitions together. Of each partition one fetch that waits for
    /// room and one that is on its way may add `partition_bytes` each. Default 16 MiB.
    pub prefetch_bytes: usize,
    /// Records fetched ahead of the application, all partitions together, in the same way. Default 100,000.
    pub prefetch_records: usize,
    /// Bytes one fetch of a partition may bring; one batch may be larger. Default 1 MiB.
    pub partition_bytes: usize,
    /// How long a fetch waits at the leader when there is nothing new. Default 500 ms.
    pub max_wait: Duration,
    /// Which records are seen. Default: read committed.
    pub isolation: Isolation,
    /// When a position is not in the log. Default: fail.
    pub out_of_range: OutOfRange,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            prefetch_bytes: 16 << 20,
            prefetch_records: 100_000,
            partition_bytes: 1 << 20,
            max_wait: Duration::from_millis(500),
            isolation: Isolation::default(),
            out_of_range: OutOfRange::default(),
        }
    }
}
