//! Records why a handshake rejected a certificate chain.
//!
//! A rustls error does not identify the certificate at fault, and replacing the error would change the alert that the
//! peer receives. The verifier therefore returns it unchanged and leaves a diagnosis in a task-local variable.

use crate::diagnosis::{Diagnosis, unsupported_key};
use crate::info::CertificateInfo;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::cell::Cell;
use std::sync::Arc;

/// A diagnosis quotes an unverified certificate, and is logged.
const DIAGNOSIS_MAX_CHARS: usize = 2000;

tokio::task_local! {
    static DIAGNOSIS: Cell<Option<String>>;
}

/// Runs a handshake. Also returns the diagnosis if it rejected the peer's certificate.
pub(crate) async fn diagnosed<T>(handshake: impl Future<Output = T>) -> (T, Option<String>) {
    DIAGNOSIS.scope(Cell::new(None), async { (handshake.await, DIAGNOSIS.with(Cell::take)) }).await
}

/// Delegates every decision to `inner`.
#[derive(Debug)]
pub(crate) struct Diagnosing<V: ?Sized> {
    pub inner: Arc<V>,
    pub cas: Arc<[CertificateInfo]>,
}

impl<V: ?Sized> Diagnosing<V> {
    fn record(&self, error: &Error, leaf: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) {
        let chain = CertificateInfo::of_all(std::iter::once(leaf).chain(intermediates));
        let why = Diagnosis { chain: &chain, cas: &self.cas }.explain(error);
        DIAGNOSIS.try_with(|slot| slot.set(Some(why.chars().take(DIAGNOSIS_MAX_CHARS).collect()))).ok();
    }
}

fn record_bad_signature(leaf: &CertificateDer<'_>) {
    let why = CertificateInfo::of_all([leaf]).first().and_then(unsupported_key);
    let why = why.unwrap_or_else(|| "does not match the key that signed the handshake".to_owned());
    DIAGNOSIS.try_with(|slot| slot.set(Some(why))).ok();
}

impl ServerCertVerifier for Diagnosing<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.inner.verify_server_cert(leaf, intermediates, name, ocsp_response, now);
        verified.inspect_err(|error| self.record(error, leaf, intermediates))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, dss).inspect_err(|_| record_bad_signature(cert))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, dss).inspect_err(|_| record_bad_signature(cert))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Diagnosing<dyn ClientCertVerifier> {
    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.inner.verify_client_cert(leaf, intermediates, now);
        verified.inspect_err(|error| self.record(error, leaf, intermediates))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, dss).inspect_err(|_| record_bad_signature(cert))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, dss).inspect_err(|_| record_bad_signature(cert))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
