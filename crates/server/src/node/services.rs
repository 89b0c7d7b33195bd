//! Starts the client port, the HTTP port, the web port, the Kafka port and the node's background tasks.

use super::client_ports::close_connections;
use super::context::Context;
use super::error::StartError;
use super::{ports, watch};
use crate::auth::{AdminTokens, Authenticator, Provider};
use crate::certificates::{self, Watched};
use crate::config::AuthMode;
use crate::grpc;
use crate::http;
use crate::kafka::{Kafka, Listener};
use crate::listener::{self, OnClosed, Overflow};
use crate::peer::PeerTransport;
use crate::peer::discovery::DiscoveryService;
use crate::shutdown::{Phase, Phases};
use crate::telemetry::export;
use crate::web;
use flotilla_broker::{Broker, NodeSpec};
use flotilla_console::Console;
use flotilla_input::principal_mapping::MappingRules;
use flotilla_otlp::Outgoing;
use flotilla_tls::Port;
use prometheus_client::registry::Registry;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// The credentials that the node accepts in addition to the cluster's tokens.
pub(super) struct AuthSources {
    admin_tokens: AdminTokens,
    provider: Option<Arc<Provider>>,
    mapping_rules: MappingRules,
}

impl AuthSources {
    /// Reads their files even if authentication is off, so that an invalid file always fails the start.
    pub fn load(context: &Context) -> Result<Self, StartError> {
        let auth = &context.config.auth;
        let admin_tokens = AdminTokens::read(auth)
            .map_err(|why| StartError::System(format!("auth.admin_token_file: {why}")))?;
        let provider = Provider::open(&auth.openid, Arc::clone(&context.clock))
            .map_err(|(key, why)| StartError::System(format!("{key}: {why}")))?;
        let mapping_rules = auth
            .principal_mapping_rules
            .parse::<MappingRules>()
            .map_err(|why| StartError::System(format!("auth.principal_mapping_rules: {why}")))?;
        for warning in context.config.auth_warnings() {
            tracing::warn!("{warning}");
        }
        Ok(Self { admin_tokens, provider, mapping_rules })
    }

    /// Creates the authenticator and starts refreshing the OpenID keys. Returns `None` if no port needs it.
    pub fn start(
        self,
        context: &Context,
        broker: &Arc<Broker>,
        tasks: &mut JoinSet<()>,
    ) -> Option<Authenticator> {
        let (mode, metrics) = (context.config.auth.mode, context.metrics.clone());
        if !context.config.authenticates() {
            return None;
        }
        if let Some(provider) = &self.provider {
            let (broker, metrics) = (Arc::clone(broker), metrics.clone());
            tasks.spawn(Arc::clone(provider).run_refresh(
                context.phases.clone(),
                move |keys, error, is_degraded| {
                    metrics.openid_keys.set(keys as i64);
                    metrics.openid_refresh_failed.set(i64::from(error.is_some()));
                    broker.set_auth_error(error.filter(|_| is_degraded));
                },
            ));
        }
        Some(
            Authenticator::new(Arc::clone(broker), mode, self.admin_tokens, self.provider, metrics)
                .with_mapping_rules(self.mapping_rules),
        )
    }
}

/// Serves probes and metrics until the returned set is shut down.
pub(super) fn serve_probes(
    context: &Context,
    socket: std::net::TcpListener,
) -> Result<JoinSet<()>, StartError> {
    let socket = TcpListener::from_std(socket).map_err(StartError::system)?;
    let (tls, limit) = (context.acceptor(Port::Http), context.http_connections);
    // Prometheus and probes on other hosts may use any name.
    let is_local = ports::is_loopback(socket.local_addr().map_err(StartError::system)?);
    let pages = context.pages.clone().router(is_local.then(|| context.config.web_hosts()));
    let (phases, clock) = (context.phases.clone(), Arc::clone(&context.clock));
    let mut probes = JoinSet::new();
    probes.spawn(http::serve(socket, context.identity(Port::Http), tls, limit, pages, phases, clock));
    Ok(probes)
}

/// Serves the gRPC API, and keeps the readiness page and the health service up to date.
pub(super) async fn serve_clients(
    context: &Context,
    socket: TcpListener,
    broker: &Arc<Broker>,
    transport: &Arc<PeerTransport>,
    discovery: &DiscoveryService,
    authenticator: Option<Authenticator>,
    tasks: &mut JoinSet<()>,
) -> Result<(), StartError> {
    let Context { config, clock, phases, metrics, tracer, .. } = context;
    let (health, _) = tonic_health::server::health_reporter();
    grpc::report_health(&health, false).await;
    let api = grpc::Api {
        broker: Arc::clone(broker),
        transport: Arc::clone(transport),
        calls: grpc::call::Calls::new(
            Arc::clone(clock),
            config.limits.deadline,
            metrics.clone(),
            tracer.clone(),
        ),
        limits: Arc::new(config.limits.clone()),
        phases: phases.clone(),
        metrics: metrics.clone(),
        service_name: config.telemetry.traces.service_name(config.node_id.get()).into(),
    };
    let routes = grpc::routes(api, authenticator, health.clone()).map_err(StartError::system)?;
    let mut settings = grpc::transport::Settings::client(&config.limits);
    settings.listener.tls = context.acceptor(Port::Client);
    settings.identity = Some(context.identity(Port::Client));
    settings.kafka_address.clone_from(&context.kafka_address);
    settings.listener.ends_with_certificate = config.authenticates_clients();
    settings.listener.on_closed = OnClosed::call({
        let broker = Arc::clone(broker);
        move |remote| broker.client_closed(&remote.to_string())
    });
    let (pages, discovery) = (context.pages.clone(), discovery.clone());
    tasks.spawn(watch::readiness(Arc::clone(broker), discovery, pages, health, phases.clone()));
    let (broker, phases, metrics, clock) =
        (Arc::clone(broker), phases.clone(), metrics.clone(), Arc::clone(clock));
    tasks.spawn(async move {
        if wait_until_serving(&socket, &broker, &phases).await {
            grpc::transport::serve(socket, routes, settings, phases, metrics, clock).await;
        }
    });
    Ok(())
}

/// Serves the Kafka protocol on all of its listeners.
pub(super) fn serve_kafka(
    context: &Context,
    sockets: Vec<(String, std::net::TcpListener)>,
    broker: &Arc<Broker>,
    authenticator: Option<Authenticator>,
    tasks: &mut JoinSet<()>,
) -> Result<(), StartError> {
    let Context { config, clock, phases, metrics, kafka_metrics, tracer, .. } = context;
    let (names, sockets): (Vec<String>, Vec<_>) = sockets.into_iter().unzip();
    let sockets = sockets
        .into_iter()
        .map(TcpListener::from_std)
        .collect::<Result<Vec<_>, _>>()
        .map_err(StartError::system)?;
    let settings = listener::Settings {
        name: "kafka",
        connections: config.limits.kafka_connections,
        setting: "limits.kafka_connections",
        overflow: Overflow::CloseNewest,
        ..listener::Settings::client(&config.limits)
    };
    let mut listeners = Vec::new();
    for name in names {
        let security = config.listener_security(&name);
        let files = context.listener_tls.get(&name).or(context.tls.as_ref());
        let tls = match (security.require, files) {
            (None, _) => None,
            (Some(require), Some(files)) => Some(files.acceptor(Port::Client).requiring(require)),
            (Some(_), None) => {
                return Err(StartError::System(format!("{} is not set", security.key("certificate"))));
            }
        };
        let authenticator = authenticator.as_ref().filter(|_| security.authenticates);
        listeners.push(Listener {
            settings: listener::Settings {
                tls,
                ends_with_certificate: !security.is_open(),
                ..settings.clone()
            },
            authenticator: authenticator.map(|shared| shared.for_listener(&security)),
            security,
        });
    }
    let options = flotilla_kafka::Options {
        auto_create_topics: config.kafka.auto_create_topics,
        follower_reads: config.kafka.follower_reads,
        idle_timeout: config.limits.idle_timeout,
        buffer_bytes: config.limits.kafka_buffer_bytes.get(),
        data_dir: std::path::absolute(&config.data_dir).unwrap_or_default().display().to_string(),
    };
    let service = flotilla_kafka::Service::new(
        Arc::clone(broker),
        options,
        Arc::clone(clock),
        tracer.clone(),
        kafka_metrics.clone(),
    );
    let protocol = Kafka {
        broker: Arc::clone(broker),
        service,
        listeners,
        login_timeout: config.limits.handshake_timeout,
    };
    let (phases, metrics, clock) = (phases.clone(), metrics.clone(), Arc::clone(clock));
    tasks.spawn(async move {
        if wait_until_serving(&sockets[0], &protocol.broker, &phases).await {
            listener::serve(sockets, protocol, settings, phases, metrics, clock).await;
        }
    });
    Ok(())
}

/// Serves the console, the HTTP API and the schema registry's REST API.
pub(super) fn serve_web(
    context: &Context,
    socket: std::net::TcpListener,
    broker: &Arc<Broker>,
    authenticator: Option<Authenticator>,
    tasks: &mut JoinSet<()>,
) -> Result<(), StartError> {
    let Context { config, clock, phases, metrics, tracer, .. } = context;
    let socket = TcpListener::from_std(socket).map_err(StartError::system)?;
    let settings = listener::Settings {
        name: "web",
        connections: config.limits.web_connections,
        setting: "limits.web_connections",
        tls: context.acceptor(Port::Web),
        ends_with_certificate: config.authenticates_clients(),
        ..listener::Settings::client(&config.limits)
    };
    let address = socket.local_addr().map_err(StartError::system)?;
    let service = web::Service {
        broker: Arc::clone(broker),
        authenticator,
        console: config.listen.console.then(|| create_console(context, broker, address)),
        serves_api: config.serves_api(),
        identity: context.identity(Port::Web),
        hosts: config.web_hosts(),
        limits: config.limits.clone(),
        budget: web::Budget::new(config.limits.web_buffer_bytes, metrics.refusals.clone()),
        long_polls: web::LongPolls::new(config.limits.web_connections, metrics.clone()),
        clock: Arc::clone(clock),
        metrics: metrics.clone(),
        tracer: tracer.clone(),
    };
    let (phases, metrics, clock) = (phases.clone(), metrics.clone(), Arc::clone(clock));
    tasks.spawn(async move {
        if wait_until_serving(&socket, &service.broker, &phases).await {
            listener::serve(vec![socket], web::Http1(Arc::new(service)), settings, phases, metrics, clock)
                .await;
        }
    });
    Ok(())
}

fn create_console(context: &Context, broker: &Arc<Broker>, address: SocketAddr) -> Console {
    let config = &context.config;
    let settings = flotilla_console::Settings {
        accepts_tokens: config.auth.mode != AuthMode::Off,
        hash_token: crate::auth::hash,
        allows_anonymous_actions: ports::is_loopback(address),
        port: address.port(),
        deadline: config.limits.deadline,
        jaeger_url: config.telemetry.traces.jaeger_base().ok().flatten().map(Arc::from),
    };
    Console::new(Arc::clone(broker), Arc::clone(&context.clock), settings)
}

/// Closes connections until the node has metadata, because a new store would report that topics and tokens do not exist.
/// Returns false if the node drains first.
async fn wait_until_serving(socket: &TcpListener, broker: &Broker, phases: &Phases) -> bool {
    tokio::select! {
        biased;
        () = wait_for_metadata(broker) => true,
        () = phases.reached(Phase::Draining) => false,
        never = close_connections(socket) => match never {},
    }
}

async fn wait_for_metadata(broker: &Broker) {
    // The sender lives in the broker, so the wait cannot fail.
    broker.watch_routes().wait_for(|_| broker.has_metadata()).await.ok();
}

/// Exports spans and metrics to the configured collectors.
pub(super) fn export_telemetry(
    context: &Context,
    spans: Option<Outgoing>,
    registry: Arc<Registry>,
    tasks: &mut JoinSet<()>,
) {
    let Context { config, clock, phases, metrics, .. } = context;
    let traces = &config.telemetry.traces;
    let service = export::service(&config.telemetry, config.node_id.get(), &config.cluster_id.to_string());
    if let Some(spans) = spans {
        tasks.spawn(export::run(traces.collector.clone(), service.clone(), spans, phases.clone()));
    }
    if config.telemetry.metrics.collector.is_enabled() {
        let (settings, clock) = (config.telemetry.metrics.clone(), Arc::clone(clock));
        tasks.spawn(export::send_metrics(
            settings,
            service,
            registry,
            metrics.clone(),
            clock,
            phases.clone(),
        ));
    }
}

/// Reloads the TLS files when they change. A new certificate must stay valid for the addresses of `own`.
pub(super) fn reload_certificates(context: &Context, own: NodeSpec, tasks: &mut JoinSet<()>) {
    let Context { config, clock, phases, metrics, .. } = context;
    let (mut addresses, mut all) = (vec![own.client, own.peer], Vec::new());
    for (name, address) in
        crate::config::kafka_listeners(context.kafka_address.as_deref().unwrap_or_default())
    {
        let listener = config.listener_security(name);
        // Only an explicit address is added, because --dev binds to loopback regardless of the certificate.
        let is_covered = listener.require.is_some() && !config.kafka_is_automatic;
        let covered = if is_covered { vec![address.to_owned()] } else { Vec::new() };
        match context.listener_tls.get(name).cloned() {
            Some(tls) => all.push(Watched { tls, listener: Some(listener), addresses: covered }),
            None => addresses.extend(covered),
        }
    }
    all.extend(context.tls.clone().map(|tls| Watched { tls, listener: None, addresses }));
    if !all.is_empty() {
        tasks.spawn(certificates::run(all, metrics.clone(), Arc::clone(clock), phases.clone()));
    }
}
