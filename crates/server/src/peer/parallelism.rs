//! The number of Raft threads, and of the connections that carry their entries.

const THREADS_MAX: usize = 16;
const DATA_CONNECTIONS_MAX: usize = 4;
/// One for control frames and one for forwarded calls.
const OTHER_CONNECTIONS: usize = 2;

/// The configured number of threads, or by default half of the CPUs. A multi-threaded runtime wakes an idle thread for
/// every packet that is sent, which is wasted work if no CPU is free.
pub(crate) fn threads(configured: u32) -> usize {
    match configured {
        0 => std::thread::available_parallelism().map_or(1, |cpus| cpus.get().div_ceil(2).min(THREADS_MAX)),
        configured => configured as usize,
    }
}

/// The data connections to one peer: one for every two threads, because a connection's HTTP/2 and TLS run in one task.
/// Additional connections must leave half of a peer's `connections_max` free, assuming that it equals this node's.
pub(crate) fn data_connections(threads: usize, connections_max: u32, nodes: usize) -> usize {
    let accepted = (connections_max as usize / (2 * nodes.max(1))).saturating_sub(OTHER_CONNECTIONS);
    (threads / 2).min(accepted).clamp(1, DATA_CONNECTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_connections_follow_the_threads_within_the_connection_limit() {
        for (threads, limit, nodes, expected) in
            [(1, 256, 3, 1), (2, 256, 3, 1), (4, 256, 3, 2), (16, 256, 3, 4), (16, 256, 32, 2), (16, 8, 3, 1)]
        {
            assert_eq!(data_connections(threads, limit, nodes), expected, "{threads}, {limit}, {nodes}");
        }
    }
}
