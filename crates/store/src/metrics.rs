//! The metrics of the store.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Unit;

flotilla_types::metrics! {
    /// Counters of one store. Clones count into the same.
    #[derive(Clone)]
    pub struct Metrics in sub_registry_with_prefix("flotilla_store");

    commits: Counter = register("commits", "Batches written");
    syncs: Counter = register("syncs", "Batches synced");
    writes: Counter = register("writes", "Writes in batches");
    bytes: Counter = register_with_unit("written", "Bytes in batches", Unit::Bytes);
    // 0.1 ms to 3.3 s.
    sync_seconds: Histogram = register_with_unit("sync", "Latency of writing and syncing a batch", Unit::Seconds),
        Histogram::new(exponential_buckets(0.000_1, 2.0, 16));
    // 256 B to 16 MiB.
    batch_bytes: Histogram = register_with_unit("batch", "Size of a batch", Unit::Bytes),
        Histogram::new(exponential_buckets(256.0, 4.0, 9));
    batch_writes: Histogram = register("batch_writes", "Writes in a batch"),
        Histogram::new(exponential_buckets(1.0, 2.0, 12));
    queue_writes: Gauge = register("queue_writes", "Writes waiting for the writer");
    queue_bytes: Gauge = register_with_unit("queue", "Bytes waiting for the writer", Unit::Bytes);
    delayed_write_rate: Gauge =
        register("delayed_write_rate", "Bytes per second to which RocksDB limits all writes while flushes or compactions are behind; 0 without a limit");
    writes_stopped: Gauge =
        register("writes_stopped", "1 if RocksDB has stopped all writes until flushes or compactions catch up");
    corrupt_rows: Counter = register("corrupt_rows", "Corrupt rows read");
    read_errors: Counter = register("read_errors", "Reads that failed with an I/O error");
    markers: Counter = register("markers", "Durable-tail markers written");
    compactions: Counter = register("compactions", "Compactions after purges, and merges of small files");
    reclaimable_bytes: Gauge =
        register_with_unit("reclaimable", "Estimated size of deleted data that is still on disk", Unit::Bytes);
    self_test_seconds: Gauge<f64, std::sync::atomic::AtomicU64> =
        register_with_unit("self_test", "Slowest fsync of the startup self-test", Unit::Seconds);
}
