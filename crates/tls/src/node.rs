//! What a node shows and trusts on all its ports.
//!
//! A peer can write to any log, so nodes present certificates even if clients need none. A node's certificate must have the
//! extended key usage for server authentication, which keeps client certificates of the same CA from the peer port. One
//! without any extended key usage would be valid for every purpose, and is rejected.

use crate::acceptor::{Acceptor, Port};
use crate::certificate::{OfNodes, is_for, pair};
use crate::config::{Config, Require};
use crate::connect::{Connector, server_name};
use crate::diagnosis::{Diagnosis, name_mismatch};
use crate::files::{Part, Pem, Unusable, fingerprint};
use crate::info::CertificateInfo;
use crate::inspection::{Inspection, defect};
use crate::settings::{self, Server, provider};
use crate::trust::{self, Usage};
use crate::verifier::Diagnosing;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// What a node shows and trusts, as its files have it now.
pub struct NodeTls {
    config: Config,
    load: Load,
    current: ArcSwap<Loaded>,
    /// Set while the files cannot be used.
    broken: Mutex<Option<Broken>>,
}

struct Broken {
    /// The fingerprint of the files.
    seen: u64,
    /// Set when it is reported, at the second read of these files.
    error: Option<Unusable>,
}

type Load = fn(&Config, &[Pem<'_>; 3]) -> Result<Loaded, Unusable>;

struct Loaded {
    seen: u64,
    own: Arc<CertifiedKey>,
    client: Server,
    /// `None` for the files of a listener.
    node: Option<NodeOnly>,
    inspection: Inspection,
    /// Warnings about unusable PEM blocks.
    skipped: Vec<Unusable>,
    damaged: Vec<Unusable>,
}

struct NodeOnly {
    peer: Server,
    http: Server,
    web: Server,
    outgoing: Arc<ClientConfig>,
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeTls").field("config", &self.config).finish_non_exhaustive()
    }
}

impl NodeTls {
    /// Reads the files; `None` where there is to be no TLS. Refuses what other nodes or clients would.
    pub fn open(config: &Config) -> Result<Option<Arc<Self>>, Unusable> {
        config.check_whole()?;
        if !config.is_on() {
            return Ok(None);
        }
        Self::read(config, Loaded::of).map(Some)
    }

    /// Reads the files of a listener, which serves only [`Port::Client`] and makes no connections. Any CA may have issued its
    /// certificate. `config.ca` only verifies clients, and may be empty.
    pub fn open_listener(config: &Config) -> Result<Arc<Self>, Unusable> {
        Self::read(config, Loaded::of_listener)
    }

    fn read(config: &Config, load: Load) -> Result<Arc<Self>, Unusable> {
        let read = |part| Pem::read(part, config.file(part));
        let (certificate, key) = (read(Part::Certificate)?, read(Part::Key)?);
        let ca = if config.has_ca() { read(Part::Authorities)? } else { Pem::absent(Part::Authorities) };
        let current = ArcSwap::from_pointee(load(config, &[certificate, key, ca])?);
        Ok(Arc::new(Self { config: config.clone(), load, current, broken: Mutex::default() }))
    }

    /// Reads the files again: whether new ones are in use from here on. Connections that stand go on as they are. An
    /// error says that files cannot be used and that the old ones stay in use: once, and only when it is so at two
    /// looks in a row, because a certificate and its key are replaced one after the other.
    ///
    /// Others reach the node at `addresses`. A certificate that is no longer for one of them is not used.
    pub async fn renew(&self, addresses: &[String]) -> Result<bool, Unusable> {
        let files = read_aside(&self.config).await;
        let seen = files.as_ref().map_or(0, seen);
        let mut broken = self.broken.lock();
        if seen == self.current.load().seen {
            *broken = None;
            return Ok(false);
        }
        let loaded = files.and_then(|files| (self.load)(&self.config, &files));
        match loaded.and_then(|loaded| self.check_replacement(&loaded, addresses).map(|()| loaded)) {
            Ok(loaded) => {
                self.current.store(Arc::new(loaded));
                *broken = None;
                Ok(true)
            }
            Err(error) => {
                let previous = broken.take().filter(|broken| broken.seen == seen);
                *broken = Some(Broken { seen, error: previous.is_some().then(|| error.clone()) });
                if previous.is_some_and(|broken| broken.error.is_none()) { Err(error) } else { Ok(false) }
            }
        }
    }

    /// The error of [`Self::renew`], until the files change again.
    pub fn reload_error(&self) -> Option<Unusable> {
        self.broken.lock().as_ref()?.error.clone()
    }

    /// Rejects files with a defect that the current files do not have, even if it would not prevent a start.
    fn check_replacement(&self, next: &Loaded, addresses: &[String]) -> Result<(), Unusable> {
        let current = self.current.load();
        let is_new = |block: &&Unusable| current.damaged.iter().all(|old| old.part != block.part);
        if let Some(block) = next.damaged.iter().find(is_new) {
            return Err(block.clone());
        }
        let mut covered = addresses.iter().filter(|address| current.uncovered(address).is_none());
        match covered.find_map(|address| next.uncovered(address)) {
            None => Ok(()),
            Some(why) => Err(Unusable::new(Part::Certificate, &self.config.certificate, why)),
        }
    }

    /// Problems that do not prevent a start, but fail some handshakes at `now` (in seconds since 1970) or soon after.
    /// `addresses` are the node's advertised addresses.
    pub fn warnings(&self, addresses: &[String], now: u64) -> Vec<Unusable> {
        let current = self.current.load();
        let names =
            addresses.iter().filter_map(|address| Some((Part::Certificate, current.uncovered(address)?)));
        let found = names.chain(current.inspection.warnings(now));
        let found = found.map(|(part, why)| Unusable::new(part, self.config.file(part), why));
        current.skipped.iter().cloned().chain(found).collect()
    }

    /// The earliest expiry among the node's certificate and the intermediate and CA certificates that it depends on,
    /// in seconds since 1970.
    pub fn expires(&self) -> u64 {
        self.current.load().inspection.expires()
    }

    /// Connects to another node at `host:port`.
    pub fn connector(self: &Arc<Self>, address: &str) -> Connector {
        let tls = Arc::clone(self);
        let takes_plain = self.config.require == Require::None;
        Connector::new(address, takes_plain, move || Arc::clone(&tls.current.load().node().outgoing))
    }

    /// Creates the acceptor for a port.
    pub fn acceptor(self: &Arc<Self>, port: Port) -> Acceptor {
        Acceptor::new(Arc::clone(self), port)
    }

    pub(crate) fn require(&self) -> Require {
        self.config.require
    }

    pub(crate) fn tls_acceptor(&self, port: Port) -> Server {
        let current = self.current.load();
        let config = match port {
            Port::Client => &current.client,
            Port::Peer => &current.node().peer,
            Port::Http => &current.node().http,
            Port::Web => &current.node().web,
        };
        config.clone()
    }
}

async fn read_aside(config: &Config) -> Result<[Pem<'_>; 3], Unusable> {
    let read = |part| Pem::read_aside(part, config.file(part));
    let (certificate, key) = (read(Part::Certificate).await?, read(Part::Key).await?);
    let ca = if config.has_ca() { read(Part::Authorities).await? } else { Pem::absent(Part::Authorities) };
    Ok([certificate, key, ca])
}

fn seen(files: &[Pem<'_>; 3]) -> u64 {
    fingerprint(&files.each_ref())
}

/// Accepts a client without a certificate, so that the protocol can report that one is required.
fn client_verifier(
    authorities: &Pem<'_>,
    node_chain: &[CertificateDer<'_>],
) -> Result<Arc<dyn ClientCertVerifier>, Unusable> {
    let roots = Arc::new(trust::roots(authorities, Usage::Client, node_chain)?);
    let builder = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider()));
    builder.allow_unauthenticated().build().map_err(|error| authorities.unusable(error.to_string()))
}

impl Loaded {
    fn of(config: &Config, files: &[Pem<'_>; 3]) -> Result<Self, Unusable> {
        let [certificate, key, authorities] = files;
        let own = Arc::new(pair(certificate, key)?);
        let roots = Arc::new(trust::roots(authorities, Usage::Server, &own.cert)?);
        let shown = client_verifier(authorities, &own.cert)?;
        let nodes = Arc::new(OfNodes { shown: Arc::clone(&shown), roots: Arc::clone(&roots) });
        let cas: Arc<[CertificateInfo]> = CertificateInfo::of_all(&authorities.certificates()?).into();
        let skipped = [certificate.skipped(), authorities.skipped()].concat();
        nodes.check(&own).map_err(|error| {
            let why = Diagnosis { chain: &CertificateInfo::of_all(&own.cert), cas: &cas }.explain(&error);
            let note = skipped.first().map_or_else(
                || "`flotilla cert show` lists the certificates in a file".to_owned(),
                Unusable::to_string,
            );
            certificate.unusable(format!("the certificate {why} (tls.ca is {}; {note})", config.ca.display()))
        })?;
        let diagnosing =
            |inner: Arc<dyn ClientCertVerifier>| Arc::new(Diagnosing { inner, cas: Arc::clone(&cas) });
        Ok(Self {
            seen: seen(files),
            own: Arc::clone(&own),
            // Clients are asked for a certificate also where they need none: it says who they are.
            client: settings::server(Arc::clone(&own), diagnosing(Arc::clone(&shown)), "h2"),
            inspection: Inspection::new(&own.cert, &authorities.authorities()?, Arc::clone(&cas)),
            skipped,
            damaged: certificate.damaged().into_iter().chain(authorities.damaged()).collect(),
            node: Some(NodeOnly {
                web: settings::server(Arc::clone(&own), diagnosing(shown), "http/1.1"),
                peer: settings::server(Arc::clone(&own), diagnosing(nodes), "h2"),
                http: settings::server(Arc::clone(&own), WebPkiClientVerifier::no_client_auth(), "http/1.1"),
                outgoing: settings::client(roots, cas, Some(own)),
            }),
        })
    }

    fn of_listener(config: &Config, files: &[Pem<'_>; 3]) -> Result<Self, Unusable> {
        let [certificate, key, authorities] = files;
        let own = Arc::new(pair(certificate, key)?);
        let (inner, cas) = if config.has_ca() {
            (client_verifier(authorities, &[])?, CertificateInfo::of_all(&authorities.certificates()?))
        } else {
            (WebPkiClientVerifier::no_client_auth(), Vec::new())
        };
        let cas: Arc<[CertificateInfo]> = cas.into();
        let inspection = Inspection::unverified(&own.cert, Arc::clone(&cas));
        // Clients may have another path to a CA, so defects of intermediates are only warnings.
        if let Some(why) = defect(&inspection.chain[..1], "server", UnixTime::now().as_secs()) {
            return Err(certificate.unusable(why));
        }
        Ok(Self {
            seen: seen(files),
            client: settings::server(Arc::clone(&own), Arc::new(Diagnosing { inner, cas }), "h2"),
            own,
            node: None,
            inspection,
            skipped: [certificate.skipped(), authorities.skipped()].concat(),
            damaged: certificate.damaged().into_iter().chain(authorities.damaged()).collect(),
        })
    }

    fn node(&self) -> &NodeOnly {
        self.node.as_ref().expect("the files of a listener serve only its clients")
    }

    /// Why a client that connects to `address` would reject the certificate.
    fn uncovered(&self, address: &str) -> Option<String> {
        if address.parse::<SocketAddr>().is_ok_and(|socket| socket.ip().is_unspecified()) {
            return None;
        }
        let reason = match server_name(address) {
            Some(name) if is_for(&self.own, &name) => return None,
            Some(name) => name_mismatch(self.inspection.chain.first()?, &name.to_str()),
            None => ": the host is neither a valid DNS name nor an IP address".to_owned(),
        };
        Some(format!(
            "the certificate is not valid for {address} (the node's advertised address){reason}; add the host to \
             the certificate or change the address"
        ))
    }
}

#[cfg(test)]
mod tests;
