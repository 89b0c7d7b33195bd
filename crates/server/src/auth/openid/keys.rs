//! Parses a JSON Web Key Set (RFC 7517).
//!
//! Providers deviate from the RFC in how they encode numbers, so every unambiguous encoding is accepted. Keys are parsed
//! one by one, so that an unusable key does not affect the others.

use super::sanitize::sanitize;
use crate::config::Openid;
use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use flotilla_tls::PublicKey;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::Value;
use std::ops::RangeInclusive;

/// Maximum number of keys that are tried for one token.
const CANDIDATES_MAX: usize = 32;
/// Maximum number of skipped keys in a message.
const LISTED_MAX: usize = 5;
/// The sizes of an RSA modulus that ring supports.
const RSA_BYTES: RangeInclusive<usize> = 256..=1024;
const RSA_ALGORITHMS: &[Algorithm] = &[
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];
/// The first byte of an uncompressed elliptic curve point.
const UNCOMPRESSED: u8 = 4;
/// Google uses both values for the `iss` claim.
const GOOGLE_ISSUERS: [&str; 2] = ["https://accounts.google.com", "accounts.google.com"];
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// A provider's public keys.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// The JSON that the keys were read from.
    pub text: String,
    pub usable: Vec<Key>,
    /// The other keys, by id or position.
    skipped: Vec<(String, Skipped)>,
}

#[derive(Debug)]
pub(super) struct Key {
    pub id: Option<String>,
    pub key: DecodingKey,
    /// The validation rules for tokens signed with this key.
    pub expected: Validation,
}

/// Why a key is not used.
#[derive(Debug, thiserror::Error)]
enum Skipped {
    #[error("is not for signatures")]
    NotForSignatures,
    #[error("has the unsupported {0} \"{1}\"")]
    Unsupported(&'static str, String),
    #[error("has no valid \"{0}\"")]
    Invalid(&'static str),
    #[error("has an unsupported size of {0} bits")]
    Size(usize),
}

impl Keys {
    /// Parses a key set, an array of keys or a single key. The result may have no usable key.
    pub fn parse(text: String, settings: &Openid) -> Result<Self, String> {
        let invalid = |why: &str| {
            format!("is not a JSON Web Key Set, such as the provider serves at its jwks_uri: {why}")
        };
        let document: Value = serde_json::from_str(&text).map_err(|error| match text.trim_start() {
            text if text.starts_with('<') => invalid("found HTML or XML"),
            text if text.starts_with("-----") => invalid("found PEM"),
            _ => invalid(&error.to_string()),
        })?;
        let entries = match document.get("keys").unwrap_or(&document) {
            Value::Array(entries) => entries.as_slice(),
            key if key.get("kty").is_some() => std::slice::from_ref(key),
            other => {
                let uri = field(other, "jwks_uri")
                    .map(|uri| format!("found a discovery document with the jwks_uri {}", sanitize(uri)));
                return Err(invalid(uri.as_deref().unwrap_or("found no \"keys\" array")));
            }
        };
        let mut keys = Self { text, ..Self::default() };
        for (position, jwk) in (1_usize..).zip(entries) {
            match Key::parse(jwk, settings) {
                Ok(key) => keys.usable.push(key),
                Err(why) => {
                    keys.skipped
                        .push((field(jwk, "kid").map_or_else(|| position.to_string(), sanitize), why));
                }
            }
        }
        Ok(keys)
    }

    /// Fails if no key is usable.
    pub fn require_usable(self) -> Result<Self, String> {
        if !self.usable.is_empty() {
            return Ok(self);
        }
        Err(format!(
            "contains no public signing key: RSA (2048 to 8192 bits), P-256, P-384 or Ed25519{}",
            self.describe_skipped()
        ))
    }

    /// Whether a key was skipped only because of its size.
    pub fn has_unsupported_size(&self) -> bool {
        self.skipped.iter().any(|(_, why)| matches!(why, Skipped::Size(_)))
    }

    /// Lists the skipped keys as a suffix for a message.
    pub fn describe_skipped(&self) -> String {
        let listed = self.skipped.iter().take(LISTED_MAX);
        listed.map(|(name, why)| format!("; key {name} {why}")).collect::<Vec<_>>().concat()
    }

    /// The keys that may have signed a token. Ids are optional on both sides and need not be unique.
    pub fn candidates(&self, id: Option<&str>, algorithm: Algorithm) -> impl Iterator<Item = &Key> {
        let matching = self.usable.iter().filter(move |key| {
            key.expected.algorithms.contains(&algorithm)
                && (id.is_none() || key.id.is_none() || key.id.as_deref() == id)
        });
        matching.take(CANDIDATES_MAX)
    }
}

impl Key {
    /// Shared secrets are unsupported, because any party that can verify with one can also sign.
    fn parse(jwk: &Value, settings: &Openid) -> Result<Self, Skipped> {
        if !is_for_signatures(jwk) {
            return Err(Skipped::NotForSignatures);
        }
        let (key, possible) = match field(jwk, "kty").ok_or(Skipped::Invalid("kty"))? {
            "RSA" => (rsa_key(jwk)?, RSA_ALGORITHMS),
            "EC" | "OKP" => curve_key(jwk)?,
            other => return Err(Skipped::Unsupported("type", sanitize(other))),
        };
        let mut expected = Validation::new(possible[0]);
        expected.algorithms = match field(jwk, "alg") {
            None => possible.to_vec(),
            Some(name) => {
                let algorithm = if name == "Ed25519" { Some(Algorithm::EdDSA) } else { name.parse().ok() };
                let algorithm = algorithm.filter(|algorithm| possible.contains(algorithm));
                vec![algorithm.ok_or_else(|| Skipped::Unsupported("algorithm", sanitize(name)))?]
            }
        };
        expected.set_required_spec_claims(if settings.require_audience { &["iss", "aud"] } else { &["iss"] });
        if settings.issuer == GOOGLE_ISSUERS[0] {
            expected.set_issuer(&GOOGLE_ISSUERS);
        } else {
            expected.set_issuer(&[&settings.issuer]);
        }
        expected.set_audience(&[&settings.audience]);
        expected.validate_aud = !settings.audience.is_empty();
        // The library would use the system clock instead of the injected one.
        expected.validate_exp = false;
        Ok(Self { id: field(jwk, "kid").map(str::to_owned), key, expected })
    }
}

fn is_for_signatures(jwk: &Value) -> bool {
    match (field(jwk, "use"), jwk["key_ops"].as_array()) {
        (Some(usage), _) => usage.eq_ignore_ascii_case("sig"),
        (None, Some(operations)) => {
            operations.is_empty() || operations.iter().any(|name| name == "verify" || name == "sign")
        }
        (None, None) => true,
    }
}

fn rsa_key(jwk: &Value) -> Result<DecodingKey, Skipped> {
    let (modulus, exponent) = match certificate_key(jwk, "n")? {
        None => (bytes(jwk, "n")?, bytes(jwk, "e")?),
        Some(PublicKey::Rsa { modulus, exponent }) => (modulus, exponent),
        Some(PublicKey::Other(_)) => return Err(Skipped::Invalid("x5c")),
    };
    let modulus = trim_zeros(&modulus);
    if !RSA_BYTES.contains(&modulus.len()) {
        return Err(Skipped::Size(modulus.len() * 8));
    }
    Ok(DecodingKey::from_rsa_raw_components(modulus, trim_zeros(&exponent)))
}

fn curve_key(jwk: &Value) -> Result<(DecodingKey, &'static [Algorithm]), Skipped> {
    let coordinates = |size: usize| -> Result<Vec<u8>, Skipped> {
        Ok([vec![UNCOMPRESSED], coordinate(jwk, "x", size)?, coordinate(jwk, "y", size)?].concat())
    };
    let point = match (field(jwk, "crv"), certificate_key(jwk, "x")?) {
        (_, Some(PublicKey::Rsa { .. })) => return Err(Skipped::Invalid("x5c")),
        (None | Some("P-256" | "P-384" | "Ed25519"), Some(PublicKey::Other(point))) => point,
        (Some("P-256"), None) => coordinates(32)?,
        (Some("P-384"), None) => coordinates(48)?,
        (Some("Ed25519"), None) => bytes(jwk, "x")?,
        (Some(other), _) => return Err(Skipped::Unsupported("curve", sanitize(other))),
        (None, None) => return Err(Skipped::Invalid("crv")),
    };
    match point.len() {
        32 => Ok((DecodingKey::from_ed_der(&point), &[Algorithm::EdDSA])),
        65 => Ok((DecodingKey::from_ec_der(&point), &[Algorithm::ES256])),
        97 => Ok((DecodingKey::from_ec_der(&point), &[Algorithm::ES384])),
        other => Err(Skipped::Size(other * 8)),
    }
}

/// The key of the first certificate in `x5c`, unless the field `preferred` is present. The certificate is only a
/// container: trust derives from the source of the key set.
fn certificate_key(jwk: &Value, preferred: &str) -> Result<Option<PublicKey>, Skipped> {
    let certificate = jwk["x5c"][0].as_str().or_else(|| field(jwk, "x5c"));
    let certificate = certificate.filter(|_| field(jwk, preferred).is_none());
    let key =
        |text| decode(text).and_then(|der| PublicKey::of_certificate(&der)).ok_or(Skipped::Invalid("x5c"));
    certificate.map(key).transpose()
}

/// A coordinate of exactly `size` bytes. Big integer libraries drop leading zeros or add a sign byte.
fn coordinate(jwk: &Value, name: &'static str, size: usize) -> Result<Vec<u8>, Skipped> {
    let number = bytes(jwk, name)?;
    let number = trim_zeros(&number);
    let mut padded = vec![0; size.checked_sub(number.len()).ok_or(Skipped::Size(number.len() * 8))?];
    padded.extend_from_slice(number);
    Ok(padded)
}

fn trim_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

fn bytes(jwk: &Value, name: &'static str) -> Result<Vec<u8>, Skipped> {
    field(jwk, name).and_then(decode).ok_or(Skipped::Invalid(name))
}

/// Decodes base64 in either alphabet, with or without padding and line breaks.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    let text = text.split_whitespace().collect::<String>().replace('+', "-").replace('/', "_");
    BASE64.decode(text.trim_end_matches('=')).ok()
}

/// A string field. Some serializers write `null` or `""` for an absent one.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object[name].as_str().filter(|text| !text.is_empty())
}
