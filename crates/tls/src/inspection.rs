//! Finds problems in TLS files that load, but that fail some handshakes now or will fail them soon.

use crate::algorithm::is_supported_signature;
use crate::certificate::{end_of, for_servers};
use crate::diagnosis::{
    Diagnosis, IS_CA, expired, label, lacks_usage, not_yet_valid, rough, unsupported_key,
    unsupported_signature,
};
use crate::files::Part;
use crate::info::CertificateInfo;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::sync::Arc;

/// How long before its expiry a certificate causes a warning.
const WARNING_SECONDS: u64 = 14 * 86_400;

/// A node's verified chain and its CAs.
pub(crate) struct Inspection {
    pub chain: Vec<CertificateInfo>,
    cas: Arc<[CertificateInfo]>,
    /// The certificate whose expiry leaves no valid path to a CA.
    first_to_expire: Position,
    /// The index in `cas` of an intermediate that the chain needs but does not include.
    omitted: Option<usize>,
}

/// A certificate's file and its index there.
type Position = (Part, usize);

impl Inspection {
    /// `cas` describes `roots`, in the same order.
    pub fn new(ders: &[CertificateDer<'_>], roots: &RootCertStore, cas: Arc<[CertificateInfo]>) -> Self {
        let mut inspection = Self::unverified(ders, cas);
        // The files may hold unused, renewed or cross-signed certificates, so the earliest date is not always the one
        // that matters. Remove certificates in order of expiry until verification fails.
        let mut order: Vec<Position> = inspection.positions().collect();
        order.sort_by_key(|position| inspection.at(*position).not_after);
        let removed: Vec<usize> = (1..order.len()).collect();
        inspection.first_to_expire =
            order[removed.partition_point(|count| verifies(ders, roots, &order[*count..]))];

        let is_root_or_sent =
            |at: &Position| at.0 == Part::Certificate || inspection.at(*at).is_self_issued();
        order.retain(is_root_or_sent);
        if !verifies(ders, roots, &order) {
            inspection.omitted = inspection.cas.iter().position(|ca| {
                !ca.is_self_issued()
                    && inspection.chain.iter().any(|sent| sent.issuer == ca.subject)
                    && inspection.chain.iter().all(|sent| sent.subject != ca.subject)
                    && inspection.cas.iter().any(|parent| parent.subject == ca.issuer)
            });
        }
        inspection
    }

    /// For a chain whose CA only the clients know.
    pub fn unverified(ders: &[CertificateDer<'_>], cas: Arc<[CertificateInfo]>) -> Self {
        let chain = CertificateInfo::of_all(ders);
        Self { chain, cas, first_to_expire: (Part::Certificate, 0), omitted: None }
    }

    /// When the chain stops being valid, in seconds since 1970.
    pub fn expires(&self) -> u64 {
        self.at(self.first_to_expire).not_after
    }

    pub fn warnings(&self, now: u64) -> Vec<(Part, String)> {
        let mut warnings = Vec::new();
        for position @ (part, index) in self.positions() {
            let info = self.at(position);
            let name = if part == Part::Certificate { label(index, info) } else { ca_label(index, info) };
            let mut warn = |why: String| warnings.push((part, format!("{name} {why}")));
            let is_needed = position == self.first_to_expire || position == (Part::Certificate, 0);
            let remedy =
                if is_needed { "renew it" } else { "renew it, or remove it if it is no longer used" };
            if info.not_after < now {
                warn(format!("{}; {remedy}", expired(info.not_after, now)));
            } else if info.not_after - now < WARNING_SECONDS {
                warn(format!("expires soon, in {}; {remedy}", rough(info.not_after - now)));
            }
            if now < info.not_before {
                warn(not_yet_valid(info.not_before, now));
            }
            if let Some(why) = unsupported_key(info) {
                warn(why);
            }
            if info.forbids_signing {
                let usage = if info.is_ca { "keyCertSign" } else { "digitalSignature" };
                warn(format!("lacks the key usage {usage}, which some clients require"));
            }
            if part == Part::Authorities && self.omitted == Some(index) {
                let why = "is an intermediate that the node does not send, so clients that trust only the root CA \
                           cannot connect; append it to tls.certificate";
                warn(why.to_owned());
            }
        }
        warnings
    }

    fn positions(&self) -> impl Iterator<Item = Position> {
        let chain = (0..self.chain.len()).map(|index| (Part::Certificate, index));
        chain.chain((0..self.cas.len()).map(|index| (Part::Authorities, index)))
    }

    fn at(&self, (part, index): Position) -> &CertificateInfo {
        if part == Part::Certificate { &self.chain[index] } else { &self.cas[index] }
    }
}

/// Whether the chain is valid with only the certificates at `kept`.
fn verifies(chain: &[CertificateDer<'_>], roots: &RootCertStore, kept: &[Position]) -> bool {
    let indexes =
        |wanted: Part| kept.iter().filter(move |(part, _)| *part == wanted).map(|(_, index)| *index);
    let intermediates: Vec<_> =
        indexes(Part::Certificate).filter(|index| *index > 0).map(|index| chain[index].clone()).collect();
    let roots: RootCertStore = indexes(Part::Authorities).map(|index| roots.roots[index].clone()).collect();
    kept.contains(&(Part::Certificate, 0))
        && for_servers(&chain[0], &intermediates, &roots, UnixTime::now()).is_ok()
}

fn ca_label(index: usize, info: &CertificateInfo) -> String {
    format!("the CA certificate \"{}\" (number {} in the file)", info.subject, index + 1)
}

/// Why a node would reject a client's chain, as far as that is known without the node's CAs.
pub(crate) fn client_defect(chain: &[CertificateInfo], now: u64) -> Option<String> {
    defect(chain, "client", now)
}

/// Why a chain is not valid for `usage`, whichever CAs are trusted.
pub(crate) fn defect(chain: &[CertificateInfo], usage: &'static str, now: u64) -> Option<String> {
    let diagnosis = Diagnosis { chain, cas: &[] };
    let mut path = diagnosis.path().into_iter().filter(|(index, info)| *index == 0 || !info.is_self_issued());
    path.find_map(|(index, info)| {
        let why = if info.not_after < now {
            expired(info.not_after, now)
        } else if now < info.not_before {
            not_yet_valid(info.not_before, now)
        } else if index == 0 && info.is_ca {
            IS_CA.to_owned()
        } else if info.lacks_usage(usage) {
            lacks_usage(usage)
        } else if !is_supported_signature(&info.signature_algorithm) {
            unsupported_signature(&info.signature_algorithm)
        } else {
            unsupported_key(info)?
        };
        Some(format!("{} {why}", label(index, info)))
    })
}

/// When a peer's verified chain expires, in seconds since 1970. Issuers that had expired by `now` were not needed.
pub(crate) fn peer_expiry(chain: &[CertificateDer<'_>], now: u64) -> Option<u64> {
    let leaf = end_of(chain.first()?);
    let chain = CertificateInfo::of_all(chain);
    let diagnosis = Diagnosis { chain: &chain, cas: &[] };
    let issuers = diagnosis.path().into_iter().skip(1).map(|(_, info)| info);
    let used = issuers.take_while(|info| !info.is_self_issued() && now <= info.not_after);
    Some(used.map(|info| info.not_after).fold(leaf, u64::min))
}
