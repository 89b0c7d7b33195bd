//! Polls the work that is left, and turns it into a stream of `MoveProgress` messages.

use flotilla_broker::membership::MoveProgress;
use flotilla_proto::v1;
use flotilla_types::{Action, Failure, Reason};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than an election. After that this node may be cut off, and the client should try another one.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

type Poll = dyn Fn() -> BoxFuture<'static, Result<MoveProgress, Failure>> + Send + Sync;

/// Yields `first` and then each change, until the work is finished, polling fails or `end` resolves with a reason.
pub(super) fn updates(
    first: v1::MoveProgress,
    poll: Box<Poll>,
    end: BoxFuture<'static, &'static str>,
) -> BoxStream<'static, Result<v1::MoveProgress, Failure>> {
    let last = v1::MoveProgress { warnings: Vec::new(), ..first.clone() };
    let changes = stream::unfold(Some((last, poll, end)), |state| async move {
        let (last, poll, mut end) = state?;
        if last.finished {
            return None;
        }
        let next = tokio::select! {
            next = next_change(&last, &*poll) => next,
            why = &mut end => {
                Err(Failure::new(Reason::LeaderNotAvailable, format!("{why}; resume with WatchMoves")))
            }
        };
        let state = next.as_ref().ok().map(|next| (next.clone(), poll, end));
        Some((next, state))
    });
    stream::iter([Ok(first)]).chain(changes).boxed()
}

/// The message that follows `last`. Totals never decrease.
pub(super) fn advance(last: &v1::MoveProgress, left: MoveProgress) -> v1::MoveProgress {
    let (shards, bytes) = (left.shards as i32, left.bytes as i64);
    let (partitions_total, bytes_total) = (last.partitions_total.max(shards), last.bytes_total.max(bytes));
    v1::MoveProgress {
        partitions_total,
        partitions_done: partitions_total - shards,
        bytes_total,
        bytes_done: bytes_total - bytes,
        finished: left.is_finished,
        waiting: left.waiting.unwrap_or_default(),
        ..v1::MoveProgress::default()
    }
}

async fn next_change(last: &v1::MoveProgress, poll: &Poll) -> Result<v1::MoveProgress, Failure> {
    loop {
        let next = advance(last, poll_with_retries(poll).await?);
        if next != *last {
            return Ok(next);
        }
    }
}

async fn poll_with_retries(poll: &Poll) -> Result<MoveProgress, Failure> {
    let mut latest = Failure::new(Reason::LeaderNotAvailable, "this node cannot determine the progress");
    let attempts = async {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            match poll().await {
                // A quarantined or removed node does not recover by waiting.
                Err(failure)
                    if failure.action != Action::Fail && failure.reason != Reason::StorageFailure =>
                {
                    latest = failure;
                }
                result => return result,
            }
        }
    };
    let result = tokio::time::timeout(OUTAGE_MAX, attempts).await;
    result.unwrap_or(Err(latest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// The shards that are left, or an error.
    type Step = Result<u64, Reason>;

    /// Returns the shards done and the total of each message. The last step repeats.
    async fn run(steps: Vec<Step>, end: BoxFuture<'static, &'static str>) -> Vec<Result<(i32, i32), Reason>> {
        let polls = AtomicUsize::new(0);
        let poll = move || {
            let step = steps[polls.fetch_add(1, Ordering::Relaxed).min(steps.len() - 1)];
            let left =
                |shards: u64| MoveProgress { shards, is_finished: shards == 0, ..MoveProgress::default() };
            ready(step.map(left).map_err(|reason| Failure::new(reason, "scripted"))).boxed()
        };
        let first =
            v1::MoveProgress { partitions_total: 3, warnings: vec!["w".to_owned()], ..Default::default() };
        let all: Vec<_> = updates(first, Box::new(poll), end).collect().await;
        let counts = |progress: v1::MoveProgress| (progress.partitions_done, progress.partitions_total);
        all.into_iter().map(|update| update.map(counts).map_err(|failure| failure.reason)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_reports_each_change_and_outlasts_only_short_outages() {
        use Reason::{LeaderNotAvailable, NotFound, StorageFailure};
        let cases = [
            (vec![Ok(3), Ok(2), Ok(2), Ok(5), Ok(0)], vec![Ok((1, 3)), Ok((0, 5)), Ok((5, 5))]),
            (vec![Err(LeaderNotAvailable), Err(LeaderNotAvailable), Ok(0)], vec![Ok((3, 3))]),
            (vec![Err(LeaderNotAvailable)], vec![Err(LeaderNotAvailable)]),
            (vec![Err(StorageFailure), Ok(0)], vec![Err(StorageFailure)]),
            (vec![Ok(1), Err(NotFound), Ok(0)], vec![Ok((2, 3)), Err(NotFound)]),
        ];
        for (steps, changes) in cases {
            let all = run(steps.clone(), pending().boxed()).await;
            assert_eq!(all[0], Ok((0, 3)));
            assert_eq!(all[1..], changes[..], "{steps:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopping_node_ends_the_stream_with_a_retriable_error() {
        let all = run(vec![Ok(3)], ready("node is stopping").boxed()).await;
        assert_eq!(all, [Ok((0, 3)), Err(Reason::LeaderNotAvailable)]);
    }
}
