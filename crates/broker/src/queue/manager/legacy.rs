//! Queue groups below feature level 16, which exist only in their partitions, and their migration to records.

pub(crate) mod changes;
pub(crate) mod lookup;

use crate::core::queue_groups::QUEUE_MIGRATION;
use crate::queue::QueueManager;
use crate::queue::types::error::Error;
use flotilla_machine::controller::Command;

const PAGE_SIZE: u32 = 1_000;

impl QueueManager {
    /// Ends the migration once the leaders of all partitions have registered their groups.
    pub(super) async fn migrate_groups(&self) -> Result<(), Error> {
        if self.has_queue_records() {
            return Ok(());
        }
        let mut after = None;
        loop {
            let (found, unchecked) = self.list_in_partitions(after, PAGE_SIZE, self.peers.timeout).await;
            let has_all = found
                .iter()
                .all(|(group, listed)| listed.topics.is_subset(&self.topics_of(&self.queue_record(group))));
            if !has_all || !unchecked.is_empty() {
                return Err(Error::Unavailable("a partition has not registered its queue groups".to_owned()));
            }
            after = found.into_keys().nth(PAGE_SIZE as usize);
            if after.is_none() {
                self.command(Command::SetSetting { name: QUEUE_MIGRATION.to_owned(), value: None }).await?;
                return Ok(());
            }
        }
    }
}
