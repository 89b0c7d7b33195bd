//! Authentication for all protocols: converts a token or a client certificate to a principal.
//!
//! A protocol extracts the token from its own messages and converts the error. Metrics and logs are recorded here.
//! Authorization is up to the broker.
//!
//! - ACLs belong to the cluster, so mapping rules apply to all ports.
//! - ACLs for `*` were written for authenticated principals, so they allow the principal `anonymous` nothing.
//! - `administrator` is reserved, because audit lines and stored schedules identify the bootstrap token by it.
//! - A session belongs to a replicated generation of a password, which only a deletion ends. A node that catches up may never
//!   see the state between a deletion and the next password.

mod admin_tokens;
mod caller;
mod file;
mod malformed;
mod openid;
mod settings;

pub use admin_tokens::{AdminTokens, hash};
pub use caller::{Caller, Refused};
pub use flotilla_broker::access::Bearer;
pub use openid::Provider;
pub use settings::warnings;

use crate::config::{Anonymous, AuthMode, ListenerSecurity};
use crate::listener::{Certificate, Client};
use crate::metrics::{CallerLabel, Metrics};
use flotilla_broker::{Broker, Context, Denied, ShownToken};
use flotilla_input::principal_mapping::MappingRules;
use flotilla_types::principal::ANONYMOUS;
use flotilla_types::{Principal, Token};
use std::sync::Arc;

/// The documented `log.level` target of failed authentication. It differs from this module's path because operators'
/// filters depend on it.
const LOG_TARGET: &str = "flotilla_server::grpc::authentication";

/// The credentials of a request or connection. It has no `Debug`, so that a token cannot be logged by accident.
#[derive(Clone, Copy)]
pub struct Credentials<'a> {
    /// The token, which takes precedence over the certificate.
    pub bearer: Bearer<'a>,
    /// The remote end of the connection, with its certificate.
    pub client: &'a Client,
}

/// Authenticates clients.
#[derive(Clone, Debug)]
pub struct Authenticator {
    broker: Arc<Broker>,
    anonymous: Anonymous,
    accepts_certificates: bool,
    mapping_rules: Arc<MappingRules>,
    admin_tokens: AdminTokens,
    /// The OpenID provider whose tokens are accepted in addition to the cluster's.
    provider: Option<Arc<Provider>>,
    metrics: Metrics,
}

impl Authenticator {
    /// Creates an authenticator, which any number of listeners can share.
    pub fn new(
        broker: Arc<Broker>,
        mode: AuthMode,
        admin_tokens: AdminTokens,
        provider: Option<Arc<Provider>>,
        metrics: Metrics,
    ) -> Self {
        Self {
            broker,
            anonymous: mode.anonymous(),
            accepts_certificates: true,
            mapping_rules: Arc::default(),
            admin_tokens,
            provider,
            metrics,
        }
    }

    /// Applies `auth.principal_mapping_rules` to certificates.
    pub(crate) fn with_mapping_rules(self, rules: MappingRules) -> Self {
        Self { mapping_rules: Arc::new(rules), ..self }
    }

    /// A copy for a Kafka listener.
    pub(crate) fn for_listener(&self, listener: &ListenerSecurity) -> Self {
        Self {
            anonymous: listener.anonymous,
            accepts_certificates: listener.accepts_certificates(),
            ..self.clone()
        }
    }

    /// Identifies the caller and records the outcome; `call` names the request in the log. Waits for the OpenID
    /// provider if a token may be signed with a new key. Unless the caller is anonymous, its connection no longer
    /// counts as unauthenticated.
    pub async fn authenticate(&self, credentials: Credentials<'_>, call: &str) -> Result<Caller, Denied> {
        let mut result = self.identify(credentials);
        if let (Err(refused), Some(provider)) = (&result, &self.provider) {
            match provider.refresh_for(refused).await {
                Ok(false) => {}
                Ok(true) => result = self.identify(credentials),
                Err(refused) => result = Err(refused),
            }
        }
        self.conclude(credentials.client, call, result)
    }

    /// Records the outcome of an authentication, which for a password the broker has decided.
    pub fn conclude(
        &self,
        client: &Client,
        call: &str,
        result: Result<Caller, Refused>,
    ) -> Result<Caller, Denied> {
        self.record(client, call, &result);
        let caller = result.map_err(|refused| refused.denied)?;
        if !caller.is_anonymous() {
            client.mark_authenticated();
        }
        Ok(caller)
    }

    /// Authenticates a request, and throttles it while the caller exceeds its request quota.
    pub async fn admit(&self, credentials: Credentials<'_>, call: &str) -> Result<Caller, Denied> {
        let caller = self.authenticate(credentials, call).await?;
        let context = Context { principal: caller.principal.clone(), ..Context::internal() };
        self.broker.admit_request(&context, || self.revalidate(credentials)).await?;
        Ok(caller)
    }

    /// Checks credentials again after a delay, in which they may have expired or been revoked. Records nothing.
    pub fn revalidate(&self, credentials: Credentials<'_>) -> Result<(), Denied> {
        self.identify(credentials).map(drop).map_err(|refused| refused.denied)
    }

    fn identify(&self, credentials: Credentials<'_>) -> Result<Caller, Refused> {
        match credentials.bearer {
            Bearer::Token(text) => self.identify_token(text),
            Bearer::Malformed => Err(Denied::Malformed.into()),
            // The certificate is ignored here. Otherwise, a client that already has one would need ACLs before an
            // administrator could create them.
            Bearer::Absent if self.anonymous == Anonymous::Allow => Ok(Principal::Anonymous.into()),
            Bearer::Absent => {
                match credentials.client.certificate.as_ref().filter(|_| self.accepts_certificates) {
                    Some(certificate) => self.identify_certificate(certificate),
                    None if self.anonymous == Anonymous::Acls => {
                        Ok(Principal::Named(ANONYMOUS.into()).into())
                    }
                    None => Err(Denied::NoToken.into()),
                }
            }
        }
    }

    fn identify_certificate(&self, certificate: &Certificate) -> Result<Caller, Refused> {
        let mapped = certificate
            .mapped
            .get_or_init(|| self.mapping_rules.apply(&certificate.principal).map(Arc::from));
        let principal = Principal::Named(mapped.clone().map_err(Denied::UnmappedCertificate)?);
        Ok(Caller { principal, token: Some(ShownToken::Provided { ends_at: certificate.expires_at }) })
    }

    fn identify_token(&self, text: &str) -> Result<Caller, Refused> {
        let Some(token) = Token::parse(text) else {
            let provider = self.provider.as_ref().filter(|_| malformed::is_jwt(text));
            return provider.ok_or_else(|| Denied::InvalidToken(malformed::defect(text)))?.identify(text);
        };
        let hash = hash(&token);
        if self.admin_tokens.contains(&hash) {
            return Ok(Principal::Administrator.into());
        }
        let principal = self.broker.authenticate(token.id(), &hash)?;
        Ok(Caller { principal, token: Some(ShownToken::Own(token.id())) })
    }

    fn record(&self, client: &Client, call: &str, result: &Result<Caller, Refused>) {
        let caller = match result {
            Ok(caller) if caller.is_anonymous() && client.certificate.is_none() => "anonymous",
            Ok(_) => "known",
            Err(_) => "refused",
        };
        self.metrics.callers.get_or_create(&CallerLabel { caller }).inc();
        if caller != "known" {
            // Operators use this line to find clients with missing or invalid credentials.
            let why = result.as_ref().err().map_or("no credentials", |refused| refused.why.as_str());
            tracing::debug!(target: LOG_TARGET, client = %client.address, call, %why, "{caller} caller");
        }
    }
}
