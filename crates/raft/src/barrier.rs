//! Batches read barriers: readers that arrive during a round trip share the next one.

use crate::config::CALL_TIMEOUT;
use crate::error::ProposeError;
use crate::shard::Shard;
use flotilla_types::{LogIndex, Mutant, planted};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;

type ReaderReply = oneshot::Sender<Result<LogIndex, ProposeError>>;

/// Readers that wait for the next round trip.
#[derive(Debug, Default)]
pub(crate) struct Barrier(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: Vec<ReaderReply>,
    is_running: bool,
}

impl Barrier {
    pub async fn wait(&self, shard: Arc<Shard>) -> Result<LogIndex, ProposeError> {
        let (reply, answer) = oneshot::channel();
        let must_run = {
            let mut state = self.0.lock();
            state.waiting.push(reply);
            !std::mem::replace(&mut state.is_running, true)
        };
        if must_run {
            let runtime = shard.runtime.clone();
            runtime.spawn(async move { shard.barrier.run(&shard).await });
        }
        answer.await.unwrap_or(Err(ProposeError::Stopped))
    }

    async fn run(&self, shard: &Shard) {
        loop {
            let readers = {
                let mut state = self.0.lock();
                if state.waiting.is_empty() {
                    state.is_running = false;
                    return;
                }
                std::mem::take(&mut state.waiting)
            };
            let heard = round_trip(shard).await;
            for reader in readers {
                let _ = reader.send(heard.clone());
            }
        }
    }
}

/// Succeeds once a majority has accepted requests that were sent after this call began.
async fn round_trip(shard: &Shard) -> Result<LogIndex, ProposeError> {
    if planted(Mutant::StaleLeaderRead) && shard.leadership().is_leader {
        return Ok(shard.progress().applied.map_or(LogIndex(0), |id| id.index));
    }
    shard.links.metrics.read_barriers.inc();
    let _round_trip = shard.acknowledgements.round_trips.enter();
    let (term, number) = (shard.observe().term.0, shard.links.number());
    let confirmed = async {
        // Sends the heartbeats and waits for the applier, but may succeed on a delayed response.
        let index = shard.reach_majority().await?;
        shard.acknowledged_after(term, number).await;
        Ok(index)
    };
    let confirmed = tokio::time::timeout(CALL_TIMEOUT, confirmed).await;
    confirmed.unwrap_or_else(|_| Err(shard.why_no_majority()))
}
