//! Divides the process's file descriptors between the store and the ports, so that connections cannot take those of
//! the store.

use crate::config::Config;
use crate::listener::{CONNECTIONS_PER_REFUSAL, REFUSALS_MAX};
use crate::peer::parallelism::{data_connections, threads};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The soft limit is raised to this where there is no hard limit: the default of `fs.nr_open`.
const RAISED_MAX: u64 = 1 << 20;
/// For listeners, runtimes, exporters, the store's own files, and what RocksDB opens beyond its limit.
const RESERVED: u64 = 128;
const HTTP_CONNECTIONS: u64 = 256;
/// Connections between two nodes, in each direction, with one data connection.
const PER_PEER: u64 = 3;
/// The least `store.files_open_max`.
const DATABASE_MIN: u64 = 64;
const CONNECTIONS_MIN: u64 = 8;

/// Descriptors by use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shares {
    /// Files of the database, and segments.
    store: u64,
    /// The client port, the web port and the Kafka port.
    client: u64,
    peer: u64,
    http: u64,
}

impl Shares {
    fn total(self) -> u64 {
        self.store + self.client + self.peer + self.http
    }

    /// These shares, lowered to `available`. A node needs some of each, so the result may exceed a very low limit.
    fn within(self, available: u64, nodes: u64) -> Self {
        if self.total() <= available {
            return self;
        }
        // Twice the connections of the peers, because closed ones linger.
        let peer = self.peer.min((available / 16).max(2 * PER_PEER * nodes));
        let http = self.http.min((available / 32).max(CONNECTIONS_MIN));
        let rest = available.saturating_sub(peer + http);
        let store =
            self.store.min((rest / 3).max(rest.saturating_sub(self.client)).max(DATABASE_MIN / 8 * 9));
        let client = self.client.min(rest.saturating_sub(store).max(CONNECTIONS_MIN));
        Self { store, client, peer, http }
    }
}

/// Raises the soft limit and lowers the settings to it. Returns the connection limit of the HTTP port.
pub(super) fn fit(config: &mut Config) -> u32 {
    let Some(limit) = raise_limit() else { return HTTP_CONNECTIONS as u32 };
    let inherited = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count) as u64;
    let nodes = config.nodes().len() as u64;
    let data = data_connections(threads(config.peer.threads), config.peer.connections, nodes as usize) as u64;
    // The client, peer and web ports keep refused connections open until they have sent their errors.
    let refused = (limit / u64::from(CONNECTIONS_PER_REFUSAL)).min(3 * u64::from(REFUSALS_MAX));
    let reserved = RESERVED
        + refused
        + inherited
        + (PER_PEER - 1 + data) * nodes
        + 4 * u64::from(flotilla_broker::store::BACKGROUND_JOBS);
    let web = if config.listen.web.is_empty() { 0 } else { u64::from(config.limits.web_connections) };
    let kafka = if config.listen.kafka.is_empty() { 0 } else { u64::from(config.limits.kafka_connections) };
    let wanted = Shares {
        store: u64::from(config.store.files_open_max) + u64::from(config.store.segments_open_max()),
        client: u64::from(config.limits.connections) + web + kafka,
        peer: u64::from(config.peer.connections),
        http: HTTP_CONNECTIONS,
    };
    let shares = wanted.within(limit.saturating_sub(reserved), nodes);
    if shares.store < wanted.store {
        // An eighth as many segments stay open.
        config.store.files_open_max = config.store.files_open_max.min((shares.store / 9 * 8) as u32);
    }
    config.limits.connections = shares.client as u32;
    let limits = &mut config.limits;
    for (requested, setting) in [(web, &mut limits.web_connections), (kafka, &mut limits.kafka_connections)] {
        if requested > 0 {
            *setting = (requested.saturating_mul(shares.client) / wanted.client).max(1) as u32;
            limits.connections = limits.connections.saturating_sub(*setting).max(1);
        }
    }
    config.peer.connections = shares.peer as u32;
    if wanted.total() + reserved > limit {
        tracing::warn!(
            "the limit on open files is {limit} and the settings need {}: using limits.connections = {}, \
             peer.connections = {}, store.files_open_max = {} and {} HTTP connections; raise the hard limit \
             (ulimit -Hn, LimitNOFILE)",
            wanted.total() + reserved,
            config.limits.connections,
            shares.peer,
            config.store.files_open_max,
            shares.http
        );
    }
    if shares.total() + reserved > limit {
        tracing::warn!(
            limit,
            minimum = shares.total() + reserved,
            "the store may run out of file descriptors"
        );
    }
    shares.http as u32
}

/// Raises the soft limit to the hard limit. Returns the limit in effect, if there is one.
fn raise_limit() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let (from, to) = (current?, maximum.unwrap_or(RAISED_MAX));
    if from >= to {
        return Some(from);
    }
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(to), maximum }) {
        tracing::warn!(from, to, %error, "cannot raise the soft limit on open files");
        return Some(from);
    }
    tracing::info!(from, to, "raised the soft limit on open files");
    Some(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_fit_the_limit_and_no_use_starves() {
        let shares = |[store, client, peer, http]: [u64; 4]| Shares { store, client, peer, http };
        let defaults = [2304, 4096, 256, 256];
        let cases = [
            (defaults, 65_000, defaults),
            (defaults, 6912, defaults),
            (defaults, 3900, [1178, 2358, 243, 121]),
            (defaults, 870, [263, 526, 54, 27]),
            (defaults, 0, [72, 8, 18, 8]),
            ([1 << 30, 4096, 256, 256], 65_000, [60_392, 4096, 256, 256]),
            ([2304, 1 << 20, 256, 256], 65_000, [2304, 62_184, 256, 256]),
        ];
        for (wanted, available, expected) in cases {
            assert_eq!(shares(wanted).within(available, 3), shares(expected), "{wanted:?} in {available}");
        }
    }
}
