//! The working half of `bench queue`: each record is leased, looked at and acknowledged, and ends when that is answered.

use super::check::Checks;
use super::mark::{Found, Mark};
use super::measure::Measure;
use super::plan::QueueArguments;
use super::producers::Windows;
use crate::exit::Failed;
use crate::session::Session;
use flotilla_client::QueueOptions;
use flotilla_client::queue::QueueConsumer;
use flotilla_types::Reason;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use std::time::Duration;

/// How long one look for records waits.
const POLL: Duration = Duration::from_millis(200);

/// Workers of one group, each with connections of its own.
#[derive(Debug)]
pub struct Workers(Vec<QueueConsumer>);

impl Workers {
    /// Starts all of them.
    pub async fn start(session: &Session, arguments: &QueueArguments) -> Result<Self, Failed> {
        let workers = (0..arguments.workers).map(|_| start(session, arguments));
        Ok(Self(futures::future::try_join_all(workers).await?))
    }

    /// Works for as long as it is polled, on the records of one run; others are acknowledged and not counted.
    pub async fn run(
        &mut self,
        run: u64,
        measure: &Measure,
        checks: &Checks,
        windows: &Windows,
    ) -> Result<(), Failed> {
        let each = self.0.iter_mut().map(|worker| work(worker, run, measure, checks, windows));
        each.collect::<FuturesUnordered<_>>().try_collect().await
    }

    /// Gives back what was not begun.
    pub async fn close(self) -> Result<(), Failed> {
        futures::future::try_join_all(self.0.into_iter().map(QueueConsumer::close)).await?;
        Ok(())
    }
}

async fn start(session: &Session, arguments: &QueueArguments) -> Result<QueueConsumer, Failed> {
    let client = session.client().await?;
    let options = QueueOptions { concurrency: arguments.concurrency as usize, ..QueueOptions::default() };
    Ok(client.queue(&arguments.group).topics([&arguments.load.topic]).options(options).start()?)
}

async fn work(
    worker: &mut QueueConsumer,
    run: u64,
    measure: &Measure,
    checks: &Checks,
    windows: &Windows,
) -> Result<(), Failed> {
    let mut settling = FuturesUnordered::new();
    loop {
        tokio::select! {
            records = worker.receive_up_to(usize::MAX, POLL) => {
                for record in records? {
                    let (bytes, partition) = (record.value.as_ref().map_or(0, bytes::Bytes::len), record.partition);
                    let found = Mark::check(record.value.as_deref().unwrap_or_default());
                    let acknowledged = record.ack();
                    settling.push(async move { (found, bytes, partition, acknowledged.await) });
                }
            }
            Some((found, bytes, partition, acknowledged)) = settling.next(), if !settling.is_empty() => {
                // Workers of a load only acknowledge, so the record is done whichever of them settled it.
                let acknowledged = match acknowledged {
                    Err(error) if error.is_settlement_unconfirmed() => Ok(()),
                    other => other,
                };
                match (found, acknowledged) {
                    // The record is redelivered, and counted then.
                    (_, Err(error)) if matches!(error.reason(), Some(Reason::LeaseExpired | Reason::InvalidRecordState)) => {}
                    (_, Err(error)) => measure.failed(error.is_outcome_unknown(), &error),
                    (Found::Mark(mark), Ok(())) if mark.lane.run == run => {
                        checks.read(&mark);
                        measure.ended(Duration::from_micros(mark.due_us), bytes, partition.get());
                        windows.free(mark.lane);
                    }
                    (Found::Corrupt, Ok(())) => checks.corrupt(),
                    (Found::Mark(_) | Found::Foreign, Ok(())) => {}
                }
            }
        }
    }
}
