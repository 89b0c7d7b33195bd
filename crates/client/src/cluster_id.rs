//! Pins a client to the first cluster that it reaches.
//!
//! Every connection starts with a handshake that returns the node's cluster id, and is never re-established without
//! another one. Every call also carries the id, for nodes behind a proxy that has its own connections.

use crate::connection::DECODE_MAX_BYTES;
use crate::error::{Error, Result, http_status};
use crate::token::AuthorizedChannel;
use flotilla_proto::cluster_id::{HEADER, QUERY, mismatch};
use flotilla_proto::convert::errors::to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::cluster_client::ClusterClient;
use flotilla_tls::probe::{self, Server};
use flotilla_types::endpoint::NODE_HEADER;
use flotilla_types::{NodeId, Reason};
use futures::future::BoxFuture;
use http::{HeaderValue, Uri};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tower::Service;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The id of the client's cluster. The first handshake sets it.
#[derive(Debug, Default)]
pub(crate) struct ClusterPin(OnceLock<String>);

impl ClusterPin {
    pub(crate) fn id(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    /// Fails if the node at `endpoint`, which reported `found`, belongs to another cluster.
    pub(crate) fn check(&self, endpoint: &str, found: &str) -> Result<()> {
        let expected = self.0.get_or_init(|| found.to_owned());
        if expected == found {
            return Ok(());
        }
        Err(Error::from_wire(to_wire(&mismatch(endpoint, expected, found))))
    }

    /// Checks the cluster of a new connection, and returns a channel whose calls carry the id, and the node.
    pub(crate) async fn handshake(
        &self,
        endpoint: &str,
        channel: AuthorizedChannel,
    ) -> Result<(AuthorizedChannel, NodeId)> {
        let query = channel.clone().for_cluster(HeaderValue::from_static(QUERY));
        let mut client = ClusterClient::new(query).max_decoding_message_size(DECODE_MAX_BYTES);
        let unsupported = || {
            let message = format!(
                "the node at {endpoint} does not identify itself: upgrade it, or let the proxy pass gRPC metadata"
            );
            Error::retriable(Reason::UnsupportedVersion, message)
        };
        let refusal = client.get_metadata(v1::GetMetadataRequest::default()).await.err();
        let status = refusal.ok_or_else(unsupported)?;
        let header = |name: &str| status.metadata().get(name).and_then(|value| value.to_str().ok());
        let found = header(HEADER).ok_or_else(|| handshake_error(endpoint, &status))?;
        let node = header(NODE_HEADER).and_then(|node| node.parse().ok()).ok_or_else(unsupported)?;
        let id = HeaderValue::from_str(found).ok().filter(|id| !id.is_empty());
        let id = id.ok_or_else(|| unavailable(endpoint, "the node has no cluster id yet"))?;
        self.check(endpoint, found)?;
        Ok((channel.for_cluster(id), NodeId(node)))
    }
}

fn handshake_error(endpoint: &str, status: &tonic::Status) -> Error {
    let error = Error::from_status(status);
    let server = match http_status(status) {
        Some(401 | 403 | 431) => None,
        Some(code) => (!probe::is_transient(code)).then_some(Server::Http),
        // Every version of a node implements the call.
        None => error.is_unknown_call().then_some(Server::Grpc),
    };
    if let Some(error) = server.and_then(|server| Error::wrong_port(endpoint, server)) {
        error
    } else if let Some(source) = std::error::Error::source(status).filter(|_| !error.is_about_access()) {
        let cause = if Closed::caused(status) { probe::Cause::Closed } else { probe::Cause::of(source) };
        Error::unreachable(endpoint, &cause)
    } else if error.is_outcome_unknown() {
        unavailable(endpoint, error.message())
    } else {
        error.context(format!("metadata from {endpoint}"))
    }
}

fn unavailable(endpoint: &str, why: &str) -> Error {
    Error::retriable(Reason::LeaderNotAvailable, format!("metadata from {endpoint}: {why}"))
}

/// The connection had ended before the request was sent.
#[derive(Debug, thiserror::Error)]
#[error("the connection was closed")]
pub(crate) struct Closed;

impl Closed {
    /// Whether a call failed for this reason.
    pub(crate) fn caused(status: &tonic::Status) -> bool {
        std::iter::successors(std::error::Error::source(status), |&error| error.source())
            .any(|error| error.is::<Self>())
    }
}

/// A connector that connects once. A gRPC channel would otherwise reconnect by itself, to whatever listens at the
/// address by then.
pub(crate) struct ConnectOnce<C> {
    connector: Option<C>,
    /// Set when the channel tries to reconnect.
    is_closed: Arc<AtomicBool>,
}

impl<C> ConnectOnce<C> {
    pub(crate) fn new(connector: C, is_closed: &Arc<AtomicBool>) -> Self {
        Self { connector: Some(connector), is_closed: Arc::clone(is_closed) }
    }
}

impl<C> Service<Uri> for ConnectOnce<C>
where
    C: Service<Uri>,
    C::Response: Send + 'static,
    C::Error: Into<BoxError> + 'static,
    C::Future: Send + 'static,
{
    type Response = C::Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<C::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        match &mut self.connector {
            Some(connector) => connector.poll_ready(context).map_err(Into::into),
            None => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Some(mut connector) = self.connector.take() else {
            self.is_closed.store(true, Ordering::Release);
            return Box::pin(std::future::ready(Err(BoxError::from(Closed))));
        };
        let connecting = connector.call(uri);
        Box::pin(futures::TryFutureExt::err_into::<BoxError>(connecting))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_closes_before_the_handshake_is_sent_was_accepted() {
        let error = handshake_error("a:1", &tonic::Status::from_error(Box::new(Closed)));
        assert!(error.is_unreachable() && error.was_accepted(), "{error}");
    }
}
