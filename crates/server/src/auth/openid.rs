//! Tokens of an OpenID provider: JWTs that one of its keys has signed, for this cluster and for a while.
//!
//! Its public keys are in a file or at an address, and read again and again. No call waits for them, unless its token may
//! be signed with one that is newer.

mod signatures;
mod source;
#[cfg(test)]
mod tests;

use super::{Caller, Refused};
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
use source::Source;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// How often the file with the keys is read, and how soon a failed refresh is repeated.
const LOOK: Duration = Duration::from_secs(10);
/// The least pause between two refreshes, however many calls wait for newer keys.
const REFRESH_PAUSE: Duration = Duration::from_secs(2);
/// How long a call waits for newer keys: for the refresh under way, the pause, and the next refresh.
const REFRESH_WAIT: Duration =
    Duration::from_secs(2 * source::ANSWER_TIMEOUT.as_secs() + REFRESH_PAUSE.as_secs() + 1);
/// How far the provider's clock may be from this node's.
const SKEW_MS: TimestampMs = 60_000;
/// Most characters that a log line has of what a token says.
const SHOWN_MAX: usize = 200;

/// Why a token is refused whose key may be newer than those that the node knows.
const UNKNOWN_KEY: &str = "is signed with an unknown key";

const OF_RSA: &[Algorithm] = &[
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// The provider whose tokens count.
#[derive(Debug)]
pub struct Provider {
    settings: Openid,
    source: Source,
    keys: ArcSwap<Keys>,
    refreshes: watch::Sender<Refreshes>,
    /// A call waits for newer keys.
    wanted: Notify,
    clock: Arc<dyn Clock>,
}

/// Refreshes of the keys since the node started.
#[derive(Clone, Copy, Debug, Default)]
struct Refreshes {
    started: u64,
    finished: u64,
    /// The last refresh has read keys that can be used.
    has_succeeded: bool,
    /// The node closes, and refreshes no more.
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
    /// What a token that it has signed must be and say.
    expected: Validation,
}

/// What a token says.
#[derive(Deserialize)]
struct Claims {
    /// When it expires, in seconds since 1970.
    exp: f64,
    /// From when on it is valid.
    nbf: Option<f64>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl Provider {
    /// Reads the keys if they are in a file; an address is asked by [`Self::keep`]. `None` where no provider is set. An
    /// error has the setting that cannot be used, and why.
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
        let keys = match source.read_at_once() {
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
            wanted: Notify::new(),
            clock,
        })))
    }

    /// Whom a token names, if it is valid here and now.
    pub fn identify(&self, token: &str) -> Result<Caller, Refused> {
        let header = jsonwebtoken::decode_header(token).map_err(|error| match error.kind() {
            ErrorKind::InvalidToken => Refused::from(Denied::Malformed),
            _ => refused("malformed", "has a malformed header", shown(&error)),
        })?;
        let keys = self.keys.load();
        if keys.known.is_empty() {
            return Err(Denied::NoKeys.into());
        }
        let key = keys.find(header.kid.as_deref(), header.alg).ok_or_else(|| {
            let id = header.kid.as_deref().map_or_else(|| "no id".to_owned(), shown);
            refused("unknown", UNKNOWN_KEY, format!("{id}, {:?}", header.alg))
        })?;
        let token = jsonwebtoken::decode::<Claims>(token, &key.key, &key.expected);
        let token = token.map_err(|error| match error.kind() {
            // Without an id, a newer key cannot be told from this one.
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
            ErrorKind::InvalidSignature => refused("unknown", "has an invalid signature", shown(error)),
            ErrorKind::InvalidIssuer => {
                refused("issuer", "has the wrong issuer", format!("iss is not {issuer}"))
            }
            ErrorKind::InvalidAudience => {
                refused("audience", "has the wrong audience", format!("aud does not contain {audience}"))
            }
            _ => refused("malformed", "has a missing claim or a claim of the wrong type", shown(error)),
        }
    }

    /// Reads newer keys for a token that was refused, if its key may be among them. `true` = keys were read, and the token
    /// is to be checked again. An error = the provider cannot be asked, and the token may be valid.
    pub async fn refresh_for(&self, refused: &Refused) -> Result<bool, Refused> {
        let may_be_newer =
            matches!(refused.denied, Denied::NoKeys | Denied::Provided { why: UNKNOWN_KEY, .. });
        if !may_be_newer || !self.source.is_asked() {
            return Ok(false);
        }
        let mut refreshes = self.refreshes.subscribe();
        let next = match refused.denied {
            Denied::NoKeys => refreshes.borrow().finished + 1,
            // A refresh that has started may miss the newest key.
            _ => refreshes.borrow().started + 1,
        };
        self.wanted.notify_one();
        let refreshed = refreshes.wait_for(|all| all.finished >= next || all.has_ended);
        match timeout(REFRESH_WAIT, refreshed).await {
            Ok(Ok(all)) if all.has_succeeded => Ok(true),
            _ => Err(Denied::NoKeys.into()),
        }
    }

    /// Reads the keys again and again until the node closes. What cannot be used changes nothing.
    pub async fn keep(self: Arc<Self>, phases: Phases) {
        tokio::select! {
            () = phases.reached(Phase::Closing) => {}
            () = self.refresh_always() => {}
        }
        // Calls that wait would hold up the node's end.
        self.refreshes.send_modify(|all| (all.has_ended, all.has_succeeded) = (true, false));
    }

    async fn refresh_always(&self) {
        let mut told: Option<String> = None;
        let mut pause = if self.keys.load().known.is_empty() { Duration::ZERO } else { LOOK };
        loop {
            tokio::select! {
                () = self.wanted.notified() => {}
                () = tokio::time::sleep(pause) => {}
            }
            self.refreshes.send_modify(|all| all.started += 1);
            let renewed = self.renew().await;
            self.refreshes
                .send_modify(|all| (all.finished, all.has_succeeded) = (all.started, renewed.is_ok()));
            pause = if renewed.is_ok() { self.source.pause() } else { LOOK };
            match renewed {
                Ok(is_new) => {
                    told = None;
                    if is_new {
                        tracing::info!("loaded new keys of the OpenID provider");
                    }
                }
                Err(why) if told.as_ref() == Some(&why) => {}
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
                    told = Some(why);
                }
            }
            tokio::time::sleep(REFRESH_PAUSE).await;
        }
    }

    /// Reads the keys again: whether others are in use from here on.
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
    /// The keys in what was read from the file or the provider.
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

    /// The key that a token's header means. Without an id that is the only one of its kind.
    fn find(&self, id: Option<&str>, algorithm: Algorithm) -> Option<&Key> {
        let mut meant = self.known.iter().filter(|key| {
            key.expected.algorithms.contains(&algorithm) && (id.is_none() || key.id.as_deref() == id)
        });
        let first = meant.next()?;
        (id.is_some() || meant.next().is_none()).then_some(first)
    }
}

impl Key {
    /// `None` for keys that are not for signatures or of an unknown kind, and for shared secrets: whoever can check with
    /// one can sign with it.
    fn new(jwk: &Jwk, settings: &Openid) -> Option<Self> {
        let possible: &[Algorithm] = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => OF_RSA,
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
        // The library would ask the machine's clock, not the node's.
        expected.validate_exp = false;
        Some(Self { id: common.key_id.clone(), key: DecodingKey::from_jwk(jwk).ok()?, expected })
    }
}

/// What came with a token, for the log.
fn shown(text: impl Display) -> String {
    escape(&text.to_string(), SHOWN_MAX)
}

fn refused(cause: &'static str, why: &'static str, detail: impl Display) -> Refused {
    let denied = Denied::Provided { cause, why };
    Refused { why: format!("{denied}: {detail}"), denied }
}
