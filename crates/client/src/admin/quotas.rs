//! Quotas. The calls are methods of [`Admin`].

use super::{Admin, PAGE_SIZE, admin};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::v1;
use flotilla_types::Quota;
use flotilla_types::quota::{QuotaEntity, QuotaEntry, QuotaLimits};

impl Admin {
    /// Sets the per-node rate limits of a principal. `*` sets the default for each principal that has no
    /// quota of its own. A quota without any limits removes the quota.
    pub async fn set_quota(&self, principal: &str, quota: Quota) -> Result<()> {
        let quota = v1::Quota {
            principal: principal.to_owned(),
            client_id: String::new(),
            produce_bytes_per_second: i64::try_from(quota.produce_bytes).unwrap_or(i64::MAX),
            fetch_bytes_per_second: i64::try_from(quota.fetch_bytes).unwrap_or(i64::MAX),
            requests_per_second: i32::try_from(quota.requests).unwrap_or(i32::MAX),
        };
        let request = v1::SetQuotaRequest { quota: Some(quota) };
        let answer = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).set_quota(request).await }
        });
        answer.await.map(drop)
    }

    /// Replaces any quota, or removes it if it inherits all limits.
    pub async fn set_quota_entry(&self, entity: &QuotaEntity, limits: QuotaLimits) -> Result<()> {
        let entry = entry_to_wire(entity, limits);
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = v1::SetQuotaEntryRequest { entry: Some(entry.clone()) };
            async move { admin(channel).set_quota_entry(request).await }
        });
        response.await.map(drop)
    }

    /// Lists the quotas without a client id, sorted by principal. They include the limits that they inherit from `*`.
    pub async fn quotas(&self) -> Result<Vec<(String, Quota)>> {
        let entries = self.quota_pages(false).await?.into_iter();
        Ok(entries
            .map(|(entity, limits)| (entity.principal, limits.resolve(QuotaLimits::default())))
            .collect())
    }

    /// Lists all quotas as they are stored, sorted by entity.
    pub async fn quota_entries(&self) -> Result<Vec<QuotaEntry>> {
        self.quota_pages(true).await
    }

    async fn quota_pages(&self, exact: bool) -> Result<Vec<QuotaEntry>> {
        let limits =
            |each: [Option<i64>; 3]| QuotaLimits::from_each(each.map(|limit| limit.map(i64::unsigned_abs)));
        let (mut entries, mut page_token) = (Vec::new(), String::new());
        loop {
            let request = v1::ListQuotasRequest { page_size: PAGE_SIZE, page_token, exact };
            let response = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_quotas(request).await }
            });
            let page = response.await?;
            for wire in page.quotas {
                let each = [
                    wire.produce_bytes_per_second,
                    wire.fetch_bytes_per_second,
                    i64::from(wire.requests_per_second),
                ];
                entries.push((QuotaEntity::new(&wire.principal, ""), limits(each.map(Some))));
            }
            for wire in page.entries {
                let each = [
                    wire.produce_bytes_per_second,
                    wire.fetch_bytes_per_second,
                    wire.requests_per_second.map(i64::from),
                ];
                entries.push((QuotaEntity::new(&wire.principal, &wire.client_id), limits(each)));
            }
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(entries);
            }
        }
    }
}

pub(super) fn entry_to_wire(entity: &QuotaEntity, limits: QuotaLimits) -> v1::QuotaEntry {
    let bytes = |limit: u64| i64::try_from(limit).unwrap_or(i64::MAX);
    v1::QuotaEntry {
        principal: entity.principal.clone(),
        client_id: entity.client_id.clone(),
        produce_bytes_per_second: limits.produce_bytes.map(bytes),
        fetch_bytes_per_second: limits.fetch_bytes.map(bytes),
        requests_per_second: limits.requests.map(|limit| i32::try_from(limit).unwrap_or(i32::MAX)),
    }
}
