//! What a client trusts and shows.

use crate::certificate::{expires, pair};
use crate::connect::Connector;
use crate::files::{Part, Pem, Unusable, fingerprint};
use crate::info::CertificateInfo;
use crate::inspection::client_defect;
use crate::settings;
use crate::trust::{self, Usage};
use parking_lot::Mutex;
use rustls::pki_types::UnixTime;
use rustls::{ClientConfig, RootCertStore};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The files of a client, all PEM. They are read again for each new connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFiles {
    /// The authorities that are trusted. Default: the machine's own list.
    pub ca: Option<PathBuf>,
    /// The client's certificate, for clusters that want one. Default: none.
    pub certificate: Option<PathBuf>,
    /// Its private key. Default: in the same file.
    pub key: Option<PathBuf>,
}

/// What a client trusts and shows.
pub struct ClientTls {
    files: ClientFiles,
    current: Mutex<Loaded>,
}

#[derive(Clone)]
struct Loaded {
    seen: u64,
    /// The client certificate and its intermediates.
    chain: Arc<[CertificateInfo]>,
    config: Arc<ClientConfig>,
}

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientTls").field("files", &self.files).finish_non_exhaustive()
    }
}

impl ClientTls {
    /// Reads the files.
    pub fn open(files: ClientFiles) -> Result<Arc<Self>, Unusable> {
        let current = Mutex::new(load(&files, None)?);
        Ok(Arc::new(Self { files, current }))
    }

    /// The warnings that [`Self::open`] logs, for programs without a log.
    pub fn warnings(files: &ClientFiles) -> Vec<Unusable> {
        let [ca, certificate] = [(Part::Authorities, &files.ca), (Part::Certificate, &files.certificate)]
            .map(|(part, file)| {
                let pem = Pem::read(part, file.as_deref()?).ok()?;
                pem.certificates().is_ok().then_some(pem)
            });
        warnings(ca.as_ref(), certificate.as_ref())
    }

    /// Connects to `host:port`.
    pub fn connector(self: &Arc<Self>, address: &str) -> Connector {
        let tls = Arc::clone(self);
        Connector::new(address, false, move || tls.config())
    }

    /// Connects to a web server that speaks HTTP/1.1, at `host:port`.
    pub fn web_connector(self: &Arc<Self>, address: &str) -> Connector {
        let tls = Arc::clone(self);
        Connector::new(address, false, move || settings::for_web(&tls.config()))
    }

    /// A program may run for longer than its certificate is valid. A file that cannot be used changes nothing.
    fn config(&self) -> Arc<ClientConfig> {
        let mut current = self.current.lock();
        match load(&self.files, Some(&current)) {
            Ok(loaded) => *current = loaded,
            Err(error) => tracing::warn!(%error, "cannot reload the certificates"),
        }
        Arc::clone(&current.config)
    }
}

/// `before`, where the files have not changed since.
fn load(files: &ClientFiles, before: Option<&Loaded>) -> Result<Loaded, Unusable> {
    let ca = files.ca.as_deref().map(|file| Pem::read(Part::Authorities, file)).transpose()?;
    let certificate =
        files.certificate.as_deref().map(|file| Pem::read(Part::Certificate, file)).transpose()?;
    let key = files.key.as_deref().or(files.certificate.as_deref());
    let key = key.map(|file| Pem::read(Part::Key, file)).transpose()?;
    let read: Vec<&Pem<'_>> = [&ca, &certificate, &key].into_iter().flatten().collect();
    let seen = fingerprint(&read);
    if let Some(before) = before.filter(|before| before.seen == seen) {
        return Ok(before.clone());
    }
    let (roots, cas) = match &ca {
        Some(ca) => (trust::roots(ca, Usage::Server, &[])?, CertificateInfo::of_all(&ca.certificates()?)),
        None => (of_machine()?, Vec::new()),
    };
    let own = match (&certificate, &key) {
        (Some(certificate), Some(key)) => {
            let own = pair(certificate, key)?;
            if expires(&own) < UnixTime::now().as_secs() {
                return Err(certificate.unusable("the certificate has expired"));
            }
            Some(Arc::new(own))
        }
        (None, Some(key)) => return Err(key.unusable("a key without its certificate")),
        _ => None,
    };
    let chain = own.as_ref().map(|own| CertificateInfo::of_all(&own.cert)).unwrap_or_default();
    let leaf_defect = |chain: &[CertificateInfo]| client_defect(chain.get(..1)?, UnixTime::now().as_secs());
    // Keep a working certificate while its replacement would be rejected.
    if let (Some(certificate), Some(before), Some(why)) = (&certificate, before, leaf_defect(&chain))
        && leaf_defect(&before.chain).is_none()
    {
        return Err(certificate.unusable(why));
    }
    for warning in warnings(ca.as_ref(), certificate.as_ref()) {
        tracing::warn!("{warning}");
    }
    Ok(Loaded { seen, chain: chain.into(), config: settings::client(Arc::new(roots), cas.into(), own) })
}

/// These are not errors, because the server decides: its clock may differ, or it may not request a certificate.
fn warnings(ca: Option<&Pem<'_>>, certificate: Option<&Pem<'_>>) -> Vec<Unusable> {
    let defect = certificate.and_then(|pem| {
        let chain = CertificateInfo::of_all(&pem.certificates().ok()?);
        client_defect(&chain, UnixTime::now().as_secs()).map(|why| pem.unusable(why))
    });
    ca.into_iter().chain(certificate).flat_map(Pem::skipped).chain(defect).collect()
}

/// The authorities that this machine trusts.
fn of_machine() -> Result<RootCertStore, Unusable> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        let why = "this host has no trusted CA certificates (package ca-certificates): specify a CA file";
        return Err(Unusable::new(Part::Authorities, Path::new(""), why));
    }
    Ok(roots)
}
