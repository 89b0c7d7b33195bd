//! What the TLS library is told: which cryptography, which protocols, no shortcuts.

use crate::info::CertificateInfo;
use crate::verifier::Diagnosing;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::{Arc, LazyLock};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

const CONSISTENT: &str = "ring has what TLS 1.2 and 1.3 need";

/// The cryptography of everything here, whatever else is in the program.
#[expect(deprecated, reason = "for what it lacks against quantum computers; others need more to build")]
pub(crate) fn provider() -> &'static Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let kx_groups = vec![X25519, SECP256R1, SECP384R1];
        Arc::new(CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() })
    });
    &PROVIDER
}

/// The settings of a port. rustls selects P-384 whenever both sides have it, regardless of their order, and that makes a
/// handshake five times as expensive. Only the fallback therefore has it.
#[derive(Clone)]
pub(crate) struct Server {
    preferred: Arc<ServerConfig>,
    fallback: Arc<ServerConfig>,
}

impl Server {
    pub async fn accept(&self, stream: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
        let has_preferred = start.client_hello().named_groups().is_some_and(|offered| {
            self.preferred.crypto_provider().kx_groups.iter().any(|group| offered.contains(&group.name()))
        });
        start.into_stream(Arc::clone(if has_preferred { &self.preferred } else { &self.fallback })).await
    }
}

/// For a port that speaks `protocol`.
pub(crate) fn server(own: Arc<CertifiedKey>, callers: Arc<dyn ClientCertVerifier>, protocol: &str) -> Server {
    let fast = CryptoProvider { kx_groups: vec![X25519, SECP256R1], ..CryptoProvider::clone(provider()) };
    Server {
        preferred: server_config(Arc::new(fast), Arc::clone(&own), Arc::clone(&callers), protocol),
        fallback: server_config(Arc::clone(provider()), own, callers, protocol),
    }
}

fn server_config(
    provider: Arc<CryptoProvider>,
    own: Arc<CertifiedKey>,
    callers: Arc<dyn ClientCertVerifier>,
    protocol: &str,
) -> Arc<ServerConfig> {
    let mut config = ServerConfig::builder_with_provider(provider)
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
