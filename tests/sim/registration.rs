//! The server's part in healing: before a node starts on another store, a peer registers that store.

use crate::cluster::Cluster;
use flotilla_broker::Registration;
use flotilla_broker::admin::RegisterStore;
use flotilla_tests::dice::Dice;
use flotilla_types::{NodeId, StoreId};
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
    /// It is new, and replaces an old copy that the peers have detected: this store, as of this batch.
    OldCopy(StoreId, u64),
    /// The node had it before.
    Returning {
        /// A shard has no majority without it.
        is_needed: bool,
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
        let Some(registration) = register(cluster, &mut dice, request).await else {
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

/// Sends the request to random peers until one has a response from the controller.
async fn register(cluster: &Cluster, dice: &mut Dice, request: RegisterStore) -> Option<Registration> {
    let (node, store) = (request.node, request.store);
    let peers: Vec<NodeId> = cluster.ids().into_iter().filter(|peer| *peer != node).collect();
    loop {
        tokio::time::sleep(BACKOFF).await;
        let Some((broker, life)) = cluster.net.broker(dice.one_of(&peers)) else { continue };
        let result = tokio::select! {
            biased;
            () = life.ended() => continue,
            () = tokio::time::sleep(REQUEST_TIMEOUT) => continue,
            result = broker.register_store(request.clone()) => result,
        };
        match result {
            Ok(response) => {
                cluster.trace.note(format_args!("store {store} of node {node}: {response:?}"));
                return response;
            }
            Err(error) => {
                cluster.trace.note(format_args!("store {store} of node {node} is not registered: {error}"));
            }
        }
    }
}
