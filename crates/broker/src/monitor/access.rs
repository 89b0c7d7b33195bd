//! The ACLs, tokens and quotas that this node enforces.

use crate::admin::{Rule, TokenInfo};
use flotilla_machine::controller::{Access, EVERYBODY};
use flotilla_types::Quota;

/// ACLs, tokens and quotas. It contains no secret and no hash.
#[derive(Debug, Default)]
pub struct AccessState {
    /// Ordered by principal, then by resource.
    pub rules: Vec<Rule>,
    /// Ordered by id.
    pub tokens: Vec<TokenInfo>,
    /// Ordered by principal.
    pub quotas: Vec<(String, Quota)>,
}

impl AccessState {
    pub(crate) fn new(access: &Access) -> Self {
        let rules =
            crate::admin::KafkaRule::all(access).into_iter().filter_map(crate::admin::KafkaRule::listed);
        Self {
            rules: rules.collect(),
            tokens: access.tokens().iter().map(|(id, token)| TokenInfo::new(*id, token)).collect(),
            quotas: access.quotas().clone().into_iter().collect(),
        }
    }

    /// Keeps what applies to a principal: its tokens, its ACLs and those of `*`, and its quota or else that of `*`.
    pub fn for_principal(mut self, principal: &str) -> Self {
        let has_quota = self.quotas.iter().any(|(name, _)| name == principal);
        let quota_owner = if has_quota { principal } else { EVERYBODY };
        self.rules.retain(|rule| rule.principal == principal || rule.principal == EVERYBODY);
        self.tokens.retain(|token| token.principal == principal);
        self.quotas.retain(|(name, _)| name == quota_owner);
        self
    }
}
