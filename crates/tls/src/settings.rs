//! What the TLS library is told: which cryptography, which protocols, no shortcuts.

use crate::info::CertificateInfo;
use crate::verifier::Diagnosing;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::{Arc, LazyLock};

const CONSISTENT: &str = "ring has what TLS 1.2 and 1.3 need";

/// The cryptography of everything here, whatever else is in the program.
#[expect(deprecated, reason = "for what it lacks against quantum computers; others need more to build")]
pub(crate) fn provider() -> &'static Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));
    &PROVIDER
}

/// For a port that speaks `protocol`.
pub(crate) fn server(
    own: Arc<CertifiedKey>,
    callers: Arc<dyn ClientCertVerifier>,
    protocol: &str,
) -> Arc<ServerConfig> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider()))
        .with_safe_default_protocol_versions()
        .expect(CONSISTENT)
        .with_client_cert_verifier(callers)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
    // Connections are few and last long. A session that goes on in the next one would save little, and nobody would
    // look at its certificate again.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

/// For gRPC to a server whose authority is among `roots`.
pub(crate) fn client(
    roots: Arc<RootCertStore>,
    cas: Arc<[CertificateInfo]>,
    own: Option<Arc<CertifiedKey>>,
) -> Arc<ClientConfig> {
    let inner = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider()))
        .build()
        .expect("an empty list of CAs is rejected when it is read");
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider()))
        .with_safe_default_protocol_versions()
        .expect(CONSISTENT)
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Diagnosing { inner, cas }));
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

/// The settings of a client for gRPC, changed for a server of HTTP/1.1.
pub(crate) fn for_web(config: &ClientConfig) -> Arc<ClientConfig> {
    let mut config = config.clone();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Arc::new(config)
}
