//! Validates the JWTs of an OpenID provider: signature, issuer, audience and validity period.
//!
//! The public keys come from a file or a URL and are refreshed periodically. A request waits for a refresh only if its
//! token may be signed with a newer key.

mod signatures;
mod source;
#[cfg(test)]
mod tests;

use super::caller::{Caller, Refused};
use crate::config::Openid;
use crate::shutdown::{Phase, Phases};
use crate::telemetry::escape;
use arc_swap::ArcSwap;
use flotilla_broker::{Denied, ShownToken};
use flotilla_types::{Clock, Principal, TimestampMs, principal};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, JwkSet, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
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
/// Tolerated clock skew between the provider and this node.
const SKEW_MS: TimestampMs = 60_000;
/// Maximum number of characters from a token in one log line.
const LOGGED_CHARS_MAX: usize = 200;

/// The reason for refusing a token whose key may be newer than the loaded keys.
const UNKNOWN_KEY: &str = "is signed with an unknown key";

const RSA_ALGORITHMS: &[Algorithm] = &[
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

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

/// A provider's public keys.
#[derive(Debug, Default)]
struct Keys {
    /// The JSON that the keys were read from.
    text: String,
    known: Vec<Key>,
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    key: DecodingKey,
    /// The validation rules for tokens signed with this key.
    expected: Validation,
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
        let needed = [
            ("auth.openid.issuer", settings.issuer.is_empty()),
            ("auth.openid.audience", settings.audience.is_empty()),
            ("auth.openid.keys", settings.keys.is_empty()),
        ];
        if needed.iter().all(|(_, is_missing)| *is_missing) {
            return Ok(None);
        }
        let claim = ("auth.openid.principal_claim", settings.principal_claim.is_empty());
        if let Some((key, _)) = needed.into_iter().chain([claim]).find(|(_, is_missing)| *is_missing) {
            return Err((key, "not set, but required for OpenID tokens".to_owned()));
        }
        signatures::install();
        let source = Source::new(settings)?;
        let keys = match source.read_if_local() {
            Some(read) => Some(Keys::of(settings, read).map_err(|why| ("auth.openid.keys", why))?),
            None => None,
        };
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
        let header = jsonwebtoken::decode_header(token).map_err(|error| match error.kind() {
            ErrorKind::InvalidToken => Refused::from(Denied::Malformed),
            _ => refused("malformed", "has a malformed header", sanitize(&error)),
        })?;
        let keys = self.keys.load();
        if keys.known.is_empty() {
            return Err(Denied::NoKeys.into());
        }
        let key = keys.find(header.kid.as_deref(), header.alg).ok_or_else(|| {
            let id = header.kid.as_deref().map_or_else(|| "no id".to_owned(), sanitize);
            refused("unknown", UNKNOWN_KEY, format!("{id}, {:?}", header.alg))
        })?;
        let token = jsonwebtoken::decode::<Claims>(token, &key.key, &key.expected);
        let token = token.map_err(|error| match error.kind() {
            // Without a key id, a bad signature is indistinguishable from a newer key.
            ErrorKind::InvalidSignature if header.kid.is_none() => refused("unknown", UNKNOWN_KEY, "no id"),
            _ => self.refusal(&error),
        })?;
        let Claims { exp, nbf, others } = token.claims;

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
            None => Err("missing, or not a string".to_owned()),
        };
        let name =
            name.map_err(|why| refused("principal", "has no valid principal", format!("{claim}: {why}")))?;
        Ok(Caller { principal: Principal::Named(name.into()), token: Some(ShownToken::Provided { ends_at }) })
    }

    fn refusal(&self, error: &Error) -> Refused {
        let Openid { issuer, audience, .. } = &self.settings;
        match error.kind() {
            ErrorKind::InvalidSignature => refused("unknown", "has an invalid signature", sanitize(error)),
            ErrorKind::InvalidIssuer => {
                refused("issuer", "has the wrong issuer", format!("iss is not {issuer}"))
            }
            ErrorKind::InvalidAudience => {
                refused("audience", "has the wrong audience", format!("aud does not contain {audience}"))
            }
            _ => refused("malformed", "has a missing claim or a claim of the wrong type", sanitize(error)),
        }
    }

    /// Waits for a refresh if the refused token may be signed with a newer key. Returns `true` if the token should be
    /// validated again. Fails if the provider is unavailable, in which case the token may be valid.
    pub async fn refresh_for(&self, refused: &Refused) -> Result<bool, Refused> {
        let may_be_newer =
            matches!(refused.denied, Denied::NoKeys | Denied::Provided { why: UNKNOWN_KEY, .. });
        if !may_be_newer || !self.source.is_remote() {
            return Ok(false);
        }
        let mut refreshes = self.refreshes.subscribe();
        let next = match refused.denied {
            Denied::NoKeys => refreshes.borrow().finished + 1,
            // A refresh in progress may miss the newest key.
            _ => refreshes.borrow().started + 1,
        };
        self.refresh_requested.notify_one();
        let refreshed = refreshes.wait_for(|all| all.finished >= next || all.has_ended);
        match timeout(REFRESH_WAIT, refreshed).await {
            Ok(Ok(all)) if all.has_succeeded => Ok(true),
            _ => Err(Denied::NoKeys.into()),
        }
    }

    /// Refreshes the keys until the node closes. A failed refresh keeps the previous keys.
    pub async fn run_refresh(self: Arc<Self>, phases: Phases) {
        tokio::select! {
            () = phases.reached(Phase::Closing) => {}
            () = self.refresh_loop() => {}
        }
        // Wake waiting requests, which would otherwise delay the shutdown.
        self.refreshes.send_modify(|all| (all.has_ended, all.has_succeeded) = (true, false));
    }

    async fn refresh_loop(&self) {
        let mut last_error: Option<String> = None;
        let mut interval = if self.keys.load().known.is_empty() { Duration::ZERO } else { POLL_INTERVAL };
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
            match renewed {
                Ok(is_new) => {
                    last_error = None;
                    if is_new {
                        tracing::info!("loaded new keys of the OpenID provider");
                    }
                }
                Err(why) if last_error.as_ref() == Some(&why) => {}
                Err(why) => {
                    let meanwhile = if self.keys.load().known.is_empty() {
                        "all of its tokens are rejected"
                    } else {
                        "the previous keys stay in use"
                    };
                    tracing::error!(
                        setting = "auth.openid.keys",
                        "the provider's keys cannot be read, and {meanwhile}: {why}"
                    );
                    last_error = Some(why);
                }
            }
            tokio::time::sleep(MIN_REFRESH_INTERVAL).await;
        }
    }

    /// Reloads the keys, and returns whether they changed.
    async fn renew(&self) -> Result<bool, String> {
        let keys = Keys::of(&self.settings, self.source.read().await)?;
        let is_new = keys.text != self.keys.load().text;
        if is_new {
            self.keys.store(Arc::new(keys));
        }
        Ok(is_new)
    }
}

impl Keys {
    /// Parses the content of the key file or of the response.
    fn of(settings: &Openid, read: Result<Vec<u8>, String>) -> Result<Self, String> {
        let text = read.and_then(|bytes| flotilla_types::text::decode(&bytes));
        let keys = text.and_then(|text| {
            let set: JwkSet = serde_json::from_str(&text).map_err(|error| {
                format!("is not a JSON Web Key Set, such as the provider serves at its jwks_uri: {error}")
            })?;
            let known: Vec<Key> = set.keys.iter().filter_map(|key| Key::new(key, settings)).collect();
            if known.is_empty() {
                return Err("contains no public signing key: RSA, P-256, P-384 or Ed25519".to_owned());
            }
            Ok(Self { text, known })
        });
        keys.map_err(|why| format!("{}: {why}", settings.keys))
    }

    /// Selects the key for a token's header. Without a key id, exactly one key must support the algorithm.
    fn find(&self, id: Option<&str>, algorithm: Algorithm) -> Option<&Key> {
        let mut candidates = self.known.iter().filter(|key| {
            key.expected.algorithms.contains(&algorithm) && (id.is_none() || key.id.as_deref() == id)
        });
        let first = candidates.next()?;
        (id.is_some() || candidates.next().is_none()).then_some(first)
    }
}

impl Key {
    /// Returns `None` for keys that are not signing keys or have an unknown type. Shared secrets are excluded too, because
    /// any party that can verify with one can also sign.
    fn new(jwk: &Jwk, settings: &Openid) -> Option<Self> {
        let possible: &[Algorithm] = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => RSA_ALGORITHMS,
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
                &[Algorithm::ES256]
            }
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P384 => {
                &[Algorithm::ES384]
            }
            AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
                &[Algorithm::EdDSA]
            }
            _ => return None,
        };
        let common = &jwk.common;
        if !matches!(common.public_key_use, None | Some(PublicKeyUse::Signature)) {
            return None;
        }
        let is_allowed = |algorithm: &Algorithm| {
            common.key_algorithm.is_none_or(|only| only == KeyAlgorithm::from(*algorithm))
        };
        let algorithms: Vec<Algorithm> = possible.iter().copied().filter(is_allowed).collect();
        let mut expected = Validation::new(*algorithms.first()?);
        expected.algorithms = algorithms;
        expected.set_required_spec_claims(&["iss", "aud"]);
        expected.set_issuer(&[&settings.issuer]);
        expected.set_audience(&[&settings.audience]);
        // The library would use the system clock instead of the injected one.
        expected.validate_exp = false;
        Some(Self { id: common.key_id.clone(), key: DecodingKey::from_jwk(jwk).ok()?, expected })
    }
}

/// Escapes and truncates text from a token for the log.
fn sanitize(text: impl Display) -> String {
    escape(&text.to_string(), LOGGED_CHARS_MAX)
}

fn refused(cause: &'static str, why: &'static str, detail: impl Display) -> Refused {
    let denied = Denied::Provided { cause, why };
    Refused { why: format!("{denied}: {detail}"), denied }
}
