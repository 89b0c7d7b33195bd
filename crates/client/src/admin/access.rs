//! Tokens. These calls require the `admin` permission on the cluster.
//!
//! The calls are methods of [`Admin`].

use super::{Admin, PAGE_SIZE, admin};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::convert::{duration_to_wire, timestamp_from_wire};
use flotilla_proto::v1;
use flotilla_types::{NodeId, TimestampMs};
use std::fmt;
use std::time::Duration;

/// The metadata of a token. It does not include the secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenInfo {
    /// The token ID. It is part of the token string and is not secret.
    pub token_id: String,
    /// The principal that the token authenticates.
    pub principal: String,
    /// When the token was created.
    pub create_time: TimestampMs,
    /// When the token expires, or `None` if it is valid until revoked.
    pub expire_time: Option<TimestampMs>,
    /// When the token was revoked, or will be revoked after a rotation.
    pub revoke_time: Option<TimestampMs>,
}

/// A newly created token.
#[derive(Clone, PartialEq, Eq)]
pub struct NewToken {
    /// The token's metadata.
    pub token: TokenInfo,
    /// The complete token string. It cannot be retrieved later.
    pub secret: String,
}

impl fmt::Debug for NewToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewToken").field("token", &self.token).finish_non_exhaustive()
    }
}

impl TokenInfo {
    fn from_wire(wire: v1::Token) -> Self {
        let time = |time: prost_types::Timestamp| timestamp_from_wire("time", time).unwrap_or_default();
        Self {
            token_id: wire.token_id,
            principal: wire.principal,
            create_time: wire.create_time.map(time).unwrap_or_default(),
            expire_time: wire.expire_time.map(time),
            revoke_time: wire.revoke_time.map(time),
        }
    }
}

pub(super) fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().filter_map(|id| u32::try_from(*id).ok()).map(NodeId).collect()
}

pub(super) fn filter(principal: Option<&str>) -> String {
    principal.map_or_else(String::new, |name| format!("principal={name}"))
}

fn made(answer: v1::CreateTokenResponse) -> NewToken {
    NewToken { token: TokenInfo::from_wire(answer.token.unwrap_or_default()), secret: answer.secret }
}

impl Admin {
    /// Creates a token for `principal`. Without a lifetime, the token is valid until it is revoked.
    pub async fn create_token(&self, principal: &str, lifetime: Option<Duration>) -> Result<NewToken> {
        let request = v1::CreateTokenRequest {
            principal: principal.to_owned(),
            lifetime: lifetime.map(duration_to_wire),
        };
        let answer = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { admin(channel).create_token(request).await }
        });
        Ok(made(answer.await?))
    }

    /// Lists all tokens, or those of one principal. Expired and revoked tokens remain listed for 30 days.
    pub async fn tokens(&self, principal: Option<&str>) -> Result<Vec<TokenInfo>> {
        let mut tokens = Vec::new();
        let mut page_token = String::new();
        loop {
            let request =
                v1::ListTokensRequest { page_size: PAGE_SIZE, page_token, filter: filter(principal) };
            let answer = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_tokens(request).await }
            });
            let page = answer.await?;
            tokens.extend(page.tokens.into_iter().map(TokenInfo::from_wire));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(tokens);
            }
        }
    }

    /// Creates a new token for the same principal and revokes the old one after `overlap`. The lifetime
    /// defaults to that of the old token.
    pub async fn rotate_token(
        &self,
        token_id: &str,
        overlap: Duration,
        lifetime: Option<Duration>,
    ) -> Result<NewToken> {
        let request = v1::RotateTokenRequest {
            token_id: token_id.to_owned(),
            overlap: Some(duration_to_wire(overlap)),
            lifetime: lifetime.map(duration_to_wire),
        };
        let answer = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { admin(channel).rotate_token(request).await }
        });
        Ok(made(answer.await?))
    }

    /// Revokes a token immediately. Returns the token and the nodes that could not be notified. Those nodes
    /// accept the token until they are reachable again.
    pub async fn revoke_token(&self, token_id: &str) -> Result<(TokenInfo, Vec<NodeId>)> {
        let request = v1::RevokeTokenRequest { token_id: token_id.to_owned() };
        let answer = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).revoke_token(request).await }
        });
        let answer = answer.await?;
        Ok((TokenInfo::from_wire(answer.token.unwrap_or_default()), nodes(&answer.unreached_node_ids)))
    }
}
