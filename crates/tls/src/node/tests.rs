//! Two sides over real sockets: who comes in, what a renewed certificate changes, and which files are refused.

mod chains;
mod trust;

use super::*;
use crate::acceptor::Accepted;
use crate::client::{ClientFiles, ClientTls};
use crate::connect::ConnectError;
use crate::error::Cause;
use crate::issue::testing::{authority, without_uses};
use crate::issue::{Authority, Issued};
use crate::stream::Stream;
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tower::Service as _;

/// A node's files in a directory of its own.
struct Files {
    directory: tempfile::TempDir,
    config: Config,
}

impl Files {
    fn of(authority: &Authority) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let [ca, _] = authority.own().save(directory.path(), "ca", false).unwrap();
        let [certificate, key] = node_of(authority).save(directory.path(), "node", false).unwrap();
        Self { directory, config: Config { certificate, key, ca, require: Require::Tls } }
    }

    fn open(&self) -> Arc<NodeTls> {
        NodeTls::open(&self.config).unwrap().unwrap()
    }

    fn refused(&self) -> Unusable {
        NodeTls::open(&self.config).unwrap_err()
    }

    /// As a program that renews certificates does.
    fn replace(&self, issued: &Issued) {
        issued.save(self.directory.path(), "node", true).unwrap();
    }
}

fn node_of(authority: &Authority) -> Issued {
    authority.node("node", &["127.0.0.1".to_owned()]).unwrap()
}

type Met = (Result<Accepted, String>, Result<TokioIo<Stream>, ConnectError>);

/// One connection to a port, seen from both sides.
async fn meet(server: &Arc<NodeTls>, port: Port, client: impl FnOnce(&str) -> Connector) -> Met {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut connector = client(&listener.local_addr().unwrap().to_string());
    let acceptor = server.acceptor(port);
    let accepted = async {
        let (stream, _) = listener.accept().await.unwrap();
        acceptor.accept(stream).await
    };
    tokio::join!(accepted, connector.call(Uri::default()))
}

fn client(files: &Files, own: Option<&Issued>) -> Arc<ClientTls> {
    let own = own.map(|own| own.save(files.directory.path(), "client", true).unwrap());
    let (certificate, key) = own.map(|[certificate, key]| (certificate, key)).unzip();
    ClientTls::open(ClientFiles { ca: Some(files.config.ca.clone()), certificate, key }).unwrap()
}

#[tokio::test]
async fn only_nodes_of_the_same_authority_come_in_by_the_port_for_nodes() {
    let ours = authority();
    let (one, two) = (Files::of(&ours), Files::of(&ours));
    let (server, node) = (one.open(), two.open());
    let (accepted, _) = meet(&server, Port::Peer, |address| node.connector(address)).await;
    assert!(matches!(accepted, Ok(Accepted::Admitted(Stream::Tls(..)))), "{accepted:?}");

    // It trusts the server, and nobody trusts it.
    let stranger = Files::of(&authority());
    let theirs = std::fs::read_to_string(&stranger.config.ca).unwrap();
    std::fs::write(&stranger.config.ca, theirs + &ours.own().certificate).unwrap();
    let stranger = stranger.open();
    let (accepted, _) = meet(&server, Port::Peer, |address| stranger.connector(address)).await;
    let refused = accepted.unwrap_err();
    assert!(refused.contains("not signed by a trusted CA"), "{refused}");

    for of_client in [ours.client("billing").unwrap(), without_uses(&ours)] {
        let with = client(&one, Some(&of_client));
        let (accepted, _) = meet(&server, Port::Peer, |address| with.connector(address)).await;
        let refused = accepted.unwrap_err();
        assert!(refused.contains("not valid for this purpose"), "{refused}");
    }

    let without = client(&one, None);
    let (accepted, _) = meet(&server, Port::Peer, |address| without.connector(address)).await;
    let Ok(Accepted::Refused(_, error)) = accepted else { panic!("{accepted:?}") };
    assert_eq!(error.cause, Cause::CertificateWanted);
}

#[tokio::test]
async fn who_only_looks_whether_a_port_is_open_is_not_refused() {
    let server = Files::of(&authority()).open();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    drop(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
    let (stream, _) = listener.accept().await.unwrap();
    let accepted = server.acceptor(Port::Peer).accept(stream).await;
    assert!(matches!(accepted, Ok(Accepted::Closed)), "{accepted:?}");
}

#[tokio::test]
async fn an_abandoned_handshake_is_not_a_tls_error() {
    let server = Files::of(&authority()).open();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    TcpStream::connect(listener.local_addr().unwrap()).await.unwrap().write_all(&[0x16, 3, 1]).await.unwrap();
    let accepted = server.acceptor(Port::Peer).accept(listener.accept().await.unwrap().0).await;
    assert!(matches!(accepted, Ok(Accepted::Closed)), "{accepted:?}");
}

#[tokio::test]
async fn a_client_needs_what_is_required_of_it() {
    let ours = authority();
    let mut files = Files::of(&ours);
    let (with, without) = (client(&files, Some(&ours.client("billing").unwrap())), client(&files, None));
    for (require, is_admitted) in [(Require::None, true), (Require::Tls, true), (Require::Certificate, false)]
    {
        files.config.require = require;
        let server = files.open();
        let (accepted, _) = meet(&server, Port::Client, |address| with.connector(address)).await;
        let Ok(Accepted::Admitted(stream)) = accepted else { panic!("{require:?}: {accepted:?}") };
        assert_eq!(stream.principal().as_deref(), Some("CN=billing"), "{require:?}");
        assert_eq!(stream.expires(), Some(server.expires()), "both are of today");
        let (accepted, _) = meet(&server, Port::Client, |address| without.connector(address)).await;
        assert_eq!(matches!(accepted, Ok(Accepted::Admitted(_))), is_admitted, "{require:?}: {accepted:?}");
        assert!(matches!(accepted, Ok(Accepted::Admitted(_) | Accepted::Refused(..))), "{accepted:?}");
    }
}

#[tokio::test]
async fn a_client_is_told_in_words_what_is_wrong_with_a_server() {
    let ours = authority();
    let (files, others) = (Files::of(&ours), Files::of(&authority()));
    let stranger = client(&others, None);
    let (_, met) = meet(&files.open(), Port::Client, |address| stranger.connector(address)).await;
    let Err(ConnectError::Tls(error)) = met else { panic!("it trusts everybody") };
    assert_eq!(error.cause, Cause::NotTrusted, "{error}");

    files.replace(&ours.node("node", &["node-1.example".to_owned()]).unwrap());
    let elsewhere = files.open();
    let client = client(&files, None);
    // On loopback all names of a node are its own, save one.
    let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let mut connector = client.connector(&listener.local_addr().unwrap().to_string());
    let acceptor = elsewhere.acceptor(Port::Client);
    let accepted = async { acceptor.accept(listener.accept().await.unwrap().0).await };
    let (_, met) = tokio::join!(accepted, connector.call(Uri::default()));
    let Err(ConnectError::Tls(error)) = met else { panic!("it takes any name") };
    assert_eq!(error.cause, Cause::BadCertificate);
    assert!(error.message.contains("is not valid for 127.0.0.2, only for "), "{error}");
}

/// The certificate that a server has shown.
fn shown(stream: &Stream) -> Vec<u8> {
    let Stream::Tls(stream, _) = stream else { panic!("plain text") };
    stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
}

#[tokio::test]
async fn a_new_certificate_is_shown_to_new_connections_and_old_ones_go_on() {
    let ours = authority();
    let files = Files::of(&ours);
    let (server, client) = (files.open(), client(&files, None));
    let (old_there, old_here) = meet(&server, Port::Client, |address| client.connector(address)).await;
    let Ok(Accepted::Admitted(mut old_there)) = old_there else { panic!("{old_there:?}") };
    let mut old_here = old_here.unwrap().into_inner();
    assert_eq!(server.renew(&[]).await, Ok(false), "nothing has changed");

    files.replace(&node_of(&ours));
    assert_eq!(server.renew(&[]).await, Ok(true));
    let (_, new) = meet(&server, Port::Client, |address| client.connector(address)).await;
    assert_ne!(shown(&new.unwrap().into_inner()), shown(&old_here));
    let mut heard = [0; 5];
    old_here.write_all(b"hello").await.unwrap();
    old_here.flush().await.unwrap();
    old_there.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"hello");
}

#[tokio::test]
async fn a_new_certificate_has_to_be_for_the_hosts_that_others_use() {
    let ours = authority();
    let files = Files::of(&ours);
    let replace = |host: &str| files.replace(&ours.node("node", &[host.to_owned()]).unwrap());
    replace("node-1.cluster.example");
    let (server, addresses) = (files.open(), ["node-1.cluster.example:7401".to_owned()]);
    replace("node-2.cluster.example");
    assert_eq!(server.renew(&addresses).await, Ok(false), "the right one may be there in a moment");
    let refused = server.renew(&addresses).await.unwrap_err().to_string();
    assert!(refused.contains("is not valid for node-1.cluster.example:7401"), "{refused}");
    replace("*.cluster.example");
    assert_eq!(server.renew(&addresses).await, Ok(true));
}

#[tokio::test]
async fn a_broken_file_is_told_of_once_and_the_old_certificate_stays() {
    let ours = authority();
    let files = Files::of(&ours);
    let (server, client) = (files.open(), client(&files, None));
    // The certificate is there and its key is not yet.
    let next = node_of(&ours);
    std::fs::write(&files.config.certificate, &next.certificate).unwrap();
    assert_eq!(server.renew(&[]).await, Ok(false), "it may be there in a moment");
    let broken = server.renew(&[]).await.unwrap_err();
    assert_eq!(broken.part, Part::Key, "{broken}");
    assert_eq!(server.renew(&[]).await, Ok(false), "once");
    let (accepted, _) = meet(&server, Port::Client, |address| client.connector(address)).await;
    assert!(matches!(accepted, Ok(Accepted::Admitted(_))), "{accepted:?}");

    std::fs::write(&files.config.key, &next.key).unwrap();
    assert_eq!(server.renew(&[]).await, Ok(true));
    std::fs::remove_file(&files.config.ca).unwrap();
    assert_eq!(server.renew(&[]).await, Ok(false));
    assert_eq!(server.renew(&[]).await.unwrap_err().part, Part::Authorities);
}

type Change<'a> = &'a dyn Fn(&mut Files);

#[test]
fn files_that_can_never_work_are_refused_with_what_to_do() {
    let ours = authority();
    let (other, foreign) = (Files::of(&ours), Files::of(&authority()));
    let refused = |change: Change<'_>| {
        let mut files = Files::of(&ours);
        change(&mut files);
        let refused = files.refused();
        (refused.part, refused.to_string())
    };
    let cases: [(Change<'_>, Part, &str); 9] = [
        (
            &|files| files.config.key = "".into(),
            Part::Key,
            "TLS requires tls.certificate, tls.key and tls.ca",
        ),
        (&|files| files.config.key = "/no/such.key".into(), Part::Key, "/no/such.key: No such file"),
        (
            &|files| files.config.certificate.clone_from(&files.config.key),
            Part::Certificate,
            "contains a private key but no certificate",
        ),
        (
            &|files| files.config.key.clone_from(&other.config.key),
            Part::Key,
            "the key does not match the first certificate",
        ),
        (
            &|files| files.config.ca.clone_from(&foreign.config.ca),
            Part::Certificate,
            "is not signed by a trusted CA: a trusted CA is named \"CN=Flotilla CA\", but another key",
        ),
        (&|files| files.replace(&expired()), Part::Certificate, "the certificate expired "),
        (
            &|files| files.replace(&ours.client("a").unwrap()),
            Part::Certificate,
            "lacks server authentication",
        ),
        (&|files| files.replace(&without_uses(&ours)), Part::Certificate, "lacks server authentication"),
        (&|files| files.replace(ours.own()), Part::Certificate, "is a CA certificate"),
    ];
    for (change, part, why) in cases {
        let (of, said) = refused(change);
        assert_eq!(of, part, "{said}");
        assert!(said.contains(why), "{why}: {said}");
    }
    let wanted = Config { require: Require::Certificate, ..Config::default() };
    assert_eq!(NodeTls::open(&wanted).unwrap_err().part, Part::Certificate);
    assert!(NodeTls::open(&Config::default()).unwrap().is_none());
}

/// Of an authority that nobody knows; its time is looked at first.
fn expired() -> Issued {
    node_of(&authority().lasting(0..86_400))
}

#[tokio::test]
async fn p384_is_used_only_if_the_client_offers_nothing_faster() {
    use rustls::crypto::CryptoProvider;
    use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
    let files = Files::of(&authority());
    let server = files.open();
    let roots = Arc::new(Pem::read(Part::Authorities, &files.config.ca).unwrap().authorities().unwrap());
    for version in rustls::ALL_VERSIONS {
        for (kx_groups, expected) in [
            (provider().kx_groups.clone(), X25519),
            (vec![SECP384R1, X25519, SECP256R1], X25519),
            (vec![SECP384R1, SECP256R1], SECP256R1),
            (vec![SECP384R1], SECP384R1),
        ] {
            let offer = Arc::new(CryptoProvider { kx_groups, ..CryptoProvider::clone(provider()) });
            let builder =
                ClientConfig::builder_with_provider(offer).with_protocol_versions(&[*version]).unwrap();
            let config = Arc::new(builder.with_root_certificates(Arc::clone(&roots)).with_no_client_auth());
            let (accepted, _) = meet(&server, Port::Client, |address| {
                Connector::new(address, false, move || Arc::clone(&config))
            })
            .await;
            let Ok(Accepted::Admitted(Stream::Tls(stream, _))) = accepted else { panic!("{accepted:?}") };
            assert_eq!(stream.get_ref().1.negotiated_key_exchange_group().unwrap().name(), expected.name());
        }
    }
}

#[tokio::test]
async fn a_listener_without_a_ca_reloads_its_certificate() {
    let (files, next) = (Files::of(&authority()), authority());
    let config = Config { ca: std::path::PathBuf::new(), ..files.config.clone() };
    let server = NodeTls::open_listener(&config).unwrap();
    files.replace(&next.client("billing").unwrap());
    assert_eq!(NodeTls::open_listener(&config).unwrap_err().part, Part::Certificate);
    assert_eq!(server.renew(&[]).await, Ok(false));
    files.replace(&node_of(&next));
    assert_eq!(server.renew(&[]).await, Ok(true));
    let trusted = Files::of(&next);
    let (accepted, _) =
        meet(&server, Port::Client, |address| client(&trusted, None).connector(address)).await;
    assert!(matches!(accepted, Ok(Accepted::Admitted(Stream::Tls(..)))), "{accepted:?}");
}
