//! What a client says first, TLS and HTTP/2: who comes in, and what the others are told.

use super::io::Greeted;
use super::{Settings, Shared};
use crate::grpc::status;
use crate::shutdown::Phase;
use flotilla_tls::{Arrival, Cause, Port, Stream, Trouble};
use flotilla_types::{Failure, Reason};
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::convert::Infallible;
use std::net::SocketAddr;
use tokio::net::TcpStream;
use tonic::body::Body;

/// Who has connected.
pub(super) enum Greeting {
    /// May come in.
    Welcome(Greeted),
    /// May not, and can be told why.
    Refused(Greeted, Trouble),
    /// TLS failed: why.
    Failed(String),
    /// Said nothing, or something else.
    Silent,
}

impl Greeting {
    /// Reads it, for as long as it may take.
    pub(super) async fn of(stream: TcpStream, settings: &Settings) -> Self {
        let read = Self::read(stream, settings);
        tokio::time::timeout(settings.handshake_timeout, read).await.unwrap_or(Self::Silent)
    }

    async fn read(stream: TcpStream, settings: &Settings) -> Self {
        let arrival = match &settings.door {
            None => Ok(Arrival::Welcome(Stream::Plain(stream))),
            Some(door) => door.greet(stream).await,
        };
        let (stream, trouble) = match arrival {
            Ok(Arrival::Welcome(stream)) => (stream, None),
            Ok(Arrival::Refused(stream, trouble)) => (stream, Some(trouble)),
            Ok(Arrival::Gone) => return Self::Silent,
            Err(why) => return Self::Failed(why),
        };
        match (Greeted::read(stream).await, trouble) {
            (Ok(greeted), None) => Self::Welcome(greeted),
            (Ok(greeted), Some(trouble)) => Self::Refused(greeted, trouble),
            (Err(_), _) => Self::Silent,
        }
    }

    /// Ends the connection, having said why where somebody can hear it.
    pub(super) async fn refuse(self, remote: SocketAddr, shared: &Shared) {
        shared.metrics.handshakes_failed.get_or_create(&shared.label()).inc();
        match self {
            Self::Refused(greeted, trouble) => {
                log(shared, remote, &trouble.said);
                tell(greeted, &trouble, shared).await;
            }
            Self::Failed(why) => log(shared, remote, &why),
            Self::Welcome(_) | Self::Silent => {}
        }
    }
}

/// A node that is refused is missing somewhere, so it is told of. Clients know it themselves.
fn log(shared: &Shared, remote: SocketAddr, why: &str) {
    if shared.settings.door.as_ref().is_none_or(|door| door.port() != Port::Peer) {
        tracing::debug!(listener = shared.settings.name, %remote, "refused: {why}");
        return;
    }
    // Without its port, which is another one each time, lines are the same and do not fill the log.
    let from = remote.ip();
    tracing::warn!(
        %from,
        "refused a node: {why}; every node needs a certificate signed by a CA in the other nodes' \
         tls.ca; set tls.require = \"none\" until all have one"
    );
}

/// Calls at once on a connection that is refused.
const STREAMS: u32 = 16;

/// Answers all calls with the reason, so that programs in every language can show it. Nothing else is done for them.
async fn tell(greeted: Greeted, trouble: &Trouble, shared: &Shared) {
    let failure = Failure::new(Reason::Unauthenticated, trouble.said.as_str());
    let status = status::from_failure(&failure.with(Cause::KEY, trouble.cause.name()));
    let service = hyper::service::service_fn(move |_: http::Request<hyper::body::Incoming>| {
        let answer = status.clone().into_http::<Body>();
        async move { Ok::<_, Infallible>(answer) }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS)
        .serve_connection(TokioIo::new(greeted), service);
    tokio::select! {
        // However it ends, there is no more to say.
        _ = connection => {}
        () = tokio::time::sleep(shared.settings.handshake_timeout) => {}
        () = shared.phases.reached(Phase::Draining) => {}
    }
}
