//! The start, in order: listeners, store, transport, admission, Raft, broker, services.

use super::admission::Admission;
use super::{Addresses, Node, StartError, Startup, blocking, own_entry, records, spec, watch};
use crate::certificates;
use crate::config::{AuthMode, Config, InitialNode};
use crate::grpc::{self, authentication};
use crate::http::{self, Pages, Readiness};
use crate::identity::{Identity, KnownBatches, KnownStores, PeerRegistry};
use crate::listener::{self, Settings};
use crate::metrics::{Metrics, Process};
use crate::peer::discovery::{DiscoveryService, NodeState};
use crate::peer::{PeerService, PeerTransport};
use crate::permissions;
use crate::shutdown::{Phase, Phases};
use crate::telemetry::export;
use crate::telemetry::traces::Collected;
use flotilla_broker::store::{Expected, NodeLevel, OpenMode, Opened, RocksStore, Store};
use flotilla_broker::{Broker, BrokerObserver, NodeInfo, Parts, Serving};
use flotilla_proto::peer::v1::discovery_server::DiscoveryServer;
use flotilla_raft::{Host, Inbound, Transport};
use flotilla_tls::{NodeTls, Port, Require};
use flotilla_types::random::Seeded;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, FeatureLevel, LevelRange, Random, StoreId};
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

pub(super) async fn start(mut config: Config, startup: Startup) -> Result<Node, StartError> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let random: Arc<dyn Random> = Arc::new(Seeded::from_entropy());
    let phases = Phases::default();
    let metrics = Metrics::default();
    let http_connections = crate::resources::fit(&mut config, &metrics);
    let broker_metrics = flotilla_broker::Metrics::default();
    let mut registry = Registry::default();
    metrics.register(&mut registry);
    registry.register_collector(Box::new(Process::new(clock.wall())));
    let traces = &config.telemetry.traces;
    let (spans, outgoing) = Collected::new(traces, Arc::clone(&clock), metrics.clone());
    let tracer = spans.tracer(Arc::clone(&clock), Arc::clone(&random));
    broker_metrics.register(&mut registry);

    let tls = NodeTls::open(&config.tls)?;
    let door = |port| tls.as_ref().map(|tls| tls.door(port));
    let administrators = authentication::AdminTokens::read(&config.auth)
        .map_err(|why| StartError::System(format!("auth.admin_token_file: {why}")))?;
    let provider = authentication::Provider::open(&config.auth.openid, Arc::clone(&clock))
        .map_err(|(key, why)| StartError::System(format!("{key}: {why}")))?
        .filter(|_| config.auth.mode != AuthMode::Off);
    // An address that is taken should be said before anything is read from disk.
    let (client, client_at) = bind("listen.client", &config.listen.client)?;
    let (peer, peer_at) = bind("listen.peer", &config.listen.peer)?;
    let (http, http_at) = bind("listen.http", &config.listen.http)?;
    let addresses = Addresses { client: client_at, peer: peer_at, http: http_at };
    let exposed = why_exposed(&config, &addresses);
    let mode = match startup {
        Startup::InitAll | Startup::InitMajority => OpenMode::Init,
        Startup::Existing | Startup::Quarantined(_) => OpenMode::Existing,
    };
    let expected =
        Expected { path: config.data_dir.clone(), cluster: config.cluster_id, node: config.node_id, mode };
    if let Some(why) = exposed {
        // Nodes of earlier versions were made without being asked, and start as before.
        if !config.listen.insecure && expected.makes_store() {
            return Err(StartError::Exposed { why });
        }
        tracing::warn!(client = %client_at, peer = %peer_at, "{why}");
    }

    // Probes are answered from here on: a supervisor must not take a node that reads a long log for dead.
    let pages = Pages::default();
    let http = TcpListener::from_std(http).map_err(|error| StartError::System(error.to_string()))?;
    let mut probes = JoinSet::new();
    probes.spawn(http::serve(http, door(Port::Http), http_connections, pages.clone(), phases.clone()));

    // Peers can probe this node from here on. Their streams are refused until it takes part in consensus.
    let mut guard = RuntimeGuard(None);
    let peer_runtime = &*guard.0.insert(peer_runtime(&config)?);
    let service = PeerService::default();
    let discovery = DiscoveryService::new(config.cluster_id, config.node_id);
    let routes = tonic::service::Routes::new(service.clone().into_server())
        .add_service(DiscoveryServer::new(discovery.clone()));
    let settings = Settings { door: door(Port::Peer), ..Settings::peer(&config.peer, &config.limits) };
    serve_peers(peer, settings, routes, &phases, &metrics, &clock, peer_runtime);

    let client = TcpListener::from_std(client).map_err(|error| StartError::System(error.to_string()))?;
    let admission = Admission {
        config: &config,
        tls: tls.as_ref(),
        discovery: &discovery,
        pages: &pages,
        clock: &*clock,
        clients: &client,
    };
    let needs_all = startup == Startup::InitAll;
    let mut quarantined = match startup {
        Startup::Quarantined(why) => Some(why),
        _ if expected.makes_store() => admission.before_creating(&expected, needs_all).await?,
        _ => None,
    };
    let mut store = None;
    if quarantined.is_none() {
        match open(&config, expected, Arc::clone(&clock)).await? {
            Opened::Sound(sound) => store = Some(Arc::new(sound)),
            Opened::Quarantined(quarantine) => quarantined = Some(quarantine.to_string()),
        }
    }
    for path in [&config.data_dir, &config.tls.key, &config.auth.admin_token_file] {
        permissions::check(path);
    }
    for path in [&config.tls.ca, Path::new(&config.auth.openid.keys), &config.auth.openid.ca] {
        permissions::check_trusted(path);
    }

    let own = own_entry(&config, &addresses);
    if config.initial_nodes.is_empty() && addresses.client.ip().is_unspecified() {
        tracing::warn!(
            client = own.client,
            "the advertised client address is reachable only from this host: set an address that other \
             hosts can reach in initial_nodes"
        );
    }
    let listed =
        if config.initial_nodes.is_empty() { vec![own.clone()] } else { config.initial_nodes.clone() };
    let me = Identity {
        cluster: config.cluster_id,
        node: config.node_id,
        store: store.as_ref().map_or(StoreId(uuid::Uuid::nil()), |store| store.identity().store),
        incarnation: random.bits(),
    };
    let transport = PeerTransport::new(
        peer_registry(me, store.as_deref(), &config.data_dir).map_err(StartError::System)?,
        config.peer.clone(),
        tls.clone(),
        metrics.clone(),
        Arc::clone(&random),
        peer_runtime.handle().clone(),
    );
    listed.iter().for_each(|node| transport.configure(node.node_id, &node.peer));
    if store.is_some() {
        quarantined = admission.before_consensus(&transport).await?;
    }
    if let Some(why) = &quarantined {
        discovery.set(NodeState::Quarantined);
        discovery.set_reason(why);
        if let Some(store) = store.take() {
            blocking(move || store.close()).await.map_err(|error| StartError::System(error.to_string()))?;
        }
    }
    let mut damage = BTreeMap::new();
    if let Some(store) = &store {
        store.metrics().register(&mut registry);
        damage = records::load_damage(&config.data_dir).map_err(StartError::System)?;
    }
    let store = store.map(|store| store as Arc<dyn Store>);

    let on_fatal = || Box::new(|why: &str| -> () { crate::exit::fatal(why) }) as flotilla_broker::OnFatal;
    let observer = BrokerObserver::new(&config.broker, broker_metrics, on_fatal()).traced(tracer.clone());
    let serving = match &store {
        None => Err(quarantined.clone().unwrap_or_default()),
        Some(store) => {
            let host = Host::start(
                config.raft.clone(),
                config.node_id,
                Arc::clone(store),
                Arc::clone(&transport) as Arc<dyn Transport>,
                Arc::clone(&observer) as Arc<dyn flotilla_raft::Observer>,
                Arc::clone(&clock),
                Arc::clone(&random),
            );
            // There, so that whatever Raft starts runs there too.
            let host =
                peer_runtime.spawn(host).await.map_err(|error| StartError::System(error.to_string()))??;
            host.metrics().register(&mut registry);
            Ok(Serving { host, store: Arc::clone(store) })
        }
    };

    let registry = Arc::new(registry);
    pages.show(Arc::clone(&registry));

    if let Ok(serving) = &serving {
        transport.start(&(Arc::clone(&serving.host) as Arc<dyn Inbound>));
        service.attach(Arc::clone(&transport));
    }
    let broker = Broker::start(
        config.broker.clone(),
        Parts {
            info: node_info(&config, &listed, &own),
            serving,
            observer,
            transport: Arc::clone(&transport) as Arc<dyn Transport>,
            forward: Arc::clone(&transport) as Arc<dyn flotilla_broker::Forward>,
            clock: Arc::clone(&clock),
            random,
            work_in_place: false,
            wants_principal: config.auth.mode == AuthMode::Required,
            is_open: exposed.is_some(),
        },
    )
    .await?;
    service.answer_with(Arc::clone(&broker) as Arc<dyn crate::peer::Answer>);
    let mut tasks = JoinSet::new();
    if store.is_some() {
        broker.restore_damage(damage.clone());
        discovery.set(NodeState::Serving(Arc::clone(&transport), Arc::clone(&broker)));
        let (broker, transport) = (Arc::clone(&broker), Arc::clone(&transport));
        tasks.spawn(records::run(
            config.data_dir.clone(),
            damage,
            broker,
            transport,
            metrics.clone(),
            phases.clone(),
        ));
    }

    let (health, _) = tonic_health::server::health_reporter();
    grpc::report_health(&health, false).await;
    let authenticator = (config.auth.mode != AuthMode::Off).then(|| {
        let (broker, provider, metrics) = (Arc::clone(&broker), provider.clone(), metrics.clone());
        authentication::Authenticator::new(broker, config.auth.mode, administrators, provider, metrics)
    });
    let api = grpc::Api {
        broker: Arc::clone(&broker),
        transport: Arc::clone(&transport),
        calls: grpc::call::Calls::new(Arc::clone(&clock), config.limits.deadline, metrics.clone(), tracer),
        limits: Arc::new(config.limits.clone()),
        phases: phases.clone(),
        metrics: metrics.clone(),
        spans,
        service_name: traces.service_name(config.node_id.get()).into(),
        authenticator,
    };
    let routes = grpc::routes(api, health.clone()).map_err(|error| StartError::System(error.to_string()))?;
    let who = export::service(traces, config.node_id.get(), &config.cluster_id.to_string());
    if let Some(outgoing) = outgoing {
        let (endpoint, phases) = (traces.endpoint.clone(), phases.clone());
        tasks.spawn(export::run(endpoint, who.clone(), outgoing, phases));
    }
    if !config.telemetry.metrics.endpoint.is_empty() {
        let (settings, metrics) = (config.telemetry.metrics.clone(), metrics.clone());
        let clock = Arc::clone(&clock);
        tasks.spawn(export::send_metrics(settings, who, registry, metrics, clock, phases.clone()));
    }
    if let Some(tls) = &tls {
        let (addresses, metrics) = (vec![own.client.clone(), own.peer.clone()], metrics.clone());
        let clock = Arc::clone(&clock);
        tasks.spawn(certificates::keep(Arc::clone(tls), addresses, metrics, clock, phases.clone()));
    }
    if let Some(provider) = provider {
        tasks.spawn(provider.keep(phases.clone()));
    }
    let mut settings = Settings {
        door: door(Port::Client),
        ends_with_certificate: asks_clients(&config),
        ..Settings::client(&config.limits)
    };
    settings.on_closed = listener::OnClosed::call({
        let broker = Arc::clone(&broker);
        move |remote| broker.client_closed(&remote.to_string())
    });
    tasks.spawn(listener::serve(client, routes, settings, phases.clone(), Phase::Closing, metrics, clock));
    tasks.spawn(watch::readiness(Arc::clone(&broker), pages.clone(), health, phases.clone()));
    tasks.spawn(watch::peers(Arc::clone(&broker), Arc::clone(&transport), phases.clone()));
    if let Some(why) = &quarantined {
        pages.set(Readiness::Not(format!("quarantined: {why}")));
    }
    tracing::info!(
        node = %config.node_id, client = %client_at, peer = %peer_at, http = %http_at,
        data = %config.data_dir.display(), "started"
    );
    let peer_runtime = guard.0.take();
    let data_dir = config.data_dir.clone();
    Ok(Node {
        broker,
        addresses,
        quarantined,
        data_dir,
        phases,
        pages,
        store,
        transport,
        tasks,
        probes,
        peer_runtime,
    })
}

/// Whether clients must say who they are, with a certificate at least.
fn asks_clients(config: &Config) -> bool {
    config.auth.mode == AuthMode::Required || config.tls.require == Require::Certificate
}

/// Why whoever reaches the node from another machine may do everything, and what changes that. `None` = they may not.
fn why_exposed(config: &Config, at: &Addresses) -> Option<&'static str> {
    let is_near = |address: SocketAddr| address.ip().to_canonical().is_loopback();
    if !asks_clients(config) && !is_near(at.client) {
        return Some(
            "authentication is not required and other hosts can reach the client port; set auth.mode = \
             \"required\"",
        );
    }
    // What nodes ask each other needs no rule.
    let knows_nodes = config.tls.is_on() && config.tls.require != Require::None;
    (!knows_nodes && !is_near(at.peer)).then_some(
        "other hosts can reach the peer port and act as a node without authentication; enable TLS, with \
         tls.require other than \"none\"",
    )
}

fn bind(key: &'static str, address: &str) -> Result<(std::net::TcpListener, SocketAddr), StartError> {
    let failed = |error| StartError::Listen { key, address: address.to_owned(), error };
    let listener = std::net::TcpListener::bind(address).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    let at = listener.local_addr().map_err(failed)?;
    Ok((listener, at))
}

async fn open(config: &Config, expected: Expected, clock: Arc<dyn Clock>) -> Result<Opened, StartError> {
    let settings = config.store.clone();
    let on_fatal = Arc::new(|why: &str| -> () { crate::exit::fatal(why) });
    Ok(blocking(move || RocksStore::open(&settings, &expected, on_fatal, clock)).await?)
}

/// This node's identity, with the records that it keeps beside its store.
fn peer_registry(me: Identity, store: Option<&RocksStore>, data_dir: &Path) -> Result<PeerRegistry, String> {
    let Some(store) = store else {
        let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::BASE);
        return Ok(PeerRegistry::new(me, KnownStores::default(), level));
    };
    let registry =
        PeerRegistry::new(me, KnownStores::open(&data_dir.join("peers"))?, Arc::clone(store.level()));
    Ok(registry.with_batches(KnownBatches::open(data_dir)?, store.start_batch(), store.synced_batch()))
}

/// Shuts a runtime down if the start fails. Dropping it inside another runtime would panic and hide the error.
struct RuntimeGuard(Option<tokio::runtime::Runtime>);

impl Drop for RuntimeGuard {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

fn peer_runtime(config: &Config) -> Result<tokio::runtime::Runtime, StartError> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(peer_threads(config.peer.threads))
        .thread_name("raft")
        .enable_all()
        .build()
        .map_err(|error| StartError::System(error.to_string()))
}

/// As many as are set; else half the processors, and at most two. With every packet that is sent, a runtime of several
/// threads wakes one that sleeps, and where there is no processor for it that is in vain.
fn peer_threads(set: u32) -> usize {
    match set {
        0 => std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2).min(2)),
        set => set as usize,
    }
}

fn serve_peers(
    listener: std::net::TcpListener,
    settings: Settings,
    routes: tonic::service::Routes,
    phases: &Phases,
    metrics: &Metrics,
    clock: &Arc<dyn Clock>,
    runtime: &tokio::runtime::Runtime,
) {
    let (phases, metrics, clock) = (phases.clone(), metrics.clone(), Arc::clone(clock));
    runtime.spawn(async move {
        let listener = TcpListener::from_std(listener).expect("a bound socket can be watched");
        listener::serve(listener, routes, settings, phases, Phase::Closing, metrics, clock).await;
    });
}

fn node_info(config: &Config, listed: &[InitialNode], own: &InitialNode) -> NodeInfo {
    NodeInfo {
        id: config.node_id,
        cluster: config.cluster_id,
        initial: listed.iter().map(spec).collect(),
        own: spec(own),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_open_while_clients_or_nodes_need_not_say_who_they_are() {
        let [near, far] = ["127.0.0.1:1", "10.0.0.1:1"].map(|address| address.parse::<SocketAddr>().unwrap());
        let told = |mode, require: Option<Require>, client, peer| {
            let mut config = Config::default();
            config.auth.mode = mode;
            if let Some(require) = require {
                config.tls = flotilla_tls::Config { certificate: "node.crt".into(), require, ..config.tls };
            }
            let at = Addresses { client, peer, http: far };
            why_exposed(&config, &at).map(|why| why.starts_with("authentication is not required"))
        };
        let (clients, nodes) = (Some(true), Some(false));
        for mode in [AuthMode::Off, AuthMode::Optional] {
            assert_eq!(told(mode, Some(Require::Tls), far, far), clients);
            assert_eq!(told(mode, Some(Require::Certificate), far, far), None);
            assert_eq!(told(mode, None, near, near), None);
        }
        assert_eq!(told(AuthMode::Required, None, far, far), nodes);
        assert_eq!(told(AuthMode::Required, Some(Require::None), far, far), nodes);
        assert_eq!(told(AuthMode::Required, Some(Require::Tls), far, far), None);
        assert_eq!(told(AuthMode::Required, None, far, near), None);
    }
}
