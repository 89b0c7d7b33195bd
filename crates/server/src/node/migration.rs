//! Checks that an older store may be migrated. Opening it does that, and earlier releases then refuse both the directory and,
//! below the oldest level that this build supports, the node.

use super::context::Context;
use super::error::StartError;
use crate::identity::{Identity, KnownStores, PeerRegistry, registration};
use crate::peer::discovery::Prober;
use crate::peer::failure;
use flotilla_broker::store::{self, Expected, NodeLevel};
use flotilla_types::{FeatureLevel, LevelRange, NodeId};
use tokio::time::timeout;
use tonic::Code;

/// Fails if the store is older, and a peer runs an earlier release that would refuse this node. Writes nothing.
pub(super) async fn check_peers(context: &Context, expected: &Expected) -> Result<(), StartError> {
    let Some((format, found)) = expected.older_format().zip(store::Identity::read(&expected.path)) else {
        return Ok(());
    };
    let epoch = registration::last_epoch(&expected.path).unwrap_or_default();
    let me = Identity { cluster: found.cluster, node: found.node, store: found.store, epoch, incarnation: 0 };
    let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST);
    let registry = PeerRegistry::new(me, KnownStores::default(), level);
    let prober = Prober { registry: &registry, settings: &context.config.peer, tls: context.tls.as_ref() };
    let (peers, mut checks) = (context.peers(), Vec::new());
    for (peer, addresses) in &peers {
        for address in addresses {
            checks.push(refusal(prober, *peer, address));
        }
    }
    match futures::future::join_all(checks).await.into_iter().flatten().next() {
        Some((peer, why)) => Err(StartError::OldPeer { format, peer, why }),
        None => Ok(()),
    }
}

/// `None` if the peer is unreachable, migrates too, or is at a level that this build supports.
async fn refusal(prober: Prober<'_>, peer: NodeId, address: &str) -> Option<(NodeId, String)> {
    let limit = prober.settings.connect_timeout;
    let why = match timeout(limit, prober.probe(peer, address, false)).await.ok()? {
        Ok(response) if response.min_level >= FeatureLevel::OLDEST.get() => return None,
        Ok(_) => match timeout(limit, prober.handshake(peer, address)).await {
            Ok(handshake) => failure::describe(&handshake.err()?),
            Err(_) => "it did not report its feature level".to_owned(),
        },
        Err(status) if status.code() == Code::Unimplemented => "it predates 0.1.0".to_owned(),
        Err(_) => return None,
    };
    Some((peer, why))
}
