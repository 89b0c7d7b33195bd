//! SHA-256 and HMAC for request signatures.

use object_store::Result;
use object_store::client::{
    CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm,
};
use ring::{digest, hmac};

#[derive(Debug)]
pub(super) struct Ring;

/// A context, and the result that `finish` returns a reference to.
struct Running<C>(C, Vec<u8>);

impl CryptoProvider for Ring {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        require_sha256(&algorithm)?;
        Ok(Box::new(Running(digest::Context::new(&digest::SHA256), Vec::new())))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        require_sha256(&algorithm)?;
        Ok(Box::new(Running(hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret)), Vec::new())))
    }

    fn sign(&self, algorithm: SigningAlgorithm, _pem: &[u8]) -> Result<Box<dyn Signer>> {
        Err(unsupported(&algorithm))
    }
}

impl DigestContext for Running<digest::Context> {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.1 = self.0.clone().finish().as_ref().to_vec();
        Ok(self.1.as_slice())
    }
}

impl HmacContext for Running<hmac::Context> {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.1 = self.0.clone().sign().as_ref().to_vec();
        Ok(self.1.as_slice())
    }
}

fn require_sha256(algorithm: &DigestAlgorithm) -> Result<()> {
    if *algorithm == DigestAlgorithm::Sha256 { Ok(()) } else { Err(unsupported(algorithm)) }
}

fn unsupported(algorithm: &dyn std::fmt::Debug) -> object_store::Error {
    object_store::Error::NotSupported { source: format!("the algorithm {algorithm:?}").into() }
}
