//! Validates the JWTs of an OpenID provider: signature, issuer, audience and validity period.
//!
//! The public keys come from a file or a URL and are refreshed periodically. A request waits for a refresh only if its
//! token may be signed with a newer key.
//!
//! All such requests share at most one refresh every two seconds. The key determines the allowed algorithms, not the token.
//! Shared secrets are not supported, because they would let every node issue tokens. The claim is the principal without a
//! prefix, so an application keeps its ACLs when it switches from a cluster token. That is safe with a single provider.

mod keys;
mod remote;
mod sanitize;
mod signatures;
mod source;
#[cfg(test)]
mod tests;

pub(super) use source::DISCOVERY_PATH;

use super::caller::{Caller, Refused};
use crate::config::Openid;
use crate::config::secrets::mask_value;
use crate::shutdown::{Phase, Phases};
use arc_swap::ArcSwap;
use flotilla_broker::{Denied, ShownToken};
use flotilla_types::{Clock, Principal, TimestampMs, principal};
use jsonwebtoken::Algorithm;
use jsonwebtoken::errors::{Error, ErrorKind};
use keys::Keys;
use sanitize::sanitize;
use serde::Deserialize;
use serde_json::{Map, Value};
use source::{POLL_INTERVAL, Source};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// Minimum interval between refreshes, regardless of how many requests wait for newer keys.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a request waits for newer keys: the refresh in progress, the minimum interval and the next refresh.
const REFRESH_WAIT: Duration =
    Duration::from_secs(2 * source::RESPONSE_TIMEOUT.as_secs() + MIN_REFRESH_INTERVAL.as_secs() + 1);
/// While keys are cached, health is degraded only after this many consecutive failed refreshes.
const DEGRADED_AFTER_FAILURES: u32 = 3;
/// Tolerated clock skew between the provider and this node.
const SKEW_MS: TimestampMs = 60_000;

/// The reason for refusing a token whose key may be newer than the loaded keys.
const UNKNOWN_KEY: &str = "is signed with an unknown key";
/// The key may be newer in this case too, because some providers reuse key ids.
const INVALID_SIGNATURE: &str = "has an invalid signature";

/// The configured OpenID provider.
#[derive(Debug)]
pub struct Provider {
    settings: Openid,
    source: Source,
    keys: ArcSwap<Keys>,
    refreshes: watch::Sender<Refreshes>,
    /// Notified when a request waits for newer keys.
    refresh_requested: Notify,
    clock: Arc<dyn Clock>,
}

/// Refreshes of the keys since the node started.
#[derive(Clone, Copy, Debug, Default)]
struct Refreshes {
    started: u64,
    finished: u64,
    /// Whether the last refresh loaded usable keys.
    has_succeeded: bool,
    /// Whether refreshing has stopped because the node is closing.
    has_ended: bool,
}

/// A token's claims.
#[derive(Deserialize)]
struct Claims {
    /// Expiry as Unix time in seconds.
    exp: f64,
    /// Start of validity as Unix time in seconds.
    nbf: Option<f64>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl Provider {
    /// Loads keys from a file immediately; [`Self::run_refresh`] fetches keys from a URL. Returns `None` if no provider is
    /// configured. The error contains the invalid setting and the reason.
    pub fn open(
        settings: &Openid,
        clock: Arc<dyn Clock>,
    ) -> Result<Option<Arc<Self>>, (&'static str, String)> {
        if [&settings.keys, &settings.issuer, &settings.audience].iter().all(|value| value.is_empty()) {
            return Ok(None);
        }
        let needed = [
            ("auth.openid.issuer", settings.issuer.is_empty()),
            ("auth.openid.audience", settings.audience.is_empty() && settings.require_audience),
            ("auth.openid.principal_claim", settings.principal_claim.is_empty()),
        ];
        if let Some((key, _)) = needed.into_iter().find(|(_, is_missing)| *is_missing) {
            return Err((key, "not set, but required for OpenID tokens".to_owned()));
        }
        signatures::install();
        let source = Source::new(settings)?;
        let keys = source.read_if_local().map(|text| {
            let keys = Keys::parse(text?, settings)?;
            // A node with such a file can still serve other credentials. The health check reports the keys.
            if keys.has_unsupported_size() { Ok(keys) } else { keys.require_usable() }
        });
        let keys =
            keys.transpose().map_err(|why| ("auth.openid.keys", format!("{}: {why}", settings.keys)))?;
        let keys = ArcSwap::from_pointee(keys.unwrap_or_default());
        let settings = settings.clone();
        Ok(Some(Arc::new(Self {
            settings,
            source,
            keys,
            refreshes: watch::Sender::default(),
            refresh_requested: Notify::new(),
            clock,
        })))
    }

    /// Validates a token against the loaded keys and the current time, and returns its principal.
    pub fn identify(&self, token: &str) -> Result<Caller, Refused> {
        let Claims { exp, nbf, others } = self.verify(token)?;
        let now = self.clock.wall();
        let at = |seconds: f64| (seconds * 1000.0) as TimestampMs;
        let ends_at = at(exp).saturating_add(SKEW_MS);
        if ends_at <= now {
            return Err(refused("expired", "has expired", format!("exp is {exp}")));
        }
        if let Some(nbf) = nbf.filter(|nbf| at(*nbf).saturating_sub(SKEW_MS) > now) {
            return Err(refused("early", "is not valid yet", format!("nbf is {nbf}")));
        }
        let claim = &self.settings.principal_claim;
        let name = match others.get(claim).and_then(Value::as_str) {
            Some(name) => principal::check(name).map(|()| name),
            None => {
                let strings = others.iter().filter(|(_, value)| value.is_string());
                let names: Vec<&str> = strings.map(|(name, _)| name.as_str()).collect();
                Err(format!("missing, or not a string; the string claims are {}", sanitize(names.join(", "))))
            }
        };
        let name =
            name.map_err(|why| refused("principal", "has no valid principal", format!("{claim}: {why}")))?;
        Ok(Caller { principal: Principal::Named(name.into()), token: Some(ShownToken::Provided { ends_at }) })
    }

    /// Verifies the signature, the issuer and the audience.
    fn verify(&self, token: &str) -> Result<Claims, Refused> {
        let header = jsonwebtoken::decode_header(token).map_err(|error| {
            refused("malformed", "has a malformed header or an unsupported algorithm", sanitize(&error))
        })?;
        let (id, algorithm) = (header.kid.as_deref().filter(|id| !id.is_empty()), header.alg);
        let detail = || format!("{}, {algorithm:?}", sanitize(id.unwrap_or("no id")));
        if matches!(algorithm, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
            return Err(refused(
                "unknown",
                "is signed with a shared secret, which is not supported",
                detail(),
            ));
        }
        let keys = self.keys.load();
        if keys.usable.is_empty() {
            return Err(Denied::NoKeys.into());
        }
        let mut why = UNKNOWN_KEY;
        for key in keys.candidates(id, algorithm) {
            match jsonwebtoken::decode::<Claims>(token, &key.key, &key.expected) {
                Ok(verified) => return Ok(verified.claims),
                Err(error) if !matches!(error.kind(), ErrorKind::InvalidSignature) => {
                    return Err(self.refusal(token, &error));
                }
                Err(_) if id.is_some() && key.id.is_some() => why = INVALID_SIGNATURE,
                Err(_) => {}
            }
        }
        Err(refused("unknown", why, detail()))
    }

    fn refusal(&self, token: &str, error: &Error) -> Refused {
        let Openid { issuer, audience, .. } = &self.settings;
        match error.kind() {
            ErrorKind::InvalidIssuer => {
                // The library checks the issuer after the signature.
                let claims: Value =
                    jsonwebtoken::dangerous::insecure_decode_claims(token).unwrap_or_default();
                let found = claims["iss"].as_str().unwrap_or_default();
                let why = match found.trim_end_matches('/') == issuer.trim_end_matches('/') {
                    true => "has an issuer that differs from auth.openid.issuer by a trailing slash",
                    false => "has the wrong issuer",
                };
                refused("issuer", why, format!("iss is {}, expected {issuer}", sanitize(found)))
            }
            ErrorKind::InvalidAudience => {
                refused("audience", "has the wrong audience", format!("aud does not contain {audience}"))
            }
            ErrorKind::MissingRequiredClaim(claim) if claim == "aud" => refused(
                "malformed",
                "has no aud claim",
                format!("expected {audience}; see auth.openid.require_audience"),
            ),
            ErrorKind::Base64(_) => refused("malformed", "is truncated or altered", sanitize(error)),
            _ => refused("malformed", "has a missing claim or a claim of the wrong type", sanitize(error)),
        }
    }

    /// Waits for a refresh if the refused token may be signed with a newer key. Returns `true` if the token should be
    /// validated again. Fails if the provider is unavailable, in which case the token may be valid.
    pub async fn refresh_for(&self, refused: &Refused) -> Result<bool, Refused> {
        let may_be_newer = matches!(
            refused.denied,
            Denied::NoKeys | Denied::Provided { why: UNKNOWN_KEY | INVALID_SIGNATURE, .. }
        );
        if !may_be_newer || !self.source.is_remote() {
            return Ok(false);
        }
        let mut refreshes = self.refreshes.subscribe();
        let before = *refreshes.borrow();
        self.refresh_requested.notify_one();
        let next = match refused.denied {
            // Only the first fetch is awaited. If the provider hangs, clients would time out without seeing the cause.
            Denied::NoKeys => 1,
            // A refresh in progress may miss the newest key.
            _ => before.started + 1,
        };
        let refreshed = refreshes.wait_for(|all| all.finished >= next || all.has_ended);
        match timeout(REFRESH_WAIT, refreshed).await {
            Ok(Ok(all)) if all.has_succeeded => Ok(true),
            _ => Err(Denied::NoKeys.into()),
        }
    }

    /// Refreshes the keys until the node closes. A failed refresh keeps the previous keys. `report` receives the
    /// number of usable keys, the current problem, and whether that degrades health, initially and after each refresh.
    pub async fn run_refresh(self: Arc<Self>, phases: Phases, report: impl Fn(usize, Option<String>, bool)) {
        tokio::select! {
            () = phases.reached(Phase::Closing) => {}
            () = self.refresh_loop(report) => {}
        }
        // Wake waiting requests, which would otherwise delay the shutdown.
        self.refreshes.send_modify(|all| (all.has_ended, all.has_succeeded) = (true, false));
    }

    async fn refresh_loop(&self, report: impl Fn(usize, Option<String>, bool)) {
        let mut last_error: Option<String> = None;
        let count = self.keys.load().usable.len();
        report(count, (count == 0).then(|| "the OpenID provider's keys are not loaded yet".to_owned()), true);
        let mut failures = 0_u32;
        let mut interval = if count == 0 { Duration::ZERO } else { POLL_INTERVAL };
        loop {
            tokio::select! {
                () = self.refresh_requested.notified() => {}
                () = tokio::time::sleep(interval) => {}
            }
            self.refreshes.send_modify(|all| all.started += 1);
            let renewed = self.renew().await;
            self.refreshes
                .send_modify(|all| (all.finished, all.has_succeeded) = (all.started, renewed.is_ok()));
            interval = if renewed.is_ok() { self.source.refresh_interval() } else { POLL_INTERVAL };
            let keys = self.keys.load_full();
            if renewed == Ok(true) {
                tracing::info!(
                    usable = keys.usable.len(),
                    "loaded new keys of the OpenID provider{}",
                    keys.describe_skipped()
                );
            }
            let effect = if keys.usable.is_empty() {
                "all of its tokens are rejected"
            } else {
                "the previous keys stay in use"
            };
            let error = renewed
                .err()
                .map(|why| format!("the OpenID provider's keys cannot be read, and {effect}: {why}"));
            if let Some(message) = error.as_ref().filter(|_| error != last_error) {
                tracing::error!(setting = "auth.openid.keys", "{message}");
            }
            last_error.clone_from(&error);
            failures = if error.is_some() { failures.saturating_add(1) } else { 0 };
            report(keys.usable.len(), error, keys.usable.is_empty() || failures >= DEGRADED_AFTER_FAILURES);
            tokio::time::sleep(MIN_REFRESH_INTERVAL).await;
        }
    }

    /// Reloads the keys, and returns whether they changed.
    async fn renew(&self) -> Result<bool, String> {
        let keys =
            self.source.read().await.and_then(|text| Keys::parse(text, &self.settings)?.require_usable());
        let keys = keys.map_err(|why| format!("{}: {why}", mask_value(&source::location(&self.settings))))?;
        let is_new = keys.text != self.keys.load().text;
        if is_new {
            self.keys.store(Arc::new(keys));
        }
        Ok(is_new)
    }
}

fn refused(cause: &'static str, why: &'static str, detail: impl Display) -> Refused {
    let denied = Denied::Provided { cause, why };
    Refused { why: format!("{denied}: {detail}"), denied }
}
