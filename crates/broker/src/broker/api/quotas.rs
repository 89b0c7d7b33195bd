//! The request quota, and the administration of quotas.

use crate::access::Denied;
use crate::access::quotas::Used;
use crate::admin::{self, AccessPage, ListAccess};
use crate::broker::Broker;
use crate::broker::audit::Fields;
use crate::broker::needs::cluster;
use crate::consent::{Planned, Reach};
use crate::context::Context;
use crate::forward::RequestError;
use flotilla_types::effect::EffectKind;
use flotilla_types::quota::{QuotaChange, QuotaEntity, QuotaEntry, QuotaLimits};
use flotilla_types::{Permission, Principal, Quota};
use std::sync::atomic::Ordering;
use std::time::Duration;

#[crate::operations]
impl Broker {
    /// Waits while the caller exceeds its request quota, then charges one request. Call it for every request.
    ///
    /// Credentials can expire or be revoked during the delay, so `revalidate` is called after one. Returns how long the
    /// quota will delay the next request.
    #[exempt("it precedes every operation")]
    pub async fn admit_request(
        &self,
        context: &Context,
        revalidate: impl FnOnce() -> Result<(), Denied>,
    ) -> Result<Duration, Denied> {
        if !self.core.charge(context, Used::Requests, 0).is_zero() {
            self.core.await_quota(context, Used::Requests).await;
            revalidate()?;
        }
        Ok(self.core.charge(context, Used::Requests, 1))
    }

    /// Lets anonymous clients manage the quotas that have no principal. For a node on which no client can authenticate.
    #[exempt("the server calls it at startup")]
    pub fn open_client_quotas(&self) {
        self.core.quotas.is_open.store(true, Ordering::Relaxed);
    }

    /// Sets all limits of a principal. A quota without limits removes it.
    #[gate(needs = [cluster(Permission::AlterQuotas)], audit, about = format!("{principal} {quota:?}"),
        old = fields(self.stored_quota(&QuotaEntity::new(&principal, ""))), new = fields(quota.into()))]
    pub async fn set_quota(
        &self,
        context: &Context,
        principal: String,
        quota: Quota,
    ) -> Result<(), admin::Error> {
        self.admin.set_quota(principal, quota).await
    }

    /// Changes any quota.
    #[gate(needs = [cluster(if self.has_open_quotas(context) && change.entity.principal.is_empty() {
            Permission::AlterConfigs
        } else {
            Permission::AlterQuotas
        })],
        audit = if change.kept.contains(&true) { "alter_quota" } else { "set_quota" },
        about = about(&change), dry_run = validate_only,
        old = fields(self.stored_quota(&change.entity)), new = fields(change.apply(self.stored_quota(&change.entity))))]
    pub async fn change_quota(
        &self,
        context: &Context,
        change: QuotaChange,
        validate_only: bool,
    ) -> Result<(), admin::Error> {
        if context.consent.concerns(Reach::Named) {
            self.core.freshen().await?;
            let effects = lifted_limits(&change, self.stored_quota(&change.entity));
            context.review(effects, validate_only).map_err(admin::Error::remote)?;
        }
        self.admin.change_quota(change, validate_only).await
    }

    /// Lists the quotas without a client id, with their effective limits, ordered by principal.
    #[gate(needs = [cluster(Permission::Admin)])]
    pub async fn list_quotas(
        &self,
        context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<(String, Quota)>, admin::Error> {
        self.admin.list_quotas(list).await
    }

    /// Lists quotas as they are stored, ordered by entity.
    #[gate(needs = [cluster(if self.has_open_quotas(context) { Permission::DescribeConfigs } else { Permission::DescribeQuotas })])]
    pub async fn list_quota_entries(
        &self,
        context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<QuotaEntry>, admin::Error> {
        let principal = self.has_open_quotas(context).then(String::new);
        self.admin.list_quota_entries(ListAccess { principal, ..list }).await
    }

    fn has_open_quotas(&self, context: &Context) -> bool {
        context.principal == Principal::Anonymous && self.core.quotas.is_open.load(Ordering::Relaxed)
    }

    fn stored_quota(&self, entity: &QuotaEntity) -> QuotaLimits {
        self.core.routes().access.quotas().get(&entity.principal, &entity.client_id)
    }
}

fn lifted_limits(change: &QuotaChange, old: QuotaLimits) -> Vec<Planned> {
    let (entity, new) = (change.entity.to_string(), change.apply(old));
    let is_limited = |used: &Used, limits| used.limit(limits).is_some_and(|rate| rate > 0);
    let effect = |used: Used| {
        let message = format!("remove the {} limit of quota {entity}", used.name());
        Planned::new(EffectKind::Protection, &entity, used.name(), Reach::Named, message)
    };
    Used::ALL.into_iter().filter(|used| is_limited(used, old) && !is_limited(used, new)).map(effect).collect()
}

fn about(QuotaChange { entity, limits, kept }: &QuotaChange) -> String {
    if kept.contains(&true) {
        let [produce, fetch] =
            [0_usize, 1].map(|index| (!kept[index]).then(|| limits.each()[index].unwrap_or(0)));
        return format!("{entity} produce {produce:?} fetch {fetch:?}");
    }
    limits.as_quota(entity).map_or_else(|| entity.to_string(), |quota| format!("{entity} {quota:?}"))
}

fn fields(limits: QuotaLimits) -> Fields {
    let text = |used: Used| match used.limit(limits) {
        None => "inherit".to_owned(),
        Some(0) => "unlimited".to_owned(),
        Some(rate) => rate.to_string(),
    };
    Used::ALL.into_iter().map(|used| (used.name(), text(used))).collect()
}
