//! Connections to nodes, made when needed and kept: one per node and lane, so that bulk reads cannot
//! delay the answers to appends, nor either of them a metadata request.

use crate::addresses::Addresses;
use crate::cluster_id::{ClusterPin, ConnectOnce};
use crate::config::Options;
use crate::error::{Error, Result};
use crate::fetch_slots::FetchSlots;
use crate::resolver::Resolver;
use crate::retry::Backoff;
use crate::token::{Authorization, AuthorizedChannel};
use flotilla_tls::probe::{self, Server};
use flotilla_tls::{ClientTls, ConnectError, Ended, TlsError};
use flotilla_types::endpoint::is_loopback;
use flotilla_types::{Clock, Monotonic, Reason};
use hyper_util::client::legacy::connect::HttpConnector;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tonic::transport::Endpoint;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    Control,
    /// The cluster's metadata, watched at one node. If that node hangs, the client looks for leaders in old
    /// metadata, so this connection is given up soonest.
    Metadata,
    Produce,
    /// With the connection of a fetch slot.
    Fetch(usize),
}

/// HTTP/2's own 64 KiB would hold a fetch or an append back for a round trip every 64 KiB.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// HTTP/2's own 16 KiB would cost a write and a read for each 16 KiB of a fetch.
const FRAME_BYTES: u32 = 1 << 20;
/// Longest pause between two pings on the metadata connection, and longest wait for an answer.
const METADATA_KEEPALIVE: Duration = Duration::from_secs(1);
/// A response may contain a record of 64 MiB in addition to its usual size.
pub(crate) const DECODE_MAX_BYTES: usize = 72 << 20;

/// A connection with its number, so that only this one is discarded when it fails.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) channel: AuthorizedChannel,
    number: u64,
    /// Told by TLS, if there is any.
    ended: Option<Ended>,
    /// Set once a call has found the connection closed.
    is_closed: Arc<AtomicBool>,
}

impl Connection {
    /// What the node had against this client's certificate. It looks at that last, when the connection seems to stand.
    pub(crate) fn trouble(&self) -> Option<TlsError> {
        self.ended.as_ref().and_then(Ended::why)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }
}

/// All connections of a client.
#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) cluster: ClusterPin,
    pub(crate) addresses: Addresses,
    pub(crate) fetches: FetchSlots,
    /// Whether every connection goes to a seed, whichever node it is for.
    forwarding: bool,
    options: Options,
    tls: Option<Arc<ClientTls>>,
    authorization: Option<Arc<Authorization>>,
    slots: Mutex<HashMap<(String, Lane), Arc<SharedSlot>>>,
    /// Per endpoint, how many of its host's addresses the next connection tries last.
    rotations: Mutex<HashMap<String, usize>>,
}

type SharedSlot = tokio::sync::Mutex<Slot>;

/// One node and lane. The circuit is open until `not_before`: earlier calls fail at once instead of queueing
/// behind a node that does not answer.
#[derive(Debug, Default)]
struct Slot {
    connection: Option<Connection>,
    made: u64,
    backoff: Backoff,
    /// With the error of the last attempt, which those calls return.
    not_before: Option<(Monotonic, Error)>,
}

impl Pool {
    pub(crate) fn new(
        seeds: Vec<String>,
        options: Options,
        tls: Option<Arc<ClientTls>>,
        authorization: Option<Arc<Authorization>>,
    ) -> Self {
        Self {
            cluster: ClusterPin::default(),
            addresses: Addresses::new(seeds),
            fetches: FetchSlots::default(),
            forwarding: false,
            options,
            tls,
            authorization,
            slots: Mutex::new(HashMap::new()),
            rotations: Mutex::new(HashMap::new()),
        }
    }

    pub(crate) fn with_forwarding(self, forwarding: bool) -> Self {
        Self { forwarding, ..self }
    }

    pub(crate) fn is_forwarding(&self) -> bool {
        self.forwarding
    }

    /// The address at which `endpoint` is reached, and the rotation of that host's addresses. With forwarding, it is a
    /// seed, and the next one after a failure.
    fn address_of<'a>(&'a self, endpoint: &'a str) -> (&'a str, usize) {
        let (seeds, rotation) =
            (self.addresses.seeds(), self.rotations.lock().get(endpoint).copied().unwrap_or(0));
        if !self.forwarding {
            return (endpoint, rotation);
        }
        let first = seeds.iter().position(|seed| seed == endpoint).unwrap_or(0);
        (&seeds[(first + rotation) % seeds.len()], rotation / seeds.len())
    }

    /// The client's clock.
    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.options.clock)
    }

    /// Keeps the client's token up to date.
    pub(crate) async fn keep_token(&self) {
        if let Some(authorization) = &self.authorization {
            authorization.keep().await;
        }
    }

    fn slot(&self, endpoint: &str, lane: Lane) -> Arc<SharedSlot> {
        Arc::clone(self.slots.lock().entry((endpoint.to_owned(), lane)).or_default())
    }

    /// The connection to `host:port`, made now if there is none. After an error nothing was sent.
    pub(crate) async fn connect(&self, endpoint: &str, lane: Lane) -> Result<Connection> {
        let shared = self.slot(endpoint, lane);
        let mut slot = shared.lock().await;
        slot.connection.take_if(|connection| connection.is_closed());
        if let Some(connection) = &slot.connection {
            return Ok(connection.clone());
        }
        let now = self.options.clock.monotonic();
        if let Some((_, error)) = slot.not_before.as_ref().filter(|(at, _)| now < *at) {
            return Err(error.clone());
        }
        let limit = self.options.connect_timeout;
        let (address, rotation) = self.address_of(endpoint);
        self.check_plaintext(address)?;
        let opened =
            tokio::time::timeout(limit, Box::pin(self.open(address, rotation, lane, slot.made + 1))).await;
        let opened = match opened {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) if error.is_about_access() => Err(error),
            Ok(Err(error)) => {
                let left = now.plus(limit).since(self.options.clock.monotonic());
                let diagnosis = tokio::time::timeout(left, Box::pin(self.diagnose(address, &error))).await;
                Err(self.addresses.explain_failure(address, diagnosis.ok().flatten().unwrap_or(error)))
            }
            Err(_) => Err(self.timed_out(endpoint, limit)),
        };
        match &opened {
            Ok(connection) => {
                *slot =
                    Slot { connection: Some(connection.clone()), made: connection.number, ..Slot::default() };
            }
            // The node is reachable, and the next caller must get the same error instead of a retriable one.
            Err(error) if error.is_wrong_cluster() || error.is_about_access() => {}
            Err(error) => {
                self.rotate(endpoint);
                let backoff = slot.backoff.pause(&*self.options.random, None);
                slot.not_before = Some((self.options.clock.monotonic().plus(backoff), error.clone()));
            }
        }
        opened
    }

    /// Refuses an address on whose route the token could be intercepted.
    fn check_plaintext(&self, address: &str) -> Result<()> {
        let is_safe = self.authorization.is_none() || self.tls.is_some() || is_loopback(address);
        if is_safe || self.options.allow_plaintext {
            return Ok(());
        }
        let message = format!(
            "refusing to send the token to {address} without TLS; set a CA file or use https://, or set \
             FLOTILLA_ALLOW_PLAINTEXT=true if the network is trusted"
        );
        Err(self.addresses.explain_failure(address, Error::fatal(Reason::Unauthenticated, message)))
    }

    /// The error for a connection that was not established within `limit`.
    pub(crate) fn timed_out(&self, endpoint: &str, limit: Duration) -> Error {
        let (endpoint, _) = self.address_of(endpoint);
        let error = Error::unreachable(
            endpoint,
            &probe::Cause::Other(format!("no response within {limit:.1?}").into()),
        );
        self.addresses.explain_failure(endpoint, error)
    }

    /// A more specific error if `endpoint` is not a client port. An address that has worked before is not probed.
    async fn diagnose(&self, endpoint: &str, error: &Error) -> Option<Error> {
        let is_suspect = error.is_wrong_port() || error.is_about_tls() || error.was_accepted();
        if !is_suspect || self.addresses.was_reached(endpoint) {
            return None;
        }
        let server = match &self.tls {
            Some(tls) => tls.connector(endpoint).identify().await,
            None => Server::at(endpoint).await,
        };
        Error::wrong_port(endpoint, server?)
    }

    /// Connects, and checks that the node belongs to the client's cluster.
    async fn open(&self, endpoint: &str, rotation: usize, lane: Lane, number: u64) -> Result<Connection> {
        let settings = self.endpoint(endpoint, lane)?;
        let tls = self.tls.as_ref().map(|tls| tls.connector(endpoint).with_rotation(rotation));
        let is_closed = Arc::new(AtomicBool::new(false));
        let connected = match &tls {
            None => {
                let mut tcp = HttpConnector::new_with_resolver(Resolver { rotation });
                tcp.set_nodelay(true);
                tcp.set_connect_timeout(Some(self.options.connect_timeout));
                settings.connect_with_connector(ConnectOnce::new(tcp, &is_closed)).await
            }
            Some(tls) => settings.connect_with_connector(ConnectOnce::new(tls.clone(), &is_closed)).await,
        };
        let what = format!("cannot connect to node at {endpoint}");
        let channel = connected.map_err(|error| match ConnectError::tls_error(&error) {
            Some(trouble) => Error::of_tls(trouble, &what),
            None => Error::unreachable(endpoint, &probe::Cause::of(&error)),
        })?;
        let ended = tls.map(|tls| tls.ended().clone());
        let channel = AuthorizedChannel::new(channel, self.authorization.clone(), self.forwarding);
        match self.cluster.handshake(endpoint, channel).await {
            Ok((channel, node)) => {
                self.addresses.set_reached(endpoint, node);
                Ok(Connection { channel, number, ended, is_closed })
            }
            Err(error) => Err(match ended.as_ref().and_then(Ended::why) {
                Some(trouble) => {
                    Error::of_tls(&trouble, format!("metadata from {endpoint}: connection ended"))
                }
                None => error,
            }),
        }
    }

    /// Forgets a connection that failed; clones of it stay valid.
    pub(crate) async fn discard(&self, endpoint: &str, lane: Lane, failed: &Connection) {
        let shared = self.slots.lock().get(&(endpoint.to_owned(), lane)).cloned();
        let Some(shared) = shared else { return };
        let mut slot = shared.lock().await;
        slot.connection.take_if(|current| current.number == failed.number);
    }

    /// Drops all connections to an endpoint. Calls in flight continue.
    pub(crate) fn remove(&self, endpoint: &str) {
        self.slots.lock().retain(|(known, _), _| known != endpoint);
        self.rotations.lock().remove(endpoint);
        self.addresses.remove(endpoint);
    }

    /// Drops all connections to an endpoint, and starts the next one with another address of its host.
    pub(crate) fn switch_address(&self, endpoint: &str) {
        self.slots.lock().retain(|(known, _), _| known != endpoint);
        self.rotate(endpoint);
    }

    fn rotate(&self, endpoint: &str) {
        *self.rotations.lock().entry(endpoint.to_owned()).or_default() += 1;
    }

    /// Whether the endpoint has been used on this lane since it was last removed.
    pub(crate) fn contains(&self, endpoint: &str, lane: Lane) -> bool {
        self.slots.lock().contains_key(&(endpoint.to_owned(), lane))
    }

    /// Whether the last attempt to connect to the endpoint failed on some lane.
    pub(crate) fn has_failed(&self, endpoint: &str) -> bool {
        let slots = self.slots.lock();
        slots.iter().any(|((known, _), slot)| {
            known == endpoint && slot.try_lock().is_ok_and(|slot| slot.not_before.is_some())
        })
    }

    fn endpoint(&self, endpoint: &str, lane: Lane) -> Result<Endpoint> {
        let most = if lane == Lane::Metadata { METADATA_KEEPALIVE } else { Duration::MAX };
        let refused = |error: &dyn std::fmt::Display| {
            Error::invalid(format!("endpoint {endpoint:?} is not host:port: {error}"))
        };
        let mut made =
            Endpoint::from_shared(format!("http://{endpoint}")).map_err(|error| refused(&error))?;
        if self.tls.is_some() {
            // What requests say of themselves; a proxy may look at it.
            let origin = format!("https://{endpoint}").parse::<http::Uri>();
            made = made.origin(origin.map_err(|error| refused(&error))?);
        }
        Ok(made
            .connect_timeout(self.options.connect_timeout)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .http2_keep_alive_interval(self.options.keepalive_interval.min(most))
            .keep_alive_timeout(self.options.keepalive_timeout.min(most))
            .keep_alive_while_idle(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::token::Token;

    #[tokio::test]
    async fn a_token_goes_to_another_host_only_with_tls_or_the_option() {
        let token = Authorization::open(Token::Text("secret".to_owned())).await.unwrap();
        for (has_token, allow_plaintext, address, is_allowed) in [
            (true, false, "localhost:1", true),
            (true, false, "[::1]:1", true),
            (true, false, "node-1:1", false),
            (true, false, "127.0.0.1.example:1", false),
            (true, true, "node-1:1", true),
            (false, false, "node-1:1", true),
        ] {
            let options = Options { allow_plaintext, ..Options::default() };
            let seeds = vec!["127.0.0.1:1".to_owned()];
            let pool = Pool::new(seeds, options, None, has_token.then(|| Arc::clone(&token)));
            assert_eq!(pool.check_plaintext(address).is_ok(), is_allowed, "{address}");
            if !is_allowed {
                pool.addresses.set_advertised(&[(flotilla_types::NodeId(2), address.to_owned())].into());
                let error = pool.connect(address, Lane::Produce).await.unwrap_err();
                assert!(error.is_about_access() && error.message().contains("node 2 advertises"), "{error}");
            }
        }
    }
}
