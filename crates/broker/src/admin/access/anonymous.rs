//! Refuses ACLs for `User:ANONYMOUS` that would restrict no client.

use super::{Admin, Error};
use crate::routes::Routes;
use flotilla_types::principal::KAFKA_ANONYMOUS;
use flotilla_types::scram::Mechanism;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// Whether a client can authenticate as `ANONYMOUS` with a token or a password.
pub(super) fn has_anonymous_user(routes: &Routes) -> bool {
    routes.access.tokens().values().any(|token| token.principal == KAFKA_ANONYMOUS)
        || Mechanism::ALL.into_iter().any(|hash| routes.access.password(KAFKA_ANONYMOUS, hash).is_some())
}

impl Admin {
    /// Fails unless a listener of some node applies these ACLs, or a token or a password has that name.
    #[crate::boxed]
    pub(super) async fn check_anonymous_acls(&self) -> Result<(), Error> {
        let routes = self.routes();
        if self.notices.applies_anonymous_acls.load(Ordering::Relaxed) || has_anonymous_user(&routes) {
            return Ok(());
        }
        let nodes: Vec<_> = routes.nodes.keys().copied().collect();
        let reports = self.reports(nodes, Some(&BTreeSet::new())).await;
        if reports.values().any(|report| report.applies_anonymous_acls) {
            return Ok(());
        }
        self.counted(Err(Error::Refused(format!(
            "an ACL for {KAFKA_ANONYMOUS} cannot apply, because all reachable nodes refuse anonymous clients or give them \
             full access; set kafka.listeners.NAME.anonymous = \"acls\", or omit that ACL"
        ))))
    }
}
