//! The configuration and services that all steps of the start share.

use super::error::StartError;
use crate::config::Config;
use crate::http::Pages;
use crate::identity::KnownMembers;
use crate::metrics::{Metrics, Process};
use crate::peer::callers::Callers;
use crate::shutdown::Phases;
use crate::telemetry::traces::Collected;
use flotilla_broker::store::Bucket;
use flotilla_otlp::Outgoing;
use flotilla_tls::probe::NodePort;
use flotilla_tls::{Acceptor, NodeTls, Port};
use flotilla_types::random::Seeded;
use flotilla_types::time::SystemClock;
use flotilla_types::trace::Tracer;
use flotilla_types::{Clock, NodeId, Random};
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct Context {
    /// Already fitted to the limits of the process.
    pub config: Config,
    /// The connection limit of the HTTP port, which has no setting.
    pub http_connections: u32,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub phases: Phases,
    pub metrics: Metrics,
    pub kafka_metrics: flotilla_kafka::Metrics,
    pub pages: Pages,
    pub spans: Arc<Collected>,
    pub tracer: Tracer,
    pub tls: Option<Arc<NodeTls>>,
    /// The Kafka listeners that have their own TLS files, by name.
    pub listener_tls: BTreeMap<String, Arc<NodeTls>>,
    pub bucket: Option<Arc<dyn Bucket>>,
    pub members: KnownMembers,
    pub callers: Callers,
    /// The numbers of the client port and the peer port, once they are bound.
    pub grpc_ports: (u16, u16),
    /// The advertised addresses of the Kafka listeners, in the form of `kafka.advertise`, once they are bound.
    pub kafka_address: Option<String>,
}

impl Context {
    /// Also returns the queue of spans to export, if a collector is configured.
    pub fn new(mut config: Config) -> Result<(Self, Option<Outgoing>), StartError> {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let random: Arc<dyn Random> = Arc::new(Seeded::from_entropy());
        let (phases, metrics, pages) = (Phases::default(), Metrics::default(), Pages::default());
        let http_connections = crate::resources::fit(&mut config, &metrics);
        let (spans, queue) = Collected::new(&config.telemetry.traces, Arc::clone(&clock), metrics.clone());
        let tracer = spans.tracer(Arc::clone(&clock), Arc::clone(&random));
        let tls = NodeTls::open(&config.tls)?;
        let mut listener_tls = BTreeMap::new();
        for listener in config.kafka_security() {
            if let Some(files) = listener.open_files().map_err(StartError::system)? {
                listener_tls.insert(listener.name, files);
            }
        }
        let bucket = config.archive.open().map_err(StartError::system)?;
        let (members, callers) = (KnownMembers::default(), Callers::new(config.cluster_id, config.node_id));
        Ok((
            Self {
                config,
                http_connections,
                clock,
                random,
                phases,
                metrics,
                kafka_metrics: flotilla_kafka::Metrics::default(),
                pages,
                spans,
                tracer,
                tls,
                listener_tls,
                bucket,
                members,
                callers,
                grpc_ports: (0, 0),
                kafka_address: None,
            },
            queue,
        ))
    }

    /// Creates a registry with the metrics of the server and the process.
    pub fn registry(&self) -> Registry {
        let mut registry = Registry::default();
        self.metrics.register(&mut registry);
        self.kafka_metrics.register(&mut registry);
        registry.register_collector(Box::new(Process::new(self.clock.wall())));
        registry
    }

    /// The addresses of the other nodes.
    pub fn peers(&self) -> BTreeMap<NodeId, Vec<String>> {
        self.members.read().peers(self.config.node_id, &self.config.initial_nodes)
    }

    /// How `port` identifies itself to a client that has the wrong address.
    pub fn identity(&self, port: Port) -> NodePort {
        let (client, peer) = self.grpc_ports;
        NodePort { port, client, peer, node: self.config.node_id }
    }

    pub fn acceptor(&self, port: Port) -> Option<Acceptor> {
        self.tls.as_ref().map(|tls| tls.acceptor(port))
    }
}
