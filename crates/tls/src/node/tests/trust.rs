//! A CA with OpenSSL trust settings authenticates only the side that they allow.

use super::*;
use base64::Engine as _;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

const TRUSTED: u8 = 0x30;
const REJECTED: u8 = 0xa0;
const SERVER: u8 = 1;
const CLIENT: u8 = 2;
const EMAIL: u8 = 4;

fn with_settings(ca: &Authority, list: u8, usage: u8) -> String {
    let der = CertificateDer::from_pem_slice(ca.own().certificate.as_bytes()).unwrap();
    let settings = [0x30, 12, list, 10, 6, 8, 0x2b, 6, 1, 5, 5, 7, 3, usage];
    let body = base64::engine::general_purpose::STANDARD.encode([&der[..], &settings[..]].concat());
    format!("-----BEGIN TRUSTED CERTIFICATE-----\n{body}\n-----END TRUSTED CERTIFICATE-----\n")
}

#[tokio::test]
async fn trust_settings_limit_whom_a_ca_authenticates() {
    for (list, usage, servers, clients) in [
        (TRUSTED, SERVER, true, false),
        (TRUSTED, CLIENT, false, true),
        (TRUSTED, EMAIL, false, false),
        (REJECTED, SERVER, false, true),
        (REJECTED, CLIENT, true, false),
        (REJECTED, EMAIL, true, true),
    ] {
        let (ours, theirs) = (authority(), authority());
        let (files, foreign) = (Files::of(&ours), Files::of(&theirs));
        let own_ca = &ours.own().certificate;
        std::fs::write(&files.config.ca, with_settings(&theirs, list, usage) + own_ca).unwrap();
        std::fs::write(&foreign.config.ca, format!("{}{own_ca}", theirs.own().certificate)).unwrap();
        let (node, foreign_node) = (files.open(), foreign.open());
        let foreign_client = client(&foreign, Some(&theirs.client("billing").unwrap()));
        let found = [
            meet(&foreign_node, Port::Client, |address| client(&files, None).connector(address))
                .await
                .1
                .is_ok(),
            meet(&foreign_node, Port::Peer, |address| node.connector(address)).await.1.is_ok(),
            meet(&node, Port::Client, |address| foreign_client.connector(address)).await.0.is_ok(),
            meet(&node, Port::Peer, |address| foreign_node.connector(address)).await.0.is_ok(),
        ];
        assert_eq!(found, [servers, servers, clients, servers && clients], "list {list:x}, usage {usage}");
    }
}

#[tokio::test]
async fn the_issuer_of_a_node_authenticates_its_peers() {
    let ours = authority();
    let files = Files::of(&ours);
    std::fs::write(&files.config.ca, with_settings(&ours, TRUSTED, SERVER)).unwrap();
    let node = files.open();
    let (accepted, _) = meet(&node, Port::Peer, |address| node.connector(address)).await;
    assert!(matches!(accepted, Ok(Accepted::Admitted(_))), "{accepted:?}");
}
