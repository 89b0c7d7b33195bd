//! Splits PEM text into blocks, however its files were concatenated.
//!
//! The rustls parser silently skips a block with a misplaced marker or an unknown label, so it is used only to decode
//! the blocks that are found here.

use crate::subject::elements;
use crate::trust::Usage;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// Why a block is unusable, as the predicate of a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Defect {
    #[error("is damaged (truncated, or with an invalid character); copy the file again")]
    Damaged,
    #[error("{0}")]
    Other(&'static str),
}

/// A PEM block, or a fragment of one.
pub(crate) struct Block<'t> {
    /// The line on which it starts, counted from 1.
    pub line: usize,
    pub label: &'t str,
    body: String,
    is_complete: bool,
}

impl<'t> Block<'t> {
    fn new(line: usize, label: &'t str) -> Self {
        Self { line, label, body: String::new(), is_complete: false }
    }

    pub fn is_key(&self) -> bool {
        self.label.ends_with("PRIVATE KEY")
    }

    pub fn is_encrypted(&self) -> bool {
        self.label.starts_with("ENCRYPTED") || self.body.contains(",ENCRYPTED")
    }

    /// Decodes the block as if it had `label`.
    pub fn decode<T: PemObject>(&self, label: &str) -> Option<T> {
        let text = format!("{BEGIN}{label}{DASHES}\n{}\n{END}{label}{DASHES}\n", self.body);
        T::from_pem_slice(text.as_bytes()).ok().filter(|_| self.is_complete)
    }

    /// The certificate in the block, or `None` for a key or its parameters.
    pub fn certificate(&self) -> Result<Option<CertificateDer<'static>>, Defect> {
        match self.label {
            label if label.ends_with(" KEY") || label.ends_with(" PARAMETERS") => return Ok(None),
            _ if !self.is_complete => return Err(Defect::Damaged),
            "CERTIFICATE" | "X509 CERTIFICATE" | "X.509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {}
            "PKCS7" | "CMS" => {
                return Err(Defect::Other(
                    "is a PKCS#7 bundle; convert it with `openssl pkcs7 -print_certs`",
                ));
            }
            "X509 CRL" => {
                return Err(Defect::Other("is a certificate revocation list, which is not supported"));
            }
            label if label.ends_with(" REQUEST") => {
                return Err(Defect::Other(
                    "is a certificate signing request; use the certificate that the CA issued for it",
                ));
            }
            _ => return Err(Defect::Other("is not a certificate, expected -----BEGIN CERTIFICATE-----")),
        }
        let der: CertificateDer<'static> = self.decode("CERTIFICATE").ok_or(Defect::Damaged)?;
        let (_, certificate) = elements(&der).next().ok_or(Defect::Damaged)?;
        let rest = &der[certificate.len()..];
        if !rest.is_empty() && self.label != "TRUSTED CERTIFICATE" {
            return Err(Defect::Damaged);
        }
        if !Usage::Server.is_allowed_by(rest) && !Usage::Client.is_allowed_by(rest) {
            return Err(Defect::Other(
                "has trust settings that exclude TLS; to use it, remove them with `openssl x509`",
            ));
        }
        Ok(Some(certificate.to_vec().into()))
    }

    /// The data that follows the certificate in a `TRUSTED CERTIFICATE` block.
    pub fn trust_settings(&self) -> Vec<u8> {
        let Some(der) = self.decode::<CertificateDer<'static>>("CERTIFICATE") else { return Vec::new() };
        let start = elements(&der).next().map_or(0, |(_, certificate)| certificate.len());
        der[start..].to_vec()
    }
}

/// The blocks of `text`, whose lines are trimmed. Lines that start with `#` are comments.
pub(crate) fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let mut open: Option<Block<'_>> = None;
    for (line, mut rest) in (1..).zip(text.lines()) {
        while !rest.is_empty() && !rest.starts_with('#') {
            if let Some((label, after)) = marker(rest, BEGIN) {
                blocks.extend(open.replace(Block::new(line, label)));
                rest = after;
            } else if let Some((label, after)) = marker(rest, END) {
                blocks.push(match open.take() {
                    Some(block) if block.label == label => Block { is_complete: true, ..block },
                    Some(block) => Block::new(block.line, ""),
                    None => Block::new(line, label),
                });
                rest = after;
            } else if let Some(block) = &mut open {
                let end = rest.find(DASHES).filter(|end| *end > 0).unwrap_or(rest.len());
                block.body.extend(rest[..end].split_whitespace());
                rest = &rest[end..];
            } else {
                // Text between blocks is allowed, unless it is what remains of a marker.
                if rest.starts_with("-----B") || rest.contains(BEGIN) || rest.contains("BEGIN CERTIFICATE") {
                    open = Some(Block::new(line, ""));
                }
                break;
            }
        }
    }
    blocks.extend(open);
    blocks
}

/// The label of the marker at the start of `text`, and the text after the marker.
fn marker<'t>(text: &'t str, prefix: &str) -> Option<(&'t str, &'t str)> {
    let (label, rest) = text.strip_prefix(prefix)?.split_once(DASHES)?;
    Some((label, rest.trim_start()))
}
