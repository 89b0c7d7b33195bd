//! Starts Raft and a broker on a test's store, network and clock.

use crate::broker::{Broker, Parts};
use crate::core::{NodeInfo, Registration, Serving};
use crate::telemetry::span_ring::Ring;
use crate::{BrokerObserver, Config, Forward};
use flotilla_machine::controller::NodeSpec;
use flotilla_raft::{Host, Transport};
use flotilla_store::{Identity, Store};
use flotilla_types::{Clock, NodeId, Random};
use std::sync::Arc;

/// The parts of a node that tests replace.
pub struct Setup {
    pub config: Config,
    pub raft: flotilla_raft::Config,
    /// The initial nodes of the cluster, including this one.
    pub nodes: Vec<NodeId>,
    /// Its identity determines the ids of the cluster and the node.
    pub store: Arc<dyn Store>,
    pub registration: Registration,
    pub observer: Arc<BrokerObserver>,
    pub transport: Arc<dyn Transport>,
    pub forward: Arc<dyn Forward>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub bucket: Option<Arc<dyn flotilla_store::Bucket>>,
}

impl Setup {
    /// Starts a node that does not require authentication and runs blocking work on the calling thread.
    #[crate::boxed]
    pub async fn start(self) -> Result<(Arc<Host>, Arc<Broker>), flotilla_raft::Error> {
        self.start_in_rack(None).await
    }

    /// The same for a node that registers this rack.
    #[crate::boxed]
    pub async fn start_in_rack(
        self,
        rack: Option<String>,
    ) -> Result<(Arc<Host>, Arc<Broker>), flotilla_raft::Error> {
        let Self {
            config,
            raft,
            nodes,
            store,
            registration,
            observer,
            transport,
            forward,
            clock,
            random,
            bucket,
        } = self;
        let Identity { cluster, node: id, .. } = *store.identity();
        let host = Host::start(
            raft,
            id,
            store.clone(),
            transport.clone(),
            observer.clone(),
            clock.clone(),
            random.clone(),
        );
        let host = host.await?;
        let parts = Parts {
            info: NodeInfo {
                id,
                cluster,
                initial: nodes.into_iter().map(spec).collect(),
                own: NodeSpec { rack, ..spec(id) },
                registration,
            },
            serving: Ok(Serving { host: host.clone(), store }),
            observer,
            transport,
            forward,
            clock,
            random,
            spans: Arc::new(Ring::new(8192)),
            work_in_place: true,
            requires_auth: false,
            is_exposed: false,
            max_batch_bytes: usize::MAX,
            bucket,
        };
        Ok((host, Broker::start(config, parts).await?))
    }
}

/// The addresses are only advertised, never bound.
pub(super) fn spec(id: NodeId) -> NodeSpec {
    let address = |first_port: u32| format!("127.0.0.1:{}", first_port + id.get());
    NodeSpec { id, peer: address(7500), client: address(7400), rack: None }
}
