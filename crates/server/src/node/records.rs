//! Saves what a restart must not forget: the members, their stores and synced batches, and this node's damaged shards.

use super::blocking::blocking;
use crate::identity::{KnownStore, Members, PeerRegistry, files};
use crate::metrics::Metrics;
use crate::peer::PeerTransport;
use crate::shutdown::{Phase, Phases};
use flotilla_broker::Broker;
use flotilla_types::{NodeId, ShardId};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const DAMAGED_FILE: &str = "damaged";
/// New damage is saved within this time.
const TICK: Duration = Duration::from_millis(100);
/// Batch numbers change with every write, so they are saved once a second.
const TICKS_PER_SAVE: u64 = 10;

/// The damaged shards that earlier starts have found, with the reasons.
pub(super) fn load_damage(data_dir: &Path) -> Result<BTreeMap<ShardId, String>, String> {
    let path = data_dir.join(DAMAGED_FILE);
    let Some(text) = files::read(&path)? else { return Ok(BTreeMap::new()) };
    serde_json::from_str(&text).map_err(|error| format!("{} is damaged: {error}", path.display()))
}

/// Runs until the node closes, and then saves once more.
pub(super) async fn run(
    data_dir: PathBuf,
    mut saved_damage: BTreeMap<ShardId, String>,
    broker: Arc<Broker>,
    transport: Arc<PeerTransport>,
    metrics: Metrics,
    phases: Phases,
) {
    let (mut tick, mut is_failing) = (0_u64, false);
    let me = *transport.registry().me();
    let mut saved_members = Members::load(&data_dir, me.cluster, me.node).unwrap_or_default();
    loop {
        let is_last = tokio::time::timeout(TICK, phases.reached(Phase::Closing)).await.is_ok();
        tick += 1;
        let damage = broker.damaged_shards();
        metrics.damaged_shards.set(damage.len() as i64);
        let has_changed = damage != saved_damage;
        let stores = newer_stores(&broker, transport.registry());
        let members = changed_members(transport.registry(), &saved_members);
        let is_urgent = has_changed || !stores.is_empty() || members.is_some();
        if is_last || tick.is_multiple_of(TICKS_PER_SAVE) || (is_urgent && !is_failing) {
            let text = has_changed.then(|| serde_json::to_string(&damage).expect("numbers are valid keys"));
            let (path, transport) = (data_dir.join(DAMAGED_FILE), Arc::clone(&transport));
            let (data_dir, new_members) = (data_dir.clone(), members.clone());
            let saved = blocking(move || {
                text.map_or(Ok(()), |text| files::write(&path, &text))?;
                for (node, store) in stores {
                    transport.registry().meet(node, store)?;
                }
                new_members.map_or(Ok(()), |members| members.save(&data_dir, me.cluster, me.node))?;
                transport.registry().batches().save()
            })
            .await;
            match &saved {
                Ok(()) => {
                    saved_damage = damage;
                    if let Some(members) = members {
                        saved_members = members;
                    }
                }
                Err(error) if !is_failing => tracing::warn!("{error}; retrying"),
                Err(_) => {}
            }
            is_failing = saved.is_err();
        }
        if is_last {
            return;
        }
    }
}

/// The members, if they must be saved.
fn changed_members(registry: &PeerRegistry, saved: &Members) -> Option<Members> {
    let members = registry.members().read();
    (*members != *saved).then(|| members.clone())
}

/// The stores that the controller has registered for other nodes, where they supersede this node's records.
fn newer_stores(broker: &Broker, registry: &PeerRegistry) -> Vec<(NodeId, KnownStore)> {
    let routes = broker.routes();
    let stores = routes.stores.iter().map(|(node, &(id, epoch))| (*node, KnownStore { id, epoch }));
    stores
        .filter(|(node, store)| *node != broker.node() && registry.stores().is_newer(*node, *store))
        .collect()
}
