//! The ACLs, tokens and quotas that this node enforces.

use crate::admin::TokenInfo;
use flotilla_machine::controller::{Access, EVERYBODY};
use flotilla_types::access::Acl;
use flotilla_types::quota::{QuotaEntity, QuotaEntry};

/// ACLs, tokens and quotas. It contains no secret and no hash.
#[derive(Debug, Default)]
pub struct AccessState {
    /// Ordered by principal, then by resource.
    pub rules: Vec<Acl>,
    /// Ordered by id.
    pub tokens: Vec<TokenInfo>,
    /// Ordered by entity.
    pub quotas: Vec<QuotaEntry>,
}

impl AccessState {
    pub(crate) fn new(access: &Access) -> Self {
        Self {
            rules: access.acls().all().into_iter().cloned().collect(),
            tokens: access.tokens().iter().map(|(id, token)| TokenInfo::new(*id, token)).collect(),
            quotas: access.quotas().entries().collect(),
        }
    }

    /// Keeps what applies to a principal: its tokens, its ACLs and those of `*`, and its quotas, and that of `*` if it inherits a limit.
    pub fn for_principal(mut self, principal: &str) -> Self {
        let [own, default] = [principal, EVERYBODY].map(|name| QuotaEntity::new(name, ""));
        let inherits =
            self.quotas.iter().all(|(entity, limits)| *entity != own || limits.each().contains(&None));
        self.rules.retain(|rule| rule.principal == principal || rule.principal == EVERYBODY);
        self.tokens.retain(|token| token.principal == principal);
        self.quotas.retain(|(entity, _)| entity.principal == principal || (inherits && *entity == default));
        self
    }
}
