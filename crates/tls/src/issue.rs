//! Makes certificates for those who have none: an authority, and what it signs for nodes and clients.

use crate::certificate::for_servers;
use crate::files::{Part, Pem, Unusable};
use flotilla_types::TimestampMs;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::{ServerName, UnixTime};
use std::fmt;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Every authority has this name, so that one that was saved can sign again without its certificate being taken apart.
const AUTHORITY: &str = "Flotilla CA";

/// A certificate with its key, both as PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Issued {
    /// For everybody.
    pub certificate: String,
    /// For nobody else.
    pub key: String,
}

impl fmt::Debug for Issued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issued").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// Signs certificates of nodes and of clients.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    own: Issued,
    valid: Range<u64>,
}

/// From an hour ago, because clocks differ, for so many days: in seconds since 1970.
pub fn days(now: TimestampMs, days: u32) -> Range<u64> {
    let now = u64::try_from(now / 1000).unwrap_or(0);
    now.saturating_sub(3600)..now.saturating_add(u64::from(days) * 86_400)
}

impl Authority {
    /// A new one. It is valid for so long, and so is what it signs.
    pub fn new(valid: Range<u64>) -> Result<Self, String> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| error.to_string())?;
        let params = params(AUTHORITY, &[], &valid)?;
        let certificate = params.self_signed(&key).map_err(|error| error.to_string())?;
        let own = Issued { certificate: certificate.pem(), key: key.serialize_pem() };
        Ok(Self { issuer: Issuer::new(params, key), own, valid })
    }

    /// One that was saved. What it signs from here on is valid for so long.
    pub fn read(certificate: &Path, key: &Path, valid: Range<u64>) -> Result<Self, Unusable> {
        let [pem, key] = [Pem::read(Part::Authorities, certificate)?, Pem::read(Part::Key, key)?];
        let roots = pem.authorities()?;
        let signs = KeyPair::try_from(key.key()?.secret_der())
            .map_err(|error| key.unusable(format!("cannot be used: {error}")))?;
        let params = params(AUTHORITY, &[], &valid).map_err(|why| key.unusable(why))?;
        let own = Issued { certificate: format!("{}\n", pem.text()?.trim_end()), key: signs.serialize_pem() };
        let authority = Self { issuer: Issuer::new(params, signs), own, valid };
        // Nobody would trust what another key signs.
        let tried = authority.sign("a try", &[], &[ExtendedKeyUsagePurpose::ServerAuth]);
        let (tried, _) = tried.map_err(|why| key.unusable(why))?;
        let then = UnixTime::since_unix_epoch(Duration::from_secs(authority.valid.start));
        for_servers(tried.der(), &[], &roots, then).map_err(|_| {
            key.unusable(format!(
                "is not the key of {}, or the pair was not created by `flotilla cert ca`",
                certificate.display()
            ))
        })?;
        Ok(authority)
    }

    /// From here on it signs for another time.
    #[must_use]
    pub fn lasting(self, valid: Range<u64>) -> Self {
        Self { valid, ..self }
    }

    /// Its own certificate, which others trust, and its key.
    pub fn own(&self) -> &Issued {
        &self.own
    }

    /// For a node that others reach at `hosts`, names or addresses; the machine's own names for itself come with them.
    pub fn node(&self, name: &str, hosts: &[String]) -> Result<Issued, String> {
        let mut all = hosts.to_vec();
        for own in ["localhost", "127.0.0.1", "::1"] {
            if !all.iter().any(|host| host == own) {
                all.push(own.to_owned());
            }
        }
        let uses = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(name, &all, &uses)
    }

    /// For a client. No server can use it, and so no node either.
    pub fn client(&self, name: &str) -> Result<Issued, String> {
        self.issue(name, &[], &[ExtendedKeyUsagePurpose::ClientAuth])
    }

    fn issue(
        &self,
        name: &str,
        hosts: &[String],
        uses: &[ExtendedKeyUsagePurpose],
    ) -> Result<Issued, String> {
        let (certificate, key) = self.sign(name, hosts, uses)?;
        Ok(Issued { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    fn sign(
        &self,
        name: &str,
        hosts: &[String],
        uses: &[ExtendedKeyUsagePurpose],
    ) -> Result<(rcgen::Certificate, KeyPair), String> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| error.to_string())?;
        let mut params = params(name, hosts, &self.valid)?;
        params.is_ca = IsCa::NoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = uses.to_vec();
        let certificate = params.signed_by(&key, &self.issuer).map_err(|error| error.to_string())?;
        Ok((certificate, key))
    }
}

/// An authority's, before anything is changed.
fn params(name: &str, hosts: &[String], valid: &Range<u64>) -> Result<CertificateParams, String> {
    let is_host = |host: &str| ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_ok();
    if let Some(odd) = hosts.iter().find(|host| !is_host(host)) {
        return Err(format!("{odd:?} is not a valid host: expected a name or an address, without a port"));
    }
    let mut params = CertificateParams::new(hosts.to_vec()).map_err(|error| error.to_string())?;
    let at = |seconds| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    params.not_before = at(valid.start);
    params.not_after = at(valid.end);
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

impl Issued {
    /// Writes `NAME.crt` and `NAME.key`, which only its owner can read. Files that are there stay, unless they are to
    /// be replaced.
    pub fn save(&self, directory: &Path, name: &str, replace: bool) -> std::io::Result<[PathBuf; 2]> {
        let paths = ["crt", "key"].map(|end| directory.join(format!("{name}.{end}")));
        if !replace && let Some(there) = paths.iter().find(|path| path.exists()) {
            let why = format!("{} already exists", there.display());
            return Err(std::io::Error::new(std::io::ErrorKind::AlreadyExists, why));
        }
        std::fs::create_dir_all(directory)?;
        for (path, text, mode) in [(&paths[1], &self.key, 0o600), (&paths[0], &self.certificate, 0o644)] {
            // Whole or not at all: a node may be reading.
            let beside = directory.join(format!("{name}.new"));
            std::fs::remove_file(&beside).ok();
            create(&beside, mode)?.write_all(text.as_bytes())?;
            std::fs::rename(&beside, path)?;
        }
        Ok(paths)
    }
}

#[cfg(unix)]
fn create(path: &Path, mode: u32) -> std::io::Result<std::fs::File> {
    use std::os::unix::fs::OpenOptionsExt as _;
    std::fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(path)
}

#[cfg(not(unix))]
fn create(path: &Path, _mode: u32) -> std::io::Result<std::fs::File> {
    std::fs::OpenOptions::new().write(true).create_new(true).open(path)
}

#[cfg(test)]
pub(crate) mod testing {
    use super::{Authority, Issued, days};
    use flotilla_types::Clock as _;
    use flotilla_types::time::SystemClock;

    /// One that is valid today.
    pub(crate) fn authority() -> Authority {
        Authority::new(days(SystemClock::new().wall(), 1)).unwrap()
    }

    /// A certificate that does not say what it is for.
    pub(crate) fn without_uses(authority: &Authority) -> Issued {
        authority.issue("any", &["127.0.0.1".to_owned()], &[]).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::testing::authority;
    use super::*;

    #[test]
    fn a_saved_authority_signs_again_and_another_key_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (one, other) = (authority(), authority());
        let [certificate, key] = one.own().save(directory.path(), "ca", false).unwrap();
        let again = Authority::read(&certificate, &key, one.valid.clone()).unwrap();
        assert_eq!(again.own(), one.own());
        let [_, wrong] = other.own().save(directory.path(), "other", false).unwrap();
        let refused = Authority::read(&certificate, &wrong, one.valid).unwrap_err().to_string();
        assert!(refused.contains("other.key: is not the key of "), "{refused}");
    }

    #[test]
    fn nothing_is_overwritten_unless_it_is_asked_for() {
        let directory = tempfile::tempdir().unwrap();
        let issued = authority().client("a").unwrap();
        let [_, key] = issued.save(directory.path(), "a", false).unwrap();
        let other = authority().client("a").unwrap();
        let refused = other.save(directory.path(), "a", false).unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::AlreadyExists);
        assert_eq!(std::fs::read_to_string(&key).unwrap(), issued.key);
        other.save(directory.path(), "a", true).unwrap();
        assert_eq!(std::fs::read_to_string(&key).unwrap(), other.key);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 2, "nothing stays behind");
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt as _;
            assert_eq!(std::fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn what_is_no_host_is_refused() {
        for odd in ["node-1:7401", "https://node-1", "a b", ""] {
            let refused = authority().node("a", &[odd.to_owned()]).unwrap_err();
            assert!(refused.contains("is not a valid host"), "{refused}");
        }
    }
}
