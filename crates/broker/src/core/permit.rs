//! Checks the credential and the permissions of a client. Requests between nodes are not checked again.

use super::Core;
use crate::access::Denied;
use crate::context::{Context, ShownToken};
use crate::routes::Routes;
use flotilla_types::{GroupId, Permission, Principal, Resource, TokenHash, TokenId, TopicName};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The end of a token is looked for at least this often.
const LOOK_AGAIN: Duration = Duration::from_secs(24 * 60 * 60);

impl Core {
    /// Whom a token stands for.
    pub fn authenticate(&self, id: TokenId, hash: &TokenHash) -> Result<Principal, Denied> {
        let routes = self.routes.load();
        if self.serving.is_err() || routes.cluster.is_none() {
            return Err(Denied::NotReady);
        }
        let known = routes.access.tokens().get(&id);
        if known.is_some_and(flotilla_machine::controller::Token::is_erased) {
            return Err(Denied::Revoked(id));
        }
        let known = known.filter(|token| token.hash.matches(hash));
        let token = known.ok_or_else(|| self.refusal(Denied::UnknownToken))?;
        let now = self.clock.wall();
        if token.has_ended(now) {
            let is_revoked = token.revoked_at.is_some_and(|end| end <= now);
            return Err(if is_revoked { Denied::Revoked(id) } else { Denied::Expired(id) });
        }
        Ok(Principal::Named(token.principal.as_str().into()))
    }

    /// Fails unless the credential is still valid and the caller has all permissions.
    pub fn permit<'a>(
        &self,
        context: &Context,
        needs: impl IntoIterator<Item = (Permission, Resource<'a>)>,
    ) -> Result<(), Denied> {
        self.permit_all(context, &mut needs.into_iter())
    }

    /// Repeats the check with which the gate admitted the operation. Call it between a wait and a change or a lease.
    pub(crate) fn recheck(&self, context: &Context) -> Result<(), Denied> {
        self.permit(context, context.needs.each())
    }

    fn permit_all(
        &self,
        context: &Context,
        mut needs: &mut dyn Iterator<Item = (Permission, Resource<'_>)>,
    ) -> Result<(), Denied> {
        if self.has_token_ended(context) {
            return Err(Denied::CredentialEnded);
        }
        match Iterator::find(&mut needs, |(permission, resource)| !self.may(context, *permission, resource)) {
            None => Ok(()),
            Some(_) if context.principal == Principal::Anonymous => {
                Err(if self.sees_all(context) { Denied::NoAdministrator } else { Denied::NoToken })
            }
            Some((permission, resource)) => {
                let obstacle = self.obstacle(context, permission, resource);
                let (principal, resource) = (context.principal.to_string(), resource.to_string());
                Err(self.refusal(Denied::NotAllowed { principal, permission, resource, obstacle }))
            }
        }
    }

    /// Refuses to list anything while access rules that let the caller see it may be missing here.
    pub fn permit_list(&self, context: &Context) -> Result<(), Denied> {
        let may_lack = matches!(context.principal, Principal::Named(_));
        if may_lack && !self.has_caught_up.load(Ordering::Relaxed) {
            return Err(self.refusal(Denied::NotReady));
        }
        Ok(())
    }

    /// Why a caller is refused for what is not known here. Since the start it may only be missing here: then the caller
    /// is to come again, while this node asks the controller.
    pub(crate) fn refusal(&self, denied: Denied) -> Denied {
        if self.has_caught_up.load(Ordering::Relaxed) {
            return denied;
        }
        self.must_catch_up.notify_one();
        Denied::NotReady
    }

    /// Whether the caller may read and restore the archive. Unlike the management of access, that needs no token where
    /// authentication is not required.
    pub(crate) fn may_use_archive(&self, context: &Context) -> bool {
        self.sees_all(context) || self.may(context, Permission::Admin, &Resource::CLUSTER)
    }

    /// Whether the caller may see that a group exists and reads `topic`. A principal that may alter a topic must be able to find the
    /// groups that delay its retention or throttle its producers.
    pub(crate) fn may_see_reader(&self, context: &Context, group: &GroupId, topic: &TopicName) -> bool {
        self.may(context, Permission::Describe, &Resource::group(group.as_str()))
            || self.owns_reader(context, Permission::Describe, group, topic)
    }

    /// Whether the caller has a permission on a group because it controls the retention of a topic that the group reads.
    pub(crate) fn owns_reader(
        &self,
        context: &Context,
        permission: Permission,
        group: &GroupId,
        topic: &TopicName,
    ) -> bool {
        let topic = Resource::topic(topic.as_str());
        self.may(context, Permission::Alter, &topic)
            && self.may(context, Permission::AlterConfigs, &topic)
            && !self.is_denied(context, permission, &Resource::group(group.as_str()))
    }

    /// A table as the caller may see it: without the topics that it may not describe.
    pub fn visible(&self, context: &Context, routes: &Arc<Routes>) -> Arc<Routes> {
        if self.sees_all(context) {
            return Arc::clone(routes);
        }
        let is_visible =
            |name: &TopicName| self.may(context, Permission::Describe, &Resource::topic(name.as_str()));
        let topics = routes.topics.values().filter(|topic| is_visible(&topic.name)).cloned().collect();
        Arc::new(Routes { topics, ..Routes::clone(routes) })
    }

    /// The time until the caller's token or certificate ends: zero if it has, and `None` if no end is set.
    pub fn token_lifetime(&self, context: &Context) -> Option<Duration> {
        self.lifetime_in(&self.routes.load(), context)
    }

    fn lifetime_in(&self, routes: &Routes, context: &Context) -> Option<Duration> {
        let ends_at = match context.token? {
            ShownToken::OpenListener => return None,
            ShownToken::Password { mechanism, generation } => {
                let Principal::Named(name) = &context.principal else { return Some(Duration::ZERO) };
                let current = routes.access.password_generation(name, mechanism);
                return (current != Some(generation)).then_some(Duration::ZERO);
            }
            ShownToken::Provided { ends_at } => ends_at,
            ShownToken::Own(id) => match routes.access.tokens().get(&id) {
                Some(token) if !token.is_erased() => token.ends_at()?,
                _ => return Some(Duration::ZERO),
            },
        };
        Some(Duration::from_millis(ends_at.saturating_sub(self.clock.wall()).max(0).unsigned_abs()))
    }

    /// Whether the caller's token has ended; without one nothing ends.
    pub fn has_token_ended(&self, context: &Context) -> bool {
        self.token_lifetime(context) == Some(Duration::ZERO)
    }

    /// Ends when the caller's token does: for streams, which outlast the moment at which they were permitted.
    pub async fn token_ended(&self, context: &Context) {
        if matches!(context.token, None | Some(ShownToken::OpenListener)) {
            return std::future::pending().await;
        }
        let mut routes = self.watch_routes();
        loop {
            let left = self.lifetime_in(&routes.borrow_and_update(), context);
            let left = left.map_or(LOOK_AGAIN, |left| left.min(LOOK_AGAIN));
            if left.is_zero() {
                return;
            }
            tokio::select! {
                // The table lives as long as the node.
                changed = routes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(left) => {}
            }
        }
    }
}
