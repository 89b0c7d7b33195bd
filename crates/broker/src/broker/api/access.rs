//! Authentication, the request quota, and the administration of tokens, ACLs and quotas.
//!
//! Administration requires an authenticated administrator, even if authentication is otherwise optional.

use crate::access::Denied;
use crate::access::quotas::Used;
use crate::admin::{self, AccessPage, ListAccess, NewToken, Rule, TokenInfo};
use crate::broker::Broker;
use crate::broker::needs::cluster;
use crate::context::{Context, ShownToken};
use crate::monitor::AccessState;
use flotilla_types::{NodeId, Operation, Principal, Quota, ResourcePattern, TokenHash, TokenId};
use std::time::Duration;

impl Broker {
    /// Validates a token that this cluster issued, and returns its principal.
    pub fn authenticate(&self, id: TokenId, hash: &TokenHash) -> Result<Principal, Denied> {
        self.core.authenticate(id, hash)
    }

    /// Waits while a principal exceeds its request quota, then charges one request. Call it for every request.
    ///
    /// Credentials can expire or be revoked during the delay, so `revalidate` is called after one. Returns how long the
    /// quota will delay the next request.
    pub async fn admit_request(
        &self,
        principal: &Principal,
        revalidate: impl FnOnce() -> Result<(), Denied>,
    ) -> Result<Duration, Denied> {
        if !self.core.charge(principal, Used::Requests, 0).is_zero() {
            self.core.await_quota(principal, Used::Requests).await;
            revalidate()?;
        }
        Ok(self.core.charge(principal, Used::Requests, 1))
    }

    /// The time until the caller's token or certificate ends: zero if it has, and `None` if no end is set.
    pub fn token_lifetime(&self, context: &Context) -> Option<Duration> {
        self.core.token_lifetime(context)
    }

    /// Returns when the caller's token or certificate expires or is revoked. Streams must end then.
    #[crate::boxed]
    pub async fn token_ended(&self, context: &Context) {
        self.core.token_ended(context).await;
    }

    /// All ACLs, tokens and quotas, as this node enforces them. Needs no quorum.
    pub fn access_state(&self, context: &Context) -> Result<AccessState, Denied> {
        self.core.permit(context, [cluster(Operation::Admin)])?;
        self.core.serving().map_err(|_| Denied::NotReady)?;
        Ok(AccessState::new(&self.core.routes().access))
    }

    /// The ACLs and the quota that apply to the caller, and the token that it has presented. Requires no permission.
    pub fn own_access(&self, context: &Context) -> Result<AccessState, Denied> {
        self.core.permit_list(context)?;
        let Principal::Named(name) = &context.principal else { return Ok(AccessState::default()) };
        let mut state = AccessState::new(&self.core.routes().access).for_principal(name);
        state.tokens.retain(|token| context.token == Some(ShownToken::Own(token.id)));
        Ok(state)
    }

    administered_by! { admin:
        /// Creates a token for a principal.
        create_token(principal: String, new: NewToken) -> Result<TokenInfo, admin::Error>,
            needs [cluster(Operation::Admin)], about &principal;
        /// Creates a replacement for a token. The old token stays valid for `overlap`.
        rotate_token(old: TokenId, overlap: Duration, new: NewToken) -> Result<TokenInfo, admin::Error>,
            needs [cluster(Operation::Admin)], about old;
        /// Revokes a token immediately. Also returns the nodes that could not be notified.
        revoke_token(id: TokenId) -> Result<(TokenInfo, Vec<NodeId>), admin::Error>,
            needs [cluster(Operation::Admin)], about id;
        /// Adds operations to an ACL, and returns the updated ACL.
        grant(rule: Rule) -> Result<Rule, admin::Error>, needs [cluster(Operation::Admin)], about &rule;
        /// Removes operations from an ACL. Returns the nodes that could not be notified.
        revoke(rule: Rule) -> Result<Vec<NodeId>, admin::Error>, needs [cluster(Operation::Admin)], about &rule;
        /// Sets a principal's quota. A quota without limits removes it.
        set_quota(principal: String, quota: Quota) -> Result<(), admin::Error>,
            needs [cluster(Operation::Admin)], about format_args!("{principal} {quota:?}");
    }

    handled_by! { admin:
        /// Lists tokens.
        list_tokens(list: ListAccess) -> Result<AccessPage<TokenInfo>, admin::Error>,
            needs [cluster(Operation::Admin)];
        /// Lists ACLs.
        list_rules(list: ListAccess) -> Result<AccessPage<Rule>, admin::Error>,
            needs [cluster(Operation::Admin)];
        /// Lists quotas, ordered by principal.
        list_quotas(list: ListAccess) -> Result<AccessPage<(String, Quota)>, admin::Error>,
            needs [cluster(Operation::Admin)];
        /// Finds an ACL that allows the operation.
        check_access(principal: String, operation: Operation, resource: ResourcePattern)
            -> Result<Option<Rule>, admin::Error>, needs [cluster(Operation::Admin)];
    }
}
