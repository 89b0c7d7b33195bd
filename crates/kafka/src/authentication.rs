//! The identity of a connection, and the SASL exchange that establishes or renews it (KIP-368).
//!
//! - The first request other than `ApiVersions` decides between SASL and the other credentials, so one port serves tokens,
//!   certificates and anonymous clients, and clients can migrate one at a time.
//! - A token that cannot be validated yet closes the connection without an error code. Clients treat a SASL error as fatal,
//!   so an outage of the OpenID provider would otherwise stop them permanently.
//! - A connection closes as soon as its token ends. Kafka waits for the next request, which lets a long poll complete.
//! - A connection stays open for up to 1 s after a login error, because kafka-python discards a response that it reads
//!   together with the end of the stream.
//! - `SaslHandshake` version 0 is served, because librdkafka requires it to be advertised and kafka-python 2.0 uses only it.
//! - SASL requests are exempt from quotas, because their responses have no throttle time and a delay could end the session.

use crate::api::Api;
use crate::authenticator::Authenticator;
use crate::connection_error::ConnectionError;
use crate::errors::{Code, Error};
use crate::sasl::{INVALID_TOKEN, Mechanism};
use crate::scram::{self, Exchange};
use bytes::Bytes;
use flotilla_broker::access::{Bearer, Denied};
use flotilla_broker::{Broker, Context, ScramChallenge};
use flotilla_types::scram::Mechanism as Hash;
use flotilla_types::token::looks_like_jwt;
use flotilla_types::{Failure, Principal, Reason, Token};
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use std::time::Duration;

/// The limit of RFC 4422. Longer names are truncated in errors.
const MECHANISM_MAX_CHARS: usize = 20;

/// The authentication of one connection. Requests start one at a time, so a step cannot change during an `await`.
pub(crate) struct Authentication<'a> {
    broker: &'a Broker,
    authenticator: &'a dyn Authenticator,
    state: Mutex<State>,
}

struct State {
    context: Context,
    step: Step,
    /// The mechanism of the last successful exchange.
    mechanism: Option<Mechanism>,
    /// After version 0 of SaslHandshake, the messages of the exchange have no Kafka header.
    is_raw: bool,
}

#[derive(Clone)]
enum Step {
    /// The client has sent at most ApiVersions.
    Initial,
    /// The client must send its token.
    Selected(Mechanism),
    /// The client must acknowledge that its OAUTHBEARER token was rejected.
    Challenged(Denied),
    /// The client must send its SCRAM proof.
    Proving(Hash, Box<Exchange>, Box<ScramChallenge>),
    /// The only step in which all APIs are served.
    Ready,
    /// The connection closes after the response.
    Failed(String),
}

/// The result of a SASL message.
pub(crate) enum Outcome {
    /// Has the server's last message, and the remaining lifetime of the token if it is limited.
    Accepted(Bytes, Option<Duration>),
    /// The client must respond to this message.
    Challenged(Bytes),
    Rejected(Error),
    /// The node cannot validate the token at the moment.
    Unavailable(Denied),
}

impl<'a> Authentication<'a> {
    pub fn new(broker: &'a Broker, authenticator: &'a dyn Authenticator) -> Self {
        let context = authenticator.initial_context();
        let state = State { context, step: Step::Initial, mechanism: None, is_raw: false };
        Self { broker, authenticator, state: Mutex::new(state) }
    }

    pub fn context(&self) -> Context {
        self.state.lock().context.clone()
    }

    pub fn is_enabled(&self) -> bool {
        self.authenticator.is_enabled()
    }

    /// The time limit of the login, if the client needs one and has not completed it.
    pub fn pending_login(&self) -> Option<Duration> {
        if matches!(*self.state.lock(), State { step: Step::Ready, .. } | State { mechanism: Some(_), .. }) {
            return None;
        }
        self.authenticator.login_timeout()
    }

    /// Completes only if a required login does not succeed within its time limit.
    pub async fn login_expired(&self) -> ConnectionError {
        if let Some(limit) = self.pending_login() {
            tokio::time::sleep(limit).await;
            if self.pending_login().is_some() {
                return ConnectionError::TimedOut("authenticate", limit);
            }
        }
        std::future::pending().await
    }

    /// Whether the next frame is a SASL message without a Kafka header.
    pub fn expects_raw(&self) -> bool {
        self.state.lock().is_raw
    }

    /// Completes when the current token or certificate expires or is revoked.
    pub async fn ended(&self) {
        self.broker.token_ended(&self.context()).await;
    }

    /// Fails if the exchange has failed, or the credentials are no longer valid.
    pub fn check(&self) -> Result<(), ConnectionError> {
        let state = self.state.lock();
        match &state.step {
            Step::Failed(reason) => Err(ConnectionError::LoginFailed(reason.clone())),
            _ if self.broker.token_lifetime(&state.context) == Some(Duration::ZERO) => {
                Err(ConnectionError::Unauthenticated)
            }
            _ => Ok(()),
        }
    }

    /// Returns the context of a request, if the current step allows its API. A client that skips SASL is identified here.
    pub async fn admit(&self, api: &Api) -> Result<Context, ConnectionError> {
        let required = || ConnectionError::LoginRequired(api.name);
        match self.step() {
            _ if api.is_sasl() || api.key == ApiKey::ApiVersions => {}
            Step::Ready => {}
            Step::Initial => {
                let identified = self.authenticator.authenticate(Bearer::Absent, api.name).await;
                let context = identified.map_err(|denied| match denied {
                    Denied::UnmappedCertificate(_) => ConnectionError::CertificateRefused(denied.to_string()),
                    _ => required(),
                })?;
                self.establish(context, None);
            }
            Step::Challenged(denied) => return Err(ConnectionError::LoginFailed(denied.to_string())),
            Step::Selected(_) | Step::Proving(..) | Step::Failed(_) => return Err(required()),
        }
        Ok(self.context())
    }

    /// Those that the listener offers.
    pub fn mechanisms(&self) -> impl Iterator<Item = Mechanism> {
        Mechanism::ALL.into_iter().filter(|mechanism| self.authenticator.offers(mechanism.name()))
    }

    /// Starts an exchange with the named mechanism.
    pub fn select(&self, name: &str, is_raw: bool) -> Result<(), Error> {
        let Some(mechanism) = self.mechanisms().find(|known| known.name() == name) else {
            let name: String = name.chars().take(MECHANISM_MAX_CHARS).collect();
            let reason = match self.mechanisms().map(Mechanism::name).collect::<Vec<_>>().join(", ") {
                offered if offered.is_empty() => {
                    "the listener has no SASL mechanism; connect without SASL".to_owned()
                }
                offered => format!("mechanism {name:?} is not supported; the listener has {offered}"),
            };
            return Err(self.fail(Code::UnsupportedSaslMechanism, reason));
        };
        let previous = self.state.lock().mechanism;
        match (self.step(), previous) {
            (Step::Initial, _) => {}
            (Step::Ready, Some(previous)) if previous == mechanism => {}
            (Step::Ready, Some(previous)) => {
                let reason = format!("re-authentication uses {name}, expected {}", previous.name());
                return Err(self.fail(Code::IllegalSaslState, reason));
            }
            _ => {
                let reason = "SaslHandshake must precede other requests or follow a complete exchange";
                return Err(self.fail(Code::IllegalSaslState, reason));
            }
        }
        let mut state = self.state.lock();
        state.step = Step::Selected(mechanism);
        state.is_raw = is_raw;
        Ok(())
    }

    /// Processes the client's next SASL message.
    pub async fn exchange(&self, message: &[u8]) -> Outcome {
        match self.step() {
            Step::Selected(Mechanism::Scram(hash)) => self.start_scram(hash, message).await,
            Step::Proving(hash, exchange, stored) => self.finish_scram(hash, &exchange, *stored, message),
            Step::Selected(mechanism) => self.log_in(mechanism, message).await,
            Step::Challenged(denied) => self.reject(denied.to_string()),
            _ => Outcome::Rejected(
                self.fail(Code::IllegalSaslState, "SaslAuthenticate must follow SaslHandshake"),
            ),
        }
    }

    async fn log_in(&self, mechanism: Mechanism, message: &[u8]) -> Outcome {
        let login = mechanism.parse(message);
        let bearer = login.as_ref().map_or(Bearer::Malformed, |login| Bearer::Token(login.token));
        let result = match login.as_ref().and_then(|login| login.password).filter(|_| self.is_enabled()) {
            Some((user, password)) if self.is_password(password).await => {
                self.authenticator.accept_password(self.broker.verify_password(user, password).await)
            }
            _ => self.authenticator.authenticate(bearer, "SaslAuthenticate").await,
        };
        let context = match result {
            Ok(context) => context,
            Err(denied) if denied.cause().is_none() => return Outcome::Unavailable(denied),
            Err(denied) if mechanism == Mechanism::OAuthBearer && login.is_some() => {
                self.state.lock().step = Step::Challenged(denied);
                return Outcome::Challenged(Bytes::from_static(INVALID_TOKEN));
            }
            Err(denied) => {
                return match login.and_then(|login| login.password) {
                    Some((user, _)) if matches!(denied, Denied::WrongPassword | Denied::InvalidToken(_)) => {
                        self.reject_user(user, mechanism, &denied)
                    }
                    _ => self.reject(denied.to_string()),
                };
            }
        };
        let principal = &context.principal;
        let requested = login.and_then(|login| login.authorization_id);
        if *principal != Principal::Anonymous && requested.is_some_and(|id| id != principal.to_string()) {
            return self
                .reject(format!("the authorization id must be empty or the token's principal, {principal}"));
        }
        self.accept(context, mechanism, Bytes::new())
    }

    /// Whether a secret of PLAIN is verified as a password instead of as a token.
    async fn is_password(&self, secret: &str) -> bool {
        if Token::parse(secret.trim()).is_some() || looks_like_jwt(secret.trim()) {
            return false;
        }
        self.broker.await_access().await;
        self.broker.has_passwords()
    }

    async fn start_scram(&self, hash: Hash, message: &[u8]) -> Outcome {
        if !self.is_enabled() {
            return self.reject("authentication is off on this node, so it has no passwords; set auth.mode, or connect without SASL".to_owned());
        }
        let mut exchange = match Exchange::start(message, &flotilla_broker::access::scram::random()) {
            Ok(exchange) => exchange,
            Err(why) => return self.reject_malformed(why),
        };
        self.broker.await_access().await;
        let stored = self.broker.scram_challenge(&exchange.user, hash);
        let (salt, iterations) = stored.parameters();
        let challenge = exchange.challenge(&salt, iterations);
        self.state.lock().step = Step::Proving(hash, Box::new(exchange), Box::new(stored));
        Outcome::Challenged(challenge.into())
    }

    fn finish_scram(
        &self,
        hash: Hash,
        exchange: &Exchange,
        stored: ScramChallenge,
        message: &[u8],
    ) -> Outcome {
        let (transcript, proof) = match exchange.finish(message) {
            Ok(signed) => signed,
            Err(why) => return self.reject_malformed(why),
        };
        let verified = self.broker.verify_scram(stored, transcript.as_bytes(), &proof);
        let verifier = verified.as_ref().map(|(_, signature)| scram::verifier(signature)).unwrap_or_default();
        match self.authenticator.accept_password(verified.map(|(login, _)| login)) {
            Ok(context) => self.accept(context, Mechanism::Scram(hash), verifier.into()),
            Err(denied) if denied.cause().is_none() => Outcome::Unavailable(denied),
            Err(denied) => self.reject_user(&exchange.user, Mechanism::Scram(hash), &denied),
        }
    }

    /// Only the log describes the user, so that a client cannot find out which users exist.
    fn reject_user(&self, user: &str, mechanism: Mechanism, denied: &Denied) -> Outcome {
        let outcome = self.reject(denied.to_string());
        let logged = format!("{denied} ({} login of {})", mechanism.name(), self.broker.describe_login(user));
        self.state.lock().step = Step::Failed(logged);
        outcome
    }

    fn reject_malformed(&self, why: &str) -> Outcome {
        // It counts as a refused caller.
        self.authenticator.accept_password(Err(Denied::Malformed)).ok();
        self.reject(why.to_owned())
    }

    fn accept(&self, context: Context, mechanism: Mechanism, message: Bytes) -> Outcome {
        let (principal, previous) = (&context.principal, self.context().principal);
        let is_renewal = self.state.lock().mechanism.is_some();
        if is_renewal && *principal != previous {
            return self.reject(format!(
                "re-authentication cannot change the principal from {previous} to {principal}"
            ));
        }
        let lifetime = self.broker.token_lifetime(&context);
        self.establish(context, Some(mechanism));
        Outcome::Accepted(message, lifetime)
    }

    fn step(&self) -> Step {
        self.state.lock().step.clone()
    }

    fn establish(&self, context: Context, mechanism: Option<Mechanism>) {
        *self.state.lock() = State { context, step: Step::Ready, mechanism, is_raw: false };
    }

    fn reject(&self, reason: String) -> Outcome {
        Outcome::Rejected(self.fail(Code::SaslAuthenticationFailed, reason))
    }

    fn fail(&self, code: Code, reason: impl Into<String>) -> Error {
        let reason: String = reason.into();
        // The prefix is that of the message in Kafka.
        let failure = Failure::new(Reason::Unauthenticated, format!("Authentication failed: {reason}"));
        self.state.lock().step = Step::Failed(reason);
        Error { code, failure: Box::new(failure) }
    }
}
