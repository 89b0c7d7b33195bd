//! Certificates and keys from PEM files, as editors and other programs save them.

use flotilla_types::text;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

/// What a file is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// A certificate, and those between it and its authority.
    Certificate,
    /// Its private key.
    Key,
    /// The authorities that are trusted.
    Authorities,
}

impl Part {
    /// The setting of a node that names the file.
    pub const fn setting(self) -> &'static str {
        match self {
            Self::Certificate => "tls.certificate",
            Self::Key => "tls.key",
            Self::Authorities => "tls.ca",
        }
    }
}

/// A file that cannot be used, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unusable {
    /// What it is for.
    pub part: Part,
    /// Its path; empty if none was given.
    pub file: PathBuf,
    /// Never has anything of what is in a key.
    pub why: String,
}

impl Unusable {
    pub(crate) fn new(part: Part, file: &Path, why: impl Into<String>) -> Self {
        Self { part, file: file.to_owned(), why: why.into() }
    }
}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.file.as_os_str().is_empty() {
            f.write_str(&self.why)
        } else {
            write!(f, "{}: {}", self.file.display(), self.why)
        }
    }
}

impl std::error::Error for Unusable {}

/// A file as it was read.
pub(crate) struct Pem<'f> {
    part: Part,
    file: &'f Path,
    bytes: Vec<u8>,
}

const DAMAGED: &str = "damaged: a line is truncated or contains an invalid character; copy the file again";

impl<'f> Pem<'f> {
    pub(crate) fn read(part: Part, file: &'f Path) -> Result<Self, Unusable> {
        Self::of(part, file, std::fs::read(file))
    }

    /// For a task, which must not wait for a disk.
    pub(crate) async fn read_aside(part: Part, file: &'f Path) -> Result<Self, Unusable> {
        Self::of(part, file, tokio::fs::read(file).await)
    }

    fn of(part: Part, file: &'f Path, read: std::io::Result<Vec<u8>>) -> Result<Self, Unusable> {
        let bytes = read.map_err(|error| {
            // Whoever sets the contents instead of the path must not find a key in the log.
            if file.to_string_lossy().contains("-----BEGIN") {
                return Unusable::new(
                    part,
                    Path::new(""),
                    "contains the contents of a file, expected its path",
                );
            }
            Unusable::new(part, file, error.to_string())
        })?;
        Ok(Self { part, file, bytes })
    }

    pub(crate) fn unusable(&self, why: impl Into<String>) -> Unusable {
        Unusable::new(self.part, self.file, why)
    }

    fn text(&self) -> Result<String, Unusable> {
        // DER begins so, and so do Windows' .pfx files.
        if matches!(self.bytes.as_slice(), [0x30, 0x80..=0xff, ..]) {
            return Err(self.unusable(
                "not PEM but binary; convert it, with `openssl x509 -inform der` for a certificate in DER, \
                 `openssl pkey -inform der` for a key, `openssl pkcs12 -nodes` for a .pfx or .p12 file",
            ));
        }
        let text = text::decode(&self.bytes).map_err(|why| self.unusable(why))?;
        // Pasted lines are often indented.
        Ok(text.lines().map(str::trim).collect::<Vec<_>>().join("\n"))
    }

    /// At least one.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Unusable> {
        let text = self.text()?;
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let found = found.map_err(|_| self.unusable(DAMAGED))?;
        if !found.is_empty() {
            return Ok(found);
        }
        Err(self.unusable(if text.contains("PRIVATE KEY-----") {
            "contains a private key but no certificate: are the two files swapped?"
        } else {
            "contains no certificate, expected -----BEGIN CERTIFICATE-----"
        }))
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, Unusable> {
        let text = self.text()?;
        if text.contains("ENCRYPTED") {
            return Err(self.unusable(
                "the key is encrypted, which is not supported; remove the password with `openssl pkey`",
            ));
        }
        match PrivateKeyDer::pem_slice_iter(text.as_bytes()).next() {
            Some(Ok(key)) => Ok(key),
            Some(Err(_)) => Err(self.unusable(DAMAGED)),
            None if text.contains("BEGIN CERTIFICATE-----") => {
                Err(self.unusable("contains a certificate but no private key: are the two files swapped?"))
            }
            None => Err(self.unusable("contains no private key, expected -----BEGIN PRIVATE KEY-----")),
        }
    }

    /// At least one.
    pub(crate) fn authorities(&self) -> Result<RootCertStore, Unusable> {
        let mut roots = RootCertStore::empty();
        for (place, certificate) in self.certificates()?.into_iter().enumerate() {
            let damaged = |error| self.unusable(format!("certificate {} is damaged: {error}", place + 1));
            roots.add(certificate).map_err(damaged)?;
        }
        Ok(roots)
    }
}

/// Tells contents of files apart without keeping them.
pub(crate) fn fingerprint(files: &[&Pem<'_>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    files.iter().for_each(|file| file.bytes.hash(&mut hasher));
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::issue::testing::authority;

    fn pem(part: Part, bytes: impl Into<Vec<u8>>) -> Pem<'static> {
        Pem { part, file: Path::new("node.pem"), bytes: bytes.into() }
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        fn windows(text: &str) -> Vec<u8> {
            format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes()
        }
        fn utf16(text: &str) -> Vec<u8> {
            std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
        }
        fn indented(text: &str) -> Vec<u8> {
            text.lines().flat_map(|line| format!("  {line} \n").into_bytes()).collect()
        }
        let saves: [fn(&str) -> Vec<u8>; 3] = [windows, utf16, indented];
        let issued = authority().client("a").unwrap();
        let plain = pem(Part::Certificate, issued.certificate.clone()).certificates().unwrap();
        let key = pem(Part::Key, issued.key.clone()).key().unwrap();
        for save in saves {
            assert_eq!(pem(Part::Certificate, save(&issued.certificate)).certificates().unwrap(), plain);
            assert_eq!(pem(Part::Key, save(&issued.key)).key().unwrap(), key);
        }
    }

    #[test]
    fn what_is_wrong_with_a_file_is_said_without_its_secrets() {
        let issued = authority().client("a").unwrap();
        let secret = issued.key.lines().nth(1).unwrap();
        let cut = issued.key.replace("-----END PRIVATE KEY-----", "");
        let locked = issued.key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        for (wrong, why) in [
            (pem(Part::Key, cut).key().unwrap_err(), "damaged"),
            (pem(Part::Key, issued.key.replace('M', "?")).key().unwrap_err(), "damaged"),
            (pem(Part::Key, locked).key().unwrap_err(), "password"),
            (pem(Part::Key, issued.certificate.clone()).key().unwrap_err(), "files swapped"),
            (pem(Part::Key, "").key().unwrap_err(), "no private key"),
            (pem(Part::Key, vec![0x30, 0x82, 1, 2]).key().unwrap_err(), "openssl pkey -inform der"),
            (pem(Part::Certificate, issued.key.clone()).certificates().unwrap_err(), "files swapped"),
            (pem(Part::Certificate, "hello").certificates().unwrap_err(), "no certificate"),
        ] {
            let said = wrong.to_string();
            assert!(said.starts_with("node.pem: ") && said.contains(why), "{why}: {said}");
            assert!(!said.contains(secret), "{said}");
        }
        let missing = Pem::read(Part::Key, Path::new("/no/such.key")).err().unwrap();
        assert!(missing.to_string().starts_with("/no/such.key: No such file"), "{missing}");
        let pasted = Pem::read(Part::Key, Path::new(&issued.key)).err().unwrap();
        assert_eq!(pasted.to_string(), "contains the contents of a file, expected its path");
    }
}
