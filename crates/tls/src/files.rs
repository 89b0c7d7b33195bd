//! Certificates and keys from PEM files, as editors and other programs save them.

use crate::algorithm::SUPPORTED_KEYS;
use crate::pem::{Block, Defect, blocks};
use flotilla_types::file::FileKind;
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

/// A problem with a file and its remedy, as an error or a warning.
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

/// Runs [`FileKind::reload`] without blocking the calling task, for credentials that are rotated on disk.
#[expect(clippy::disallowed_methods, reason = "tokio::fs uses the same thread pool")]
pub async fn reload_file(kind: FileKind, path: &Path) -> std::io::Result<Vec<u8>> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || kind.reload(&path)).await?
}

/// A file as it was read.
pub(crate) struct Pem<'f> {
    part: Part,
    pub(crate) file: &'f Path,
    bytes: Vec<u8>,
}

/// How many skipped blocks of a file are reported.
const SKIPPED_MAX: usize = 20;

impl<'f> Pem<'f> {
    /// An optional file that is not configured.
    pub(crate) fn absent(part: Part) -> Self {
        Self { part, file: Path::new(""), bytes: Vec::new() }
    }

    pub(crate) fn read(part: Part, file: &'f Path) -> Result<Self, Unusable> {
        Self::of(part, file, FileKind::PEM.read(file))
    }

    /// For a task, which must not wait for a disk.
    pub(crate) async fn read_aside(part: Part, file: &'f Path) -> Result<Self, Unusable> {
        Self::of(part, file, reload_file(FileKind::PEM, file).await)
    }

    fn of(part: Part, file: &'f Path, read: std::io::Result<Vec<u8>>) -> Result<Self, Unusable> {
        let bytes = read.map_err(|error| {
            // Whoever sets the contents instead of the path must not find a key in the log.
            if is_file_contents(&file.to_string_lossy()) {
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

    pub(crate) fn text(&self) -> Result<String, Unusable> {
        // DER begins so, and so do Windows' .pfx files.
        if matches!(self.bytes.as_slice(), [0x30, 0x80..=0xff, ..] | [0x30, _, 2, 1, ..]) {
            return Err(self.unusable(
                "not PEM but binary; convert it, with `openssl x509 -inform der` for a certificate in DER, \
                 `openssl pkey -inform der` for a key, `openssl pkcs12 -nodes` for a .pfx or .p12 file",
            ));
        }
        if self.bytes.starts_with(&[0xfe, 0xed, 0xfe, 0xed]) {
            return Err(self.unusable(
                "not PEM but a Java keystore; convert it with `keytool -importkeystore -deststoretype pkcs12` and \
                 then `openssl pkcs12 -nodes`",
            ));
        }
        let text = text::decode(&self.bytes).map_err(|why| self.unusable(why))?;
        // Concatenation leaves byte order marks in the middle.
        let text = text.replace('\u{feff}', "");
        // Pasted lines are often indented.
        Ok(text.split('\n').flat_map(|line| [line.trim(), "\n"]).collect())
    }

    /// The certificates in `text`, and why other blocks are unusable.
    fn scan(&self, text: &str) -> (Vec<CertificateDer<'static>>, Vec<String>) {
        let (mut found, mut problems) = (Vec::new(), Vec::new());
        for block in blocks(text) {
            match block.certificate() {
                Ok(certificate) => found.extend(certificate),
                Err(why) if problems.len() < SKIPPED_MAX => {
                    problems.push(format!("the PEM block at line {} {why}", block.line));
                }
                Err(_) => {}
            }
        }
        (found, problems)
    }

    /// At least one. The caller reports [`Self::skipped`].
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Unusable> {
        let text = self.text()?;
        let (found, problems) = self.scan(&text);
        if !problems.is_empty() && (found.is_empty() || !self.is_accepted_by_rustls(&text)) {
            return Err(self.unusable(problems.join("; ")));
        }
        if !found.is_empty() {
            return Ok(found);
        }
        Err(self.unusable(if text.contains("PRIVATE KEY-----") {
            "contains a private key but no certificate: are the two files swapped?"
        } else {
            "contains no certificate, expected -----BEGIN CERTIFICATE-----"
        }))
    }

    /// Working deployments may have such files, so their unusable blocks cause warnings instead of errors.
    fn is_accepted_by_rustls(&self, text: &str) -> bool {
        CertificateDer::pem_slice_iter(text.as_bytes()).all(|der| {
            der.is_ok_and(|der| self.part != Part::Authorities || RootCertStore::empty().add(der).is_ok())
        })
    }

    /// The first block that is damaged.
    pub(crate) fn damaged(&self) -> Option<Unusable> {
        let text = self.text().unwrap_or_default();
        let line = blocks(&text).into_iter().find(|block| block.certificate() == Err(Defect::Damaged))?.line;
        Some(self.unusable(format!("the PEM block at line {line} {}", Defect::Damaged)))
    }

    /// A warning for each block that [`Self::certificates`] skips.
    pub(crate) fn skipped(&self) -> Vec<Unusable> {
        let (_, problems) = self.scan(&self.text().unwrap_or_default());
        problems.into_iter().map(|why| self.unusable(why)).collect()
    }

    /// The error for the certificate at `position`, counted from 1.
    pub(crate) fn malformed(&self, position: usize) -> Unusable {
        self.unusable(format!(
            "certificate {position} is damaged: it is not valid X.509; copy the file again"
        ))
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, Unusable> {
        let text = self.text()?;
        let blocks = blocks(&text);
        let decode = |block: &Block<'_>| block.decode::<PrivateKeyDer<'static>>(block.label);
        if let Some(key) = blocks.iter().filter(|block| block.is_key()).find_map(decode) {
            return Ok(key);
        }
        Err(match blocks.iter().find(|block| block.is_key() || block.label.is_empty()) {
            Some(block) if block.is_encrypted() => self.unusable(
                "the key is encrypted, which is not supported; remove the password with `openssl pkey`",
            ),
            Some(block) if block.label.starts_with("OPENSSH") => {
                self.unusable("the key is in OpenSSH format; convert a copy with `ssh-keygen -p -m pkcs8`")
            }
            Some(block) if block.label.starts_with("DSA") => {
                self.unusable(format!("the key type DSA is not supported; use {SUPPORTED_KEYS}"))
            }
            Some(block) => self.unusable(format!("the PEM block at line {} {}", block.line, Defect::Damaged)),
            None if text.contains("BEGIN CERTIFICATE-----") => {
                self.unusable("contains a certificate but no private key: are the two files swapped?")
            }
            None => self.unusable("contains no private key, expected -----BEGIN PRIVATE KEY-----"),
        })
    }

    /// At least one.
    pub(crate) fn authorities(&self) -> Result<RootCertStore, Unusable> {
        let mut roots = RootCertStore::empty();
        for (place, certificate) in self.certificates()?.into_iter().enumerate() {
            roots.add(certificate).map_err(|_| self.malformed(place + 1))?;
        }
        Ok(roots)
    }
}

/// Whether a supposed path is PEM, PEM in base64 as in a Kubernetes Secret, or PEM without its markers.
fn is_file_contents(path: &str) -> bool {
    let is_base64 = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/= \r\n".contains(&byte));
    path.contains("-----BEGIN")
        || path.starts_with("LS0tLS1CRUdJTi")
        || (is_base64 && path.starts_with('M') && path.len() >= 64)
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
    fn no_certificate_in_a_concatenated_file_is_lost_silently() {
        let (first, second) = (authority().own().clone(), authority().own().clone());
        let (a, b) = (first.certificate.as_str(), second.certificate.as_str());
        let both = [a, b].map(|text| CertificateDer::from_pem_slice(text.as_bytes()).unwrap());
        let prefixed = |prefix: &str| b.lines().flat_map(|line| [prefix, line, "\n"]).collect::<String>();
        for text in [
            format!("{}{b}", a.trim_end()),
            format!("\u{feff}{a}\u{feff}{b}"),
            format!("{}\u{feff}{b}", a.trim_end()),
            format!("{}{}", a.replace('\n', "\r"), b.replace('\n', "\r\n")),
            format!("{a}{b}").replace('\n', " "),
            format!("{a}{}", prefixed("\t ")),
            format!("{a}{}{b}", prefixed("# ")),
            format!("{}Bag Attributes\n-------\n{b}", a.trim_end()),
            format!("{a}{}{b}", first.key.trim_end()),
            format!("{a}{}", b.replace("CERTIFICATE", "TRUSTED CERTIFICATE")),
            format!("{a}{}", b.replace("CERTIFICATE", "X509 CERTIFICATE")),
        ] {
            let file = pem(Part::Authorities, text.clone());
            assert_eq!((file.certificates(), file.skipped()), (Ok(both.to_vec()), Vec::new()), "{text}");
        }
        let mixed = format!("{a}{}", b.chars().flat_map(|letter| [letter, '\0']).collect::<String>());
        assert!(pem(Part::Authorities, mixed).certificates().unwrap_err().why.contains("is not UTF-8 text"));
        let without_line = |line: usize| b.replace(&format!("{}\n", b.lines().nth(line).unwrap()), "");
        let (start, length) = (a.lines().count() + 1, b.lines().count());
        for (rest, line, why, loads) in [
            (without_line(length - 1), start, "is damaged", false),
            (without_line(2), start, "is damaged", false),
            (format!("{}{a}", &b[..100]), start, "is damaged", false),
            (without_line(length - 1) + a, start, "is damaged", false),
            (without_line(0), start + length - 2, "is damaged", true),
            (b[..8].to_owned(), start, "is damaged", true),
            (b.replace("-----", "\u{2014}"), start, "is damaged", true),
            (prefixed("> "), start, "is damaged", true),
            (b.replace("CERTIFICATE", "PKCS7"), start, "is a PKCS#7 bundle", true),
            (b.replace("CERTIFICATE", "X509 CRL"), start, "is a certificate revocation list", true),
            (
                b.replace("CERTIFICATE", "CERTIFICATE REQUEST"),
                start,
                "is a certificate signing request",
                true,
            ),
        ] {
            let file = pem(Part::Authorities, format!("{a}{rest}"));
            assert_eq!(file.certificates().is_ok(), loads, "{rest}");
            let problem = file.certificates().err().unwrap_or_else(|| file.skipped().remove(0));
            assert!(problem.why.contains(&format!("line {line} {why}")), "{problem}: {rest}");
        }
        let combined = format!("{}{}", a.trim_end(), first.key);
        assert_eq!(pem(Part::Key, combined).key().unwrap(), pem(Part::Key, first.key.clone()).key().unwrap());
    }

    #[tokio::test]
    async fn an_endless_file_is_rejected() {
        let file = Path::new("/dev/zero");
        for read in [Pem::read(Part::Key, file), Pem::read_aside(Part::Key, file).await] {
            assert!(read.err().unwrap().why.contains("limit of 16MiB"));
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
            (pem(Part::Key, vec![0x30, 0x77, 2, 1, 1]).key().unwrap_err(), "openssl pkey -inform der"),
            (pem(Part::Key, vec![0xfe, 0xed, 0xfe, 0xed]).key().unwrap_err(), "Java keystore"),
            (pem(Part::Key, issued.key.replace("PRIVATE", "OPENSSH PRIVATE")).key().unwrap_err(), "OpenSSH"),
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
