//! Changes and lists quotas.

use super::{Admin, Change, Error, ListAccess};
use crate::core::AccessPage;
use flotilla_types::Quota;
use flotilla_types::quota::{DEFAULT, QuotaChange, QuotaEntry};

impl Admin {
    pub async fn set_quota(&self, principal: String, quota: Quota) -> Result<(), Error> {
        self.change_access(Change::SetQuota { principal, quota }).await.map(drop)
    }

    pub async fn change_quota(&self, change: QuotaChange, validate_only: bool) -> Result<(), Error> {
        self.counted(change.entity.check().map_err(Error::Refused))?;
        if validate_only { Ok(()) } else { self.change_access(Change::Quota(change)).await.map(drop) }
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
