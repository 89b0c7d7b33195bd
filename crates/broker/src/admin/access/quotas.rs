//! Changes and lists quotas.

use super::{Admin, Change, Error, ListAccess};
use crate::core::AccessPage;
use crate::forward::RequestError;
use flotilla_types::quota::{DEFAULT, QuotaChange, QuotaEntry};
use flotilla_types::{FeatureLevel, Quota};

impl Admin {
    pub async fn set_quota(&self, principal: String, quota: Quota) -> Result<(), Error> {
        self.change_access(Change::SetQuota { principal, quota }).await.map(drop)
    }

    pub async fn change_quota(&self, change: QuotaChange, validate_only: bool) -> Result<(), Error> {
        self.counted(change.entity.check().map_err(Error::Refused))?;
        if !self.has_level(FeatureLevel::V0_3) {
            // The level may have risen, and the older requests store no inherited limits.
            self.freshen().await?;
        }
        let request = match self.require_level(FeatureLevel::V0_3) {
            Err(failure) if self.routes().level < FeatureLevel::V0_3 => {
                older_request(change).ok_or_else(|| Error::remote(failure))?
            }
            _ => Change::Quota(change),
        };
        if validate_only { Ok(()) } else { self.change_access(request).await.map(drop) }
    }

    pub async fn list_quotas(&self, list: ListAccess) -> Result<AccessPage<(String, Quota)>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let (all, defaults) = (routes.access.quotas().entries(), routes.access.quotas().get(DEFAULT, ""));
        let quotas = all
            .filter(|(entity, _)| entity.client_id.is_empty())
            .map(|(entity, limits)| (entity.principal, limits.resolve(defaults)));
        Ok(list.page(quotas, |(principal, _)| principal.clone()))
    }

    pub async fn list_quota_entries(&self, list: ListAccess) -> Result<AccessPage<QuotaEntry>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let entries = routes.access.quotas().entries().filter(|(entity, _)| list.wants(&entity.principal));
        // A tab sorts before every character of a name.
        Ok(list.page(entries, |(entity, _)| format!("{}\t{}", entity.principal, entity.client_id)))
    }
}

/// The request of release 0.2, if there is one. It stores no inherited rates.
fn older_request(QuotaChange { entity, limits, kept }: QuotaChange) -> Option<Change> {
    let rate = |is_kept: bool, limit: Option<u64>| (!is_kept).then_some(limit.unwrap_or(0));
    match kept {
        [false, false, false] => {
            Some(Change::SetQuota { quota: limits.as_quota(&entity)?, principal: entity.principal })
        }
        [produce, fetch, true] if entity.client_id.is_empty() => Some(Change::AlterQuota {
            principal: entity.principal,
            produce_bytes: rate(produce, limits.produce_bytes),
            fetch_bytes: rate(fetch, limits.fetch_bytes),
        }),
        _ => None,
    }
}
