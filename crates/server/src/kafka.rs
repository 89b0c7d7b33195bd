//! Passes the connections of the Kafka port to [`flotilla_kafka`].

use crate::auth::{Authenticator, Bearer, Caller, Credentials};
use crate::config::{Anonymous, ListenerSecurity};
use crate::listener::{Client, Connection, Protocol, Settings};
use flotilla_broker::{Broker, Context, Denied, PasswordLogin, ShownToken};
use flotilla_kafka::{ConnectionError, Service};
use flotilla_tls::{Stream, TlsError};
use flotilla_types::Principal;
use futures::future::BoxFuture;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// How long a new connection waits for the node to register its address. Some tools do not retry a closed connection.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// The protocol of `listen.kafka`.
pub(crate) struct Kafka {
    pub broker: Arc<Broker>,
    pub service: Service,
    /// One for each socket.
    pub listeners: Vec<Listener>,
    /// The time in which a client that needs a token must complete SASL.
    pub login_timeout: Duration,
}

pub(crate) struct Listener {
    pub security: ListenerSecurity,
    pub settings: Settings,
    /// `None` if it ignores credentials.
    pub authenticator: Option<Authenticator>,
}

/// Passes the credentials of one connection to [`crate::auth`].
struct ClientAuthenticator<'a> {
    kafka: &'a Kafka,
    listener: &'a Listener,
    client: &'a Client,
}

impl Protocol for Kafka {
    type Io = Stream;

    fn socket_settings(&self, socket: usize) -> Option<&Settings> {
        Some(&self.listeners[socket].settings)
    }

    async fn handshake(&self, stream: Stream) -> io::Result<Stream> {
        let mut routes = self.broker.watch_routes();
        let ready = async { while self.broker.kafka_ready().is_err() && routes.changed().await.is_ok() {} };
        tokio::time::timeout(READY_TIMEOUT, ready).await.ok();
        if let Err(failure) = self.broker.kafka_ready() {
            tracing::warn!("refused a Kafka client: {}", failure.message);
            return Err(io::Error::other(failure));
        }
        Ok(stream)
    }

    async fn serve(&self, stream: Stream, connection: Connection) {
        let remote = connection.client.address;
        let listener = &self.listeners[connection.socket];
        let name = &listener.security.name;
        let authenticator = ClientAuthenticator { kafka: self, listener, client: &connection.client };
        match Box::pin(self.service.serve(stream, name, authenticator, connection.closing())).await {
            Ok(()) => {}
            // Sessions of idle clients expire routinely.
            Err(error @ (ConnectionError::Io(_) | ConnectionError::Unauthenticated)) => {
                tracing::debug!(listener = "kafka", %remote, %error, "connection failed");
            }
            // The client does not receive the reason. Without the source port, repeated lines can be rate-limited.
            Err(error) => tracing::warn!(from = %remote.ip(), "closed a Kafka connection: {error}"),
        }
    }

    async fn reject(&self, mut stream: Stream, error: TlsError) {
        // The protocol has no response for this case.
        tracing::warn!(
            "refused a Kafka client: {}; check its security.protocol and ssl settings",
            error.message
        );
        stream.shutdown().await.ok();
    }
}

impl flotilla_kafka::Authenticator for ClientAuthenticator<'_> {
    fn initial_context(&self) -> Context {
        Context {
            principal: Principal::Anonymous,
            token: None,
            deadline: None,
            client: self.client.address.to_string().into(),
            client_id: None,
            carried: None,
            trace: None,
            forwarding: false,
            propagated: None,
            needs: Default::default(),
            consent: Default::default(),
        }
    }

    fn login_timeout(&self) -> Option<Duration> {
        let without_token = Credentials { bearer: Bearer::Absent, client: self.client };
        self.listener
            .authenticator
            .as_ref()?
            .revalidate(without_token)
            .is_err()
            .then_some(self.kafka.login_timeout)
    }

    fn offers(&self, mechanism: &str) -> bool {
        self.listener.security.accepts(mechanism)
    }

    fn is_enabled(&self) -> bool {
        self.listener.authenticator.is_some()
    }

    fn accept_password(&self, login: Result<PasswordLogin, Denied>) -> Result<Context, Denied> {
        let Some(authenticator) = &self.listener.authenticator else { return Ok(self.initial_context()) };
        let result =
            login.map(|(principal, token)| Caller { principal, token: Some(token) }).map_err(Into::into);
        let Caller { principal, token } =
            authenticator.conclude(self.client, "kafka/SaslAuthenticate", result)?;
        Ok(Context { principal, token, ..self.initial_context() })
    }

    fn authenticate<'a>(
        &'a self,
        bearer: Bearer<'a>,
        api: &'a str,
    ) -> BoxFuture<'a, Result<Context, Denied>> {
        Box::pin(async move {
            let Some(authenticator) = &self.listener.authenticator else { return Ok(self.initial_context()) };
            let has_acls = self.listener.security.anonymous == Anonymous::Acls;
            if matches!(bearer, Bearer::Token(_)) || has_acls || self.client.certificate.is_some() {
                // Otherwise, a node that has just started would close the connection for lack of current ACLs.
                self.kafka.broker.await_access().await;
            }
            let (credentials, call) = (Credentials { bearer, client: self.client }, format!("kafka/{api}"));
            let Caller { principal, token } = authenticator.authenticate(credentials, &call).await?;
            let token =
                if principal == Principal::Anonymous { Some(ShownToken::OpenListener) } else { token };
            Ok(Context { principal, token, ..self.initial_context() })
        })
    }
}
