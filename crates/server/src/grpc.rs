//! The public contract over gRPC: wire to vocabulary, one call of the broker, vocabulary to wire.
//!
//! Start with [`transport`] (HTTP/2), `requests` (their memory), [`call`] (the context of each request) and [`status`] (the only place where a
//! failure becomes a status), then one file per service.
//!
//! A connection that lacks TLS or a required certificate gets `UNAUTHENTICATED` with an explanation for its first requests,
//! because a closed connection would appear to be a network error.

mod access;
pub mod admin;
mod archive;
mod authentication;
mod balancer;
pub mod call;
mod changes;
pub mod cluster;
mod cluster_id;
mod consume;
mod credit;
mod features;
mod fetch_frames;
mod fetch_wire;
mod filter;
pub mod groups;
mod heal;
pub mod log;
mod messaging;
mod moves;
mod nodes;
mod on_wake;
mod produce;
pub mod queue;
mod recovery;
mod requests;
mod schemas;
mod scrub;
mod size;
mod spans;
pub mod status;
pub mod transactions;
pub mod transport;
mod unknown_method;

use crate::auth::Authenticator;
use crate::config::Limits;
use crate::shutdown::Phase;
use flotilla_broker::{Broker, Context};
use flotilla_proto::FILE_DESCRIPTOR_SET;
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1::admin_server::AdminServer;
use flotilla_proto::v1::changes_server::ChangesServer;
use flotilla_proto::v1::cluster_server::ClusterServer;
use flotilla_proto::v1::groups_server::GroupsServer;
use flotilla_proto::v1::log_server::LogServer;
use flotilla_proto::v1::messaging_server::MessagingServer;
use flotilla_proto::v1::queue_server::QueueServer;
use flotilla_proto::v1::schemas_server::SchemasServer;
use flotilla_proto::v1::transactions_server::TransactionsServer;
use futures::FutureExt;
use futures::future::BoxFuture;
use on_wake::OnWake;
use std::sync::Arc;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// What every service is made of.
#[derive(Clone, Debug)]
pub struct Api {
    /// Does what is asked.
    pub broker: Arc<Broker>,
    /// Reaches the other nodes, also while this one is quarantined.
    pub transport: Arc<crate::peer::PeerTransport>,
    /// Contexts and answers.
    pub calls: call::Calls,
    /// Bounds.
    pub limits: Arc<Limits>,
    /// Until when streams may stay.
    pub phases: crate::shutdown::Phases,
    /// What is counted.
    pub metrics: crate::metrics::Metrics,
    /// What the spans' service is called.
    pub service_name: Arc<str>,
}

/// See [`Api::stream_end`].
type StreamEnd = OnWake<BoxFuture<'static, &'static str>>;

impl Api {
    /// Ends when a caller's stream has to, with the reason: the node reaches `phase`, or the caller's token or
    /// certificate has ended. Whoever opens the stream again with one that is no longer valid is refused there.
    fn stream_end(&self, context: &Context, phase: Phase) -> StreamEnd {
        let (broker, phases, context) = (Arc::clone(&self.broker), self.phases.clone(), context.clone());
        let end = async move {
            tokio::select! {
                () = phases.reached(phase) => status::STOPPING,
                () = broker.token_ended(&context) => TOKEN_ENDED,
            }
        };
        OnWake::new(end.boxed())
    }
}

/// The services of the client port, including health and reflection. `authenticator` is `None` if `auth.mode` is `off`.
pub fn routes(
    api: Api,
    authenticator: Option<Authenticator>,
    health: HealthReporter,
) -> Result<Routes, tonic_reflection::server::Error> {
    let methods = requests::Methods::new(&api.limits, &api.metrics);
    // `requests` limits and inflates the messages of the API. tonic only checks the name of their encoding.
    macro_rules! limited {
        ($server:expr, $max_bytes:expr) => {
            $server.accept_compressed(Gzip).max_decoding_message_size($max_bytes)
        };
    }
    let ids = (Arc::<str>::from(api.broker.cluster().to_string()), api.broker.node());
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let mut routes = Routes::default();
    *routes.axum_router_mut() = axum::Router::new().fallback(unknown_method::respond);
    let health = tonic_health::server::HealthService::from_health_reporter(health);
    let routes = routes
        .add_service(limited!(LogServer::new(api.clone()), usize::MAX))
        .add_service(limited!(MessagingServer::new(api.clone()), usize::MAX))
        .add_service(limited!(AdminServer::new(api.clone()), usize::MAX))
        .add_service(limited!(ChangesServer::new(api.clone()), usize::MAX))
        .add_service(limited!(ClusterServer::new(api.clone()), usize::MAX))
        .add_service(limited!(GroupsServer::new(api.clone()), usize::MAX))
        .add_service(limited!(QueueServer::new(api.clone()), usize::MAX))
        .add_service(limited!(SchemasServer::new(api.clone()), usize::MAX))
        .add_service(limited!(TransactionsServer::new(api), usize::MAX))
        .add_service(limited!(
            tonic_health::pb::health_server::HealthServer::new(health),
            requests::SMALL_BYTES
        ))
        .add_service(limited!(reflection().build_v1()?, requests::SMALL_BYTES))
        .add_service(limited!(reflection().build_v1alpha()?, requests::SMALL_BYTES));
    let router =
        routes.into_axum_router().layer(axum::middleware::from_fn_with_state(methods, requests::read));
    let router = match authenticator {
        None => router,
        Some(authenticator) => {
            router.layer(axum::middleware::from_fn_with_state(authenticator, authentication::authenticate))
        }
    };
    Ok(router.layer(axum::middleware::from_fn_with_state(ids, cluster_id::check)).into())
}

/// Converts a signed field of the contract to an unsigned number, and refuses a negative one.
fn count<N: Copy + std::fmt::Display, U: TryFrom<N>>(field: &'static str, number: N) -> Result<U, Invalid> {
    U::try_from(number).map_err(|_| Invalid::new(field, format!("is {number}, expected at least 0")))
}

const TOKEN_ENDED: &str = "the stream's token or certificate is no longer valid";

/// Tells load balancers whether to send calls here. Under the empty name and each service's.
pub async fn report_health(health: &HealthReporter, serving: bool) {
    let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
    for name in [
        "",
        "flotilla.v1.Changes",
        "flotilla.v1.Log",
        "flotilla.v1.Messaging",
        "flotilla.v1.Groups",
        "flotilla.v1.Queue",
        "flotilla.v1.Schemas",
        "flotilla.v1.Transactions",
    ] {
        health.set_service_status(name, status).await;
    }
    // These answer also while the node is quarantined: operators must be able to ask why.
    for name in ["flotilla.v1.Admin", "flotilla.v1.Cluster"] {
        health.set_service_status(name, ServingStatus::Serving).await;
    }
}
