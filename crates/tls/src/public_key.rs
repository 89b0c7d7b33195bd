//! Extracts the public key from a certificate, for signatures outside TLS.

use crate::certificate::parse;

/// The public key of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublicKey {
    /// An RSA key. Both numbers are big-endian and may have leading zeros.
    Rsa {
        /// The modulus.
        modulus: Vec<u8>,
        /// The public exponent.
        exponent: Vec<u8>,
    },
    /// The `subjectPublicKey` of any other type of key, such as a point on an elliptic curve.
    Other(Vec<u8>),
}

impl PublicKey {
    /// Reads the key of a DER certificate without verifying the certificate. Returns `None` if it is malformed.
    pub fn of_certificate(certificate: &[u8]) -> Option<Self> {
        let certificate = parse(certificate)?;
        let info = certificate.public_key();
        Some(match info.parsed().ok()? {
            x509_parser::public_key::PublicKey::RSA(key) => {
                Self::Rsa { modulus: key.modulus.to_vec(), exponent: key.exponent.to_vec() }
            }
            _ => Self::Other(info.subject_public_key.data.to_vec()),
        })
    }
}
