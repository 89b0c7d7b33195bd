//! The names of key types and signature algorithms, including the unsupported ones.

use crate::subject::{dotted, elements};
use rustls::pki_types::PrivateKeyDer;
use std::fmt;
use x509_parser::asn1_rs::Tag;

pub(crate) const SUPPORTED_KEYS: &str = "ECDSA P-256 or P-384, Ed25519, or RSA with 2048, 3072 or 4096 bits";
pub(crate) const SUPPORTED_SIGNATURES: &str =
    "ECDSA with SHA-256 or SHA-384, Ed25519, or RSA with SHA-256, SHA-384 or SHA-512";

const NAMES: &[(&str, &str)] = &[
    ("1.2.840.10040.4.1", "DSA"),
    ("1.2.840.10040.4.3", "DSA with SHA-1"),
    ("1.2.840.10045.2.1", "ECDSA"),
    ("1.2.840.10045.3.1.1", "P-192"),
    ("1.2.840.10045.3.1.7", "P-256"),
    ("1.2.840.10045.4.1", "ECDSA with SHA-1"),
    ("1.2.840.10045.4.3.1", "ECDSA with SHA-224"),
    ("1.2.840.10045.4.3.2", "ECDSA with SHA-256"),
    ("1.2.840.10045.4.3.3", "ECDSA with SHA-384"),
    ("1.2.840.10045.4.3.4", "ECDSA with SHA-512"),
    ("1.2.840.113549.1.1.1", "RSA"),
    ("1.2.840.113549.1.1.4", "RSA with MD5"),
    ("1.2.840.113549.1.1.5", "RSA with SHA-1"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.113549.1.1.11", "RSA with SHA-256"),
    ("1.2.840.113549.1.1.12", "RSA with SHA-384"),
    ("1.2.840.113549.1.1.13", "RSA with SHA-512"),
    ("1.2.840.113549.1.1.14", "RSA with SHA-224"),
    ("1.2.156.10197.1.301", "SM2"),
    ("1.2.156.10197.1.501", "SM2 with SM3"),
    ("1.3.36.3.3.2.8.1.1.7", "brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "brainpoolP384r1"),
    ("1.3.36.3.3.2.8.1.1.13", "brainpoolP512r1"),
    ("1.3.101.110", "X25519"),
    ("1.3.101.111", "X448"),
    ("1.3.101.112", "Ed25519"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.132.0.33", "P-224"),
    ("1.3.132.0.34", "P-384"),
    ("1.3.132.0.35", "P-521"),
    ("2.16.840.1.101.3.4.3.2", "DSA with SHA-256"),
    ("2.16.840.1.101.3.4.3.10", "ECDSA with SHA3-256"),
    ("2.16.840.1.101.3.4.3.11", "ECDSA with SHA3-384"),
    ("2.16.840.1.101.3.4.3.12", "ECDSA with SHA3-512"),
    ("2.16.840.1.101.3.4.3.14", "RSA with SHA3-256"),
    ("2.16.840.1.101.3.4.3.15", "RSA with SHA3-384"),
    ("2.16.840.1.101.3.4.3.16", "RSA with SHA3-512"),
    ("2.16.840.1.101.3.4.3.17", "ML-DSA-44"),
    ("2.16.840.1.101.3.4.3.18", "ML-DSA-65"),
    ("2.16.840.1.101.3.4.3.19", "ML-DSA-87"),
];

/// The algorithm of a key, with its curve or size.
#[derive(Clone, Debug)]
pub(crate) enum KeyType {
    Rsa { bits: usize },
    Named(String),
}

impl KeyType {
    /// Reads the contents of a `SubjectPublicKeyInfo`.
    pub fn of_public(info: &[u8]) -> Option<Self> {
        Self::new(field(info, 0)?, || field(field(field(info, 1)?.get(1..)?, 0)?, 0))
    }

    pub fn of_private(key: &PrivateKeyDer<'_>) -> Option<Self> {
        let fields = field(key.secret_der(), 0)?;
        match key {
            PrivateKeyDer::Pkcs1(_) => Self::rsa(field(fields, 1)?),
            PrivateKeyDer::Sec1(_) => Self::ecdsa(field(fields, 2)?),
            _ => Self::new(field(fields, 1)?, || field(field(field(fields, 2)?, 0)?, 1)),
        }
    }

    fn new<'d>(algorithm: &[u8], modulus: impl FnOnce() -> Option<&'d [u8]>) -> Option<Self> {
        // Under a wrong PEM label this field could be key material, which must not be printed as an OID.
        let (oid, encoded) = elements(algorithm).next().filter(|(oid, _)| oid.tag() == Tag::Oid)?;
        match known_name(oid.data)? {
            "RSA" => Self::rsa(modulus()?),
            "ECDSA" => Self::ecdsa(&algorithm[encoded.len()..]),
            other => Some(Self::Named(other.to_owned())),
        }
    }

    fn rsa(modulus: &[u8]) -> Option<Self> {
        Some(Self::Rsa { bits: modulus.len() * 8 - modulus.first()?.leading_zeros() as usize })
    }

    fn ecdsa(parameters: &[u8]) -> Option<Self> {
        let (curve, _) = elements(parameters).next()?;
        let curve = match curve.tag() {
            Tag::Oid => known_name(curve.data).unwrap_or("on an unknown curve"),
            _ => "with explicit curve parameters",
        };
        Some(Self::Named(format!("ECDSA {curve}")))
    }

    /// Whether signatures of such a key can be verified.
    pub fn can_verify(&self) -> bool {
        match self {
            Self::Rsa { bits } => (2048..=8192).contains(bits),
            Self::Named(name) => ["ECDSA P-256", "ECDSA P-384", "Ed25519"].contains(&name.as_str()),
        }
    }

    /// Whether such a key can be loaded as a private key.
    pub fn can_sign(&self) -> bool {
        match self {
            Self::Rsa { bits } => [2048, 3072, 4096].contains(bits),
            Self::Named(_) => self.can_verify(),
        }
    }
}

impl fmt::Display for KeyType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rsa { bits } => write!(f, "RSA with {bits} bits"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

/// The name of the algorithm with this encoded OID, or else the OID in dotted form.
pub(crate) fn name(oid: &[u8]) -> String {
    known_name(oid).map_or_else(|| format!("OID {}", dotted(oid)), str::to_owned)
}

pub(crate) fn is_supported_signature(name: &str) -> bool {
    matches!(name, "Ed25519" | "RSA-PSS")
        || matches!(name.split_once(" with SHA-"), Some(("ECDSA" | "RSA", "256" | "384") | ("RSA", "512")))
}

fn known_name(oid: &[u8]) -> Option<&'static str> {
    let oid = dotted(oid);
    NAMES.iter().find(|(known, _)| *known == oid).map(|(_, name)| *name)
}

/// The contents of the DER element at `index`.
pub(crate) fn field(der: &[u8], index: usize) -> Option<&[u8]> {
    elements(der).nth(index).map(|(element, _)| element.data)
}
