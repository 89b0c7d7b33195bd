//! Applies the trust settings that OpenSSL appends to a `TRUSTED CERTIFICATE`, which can limit a CA to one usage.

use crate::certificate::for_servers;
use crate::files::{Pem, Unusable};
use crate::pem::blocks;
use crate::subject::{dotted, elements};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::asn1_rs::Tag;

const ANY_USAGE: &str = "2.5.29.37.0";

/// The side of a connection that a CA authenticates.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Usage {
    Server,
    Client,
}

impl Usage {
    /// Evaluates the lists of trusted and rejected usages. A certificate without settings has no restriction.
    pub fn is_allowed_by(self, settings: &[u8]) -> bool {
        let Some((lists, _)) = elements(settings).next() else { return settings.is_empty() };
        let own = match self {
            Self::Server => "1.3.6.1.5.5.7.3.1",
            Self::Client => "1.3.6.1.5.5.7.3.2",
        };
        elements(lists.data).all(|(list, _)| {
            let is_listed =
                elements(list.data).any(|(oid, _)| [own, ANY_USAGE].contains(&dotted(oid.data).as_str()));
            match list.tag() {
                Tag::Sequence => is_listed,
                Tag(0) => !is_listed,
                _ => true,
            }
        })
    }
}

/// The CAs in `file` that are trusted for `usage`. The issuer of `node_chain` always is, because a node is both a server
/// and a client of the other nodes.
pub(crate) fn roots(
    file: &Pem<'_>,
    usage: Usage,
    node_chain: &[CertificateDer<'_>],
) -> Result<RootCertStore, Unusable> {
    let text = file.text()?;
    let usable = blocks(&text).into_iter().filter(|block| matches!(block.certificate(), Ok(Some(_))));
    let mut trusted = RootCertStore::empty();
    for (block, root) in usable.zip(file.authorities()?.roots) {
        let ca = RootCertStore { roots: vec![root] };
        let is_issuer = || {
            node_chain
                .split_first()
                .is_some_and(|(leaf, rest)| for_servers(leaf, rest, &ca, UnixTime::now()).is_ok())
        };
        if usage.is_allowed_by(&block.trust_settings()) || is_issuer() {
            trusted.roots.extend(ca.roots);
        }
    }
    if trusted.is_empty() {
        let side = if matches!(usage, Usage::Server) { "server" } else { "client" };
        return Err(file.unusable(format!(
            "the trust settings of every CA exclude {side} authentication; remove them with `openssl x509`"
        )));
    }
    Ok(trusted)
}
