//! The server's part in healing and joining: before a node starts on another store, a peer registers that store.

use crate::cluster::Cluster;
use flotilla_broker::membership::{JoinNode, Joined, RegisterStore};
use flotilla_broker::{Broker, Registration, admin};
use flotilla_tests::dice::Dice;
use flotilla_types::{NodeId, StoreId};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: Duration = Duration::from_millis(200);

/// Whether a node may start on a store. It is durable with the store.
#[derive(Clone, Copy, Debug)]
pub enum Status {
    /// It may.
    Registered(Registration),
    /// The controller must register the store first.
    Pending {
        /// Where the store comes from.
        origin: Origin,
        /// The last batch of the store that it replaces.
        replaced_batch: u64,
    },
}

/// Where a store that is not registered comes from.
#[derive(Clone, Copy, Debug)]
pub enum Origin {
    /// It is new.
    Empty,
    /// It is new, and replaces an old copy once a peer has rejected that: this store, as of this batch.
    OldCopy(StoreId, u64),
    /// The node had it before.
    Returning {
        /// A shard has no majority without it.
        is_needed: bool,
    },
    /// It is new, and its node is not a member yet.
    Joining {
        /// The node requests its id. Otherwise the controller assigns it.
        has_id: bool,
        /// The node had a removed store.
        was_removed: bool,
    },
}

/// Registers the node's store if necessary. A store that cannot return is replaced with a new one.
pub async fn ensure(cluster: &Cluster, node: NodeId) -> Registration {
    let mut dice = Dice::new(cluster.params.seed ^ cluster.trace.at() ^ u64::from(node.get()));
    loop {
        let disk = cluster.disk(node);
        let (origin, replaced_batch) = match disk.status() {
            Status::Registered(registration) => return registration,
            Status::Pending { origin, replaced_batch } => (origin, replaced_batch),
        };
        let last_batch = matches!(origin, Origin::Returning { .. }).then(|| disk.last_batch());
        let request = RegisterStore { node, store: disk.store_id(), last_batch, replaced_batch };
        if let Origin::OldCopy(store, batch) = origin {
            await_rejection(cluster, node, store, batch).await;
        }
        let response = if let Origin::Joining { has_id, was_removed } = origin {
            let request = join_request(node, disk.store_id(), was_removed);
            Some(join(cluster, &mut dice, node, JoinNode { node: has_id.then_some(node), ..request }).await)
        } else {
            register(cluster, &mut dice, request).await
        };
        let Some(registration) = response else {
            if matches!(origin, Origin::Returning { is_needed: false }) {
                cluster.trace.sometimes("an old store was not needed any more", 1);
            } else {
                cluster.find(format!("store {} of node {node} was refused as outdated", disk.store_id()));
            }
            let status = Status::Pending { origin: Origin::Empty, replaced_batch };
            cluster.set_disk(node, cluster.new_disk(node), status);
            continue;
        };
        // As the real transport does, refuse the frames of the replaced store that are still in flight.
        for peer in cluster.ids().into_iter().filter(|peer| *peer != node) {
            cluster.net.reset(node, peer);
        }
        if dice.below(4) == 0 {
            // The response is not durable yet, so the next process repeats the request.
            cluster.trace.sometimes("a node crashed between its registration and its start", 1);
            tokio::time::sleep(Duration::from_millis(dice.between(1, 2000))).await;
            continue;
        }
        match origin {
            Origin::Empty => cluster.trace.sometimes("a node started on a new store", 1),
            Origin::Joining { has_id, was_removed } => {
                cluster.trace.sometimes("a node joined", 1);
                cluster.trace.sometimes("a node was assigned an id", u64::from(!has_id));
                cluster.trace.sometimes("a removed node joined after its approval", u64::from(was_removed));
            }
            Origin::Returning { .. } => cluster.trace.sometimes("an old store returned", 1),
            Origin::OldCopy(store, batch) => {
                let request = RegisterStore { node, store, last_batch: Some(batch), replaced_batch: 0 };
                match register(cluster, &mut dice, request).await {
                    Some(_) => cluster.find(format!("an old copy of store {store} returned to node {node}")),
                    None => cluster.trace.sometimes("an old copy was refused", 1),
                }
            }
        }
        disk.set_status(Status::Registered(registration));
    }
}

/// A node on a copied store probes its peers before it starts consensus. Waits until one has seen a later batch.
async fn await_rejection(cluster: &Cluster, node: NodeId, store: StoreId, batch: u64) {
    let rejects = |peer: NodeId| {
        let is_reachable = peer != node && cluster.running(peer).is_some() && !cluster.net.is_cut(peer);
        is_reachable && cluster.disk(peer).peers.is_old_copy(store, batch)
    };
    while !cluster.ids().into_iter().any(rejects) {
        tokio::time::sleep(BACKOFF).await;
    }
    cluster.trace.note(format_args!("store {store} of node {node} is rejected as an old copy"));
}

/// The request of a node with this id. It has the addresses that the node advertises once it runs.
pub fn join_request(node: NodeId, store: StoreId, was_removed: bool) -> JoinNode {
    let address = |first_port: u32| format!("127.0.0.1:{}", first_port + node.get());
    JoinNode { node: Some(node), peer: address(7500), client: address(7400), rack: None, store, was_removed }
}

/// After an unexpected response, the node does not start.
async fn join(cluster: &Cluster, dice: &mut Dice, node: NodeId, request: JoinNode) -> Registration {
    let store = request.store;
    let send = move |broker: Arc<Broker>| {
        let request = request.clone();
        async move { broker.join_node(request).await }
    };
    match send_to_peers(cluster, dice, (node, store), send).await {
        Joined::Registered(id, registration) if id == node => registration,
        other => {
            cluster.find(format!("join: store {store} should have joined as node {node}, but got {other:?}"));
            std::future::pending().await
        }
    }
}

async fn register(cluster: &Cluster, dice: &mut Dice, request: RegisterStore) -> Option<Registration> {
    let (node, store) = (request.node, request.store);
    let send = move |broker: Arc<Broker>| {
        let request = request.clone();
        async move { broker.register_store(request).await }
    };
    send_to_peers(cluster, dice, (node, store), send).await
}

/// Sends a request to random peers until one has a response from the controller, and adopts that peer's records.
async fn send_to_peers<T, F>(
    cluster: &Cluster,
    dice: &mut Dice,
    (node, store): (NodeId, StoreId),
    send: impl Fn(Arc<Broker>) -> F,
) -> T
where
    T: Debug,
    F: Future<Output = Result<T, admin::Error>>,
{
    loop {
        tokio::time::sleep(BACKOFF).await;
        let peers: Vec<NodeId> = cluster.ids().into_iter().filter(|peer| *peer != node).collect();
        let peer = dice.one_of(&peers);
        let Some((broker, life)) = cluster.net.broker(peer) else { continue };
        let pending = send(broker);
        let result = tokio::select! {
            biased;
            () = life.ended() => continue,
            () = tokio::time::sleep(REQUEST_TIMEOUT) => continue,
            result = pending => result,
        };
        match result {
            Ok(response) => {
                cluster.trace.note(format_args!("store {store} of node {node}: {response:?}"));
                cluster.disk(node).peers.merge(&cluster.disk(peer).peers);
                return response;
            }
            Err(error) => {
                cluster.trace.note(format_args!("store {store} of node {node} is not registered: {error}"));
            }
        }
    }
}
