//! Adds queue settlements to a transaction.

use super::error::is_end;
use super::producer::Core;
use super::scope::Scope;
use crate::error::{Error, Result};
use crate::queue::{HandlerError, LeaseHandle, ProposedSettlement};
use flotilla_proto::v1;
use flotilla_types::Reason;

/// Settlements per request. With the longest reasons, a request has about 1 MiB.
const REQUEST_MAX: usize = 1_000;

/// The settlements of one call. Dropping it before all are accepted fails the transaction, because a commit without them
/// would process their records twice.
pub(super) struct SettlementBatch<'scope> {
    scope: &'scope Scope,
    /// Not accepted yet. Sorted by group.
    proposed: Vec<ProposedSettlement>,
}

impl<'scope> SettlementBatch<'scope> {
    pub(super) fn new(
        scope: &'scope Scope,
        records: impl IntoIterator<Item = (LeaseHandle, Result<(), HandlerError>)>,
    ) -> Self {
        let mut batch = Self { scope, proposed: Vec::new() };
        for (record, result) in records {
            match record.propose(result) {
                Ok(proposed) => batch.proposed.push(proposed),
                Err(error) => scope.fail(&error),
            }
        }
        batch.proposed.sort_by(|a, b| a.group().cmp(b.group()));
        batch
    }

    /// Returns when all settlements are accepted or the transaction has failed.
    pub(super) async fn send(mut self, core: &Core) {
        while !self.proposed.is_empty() && self.scope.touch() {
            if let Err(error) = self.send_next(core).await {
                self.scope.fail(&error);
            }
        }
    }

    /// Sends one request. Its retries must contain the same settlements, because the coordinator identifies it by them.
    async fn send_next(&mut self, core: &Core) -> Result<()> {
        let group = self.proposed[0].group().to_owned();
        let count = self.proposed.partition_point(|proposed| proposed.group() == group).min(REQUEST_MAX);
        let next = &self.proposed[..count];
        next.iter().try_for_each(|proposed| proposed.check_cluster(&core.client))?;
        let settlements = next.iter().map(ProposedSettlement::to_wire).collect();
        let request = v1::SettleRequest { group_id: group.clone(), settlements };
        let in_group = |error: Error| error.context(format!("settlements of queue group {group}"));
        let results = core.calls.add_settlements(self.scope, request).await;
        let results = results.map_err(|failed| in_group(failed.error))?;
        if results.len() != count {
            let message = format!("invalid response: {} results for {count} settlements", results.len());
            return Err(in_group(Error::outcome_unknown(message)));
        }
        for (proposed, result) in self.proposed.drain(..count).zip(results) {
            match result.error {
                None => self.scope.add_settlement(proposed.accept()),
                Some(error) => {
                    let error = proposed.describe(Error::from_wire(error));
                    self.scope.fail(&error);
                    proposed.withdraw(&error, true);
                }
            }
        }
        Ok(())
    }
}

impl Drop for SettlementBatch<'_> {
    fn drop(&mut self) {
        if self.proposed.is_empty() {
            return;
        }
        let cancelled = || {
            Error::fatal(
                Reason::TransactionAbortable,
                "a queue settlement was cancelled before it was accepted",
            )
        };
        let cause = self.scope.failure().unwrap_or_else(cancelled);
        self.scope.fail(&cause);
        // A fenced or misconfigured producer must not use up the attempts of valid records.
        let is_failed_attempt = !is_end(&cause) && !cause.is_about_access();
        for proposed in self.proposed.drain(..) {
            proposed.withdraw(&cause, is_failed_attempt);
        }
    }
}
