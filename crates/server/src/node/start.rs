//! The start, in order: ports, join, store, transport, admission, Raft, broker, services.

use super::Node;
use super::admission::Admission;
use super::client_ports::ClientPorts;
use super::context::Context;
use super::error::StartError;
use super::heal::{cleanup, cooldown};
use super::peers::Peers;
use super::ports::{self, Addresses};
use super::quarantine::Loss;
use super::restore::directory::{end_standby, prepare_start, warn_of_retired};
use super::services::{self, AuthSources};
use super::startup::Startup;
use super::storage::{self, Storage};
use super::{advertised, heal, join, migration, records, scrub, watch};
use crate::config::{Anonymous, AuthMode, Config, InitialNode};
use crate::http::Readiness;
use crate::peer::PeerTransport;
use crate::peer::discovery::NodeState;
use crate::shutdown::{Phase, Phases};
use flotilla_broker::store::Store;
use flotilla_broker::{Broker, BrokerObserver, NodeInfo, NodeSpec, OnFatal, Parts, Registration, Serving};
use flotilla_raft::{Host, Inbound, Transport};
use flotilla_types::ShardId;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinSet;

pub(super) async fn start(mut config: Config, mut startup: Startup) -> Result<Node, StartError> {
    prepare_start(&config.data_dir).map_err(StartError::System)?;
    join::read_ids(&mut config);
    let (mut context, spans) = Context::new(config)?;
    let mut registry = context.registry();
    let auth = AuthSources::load(&context)?;
    // An address that is in use is reported before the store is read.
    let (sockets, addresses) = ports::bind_all(&context.config)?;
    context.grpc_ports = (addresses.client.port(), addresses.peer.port());
    let bound = sockets.kafka_addresses();
    context.kafka_address = context.config.advertised_kafka(bound.iter().copied(), addresses.client);
    let config = &context.config;
    // With `join`, an empty directory gets a store without --init.
    let expected =
        if config.join.is_empty() { startup.expected(config) } else { Startup::InitAll.expected(config) };
    let exposures = config.exposures();
    for exposure in &exposures {
        tracing::warn!("{exposure}");
    }
    let is_exposed = exposures.iter().any(|exposure| exposure.has_full_access);
    advertised::check(config, &own_spec(config, &addresses), addresses.client, expected.makes_store())
        .await?;
    let clients = ClientPorts::new(&sockets).map_err(StartError::system)?;
    // Probes come first, so that a supervisor does not restart a node that is replaying a long log.
    let probes = services::serve_probes(&context, sockets.http)?;
    let peers = Peers::start(&context, sockets.peer)?;

    let storage = loop {
        let own = own_spec(&context.config, &addresses);
        startup = join::prepare(&mut context, &peers.discovery, &clients, own, startup).await?;
        migration::check_peers(&context, &startup.expected(&context.config)).await?;
        let admission = Admission::new(&context, &peers.discovery, &clients);
        match storage::open(&context, &admission, startup).await? {
            // An initial node has found that the cluster exists without it.
            Err(quarantine) if quarantine.loss == Some(Loss::NotJoined) => startup = Startup::Existing,
            storage => break storage,
        }
    };
    let (config, admission) = (&context.config, Admission::new(&context, &peers.discovery, &clients));
    storage::check_permissions(config);
    warn_of_retired(&config.data_dir);
    end_standby(&config.data_dir).map_err(StartError::System)?;
    let registration = storage.as_ref().map(|open| open.registration).unwrap_or_default();
    let info = node_info(config, &addresses, registration);
    let known_peers =
        storage::peer_registry(&context, &storage, info.own.peer.clone()).map_err(StartError::System)?;
    let transport = peers.transport(&context, known_peers);
    let storage = storage::admit(storage, &admission, &transport).await?;
    drop(clients);
    let damage = storage.is_ok().then(|| records::load_damage(&config.data_dir));
    let damage = damage.transpose().map_err(StartError::System)?;

    let raft = start_raft(&context, &storage, &peers, &transport, &mut registry).await?;
    let mut tasks = JoinSet::new();
    if let Ok(serving) = &raft.serving {
        tasks.spawn(watch_requests(Arc::clone(&serving.host), context.phases.clone()));
    }
    let (registry, own) = (Arc::new(registry), info.own.clone());
    context.pages.show(Arc::clone(&registry));
    let broker = start_broker(&context, raft, &peers, &transport, info, is_exposed).await?;
    if config.auth.mode == AuthMode::Off {
        broker.open_client_quotas();
    }
    broker.advertise_kafka(context.kafka_address.clone());
    broker.set_security_summary(config.security_summary());
    let mut shared = config.shared_settings();
    // A leader's read lease relies on the timeout of its followers.
    shared.insert("raft.election_min_ms".to_owned(), config.raft.election_min_ms.to_string());
    broker.set_shared_settings(shared);
    let has_listener =
        |anonymous: Anonymous| config.kafka_security().iter().any(|one| one.anonymous == anonymous);
    broker.set_anonymous_listeners(has_listener(Anonymous::Allow), has_listener(Anonymous::Acls));

    if let Some(damage) = damage {
        start_serving(&context, damage, &peers, &broker, &transport, &mut tasks);
    }
    let restart = Arc::new(Notify::new());
    if let Err(quarantine) = &storage {
        heal::start(&context, quarantine, &own, &transport, &peers.discovery, &restart, &mut tasks);
    }
    if storage.is_err() || !config.join.is_empty() {
        tasks.spawn(watch::seeds(
            config.clone(),
            Arc::clone(&broker),
            Arc::clone(&transport),
            context.phases.clone(),
        ));
    }
    let (data_dir, store) = (config.data_dir.clone(), transport.registry().me().store);
    let (metrics, phases) = (context.metrics.clone(), context.phases.clone());
    tasks.spawn(cleanup::run(data_dir, store, Arc::clone(&broker), metrics, phases));
    let authenticator = auth.start(&context, &broker, &mut tasks);
    services::export_telemetry(&context, spans, registry, &mut tasks);
    tasks.spawn(advertised::run(own.clone(), addresses.client, Arc::clone(&broker), context.phases.clone()));
    services::reload_certificates(&context, own, &mut tasks);
    if !sockets.kafka.is_empty() {
        services::serve_kafka(&context, sockets.kafka, &broker, authenticator.clone(), &mut tasks)?;
    }
    let authenticator = authenticator.filter(|_| config.auth.mode != AuthMode::Off);
    if let Some(socket) = sockets.web {
        services::serve_web(&context, socket, &broker, authenticator.clone(), &mut tasks)?;
    }
    services::serve_clients(
        &context,
        TcpListener::from_std(sockets.client).map_err(StartError::system)?,
        &broker,
        &transport,
        &peers.discovery,
        authenticator,
        &mut tasks,
    )
    .await?;
    tasks.spawn(watch::peers(Arc::clone(&broker), Arc::clone(&transport), context.phases.clone()));
    tasks.spawn(context.metrics.refusals.clone().run(Arc::clone(&broker), context.phases.clone()));
    tasks.spawn(watch::health(Arc::clone(&broker), context.phases.clone()));
    report_started(&context, &addresses, &storage);
    Ok(Node {
        broker,
        addresses,
        quarantined: storage.as_ref().err().map(|quarantine| quarantine.why.clone()),
        data_dir: context.config.data_dir,
        phases: context.phases,
        pages: context.pages,
        store: storage.ok().map(|open| open.store as Arc<dyn Store>),
        transport,
        tls: context.tls.into_iter().chain(context.listener_tls.into_values()).collect(),
        restart,
        tasks,
        probes,
        peer_runtime: peers.into_runtime(),
    })
}

/// The result of starting Raft, which the broker is built on.
struct Raft {
    observer: Arc<BrokerObserver>,
    /// The error is the reason why the node is quarantined.
    serving: Result<Serving, String>,
}

/// Starts the shard host unless the node is quarantined, and registers the metrics of broker, store and Raft.
async fn start_raft(
    context: &Context,
    storage: &Storage,
    peers: &Peers,
    transport: &Arc<PeerTransport>,
    registry: &mut Registry,
) -> Result<Raft, StartError> {
    let (config, metrics) = (&context.config, flotilla_broker::Metrics::default());
    metrics.register(registry);
    let on_fatal = Box::new(|why: &str| -> () { crate::exit::fatal(why) }) as OnFatal;
    let observer = BrokerObserver::new(&config.broker, metrics, on_fatal).traced(context.tracer.clone());
    let store = match storage {
        Ok(open) => Arc::clone(&open.store),
        Err(quarantine) => return Ok(Raft { observer, serving: Err(quarantine.why.clone()) }),
    };
    store.metrics().register(registry);
    let store = store as Arc<dyn Store>;
    let host = Host::start(
        config.raft.clone(),
        config.node_id,
        Arc::clone(&store),
        Arc::clone(transport) as Arc<dyn Transport>,
        Arc::clone(&observer) as Arc<dyn flotilla_raft::Observer>,
        Arc::clone(&context.clock),
        Arc::clone(&context.random),
    );
    // Raft runs all of its tasks on the runtime on which it was started.
    let host = peers.handle.spawn(host).await.map_err(StartError::system)??;
    host.metrics().register(registry);
    Ok(Raft { observer, serving: Ok(Serving { host, store }) })
}

/// Reports the progress of the request threads to Raft, and must therefore run on their runtime.
async fn watch_requests(host: Arc<Host>, phases: Phases) {
    tokio::select! {
        () = host.watch_requests() => {}
        () = phases.reached(Phase::Closing) => {}
    }
}

/// Connects Raft to the other nodes and starts the broker, which then handles the requests that they forward.
async fn start_broker(
    context: &Context,
    raft: Raft,
    peers: &Peers,
    transport: &Arc<PeerTransport>,
    info: NodeInfo,
    is_exposed: bool,
) -> Result<Arc<Broker>, StartError> {
    if let Ok(serving) = &raft.serving {
        transport.start(&(Arc::clone(&serving.host) as Arc<dyn Inbound>));
        peers.service.attach(Arc::clone(transport));
    }
    let parts = Parts {
        info,
        serving: raft.serving,
        observer: raft.observer,
        transport: Arc::clone(transport) as Arc<dyn Transport>,
        forward: Arc::clone(transport) as Arc<dyn flotilla_broker::Forward>,
        clock: Arc::clone(&context.clock),
        random: Arc::clone(&context.random),
        spans: Arc::clone(context.spans.ring()),
        work_in_place: false,
        requires_auth: context.config.auth.mode == AuthMode::Required,
        is_exposed,
        max_batch_bytes: context.config.limits.message_bytes.get(),
        bucket: context.bucket.clone(),
    };
    let (rebuild_damaged, archive) = (context.config.heal.automatic, context.config.archive.for_broker());
    let config = flotilla_broker::Config { rebuild_damaged, archive, ..context.config.broker.clone() };
    let broker = Broker::start(config, parts).await?;
    peers.service.answer_with(Arc::clone(&broker) as Arc<dyn crate::peer::Answer>);
    Ok(broker)
}

/// Restores the damage that earlier runs found, reports the node as serving, and starts saving its records.
fn start_serving(
    context: &Context,
    damage: BTreeMap<ShardId, String>,
    peers: &Peers,
    broker: &Arc<Broker>,
    transport: &Arc<PeerTransport>,
    tasks: &mut JoinSet<()>,
) {
    let (broker, transport) = (Arc::clone(broker), Arc::clone(transport));
    broker.restore_damage(damage.clone());
    watch::apply_routes(&broker, &transport);
    peers.discovery.set(NodeState::Serving(Arc::clone(&transport), Arc::clone(&broker)));
    let (data_dir, metrics) = (context.config.data_dir.clone(), context.metrics.clone());
    tasks.spawn(cooldown::run(data_dir.clone(), Arc::clone(&context.clock), context.phases.clone()));
    tasks.spawn(scrub::run(data_dir.clone(), Arc::clone(&broker), context.phases.clone()));
    tasks.spawn(records::run(data_dir, damage, broker, transport, metrics, context.phases.clone()));
}

fn report_started(context: &Context, at: &Addresses, storage: &Storage) {
    if let Err(quarantine) = storage {
        context.pages.set(Readiness::Not(format!("quarantined: {}", quarantine.why)));
    }
    tracing::info!(
        node = %context.config.node_id, client = %at.client, peer = %at.peer, http = %at.http,
        web = at.web.map(tracing::field::display), kafka = at.kafka.map(tracing::field::display),
        data = %context.config.data_dir.display(), "started"
    );
}

/// Describes this node and the initial nodes. A node that is not listed is its own only initial node.
fn node_info(config: &Config, addresses: &Addresses, registration: Registration) -> NodeInfo {
    let own = own_spec(config, addresses);
    let entry = |node: &InitialNode| if node.node_id == own.id { own.clone() } else { spec(node) };
    let initial = match config.listed() {
        Some(_) => config.initial_nodes.iter().map(entry).collect(),
        None => vec![own.clone()],
    };
    NodeInfo { id: config.node_id, cluster: config.cluster_id, initial, own, registration }
}

pub(super) fn own_spec(config: &Config, addresses: &Addresses) -> NodeSpec {
    spec(&config.advertised(addresses.peer.to_string(), addresses.client.to_string()))
}

fn spec(node: &InitialNode) -> NodeSpec {
    NodeSpec {
        id: node.node_id,
        peer: node.peer.clone(),
        client: node.client.clone(),
        rack: (!node.rack.is_empty()).then(|| node.rack.clone()),
    }
}
