//! Who calls, and whether and when the call may go on. Asked where a client's call enters; what nodes ask each other is
//! not asked again.

use super::Core;
use crate::access::quotas::Used;
use crate::access::{Denied, allowed_by, may_alter_configs, scram};
use crate::context::{Context, ShownToken};
use crate::routes::Routes;
use crate::telemetry::metrics::BoundLabel;
use flotilla_types::{
    Failure, FeatureLevel, GroupId, Operation, Principal, Reason, Resource, TokenHash, TokenId, TopicName,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The end of a token is looked for at least this often.
const LOOK_AGAIN: Duration = Duration::from_secs(24 * 60 * 60);
/// While a caller waits for its quota, this often, because the quota may be changed.
const QUOTA_LOOK: Duration = Duration::from_secs(1);

impl Core {
    /// Whom a token stands for.
    pub fn authenticate(&self, id: TokenId, hash: &TokenHash) -> Result<Principal, Denied> {
        let routes = self.routes.load();
        if self.serving.is_err() || routes.cluster.is_none() {
            return Err(Denied::NotReady);
        }
        let known = routes.access.tokens().get(&id).filter(|token| token.hash.matches(hash));
        let token = known.ok_or_else(|| self.refusal(Denied::UnknownToken))?;
        let now = self.clock.wall();
        if token.has_ended(now) {
            let is_revoked = token.revoked_at.is_some_and(|end| end <= now);
            return Err(if is_revoked { Denied::Revoked(id) } else { Denied::Expired(id) });
        }
        Ok(Principal::Named(token.principal.as_str().into()))
    }

    /// Refuses a call unless its caller may do all of this, and all nodes accept the ids of the resources.
    pub fn permit<'a>(
        &self,
        context: &Context,
        needs: impl IntoIterator<Item = (Operation, Resource<'a>)>,
    ) -> Result<(), Denied> {
        let mut level = FeatureLevel::BASE;
        let missing = needs.into_iter().find(|(operation, resource)| {
            level = level.max(resource.id_level());
            !self.may(context, *operation, resource)
        });
        match missing {
            None => self.require_id_levels([level]),
            Some(_) if context.principal == Principal::Anonymous => {
                Err(if self.requires_auth { Denied::NoToken } else { Denied::NoAdministrator })
            }
            Some((operation, resource)) => {
                let (principal, resource) = (context.principal.to_string(), resource.to_string());
                Err(self.refusal(Denied::NotAllowed { principal, operation, resource }))
            }
        }
    }

    /// Like [`Core::permit`] for `alter`, but Kafka's `ALTER_CONFIGS` is enough.
    pub(crate) fn permit_configs(&self, context: &Context, resource: Resource<'_>) -> Result<(), Denied> {
        match &context.principal {
            Principal::Named(name) if may_alter_configs(&self.routes.load().access, name, &resource) => {
                Ok(())
            }
            _ => self.permit(context, [(Operation::Alter, resource)]),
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

    /// Whether the caller may do this. Where nobody must say who they are, everybody may do everything but administer
    /// access.
    pub(crate) fn may(&self, context: &Context, operation: Operation, resource: &Resource<'_>) -> bool {
        match &context.principal {
            Principal::Administrator => true,
            Principal::Anonymous => !self.requires_auth && operation != Operation::Admin,
            Principal::Named(name) => {
                let routes = self.routes.load();
                allowed_by(&routes, name, operation, resource).is_some()
            }
        }
    }

    /// Whether the caller sees everything, whatever the rules say.
    pub(crate) fn sees_all(&self, context: &Context) -> bool {
        match context.principal {
            Principal::Administrator => true,
            Principal::Anonymous => !self.requires_auth,
            Principal::Named(_) => false,
        }
    }

    /// Whether the caller may read and restore the archive. Unlike the management of access, that needs no token where
    /// authentication is not required.
    pub(crate) fn may_use_archive(&self, context: &Context) -> bool {
        self.sees_all(context) || self.may(context, Operation::Admin, &Resource::CLUSTER)
    }

    /// Whether the caller may see that a group exists and reads `topic`. A principal that may alter a topic must be able to find the
    /// groups that delay its retention or throttle its producers.
    pub(crate) fn may_see_reader(&self, context: &Context, group: &GroupId, topic: &TopicName) -> bool {
        self.may(context, Operation::Describe, &Resource::group(group.as_str()))
            || self.may(context, Operation::Alter, &Resource::topic(topic.as_str()))
    }

    /// Adds what a caller has used of its quota, and answers how long its next call will wait for that.
    pub fn charge(&self, caller: &Principal, used: Used, amount: u64) -> Duration {
        let Principal::Named(name) = caller else { return Duration::ZERO };
        match self.routes.load().access.quota(name) {
            Some(quota) => self.quotas.charge(name, quota, (used, amount), self.clock.monotonic()),
            None => Duration::ZERO,
        }
    }

    /// Waits until a caller may use more.
    pub async fn await_quota(&self, caller: &Principal, used: Used) {
        self.await_quota_for(caller, used, Duration::MAX).await;
    }

    /// The same, but no longer than `limit`. Answers how long the caller still has to wait.
    pub async fn await_quota_for(&self, caller: &Principal, used: Used, limit: Duration) -> Duration {
        let begun = self.clock.monotonic();
        let mut pause = self.charge(caller, used, 0);
        if !pause.is_zero() {
            self.metrics.quota_waits.get_or_create(&BoundLabel { bound: used.name() }).inc();
        }
        while !pause.is_zero() {
            let left = limit.saturating_sub(self.clock.monotonic().since(begun));
            if left.is_zero() {
                break;
            }
            tokio::time::sleep(pause.min(left).min(QUOTA_LOOK)).await;
            pause = self.charge(caller, used, 0);
        }
        pause
    }

    /// Like [`Core::await_quota_for`], but fails if the caller is still throttled after `limit`.
    pub async fn require_quota(
        &self,
        caller: &Principal,
        used: Used,
        limit: Duration,
    ) -> Result<(), Failure> {
        let left = self.await_quota_for(caller, used, limit).await;
        if left.is_zero() {
            return Ok(());
        }
        let message =
            format!("the {} quota of {caller} is exceeded; retry in {}s", used.name(), left.as_secs() + 1);
        Err(Failure::new(Reason::QuotaExceeded, message).retry_after(left))
    }

    /// A table as the caller may see it: without the topics that it may not describe.
    pub fn visible(&self, context: &Context, routes: &Arc<Routes>) -> Arc<Routes> {
        if self.sees_all(context) {
            return Arc::clone(routes);
        }
        let mut visible = Routes::clone(routes);
        visible
            .topics
            .retain(|name, _| self.may(context, Operation::Describe, &Resource::topic(name.as_str())));
        Arc::new(visible)
    }

    /// The time until the caller's token or certificate ends: zero if it has, and `None` if no end is set.
    pub fn token_lifetime(&self, context: &Context) -> Option<Duration> {
        self.lifetime_in(&self.routes.load(), context)
    }

    fn lifetime_in(&self, routes: &Routes, context: &Context) -> Option<Duration> {
        let ends_at = match context.token? {
            ShownToken::Password { mechanism, fingerprint } => {
                let current = routes.access.password(&context.principal.to_string(), mechanism);
                return (current.map(scram::fingerprint) != Some(fingerprint)).then_some(Duration::ZERO);
            }
            ShownToken::Provided { ends_at } => ends_at,
            ShownToken::Own(id) => match routes.access.tokens().get(&id) {
                Some(token) => token.ends_at()?,
                None => return Some(Duration::ZERO),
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
        if context.token.is_none() {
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
