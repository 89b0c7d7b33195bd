//! The memory budget: derives the memory settings from the memory of the machine and the limits of the process's cgroups.

use crate::config::Config;
use flotilla_types::bytesize::ByteSize;
use std::fs;
use std::path::Path;

/// The least `store.memory`.
const STORE_MIN: u64 = 16 << 20;
/// The measured memory of an idle replica.
const REPLICA_BYTES: u64 = 128 << 10;
/// Replicas may take one part in this many of the memory.
const REPLICAS_DIVISOR: u64 = 4;

/// The lowest of physical memory and all cgroup limits, from `proc` and `sys` below `root`.
pub(super) fn limit(root: &Path) -> Option<u64> {
    let read = |path: &Path| fs::read_to_string(root.join(path)).unwrap_or_default();
    let physical = crate::metrics::proc_size(&read(Path::new("proc/meminfo")), "MemTotal:");
    let mut limits: Vec<u64> = physical.into_iter().collect();
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let Some((controllers, group)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':'))
        else {
            continue;
        };
        // Above `memory.high`, the kernel throttles the process until it is of no use.
        let (mount, files) = match controllers {
            "" => ("sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        // Limits of ancestors apply too. A container may see its own group at the mount point, whatever its name.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let limit =
                |file: &&str| read(&Path::new(mount).join(group).join(file)).trim().parse::<u64>().ok();
            limits.extend(files.iter().filter_map(limit));
        }
    }
    limits.into_iter().min()
}

/// Lowers each setting that has its default value to its share of `limit`.
pub(super) fn divide(config: &mut Config, limit: u64) {
    const MIB: u64 = 1 << 20;
    let default = Config::default();
    let share = |value: &mut ByteSize, default: ByteSize, divisor: u64, least: u64| {
        if *value == default {
            value.0 = (limit / divisor / MIB * MIB).max(least).min(default.0);
        }
    };
    let Config { store, raft, broker, limits, peer, archive, .. } = config;
    let mut raft_cache = ByteSize(raft.cache_node_bytes as u64);
    // The setting, its default, its share as a divisor, and its minimum in MiB.
    for (value, default, divisor, least) in [
        (&mut store.memory, default.store.memory, 8, STORE_MIN / MIB),
        (&mut store.queue_max_bytes, default.store.queue_max_bytes, 64, 16),
        (&mut raft_cache, ByteSize(default.raft.cache_node_bytes as u64), 32, 8),
        (&mut broker.tail_bytes, default.broker.tail_bytes, 32, 8),
        (&mut broker.read_bytes, default.broker.read_bytes, 8, 32),
        (&mut broker.queues.memory_bytes, default.broker.queues.memory_bytes, 8, 16),
        (&mut broker.produce_in_flight_bytes, default.broker.produce_in_flight_bytes, 16, 16),
        (&mut broker.compaction.map_bytes, default.broker.compaction.map_bytes, 32, 4),
        (&mut broker.groups.offsets_bytes, default.broker.groups.offsets_bytes, 32, 4),
        (&mut limits.request_bytes, default.limits.request_bytes, 8, 32),
        (&mut limits.kafka_buffer_bytes, default.limits.kafka_buffer_bytes, 16, 32),
        (&mut limits.web_buffer_bytes, default.limits.web_buffer_bytes, 32, 64),
        (&mut peer.queue_bytes, default.peer.queue_bytes, 64, 16),
        (&mut archive.cache_bytes, default.archive.cache_bytes, 32, 16),
        (&mut archive.chunk_bytes, default.archive.chunk_bytes, 64, 4),
    ] {
        share(value, default, divisor, least * MIB);
    }
    raft.cache_node_bytes = raft_cache.get();
    if limits.receive_bytes == default.limits.receive_bytes {
        // The smallest window of each connection takes memory only if there are that many connections.
        let reserved = u64::from(limits.connections) * u64::from(crate::grpc::transport::MIN_WINDOW);
        limits.receive_bytes.0 = (reserved + limit / 16).min(default.limits.receive_bytes.0);
    }
    if broker.replicas_max == 0 {
        broker.replicas_max =
            u32::try_from(limit / REPLICAS_DIVISOR / REPLICA_BYTES).unwrap_or(u32::MAX).max(1);
    }
}

/// Lowers a `store.memory` that alone reaches `limit`. Returns the warnings to log.
pub(super) fn fit(config: &mut Config, limit: u64) -> Vec<String> {
    let mib = |bytes: u64| ByteSize(bytes >> 20 << 20);
    let available = format!("the {} available to this process", mib(limit));
    let mut warnings = Vec::new();
    if config.store.memory.0 >= limit {
        let lowered = mib((limit / 2).max(STORE_MIN));
        warnings.push(format!(
            "store.memory = {} does not fit {available}: using {lowered}",
            config.store.memory
        ));
        config.store.memory = lowered;
    }
    let mut settings = vec![
        ("store.memory", config.store.memory.0),
        ("store.queue_max_bytes", config.store.queue_max_bytes.0),
        ("raft.cache_node_bytes", config.raft.cache_node_bytes as u64),
        ("broker.tail_bytes", config.broker.tail_bytes.0),
        ("broker.read_bytes", config.broker.read_bytes.0),
        ("broker.produce_in_flight_bytes", config.broker.produce_in_flight_bytes.0),
        ("limits.receive_bytes", config.limits.receive_bytes.0),
        ("limits.request_bytes", config.limits.request_bytes.0),
    ];
    let peers = config.nodes().len() as u64 - 1;
    if peers > 0 {
        settings.push(("peer.queue_bytes for all peers", config.peer.queue_bytes.0.saturating_mul(peers)));
    }
    if !config.listen.kafka.is_empty() {
        settings.push(("the buffers of listen.kafka", config.limits.kafka_buffer_bytes.0));
    }
    if !config.archive.url.is_empty() {
        // Two chunks are built at a time, each of up to one and a half times the size.
        let bytes = config
            .archive
            .cache_bytes
            .0
            .saturating_add(3 * config.archive.chunk_bytes.0 + flotilla_broker::archive::VERIFY_BYTES);
        settings.push(("the cache and chunks of [archive]", bytes));
    }
    let total = settings.iter().fold(0, |total: u64, (_, bytes)| total.saturating_add(*bytes));
    if total > limit {
        let settings: Vec<String> =
            settings.iter().map(|(key, bytes)| format!("{key} = {}", ByteSize(*bytes))).collect();
        warnings.push(format!(
            "the settings allow {} of memory, more than {available}, so the node may be killed under load; \
             add memory or lower {}",
            mib(total),
            settings.join(", ")
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_lowest_limit_of_machine_and_cgroups_counts() {
        let cases = [
            ("0::/a/b", "a/b/memory.max", "max", 8 * GIB),
            ("0::/a/b", "a/b/memory.max", "1073741824\n", GIB),
            ("0::/a/b", "a/memory.max", "1073741824", GIB),
            ("0::/a/b", "a/b/memory.high", "1073741824", GIB),
            ("0::/", "memory.max", "1073741824", GIB),
            ("5:cpu:/x\n4:memory:/a", "memory/a/memory.limit_in_bytes", "1073741824", GIB),
            ("4:memory:/docker/id", "memory/memory.limit_in_bytes", "1073741824", GIB),
            ("4:memory:/", "memory/memory.limit_in_bytes", "9223372036854771712", 8 * GIB),
        ];
        for (groups, file, value, expected) in cases {
            let root = tempfile::tempdir().unwrap();
            assert_eq!(limit(root.path()), None);
            let file = format!("sys/fs/cgroup/{file}");
            for (path, text) in [
                ("proc/meminfo", "MemTotal: 8388608 kB\n"),
                ("proc/self/cgroup", groups),
                (file.as_str(), value),
            ] {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            assert_eq!(limit(root.path()), Some(expected), "{groups} {file}");
        }
    }

    #[test]
    fn default_settings_share_the_memory_and_others_are_kept() {
        for (limit, store, replicas) in
            [(GIB, GIB / 8, 2048), (3 * GIB, 3 * GIB / 8, 6144), (64 * GIB, GIB / 2, 131_072)]
        {
            let mut config = Config::default();
            config.listen.kafka = "127.0.0.1:9092".into();
            config.archive.url = "file:///archive".into();
            divide(&mut config, limit);
            assert_eq!((config.store.memory.0, config.broker.replicas_max), (store, replicas));
            assert_eq!(fit(&mut config, limit), [""; 0]);
            assert!(config.store.check().is_ok() && config.broker.check().is_ok());
            assert_eq!(config.archive.check(), Ok(()));
        }
        let mut config = Config::default();
        (config.broker.tail_bytes, config.broker.replicas_max) = (ByteSize(GIB / 2), 7);
        divide(&mut config, GIB);
        assert_eq!((config.broker.tail_bytes.0, config.broker.replicas_max), (GIB / 2, 7));
    }

    #[test]
    fn settings_beyond_the_limit_are_lowered_or_reported() {
        let mut config = Config::default();
        assert_eq!(fit(&mut config, 8 * GIB), [""; 0]);
        let warnings = fit(&mut config, 2 * GIB);
        assert!(warnings.len() == 1 && warnings[0].contains("limits.receive_bytes = 2GiB"), "{warnings:?}");
        config.listen.kafka = "127.0.0.1:9092".into();
        assert!(fit(&mut config, 2 * GIB)[0].contains("the buffers of listen.kafka = "));
        config.store.memory = ByteSize(200 * GIB);
        let warning = "store.memory = 200GiB does not fit the 24GiB available to this process: using 12GiB";
        assert_eq!(fit(&mut config, 24 * GIB), [warning]);
        assert_eq!(config.store.memory, ByteSize(12 * GIB));
    }
}
