//! One round of requests to register a store: probes all peers, then tries each serving peer in turn.

use crate::identity::{KnownStore, Members, Synced};
use crate::peer::PeerTransport;
use flotilla_broker::Registration;
use flotilla_proto::peer::v1 as wire;
use flotilla_raft::Transport as _;
use flotilla_types::{FeatureLevel, Generation, LogIndex, NodeId, StoreId};
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::{Code, Status};

/// The bounds of the backoff between rounds.
pub(in crate::node) const BACKOFF_MIN: Duration = Duration::from_millis(100);
pub(in crate::node) const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Longer than a peer's own retries. The outcome is unknown after a timeout, and the next round repeats the request.
pub(in crate::node) const REGISTER_TIMEOUT: Duration = Duration::from_secs(20);

/// What peers have recorded, by node.
pub(in crate::node) type Records = BTreeMap<NodeId, (KnownStore, Synced)>;

pub(super) enum Response {
    Registered(Registered),
    /// The store is not empty and cannot return.
    Outdated,
    Blocked(Blocker),
}

pub(in crate::node) struct Registered {
    pub registration: Registration,
    /// The serving peer's records of the other nodes.
    pub peers: Records,
    /// A peer that would still refuse the store.
    pub disputed_by: Option<NodeId>,
}

/// Why no store can be registered now, in ascending order of relevance to the operator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Blocker {
    NoMajority,
    Refused(String),
}

impl Blocker {
    fn of(status: &Status) -> Self {
        match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => Self::NoMajority,
            _ => Self::Refused(status.message().to_owned()),
        }
    }

    /// The blocker and its remedy.
    pub fn describe(&self) -> String {
        let restore = "stop this node and mount or put back its original data directory";
        match self {
            Self::NoMajority => format!(
                "waiting to heal: the controller has no majority without this node; start the other nodes, or \
                 {restore}; if a majority has lost its data, the last resort is `flotilla cluster recover`"
            ),
            Self::Refused(why) => format!("waiting to heal: {why}"),
        }
    }
}

/// `last_batch` is 0 for an empty store.
pub(super) async fn register(transport: &PeerTransport, store: StoreId, last_batch: u64) -> Response {
    let (mut blocker, mut serving, mut own) = (Blocker::NoMajority, Vec::new(), Records::new());
    let mut probes = Vec::new();
    for peer in transport.peers() {
        probes.push(call(peer, transport.shared.settings.connect_timeout, transport.probe(peer, false)));
    }
    for (peer, result) in futures::future::join_all(probes).await {
        let Ok(response) = result else { continue };
        let theirs = Members::from_wire(response.membership.as_ref());
        transport.update_members(|members| members.merge(&theirs));
        own.extend(response.caller.as_ref().and_then(parse).map(|record| (peer, record)));
        if response.state() == wire::NodeState::Serving {
            serving.push(peer);
        }
    }
    // A peer that has not applied the removal yet would forward the request.
    if let Some(removal) = transport.registry().own_removal() {
        return Response::Blocked(Blocker::Refused(removal.to_string()));
    }
    for peer in serving {
        let request = transport.register(peer, store, last_batch, replaced_batch(&own));
        let found = match call(peer, REGISTER_TIMEOUT, request).await.1 {
            Ok(response) => match response.outcome() {
                wire::RegisterOutcome::Registered => {
                    return Response::Registered(accept(&response, store, &own));
                }
                wire::RegisterOutcome::Outdated if last_batch > 0 => return Response::Outdated,
                _ => Blocker::Refused(format!("node {peer} returned an unexpected response")),
            },
            Err(status) => Blocker::of(&status),
        };
        blocker = blocker.max(found);
    }
    Response::Blocked(blocker)
}

async fn call<T>(
    peer: NodeId,
    limit: Duration,
    request: impl Future<Output = Result<T, Status>>,
) -> (NodeId, Result<T, Status>) {
    let result = tokio::time::timeout(limit, request).await;
    (peer, result.unwrap_or_else(|_| Err(Status::deadline_exceeded("the request timed out"))))
}

fn parse(record: &wire::PeerRecord) -> Option<(KnownStore, Synced)> {
    let store = KnownStore::from_wire(&record.store_id, record.store_epoch)?;
    Some((store, Synced { incarnation: record.incarnation, batch: record.synced_batch }))
}

/// The highest batch that any peer has recorded for this node's store with the highest epoch.
fn replaced_batch(own: &Records) -> u64 {
    let newest = own.values().map(|(store, _)| *store).max_by_key(|store| store.epoch);
    // Batch numbers continue when a store returns, so a record of an earlier epoch of the same store counts.
    let is_newest = |store: &KnownStore| {
        newest.is_some_and(|newest| store.epoch == newest.epoch || store.id == newest.id)
    };
    own.values().filter(|(store, _)| is_newest(store)).map(|(_, synced)| synced.batch).max().unwrap_or(0)
}

/// `own` has each peer's record of this node from before the registration.
pub(in crate::node) fn accept(
    response: &wire::RegisterResponse,
    store: StoreId,
    own: &Records,
) -> Registered {
    let registration = Registration {
        epoch: LogIndex(response.store_epoch),
        controller_generation: Generation(response.controller_generation),
        level: FeatureLevel(response.level),
    };
    let peers = response
        .records
        .iter()
        .filter_map(|peer| Some((NodeId(peer.node_id), parse(peer.record.as_ref()?)?)));
    let registered = KnownStore { id: store, epoch: registration.epoch };
    let disputed_by = own.iter().find(|(_, (known, _))| !known.admits(registered)).map(|(peer, _)| *peer);
    Registered { registration, peers: peers.collect(), disputed_by }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    /// The records of nodes 1, 2 and so on, each as store, epoch and batch.
    fn records(records: &[(u128, u64, u64)]) -> Records {
        let record = |&(id, epoch, batch): &(u128, u64, u64)| {
            let store = KnownStore { id: StoreId(Uuid::from_u128(id)), epoch: LogIndex(epoch) };
            (store, Synced { incarnation: 1, batch })
        };
        (1..).map(NodeId).zip(records.iter().map(record)).collect()
    }

    #[test]
    fn the_replaced_batch_is_that_of_the_newest_store() {
        for (own, expected) in [
            (vec![], 0),
            (vec![(7, 0, 90), (7, 0, 100)], 100),
            (vec![(7, 0, 100), (8, 40, 5)], 5),
            (vec![(7, 0, 100), (8, 40, 500), (7, 50, 0)], 100),
        ] {
            assert_eq!(replaced_batch(&records(&own)), expected, "{own:?}");
        }
    }

    #[test]
    fn a_registration_is_disputed_only_by_a_peer_that_would_refuse_it() {
        for (store_epoch, own, expected) in [
            (50, vec![(8, 40, 5), (7, 50, 5)], None),
            (0, vec![(7, 0, 5)], None),
            (0, vec![(7, 0, 5), (8, 0, 5)], Some(NodeId(2))),
        ] {
            let response = wire::RegisterResponse { store_epoch, ..wire::RegisterResponse::default() };
            let registered = accept(&response, StoreId(Uuid::from_u128(7)), &records(&own));
            assert_eq!(registered.disputed_by, expected, "{own:?}");
        }
    }

    #[test]
    fn each_blocker_names_its_remedy() {
        let of = |status: Status| Blocker::of(&status);
        for (blocker, parts) in [
            (of(Status::unavailable("no leader")), ["has no majority", "put back its original"]),
            (Blocker::NoMajority, ["start the other nodes", "the last resort is `flotilla cluster recover`"]),
            (of(Status::already_exists("stop that process")), ["waiting to heal", "stop that process"]),
        ] {
            let text = blocker.describe();
            assert!(parts.iter().all(|part| text.contains(part)), "{text}");
        }
    }
}
