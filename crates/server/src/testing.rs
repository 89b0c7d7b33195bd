//! Certificates and providers of tokens for tests, made anew in each.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flotilla_tls::issue::{Authority, days};
use flotilla_tls::{ClientFiles, ClientTls, Config, Require};
use flotilla_types::Clock as _;
use flotilla_types::time::SystemClock;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// How long a test waits for a condition before it fails.
pub(crate) const PROGRESS: Duration = Duration::from_secs(120);

/// An authority and a place for what it signs.
pub(crate) struct Certificates {
    directory: tempfile::TempDir,
    authority: Authority,
}

impl Certificates {
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::new(days(SystemClock::new().wall(), 1)).unwrap();
        authority.own().save(directory.path(), "ca", false).unwrap();
        Self { directory, authority }
    }

    /// The `[tls]` table of a node that others reach at `host`.
    pub(crate) fn node(&self, host: &str, require: Require) -> Config {
        let issued = self.authority.node(host, &[host.to_owned()]).unwrap();
        let [certificate, key] = issued.save(self.directory.path(), host, true).unwrap();
        Config { certificate, key, ca: self.directory.path().join("ca.crt"), require }
    }

    /// A client that trusts the authority.
    pub(crate) fn client(&self) -> Arc<ClientTls> {
        let ca = Some(self.directory.path().join("ca.crt"));
        ClientTls::open(ClientFiles { ca, ..ClientFiles::default() }).unwrap()
    }

    /// The same with a certificate of its own.
    pub(crate) fn client_named(&self, name: &str) -> Arc<ClientTls> {
        let issued = self.authority.client(name).unwrap();
        let [certificate, key] = issued.save(self.directory.path(), name, true).unwrap();
        let ca = Some(self.directory.path().join("ca.crt"));
        ClientTls::open(ClientFiles { ca, certificate: Some(certificate), key: Some(key) }).unwrap()
    }
}

/// An OpenID provider with one key.
pub(crate) struct Issuer {
    id: &'static str,
    key: EcdsaKeyPair,
}

impl Issuer {
    pub(crate) fn new(id: &'static str) -> Self {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        Self { id, key: EcdsaKeyPair::from_pkcs8(algorithm, key.as_ref(), &random).unwrap() }
    }

    /// Its public key: a byte, and two numbers of 32.
    pub(crate) fn public(&self) -> &[u8] {
        self.key.public_key().as_ref()
    }

    /// The same as providers list it.
    pub(crate) fn key(&self) -> Value {
        let (x, y) = self.public()[1..].split_at(32);
        json!({ "kty": "EC", "crv": "P-256", "use": "sig", "kid": self.id, "x": base64(x), "y": base64(y) })
    }

    pub(crate) fn token(&self, claims: &Value) -> String {
        self.signed(&json!({ "alg": "ES256", "kid": self.id }), claims)
    }

    /// A token with this header, whatever that says of the signature.
    pub(crate) fn signed(&self, header: &Value, claims: &Value) -> String {
        let message = format!("{}.{}", base64(header.to_string()), base64(claims.to_string()));
        let signature = self.key.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", base64(signature))
    }
}

/// As tokens have it.
pub(crate) fn base64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
