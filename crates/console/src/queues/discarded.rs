//! The dead jobs that have no dead letter, because it was purged or republished, or because their queue stores none.
//!
//! A job's state does not show that. Such a job cannot be retried, and is not part of its queue's dead count.

use crate::group_page::LOAD_TIMEOUT;
use crate::request::Request;
use crate::ui::Tone;
use flotilla_broker::queue::{Job, JobState, ListLetters};
use flotilla_types::{GroupId, Offset, PartitionId, TopicName};
use std::collections::BTreeSet;

/// Replaces the tone and the label of the state.
pub(crate) const APPEARANCE: (Tone, &str) = (Tone::Neutral, "Discarded");
/// The search for dead letters ends after this many pages of this size.
const PAGES_MAX: usize = 8;
const PAGE_SIZE: usize = 1_000;

/// The jobs of a topic that have a dead letter, or are about to get one.
pub(crate) struct Letters {
    stored: BTreeSet<(PartitionId, Offset)>,
    /// The partitions that are storing dead letters, or have not reported.
    pending: BTreeSet<PartitionId>,
}

impl Letters {
    /// Covers the dead letters that match `filter`. Returns `None` if not all of them can be read.
    pub async fn load(request: &Request, group: &GroupId, topic: &TopicName, filter: String) -> Option<Self> {
        let (broker, context) = (&request.broker, &request.context);
        let load = async {
            let id = broker.topic_route(context, topic).ok()?.id;
            // A job stops being pending only after its dead letter is stored, so these are read first.
            let mut letters = Self { stored: BTreeSet::new(), pending: BTreeSet::new() };
            for stats in broker.queue_stats(context, group, Some(topic)).await.ok()? {
                if !stats.summary.is_ok_and(|summary| summary.depth.archiving == 0) {
                    letters.pending.insert(stats.partition);
                }
            }
            let mut list = ListLetters { filter, page_size: PAGE_SIZE, ..ListLetters::default() };
            for _ in 0..PAGES_MAX {
                let page = broker.list_dead_letters(context, group, topic, list.clone()).await.ok()?;
                let own = page.letters.iter().filter(|letter| letter.topic_id == id);
                letters.stored.extend(own.map(|letter| (letter.partition, letter.offset)));
                let Some(next) = page.next else { return Some(letters) };
                list.from = next;
            }
            None
        };
        tokio::time::timeout(LOAD_TIMEOUT / 2, load).await.ok().flatten()
    }

    pub fn is_empty(&self) -> bool {
        self.stored.is_empty() && self.pending.is_empty()
    }

    /// The job must have been read before the dead letters.
    pub fn is_discarded(&self, job: &Job) -> bool {
        job.state == JobState::Dead
            && !self.pending.contains(&job.partition)
            && !self.stored.contains(&(job.partition, job.offset))
    }
}
