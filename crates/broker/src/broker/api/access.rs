//! Authentication, and the administration of tokens.
//!
//! Administration requires an authenticated administrator, even if authentication is otherwise optional.

use crate::access::Denied;
use crate::admin::{self, AccessPage, ListAccess, NewToken, TokenInfo};
use crate::broker::Broker;
use crate::broker::audit::values;
use crate::broker::needs::cluster;
use crate::context::{Context, ShownToken};
use crate::monitor::AccessState;
use flotilla_types::{NodeId, Permission, Principal, TokenHash, TokenId, duration};
use std::time::Duration;

#[crate::operations]
impl Broker {
    /// Validates a token that this cluster issued, and returns its principal.
    #[exempt("it checks a credential")]
    pub fn authenticate(&self, id: TokenId, hash: &TokenHash) -> Result<Principal, Denied> {
        self.core.authenticate(id, hash)
    }

    /// The time until the caller's token or certificate ends: zero if it has, and `None` if no end is set.
    #[exempt("it checks a credential")]
    pub fn token_lifetime(&self, context: &Context) -> Option<Duration> {
        self.core.token_lifetime(context)
    }

    /// Returns when the caller's token or certificate expires or is revoked. Streams must end then.
    #[exempt("it checks a credential")]
    pub async fn token_ended(&self, context: &Context) {
        self.core.token_ended(context).await;
    }

    /// All ACLs, tokens and quotas, as this node enforces them. Needs no quorum.
    #[gate(needs = [cluster(Permission::Admin)])]
    pub fn access_state(&self, context: &Context) -> Result<AccessState, Denied> {
        self.core.serving().map_err(|_| Denied::NotReady)?;
        Ok(AccessState::new(&self.core.routes().access))
    }

    /// The ACLs and the quota that apply to the caller, and the token that it has presented. Requires no permission.
    #[gate(list)]
    pub fn own_access(&self, context: &Context) -> Result<AccessState, Denied> {
        let Principal::Named(name) = &context.principal else { return Ok(AccessState::default()) };
        let mut state = AccessState::new(&self.core.routes().access).for_principal(name);
        state.tokens.retain(|token| context.token == Some(ShownToken::Own(token.id)));
        Ok(state)
    }

    /// Creates a token for a principal.
    #[gate(needs = [cluster(Permission::Admin)],
        audit, about = principal, new = values::lifetime(new.lifetime).with("token", new.id))]
    pub async fn create_token(
        &self,
        context: &Context,
        principal: String,
        new: NewToken,
    ) -> Result<TokenInfo, admin::Error> {
        self.admin.create_token(context, principal, new).await
    }

    /// Creates a replacement for a token. The old token stays valid for `overlap`.
    #[gate(needs = [cluster(Permission::Admin)],
        audit, about = old,
        new = values::lifetime(new.lifetime).with("token", new.id).with("overlap", duration::format(overlap)))]
    pub async fn rotate_token(
        &self,
        context: &Context,
        old: TokenId,
        overlap: Duration,
        new: NewToken,
    ) -> Result<TokenInfo, admin::Error> {
        self.admin.rotate_token(context, old, overlap, new).await
    }

    /// Revokes a token immediately. Also returns the nodes that could not be notified.
    #[gate(needs = [cluster(Permission::Admin)], audit, about = id)]
    pub async fn revoke_token(
        &self,
        context: &Context,
        id: TokenId,
    ) -> Result<(TokenInfo, Vec<NodeId>), admin::Error> {
        self.admin.revoke_token(context, id).await
    }

    /// Lists tokens.
    #[gate(needs = [cluster(Permission::Admin)])]
    pub async fn list_tokens(
        &self,
        context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<TokenInfo>, admin::Error> {
        self.admin.list_tokens(context, list).await
    }
}
