//! Serves a line protocol through the listener and the authenticator, to show that neither depends on HTTP.
//!
//! The client's first line is its token, or is empty. The server responds with the principal and then echoes lines.

use super::{administrator, strict, token};
use crate::auth::{AdminTokens, Authenticator, Bearer, Credentials};
use crate::config::{AuthMode, Limits};
use crate::listener::{self, Connection, Protocol, Settings};
use crate::metrics::{CallerLabel, ListenerLabel, Metrics};
use crate::shutdown::{Phase, Phases};
use crate::testing::{Certificates, PROGRESS};
use flotilla_broker::{Broker, Context};
use flotilla_tls::{ClientTls, NodeTls, Port, Require, Stream, TlsError};
use flotilla_types::time::SystemClock;
use flotilla_types::{Failure, Principal, Token};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const LABEL: ListenerLabel = ListenerLabel { listener: "echo" };

/// A connection that carries lines.
struct Lines(BufReader<Stream>);

impl Lines {
    /// Returns `None` if the connection is closed.
    async fn read(&mut self) -> Option<String> {
        let mut line = String::new();
        let read = tokio::time::timeout(PROGRESS, self.0.read_line(&mut line)).await.unwrap();
        matches!(read, Ok(1..)).then(|| line.trim_end().to_owned())
    }

    /// Ignores errors, because the next read detects a closed connection.
    async fn write(&mut self, line: &str) {
        self.0.write_all(format!("{line}\n").as_bytes()).await.ok();
        self.0.flush().await.ok();
    }

    async fn call(&mut self, line: &str) -> Option<String> {
        self.write(line).await;
        self.read().await
    }
}

struct Echo {
    authenticator: Authenticator,
    broker: Arc<Broker>,
}

impl Protocol for Echo {
    /// The connection and its first line.
    type Io = (Lines, String);

    async fn handshake(&self, stream: Stream) -> std::io::Result<Self::Io> {
        let mut lines = Lines(BufReader::new(stream));
        let first = lines.read().await.ok_or(std::io::ErrorKind::UnexpectedEof)?;
        Ok((lines, first))
    }

    async fn serve(&self, io: Self::Io, connection: Connection) {
        let (mut lines, first) = io;
        let bearer = if first.is_empty() { Bearer::Absent } else { Bearer::Token(&first) };
        let credentials = Credentials { bearer, client: &connection.client };
        let caller = match self.authenticator.authenticate(credentials, "login").await {
            Ok(caller) => caller,
            Err(denied) => return lines.write(&denied.to_string()).await,
        };
        let Principal::Named(name) = &caller.principal else { panic!("{caller:?}") };
        lines.write(name).await;
        let context = Context { token: caller.token, ..Context::internal() };
        let echo = async {
            while let Some(line) = lines.read().await {
                lines.write(&line).await;
            }
        };
        tokio::select! {
            () = echo => {}
            () = self.broker.token_ended(&context) => {}
            () = connection.closing() => {}
        }
    }

    async fn reject(&self, io: Self::Io, error: TlsError) {
        let (mut lines, _) = io;
        lines.write(&error.message).await;
    }

    async fn refuse(&self, io: Self::Io, failure: Failure) {
        let (mut lines, _) = io;
        lines.write(&failure.message).await;
    }
}

struct Server {
    address: String,
    phases: Phases,
    metrics: Metrics,
    task: JoinSet<()>,
}

impl Server {
    async fn start(broker: &Arc<Broker>, configure: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings {
            name: LABEL.listener,
            handshake_timeout: PROGRESS,
            ..Settings::client(&Limits::default())
        };
        configure(&mut settings);
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let (phases, metrics, mut task) = (Phases::default(), Metrics::default(), JoinSet::new());
        let authenticator = Authenticator::new(
            Arc::clone(broker),
            AuthMode::Required,
            AdminTokens::default(),
            None,
            metrics.clone(),
        );
        let echo = Echo { authenticator, broker: Arc::clone(broker) };
        let clock = Arc::new(SystemClock::new());
        task.spawn(listener::serve(vec![socket], echo, settings, phases.clone(), metrics.clone(), clock));
        Self { address, phases, metrics, task }
    }

    async fn connect(&self, tls: Option<&Arc<ClientTls>>) -> Lines {
        let stream = match tls {
            Some(tls) => tls.connector(&self.address).connect().await.unwrap(),
            None => Stream::Plain(TcpStream::connect(&self.address).await.unwrap()),
        };
        Lines(BufReader::new(stream))
    }

    async fn assert_refuses(&self, setting: &str) {
        let mut lines = self.connect(None).await;
        let error = lines.call("").await.unwrap();
        assert!(error.contains(setting), "{error}");
        assert_eq!(lines.call("ping").await, None);
    }

    fn callers(&self, caller: &'static str) -> u64 {
        self.metrics.callers.get_or_create(&CallerLabel { caller }).get()
    }

    async fn stop(mut self) {
        self.phases.reach(Phase::Closing);
        self.task.join_next().await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_protocol_gets_tls_and_authentication() {
    let (dev, _) = strict(AuthMode::Required).await;
    let (valid, unknown) = (token(&dev.node.broker, "billing", None).await, Token::random());
    let certificates = Certificates::new();
    let tls = NodeTls::open(&certificates.node("127.0.0.1", Require::Tls)).unwrap().unwrap();
    let plain = Server::start(&dev.node.broker, |_| ()).await;
    let secure =
        Server::start(&dev.node.broker, |settings| settings.tls = Some(tls.acceptor(Port::Client))).await;
    let (unnamed, named) = (certificates.client(), certificates.client_named("reports"));
    let missing = "authentication is required, but the request has neither a token nor a client certificate";
    let tls_required = TlsError::tls_wanted().message;
    for (server, client, first, expected, is_served) in [
        (&plain, None, valid.reveal(), "billing", true),
        (&plain, None, unknown.reveal(), "token is unknown", false),
        (&plain, None, "", missing, false),
        (&secure, Some(&unnamed), valid.reveal(), "billing", true),
        (&secure, Some(&unnamed), "", missing, false),
        (&secure, Some(&named), "", "CN=reports", true),
        (&secure, Some(&named), valid.reveal(), "billing", true),
        (&secure, Some(&named), unknown.reveal(), "token is unknown", false),
        (&secure, None, valid.reveal(), tls_required.as_str(), false),
    ] {
        let mut lines = server.connect(client).await;
        assert_eq!(lines.call(first).await.as_deref(), Some(expected));
        assert_eq!(lines.call("ping").await.as_deref(), is_served.then_some("ping"), "{expected}");
    }
    assert_eq!((plain.callers("known"), plain.callers("refused")), (1, 2));
    assert_eq!((secure.callers("known"), secure.callers("refused")), (3, 2));
    assert_eq!(secure.metrics.handshakes_failed.get_or_create(&LABEL).get(), 1);
    plain.stop().await;
    secure.stop().await;
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_protocol_gets_connection_limits_revocation_and_draining() {
    let (dev, _) = strict(AuthMode::Required).await;
    let broker = &dev.node.broker;
    let (kept, revoked) = (token(broker, "billing", None).await, token(broker, "reports", None).await);
    let server = Server::start(broker, |settings| {
        (settings.connections, settings.connections_per_address) = (2, 1);
    });
    let server = server.await;

    let mut first = server.connect(None).await;
    server.assert_refuses("limits.connections_per_address = 1").await;
    assert_eq!(first.call(kept.reveal()).await.as_deref(), Some("billing"));
    let mut second = server.connect(None).await;
    assert_eq!(second.call(revoked.reveal()).await.as_deref(), Some("reports"));
    server.assert_refuses("limits.connections = 2").await;
    assert_eq!(server.metrics.connections_refused.get_or_create(&LABEL).get(), 2);

    broker.revoke_token(&administrator(), revoked.id()).await.unwrap();
    assert_eq!(second.read().await, None, "revocation closes the connection");
    assert_eq!(first.call("ping").await.as_deref(), Some("ping"));
    server.stop().await;
    assert_eq!(first.read().await, None, "draining closes the connection");
    dev.node.stop().await;
}
