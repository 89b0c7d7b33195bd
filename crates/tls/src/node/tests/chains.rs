//! Chains with an intermediate CA: loading the files finds what a handshake finds, and names the same certificate.

use super::*;
use crate::algorithm::KeyType;
use crate::inspection::peer_expiry;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose as Usage,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, SanType, date_time_ymd,
};
use rustls::pki_types::{PrivateKeyDer, UnixTime};

const LEAF: usize = 0;
const MIDDLE: usize = 1;
const ROOT: usize = 2;

/// The parameters of a chain, and which of its certificates each file contains.
struct Chain {
    params: [CertificateParams; 3],
    sent: Vec<usize>,
    trusted: Vec<usize>,
}

type Edit = fn(&mut Chain);

fn files(edit: impl FnOnce(&mut Chain)) -> Files {
    let mut params = ["leaf", "middle", "root"].map(|name| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(4000, 1, 1);
        params
    });
    params[LEAF].is_ca = IsCa::NoCa;
    params[LEAF].extended_key_usages = vec![Usage::ServerAuth, Usage::ClientAuth];
    params[LEAF].subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into()), dns("*.example.org")];
    let mut chain = Chain { params, sent: vec![LEAF, MIDDLE], trusted: vec![ROOT] };
    edit(&mut chain);
    let keys = [(); 3].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let pems = [(LEAF, MIDDLE), (MIDDLE, ROOT), (ROOT, ROOT)].map(|(own, parent)| {
        let issuer = Issuer::from_params(&chain.params[parent], &keys[parent]);
        chain.params[own].signed_by(&keys[own], &issuer).unwrap().pem()
    });
    let join = |indexes: &[usize]| indexes.iter().map(|index| pems[*index].as_str()).collect::<String>();
    let files = Files::of(&authority());
    files.replace(&Issued { certificate: join(&chain.sent), key: keys[LEAF].serialize_pem() });
    std::fs::write(&files.config.ca, join(&chain.trusted)).unwrap();
    files
}

fn dns(name: &str) -> SanType {
    SanType::DnsName(name.try_into().unwrap())
}

fn year(year: i32) -> u64 {
    date_time_ymd(year, 1, 1).unix_timestamp() as u64
}

fn append(file: &std::path::Path, text: &str) {
    std::fs::write(file, std::fs::read_to_string(file).unwrap() + text).unwrap();
}

async fn own(files: &Files) -> CertifiedKey {
    let [certificate, key, _] = read_aside(&files.config).await.unwrap();
    pair(&certificate, &key).unwrap()
}

/// The error of a client whose server uses `own` without checking it.
async fn handshake_error(files: &Files, own: CertifiedKey) -> String {
    let acceptor = settings::server(Arc::new(own), WebPkiClientVerifier::no_client_auth(), "h2");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connector = client(files, None).connector(&listener.local_addr().unwrap().to_string());
    let accept = async { acceptor.accept(listener.accept().await.unwrap().0).await };
    tokio::join!(accept, connector.connect()).1.unwrap_err().to_string()
}

#[tokio::test]
async fn start_reload_and_handshake_report_the_same_defect() {
    let cases: [(Edit, &str); 12] = [
        (|c| c.params[LEAF].not_after = date_time_ymd(1980, 1, 1), "certificate expired "),
        (|c| c.params[LEAF].not_before = date_time_ymd(3000, 1, 1), "certificate is not valid for another"),
        (
            |c| c.params[MIDDLE].not_after = date_time_ymd(1980, 1, 1),
            "middle\" (number 2 in the chain), which expired",
        ),
        (
            |c| c.params[MIDDLE].not_before = date_time_ymd(3000, 1, 1),
            "2 in the chain), which is not valid for another",
        ),
        (|c| c.sent = vec![LEAF], "the issuer \"CN=middle\" is unknown"),
        (|c| (c.sent, c.trusted) = (vec![LEAF, ROOT, MIDDLE], vec![LEAF]), "its chain ends at \"CN=root\""),
        (|c| c.params[LEAF].extended_key_usages = vec![Usage::ClientAuth], "lacks server authentication"),
        (
            |c| c.params[MIDDLE].extended_key_usages = vec![Usage::ClientAuth],
            "2 in the chain), which is not valid for this purpose",
        ),
        (|c| c.params[MIDDLE].is_ca = IsCa::ExplicitNoCa, "2 in the chain), which is not a CA"),
        (|c| c.params[LEAF].is_ca = IsCa::Ca(BasicConstraints::Unconstrained), "is a CA certificate"),
        (
            |c| {
                let permitted_subtrees = vec![GeneralSubtree::DnsName("example.com".to_owned())];
                c.params[ROOT].name_constraints =
                    Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
            },
            "constraints of \"CN=root\" (permitted: example.com): its names are 127.0.0.1, *.example.org",
        ),
        (
            |c| {
                c.params[MIDDLE].custom_extensions =
                    vec![CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0])];
                c.params[MIDDLE].custom_extensions[0].set_criticality(true);
            },
            "critical extension that is not supported",
        ),
    ];
    for (edit, expected) in cases {
        let (good, bad) = (files(|_| {}), files(edit));
        let running = good.open();
        for part in [Part::Certificate, Part::Key, Part::Authorities] {
            std::fs::copy(bad.config.file(part), good.config.file(part)).unwrap();
        }
        assert_eq!(running.renew(&[]).await, Ok(false));
        let reload = running.renew(&[]).await.unwrap_err().why;
        for message in [bad.refused().why, reload, handshake_error(&bad, own(&bad).await).await] {
            assert!(message.contains(expected), "{expected}: {message}");
        }
    }
    let reversed = files(|c| c.sent.reverse()).refused().why;
    assert!(reversed.contains("it matches certificate 2, which must come first"), "{reversed}");
}

#[test]
fn files_that_fail_only_some_handshakes_load_with_a_warning() {
    let cases: [(Edit, &str, &str); 13] = [
        (|_| {}, "A.example.org", ""),
        (|c| c.sent = vec![LEAF, ROOT, MIDDLE], "127.0.0.1", ""),
        (|c| (c.sent, c.trusted) = (vec![LEAF], vec![MIDDLE]), "127.0.0.1", ""),
        (|c| (c.sent, c.trusted) = (vec![LEAF], vec![ROOT, MIDDLE]), "127.0.0.1", "the node does not send"),
        (|_| {}, "[::1]", "only for 127.0.0.1, *.example.org;"),
        (|_| {}, "a.b.example.org", "a wildcard matches exactly one"),
        (|_| {}, "example.org", "a wildcard matches exactly one"),
        (|c| c.params[LEAF].subject_alt_names.clear(), "leaf", "the common name (CN) is ignored"),
        (|c| c.params[LEAF].subject_alt_names = vec![dns("127.0.0.1")], "127.0.0.1", "listed as a DNS name"),
        (
            |c| c.params[LEAF].key_usages = vec![KeyUsagePurpose::KeyAgreement],
            "127.0.0.1",
            "digitalSignature",
        ),
        (
            |c| c.params[ROOT].not_after = date_time_ymd(1980, 1, 1),
            "127.0.0.1",
            "root\" (number 1 in the file) expired",
        ),
        (
            |c| c.params[ROOT].not_before = date_time_ymd(3000, 1, 4),
            "127.0.0.1",
            "not valid for another 3 days",
        ),
        (
            |c| c.params[MIDDLE].not_after = date_time_ymd(3000, 1, 4),
            "127.0.0.1",
            "2 in the chain) expires soon, in 3 days",
        ),
    ];
    for (edit, host, expected) in cases {
        let warnings = files(edit).open().warnings(&[format!("{host}:7401")], year(3000));
        assert_eq!(warnings.len(), usize::from(!expected.is_empty()), "{expected}: {warnings:?}");
        assert!(warnings.iter().all(|warning| warning.why.contains(expected)), "{expected}: {warnings:?}");
    }
}

#[tokio::test]
async fn the_expiry_is_that_of_the_first_needed_certificate() {
    let unused = Authority::new(0..86_400).unwrap();
    for (index, as_peer) in [(LEAF, 3000), (MIDDLE, 3000), (ROOT, 4000)] {
        let files = files(|c| c.params[index].not_after = date_time_ymd(3000, 1, 1));
        append(&files.config.ca, &unused.own().certificate);
        append(&files.config.certificate, &unused.own().certificate);
        assert_eq!(files.open().expires(), year(3000), "{index}");
        assert_eq!(peer_expiry(&own(&files).await.cert, UnixTime::now().as_secs()), Some(year(as_peer)));
    }
}

#[tokio::test]
async fn a_newly_damaged_block_prevents_a_reload_but_not_a_start() {
    let files = files(|_| {});
    let running = files.open();
    append(&files.config.ca, "AAAA\n-----END CERTIFICATE-----\n");
    assert_eq!(running.renew(&[]).await, Ok(false));
    assert_eq!(files.open().warnings(&[], year(3000)), [running.renew(&[]).await.unwrap_err()]);
}

#[tokio::test]
async fn both_sides_name_the_defect_of_a_client_certificate() {
    let cases: [(Edit, &str); 4] = [
        (|c| c.params[LEAF].not_before = date_time_ymd(3000, 1, 1), "is not valid for another"),
        (|c| c.params[LEAF].extended_key_usages = vec![Usage::ServerAuth], "lacks client authentication"),
        (|c| c.params[LEAF].is_ca = IsCa::Ca(BasicConstraints::Unconstrained), "is a CA certificate"),
        (
            |c| c.params[MIDDLE].not_after = date_time_ymd(1980, 1, 1),
            "intermediate certificate \"CN=middle\"",
        ),
    ];
    let server = files(|_| {});
    for (edit, expected) in cases {
        let bad = files(edit);
        let [ca, certificate, key] =
            [&server.config.ca, &bad.config.certificate, &bad.config.key].map(|file| Some(file.clone()));
        let files = ClientFiles { ca, certificate, key };
        let warning = ClientTls::warnings(&files).remove(0).why;
        let client = ClientTls::open(files).unwrap();
        let (accepted, _) = meet(&server.open(), Port::Client, |address| client.connector(address)).await;
        for message in [warning, accepted.unwrap_err()] {
            assert!(message.contains(expected), "{expected}: {message}");
        }
    }
}

/// Changes the last byte of every occurrence of an OID, because rcgen creates only supported keys and signatures.
fn with_oid(der: &[u8], oid: &[u8], last: u8) -> Vec<u8> {
    let mut changed = der.to_vec();
    for (start, _) in der.windows(oid.len()).enumerate().filter(|(_, bytes)| *bytes == oid) {
        changed[start + oid.len() - 1] = last;
    }
    changed
}

#[tokio::test]
async fn unsupported_algorithms_are_named() {
    let (p384, ecdsa_sha256) = ([6, 5, 0x2b, 0x81, 4, 0, 34], [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2]);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap().serialize_der();
    let rsa = [&[0x30, 70, 2, 1, 0, 2, 65, 0][..], &[0xff; 64]].concat();
    for (key, name, is_supported) in [
        (PrivateKeyDer::Pkcs8(key.clone().into()), "ECDSA P-384", true),
        (PrivateKeyDer::Pkcs8(with_oid(&key, &p384, 35).into()), "ECDSA P-521", false),
        (PrivateKeyDer::Pkcs8(with_oid(&key, &p384, 10).into()), "ECDSA secp256k1", false),
        (PrivateKeyDer::Pkcs1(rsa.into()), "RSA with 512 bits", false),
    ] {
        let found = KeyType::of_private(&key).unwrap();
        assert_eq!((found.to_string().as_str(), found.can_sign()), (name, is_supported));
    }
    let files = files(|_| {});
    for (index, last, expected) in [
        (LEAF, 4, "certificate is signed using ECDSA with SHA-512, which is not supported"),
        (MIDDLE, 1, "2 in the chain), which is signed using ECDSA with SHA-224"),
    ] {
        let mut own = own(&files).await;
        own.cert[index] = with_oid(&own.cert[index], &ecdsa_sha256, last).into();
        let message = handshake_error(&files, own).await;
        assert!(message.contains(expected), "{message}");
    }
}
