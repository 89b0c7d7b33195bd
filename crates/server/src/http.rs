//! HTTP for probes and scrapers: `/healthz`, `/readyz`, `/metrics`.

mod protocol;

use crate::listener::{self, OnClosed, Overflow, Settings};
use crate::metrics::Metrics;
use crate::shutdown::Phases;
use crate::telemetry::escape;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use flotilla_tls::Acceptor;
use flotilla_tls::probe::NodePort;
use flotilla_types::Clock;
use parking_lot::RwLock;
use prometheus_client::registry::Registry;
use protocol::Http1;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;

/// Time limit for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the pages show.
#[derive(Clone, Debug)]
pub struct Pages {
    registry: Arc<OnceLock<Arc<Registry>>>,
    readiness: Arc<RwLock<Readiness>>,
}

/// Whether clients may be sent here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// They may.
    Ready,
    /// They may, and yet something is wrong that no other node does better: one line what.
    ReadyBut(String),
    /// They may not: one line why.
    Not(String),
}

impl std::fmt::Display for Readiness {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Ready => formatter.write_str("ready"),
            Self::ReadyBut(why) => write!(formatter, "ready, but {why}"),
            Self::Not(why) => write!(formatter, "not ready: {why}"),
        }
    }
}

impl Default for Pages {
    fn default() -> Self {
        let starting = Readiness::Not("starting".to_owned());
        Self { registry: Arc::default(), readiness: Arc::new(RwLock::new(starting)) }
    }
}

impl Pages {
    /// What `/metrics` shows from here on; empty before. Once.
    pub fn show(&self, registry: Arc<Registry>) {
        assert!(self.registry.set(registry).is_ok(), "metrics are collected once");
    }

    /// Returns whether that is news.
    pub fn set(&self, readiness: Readiness) -> bool {
        let mut now = self.readiness.write();
        let changed = *now != readiness;
        *now = readiness;
        changed
    }

    /// As last set.
    pub fn readiness(&self) -> Readiness {
        self.readiness.read().clone()
    }

    /// With `hosts`, a request for a page must name one of them or an IP address.
    pub fn router(self, hosts: Option<Vec<String>>) -> Router {
        let router: Router = Router::new()
            .route("/healthz", get(async || "alive\n"))
            .route("/readyz", get(readyz))
            .route("/metrics", get(metrics))
            .with_state(self);
        match hosts {
            Some(hosts) => router.route_layer(from_fn_with_state(Arc::<[String]>::from(hosts), check_host)),
            None => router,
        }
    }
}

/// Serves the pages on at most `connections` connections until the node closes.
pub async fn serve(
    socket: TcpListener,
    identity: NodePort,
    tls: Option<Acceptor>,
    connections: u32,
    pages: Router,
    phases: Phases,
    clock: Arc<dyn Clock>,
) {
    let settings = Settings {
        name: "http",
        connections,
        setting: "",
        // Idle connections must not lock out a liveness probe.
        overflow: Overflow::CloseOldest,
        connections_per_address: 0,
        handshake_timeout: HANDSHAKE_TIMEOUT,
        tls,
        ends_with_certificate: false,
        // The node aborts this task at the end of its shutdown.
        drain_timeout: Duration::MAX,
        on_closed: OnClosed::default(),
    };
    // Not registered: the node's connection metrics exclude probes and scrapers.
    let unregistered = Metrics::default();
    let not_found = (
        StatusCode::NOT_FOUND,
        [(NodePort::HEADER, identity.to_string())],
        "this port serves /healthz, /readyz and /metrics; the HTTP API, the console and the schema registry are on listen.web\n",
    );
    let router = pages.fallback(move || std::future::ready(not_found.clone()));
    listener::serve(vec![socket], Http1 { router, identity }, settings, phases, unregistered, clock).await;
}

async fn check_host(State(hosts): State<Arc<[String]>>, request: Request, next: Next) -> Response {
    let checked = crate::host::check(request.headers(), &hosts);
    match checked {
        Ok(()) => next.run(request).await,
        Err(message) => (StatusCode::MISDIRECTED_REQUEST, format!("{message}\n")).into_response(),
    }
}

async fn readyz(State(pages): State<Pages>) -> impl IntoResponse {
    let readiness = pages.readiness();
    let status = match readiness {
        Readiness::Ready | Readiness::ReadyBut(_) => StatusCode::OK,
        Readiness::Not(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, escape(&readiness.to_string(), usize::MAX) + "\n")
}

async fn metrics(State(pages): State<Pages>) -> impl IntoResponse {
    const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let mut page = String::new();
    let registry = pages.registry.get().map(Arc::clone).unwrap_or_default();
    match prometheus_client::encoding::text::encode(&mut page, &registry) {
        Ok(()) => (StatusCode::OK, [(header::CONTENT_TYPE, OPEN_METRICS)], page),
        Err(error) => {
            let text = [(header::CONTENT_TYPE, "text/plain")];
            (StatusCode::INTERNAL_SERVER_ERROR, text, error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_readiness_page_is_one_line_of_plain_text() {
        let pages = Pages::default();
        pages.set(Readiness::Not("a\nready\x1b".to_owned()));
        let response = readyz(State(pages)).await.into_response();
        assert_eq!(response.headers()[header::CONTENT_TYPE], "text/plain; charset=utf-8");
        let body = axum::body::to_bytes(response.into_body(), 1024).await.unwrap();
        assert_eq!(body, "not ready: a\\u{a}ready\\u{1b}\n");
    }
}
