//! Stores quotas, and finds the one that applies to a client, in Kafka's order of precedence.

use super::{QUOTAS_MAX, check_principal};
use crate::controller::outcome::{Outcome, Refusal};
use crate::encoding::{Bad, Field, Reader, fields};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::quota::{DEFAULT, QuotaChange, QuotaEntity, QuotaEntry, QuotaLimits};
use flotilla_types::{Quota, WriteSet};
use std::collections::BTreeMap;

/// By principal, then by client id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(BTreeMap<String, BTreeMap<String, QuotaLimits>>);

/// A rate, and the parts of the entity that sets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedLimit<'a> {
    pub rate: u64,
    pub principal: &'a str,
    pub client_id: &'a str,
}

impl Quotas {
    pub fn get(&self, principal: &str, client_id: &str) -> QuotaLimits {
        self.0.get(principal).and_then(|clients| clients.get(client_id)).copied().unwrap_or_default()
    }

    /// Ordered by entity.
    pub fn entries(&self) -> impl Iterator<Item = QuotaEntry> {
        self.0.iter().flat_map(|(principal, clients)| {
            clients.iter().map(move |(client_id, limits)| (QuotaEntity::new(principal, client_id), *limits))
        })
    }

    pub fn count(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The most specific value of one limit, or `None` if it is unlimited.
    pub fn find<'a>(
        &self,
        principal: Option<&'a str>,
        client_id: Option<&'a str>,
        limit: impl Fn(QuotaLimits) -> Option<u64>,
    ) -> Option<AppliedLimit<'a>> {
        let levels = |name: Option<&'a str>| {
            [name.filter(|name| !name.is_empty()), name.and(Some(DEFAULT)), Some("")].into_iter().flatten()
        };
        for principal in levels(principal) {
            let Some(clients) = self.0.get(principal) else { continue };
            for client_id in levels(client_id) {
                match clients.get(client_id).copied().and_then(&limit) {
                    // Otherwise, a rate that the default quota omits would disable the quotas of client ids.
                    Some(0) if (principal, client_id) == (DEFAULT, "") => {}
                    Some(rate) => return (rate > 0).then_some(AppliedLimit { rate, principal, client_id }),
                    None => {}
                }
            }
        }
        None
    }

    pub(in crate::controller) fn set(
        &mut self,
        principal: &str,
        limits: QuotaLimits,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        if principal != DEFAULT {
            check_principal(principal)?;
        }
        self.change(&QuotaChange::replacing(QuotaEntity::new(principal, ""), limits), changes)
    }

    pub(in crate::controller) fn change(
        &mut self,
        change: &QuotaChange,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let (entity, none) = (&change.entity, QuotaLimits::default());
        entity.check().map_err(|_| Refusal::Invalid {
            field: "quota",
            value: format!("{:?}", entity.to_string()),
            expected: "expected a valid principal or client id",
        })?;
        let before = self.get(&entity.principal, &entity.client_id);
        let after = change.apply(before);
        if after == before {
            return Ok(Outcome::AccessSet);
        }
        if before == none && self.count() >= QUOTAS_MAX {
            return Err(Refusal::LimitReached { what: "quotas", limit: QUOTAS_MAX as u64 });
        }
        let ((old_kind, old_id), (kind, id)) = (row_key(entity, before), row_key(entity, after));
        if before != none && (after == none || kind != old_kind) {
            row::delete(changes, old_kind, old_id.as_bytes());
        }
        let clients = self.0.entry(entity.principal.clone()).or_default();
        if after == none {
            clients.remove(&entity.client_id);
            if clients.is_empty() {
                self.0.remove(&entity.principal);
            }
        } else {
            clients.insert(entity.client_id.clone(), after);
            match after.as_quota(entity) {
                Some(quota) => row::put(changes, kind, id.as_bytes(), &quota),
                None => row::put(changes, kind, id.as_bytes(), &after),
            }
        }
        Ok(Outcome::AccessSet)
    }

    pub(in crate::controller) fn rows(&self, wanted: RowKind, out: &mut Vec<(Bytes, Bytes)>) {
        for (entity, limits) in self.entries() {
            let (kind, id) = row_key(&entity, limits);
            if kind == wanted {
                out.push(match limits.as_quota(&entity) {
                    Some(quota) => row::row(kind, id.as_bytes(), &quota),
                    None => row::row(kind, id.as_bytes(), &limits),
                });
            }
        }
    }

    pub(in crate::controller) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let id = row.id_text()?;
        let ((principal, client_id), limits) = if row.kind == RowKind::Quota {
            ((id.as_str(), ""), QuotaLimits::from(row.value::<Quota>()?))
        } else {
            (id.split_once('\0').ok_or_else(|| row.bad_key())?, row.value()?)
        };
        self.0.entry(principal.to_owned()).or_default().insert(client_id.to_owned(), limits);
        Ok(())
    }
}

/// A quota has the older kind of row whenever that can represent it.
fn row_key(entity: &QuotaEntity, limits: QuotaLimits) -> (RowKind, String) {
    match limits.as_quota(entity) {
        Some(_) => (RowKind::Quota, entity.principal.clone()),
        None => (RowKind::QuotaEntry, format!("{}\0{}", entity.principal, entity.client_id)),
    }
}

fields!(QuotaEntity { principal, client_id });
fields!(QuotaLimits { produce_bytes, fetch_bytes, requests });
fields!(QuotaChange { entity, limits, kept });

impl Field for [bool; 3] {
    fn put(&self, out: &mut Vec<u8>) {
        for flag in self {
            flag.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok([Field::take(reader)?, Field::take(reader)?, Field::take(reader)?])
    }
}
