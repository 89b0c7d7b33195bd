//! Collects the records that a queue handler sends, so that its acknowledgement can wait for them.

use super::{BatchOutcome, PRUNE_MIN};
use crate::error::Error;
use std::cell::RefCell;
use std::future::Future;
use std::sync::Arc;

tokio::task_local! {
    static SENDS: RefCell<Sends>;
}

#[derive(Default)]
struct Sends {
    /// Each record's batch and index.
    records: Vec<(Arc<BatchOutcome>, u32)>,
    prune_at: usize,
}

/// Adds a record to those of the current handler, if there is one and `is_tracked` returns true.
pub(crate) fn add(batch: &Arc<BatchOutcome>, index: u32, is_tracked: impl FnOnce() -> bool) {
    let _ = SENDS.try_with(|sends| {
        if !is_tracked() {
            return;
        }
        let Sends { records, prune_at } = &mut *sends.borrow_mut();
        if records.len() >= *prune_at {
            records.retain(|(batch, _)| !matches!(batch.result(), Some(Ok(()))));
            *prune_at = PRUNE_MIN.max(2 * records.len());
        }
        records.push((Arc::clone(batch), index));
    });
}

/// Runs a handler. If it succeeds, waits for the records that it sent, and returns the first failure that it did not
/// receive from a delivery.
pub(crate) async fn run<E: From<Error>>(handler: impl Future<Output = Result<(), E>>) -> Result<(), E> {
    let handled = async { handler.await.map(|()| SENDS.with(RefCell::take)) };
    let sends = SENDS.scope(RefCell::default(), handled).await?;
    let mut first = None;
    for (batch, index) in sends.records {
        first = first.or(batch.unseen_failure(index).await);
    }
    first.map_or(Ok(()), |error| Err(error.context("failed to send a record").into()))
}
