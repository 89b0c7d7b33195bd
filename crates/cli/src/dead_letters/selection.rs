//! Selects dead letters by their stored offsets, or by the addresses of their jobs.

use crate::exit::Failed;
use crate::queue::name::{Queue, QueueArgs, Target, address_of};
use flotilla_client::Admin;
use flotilla_input::position::{Address, address};
use flotilla_types::Offset;

/// A dead letter on the command line.
#[derive(Clone, Debug)]
pub enum Letter {
    Stored(Offset),
    Job(Address),
}

pub(super) fn letter(text: &str) -> Result<Letter, String> {
    if text.contains(['/', '@', ':']) {
        return address(text).map(Letter::Job);
    }
    let offset =
        text.parse().map_err(|_| "expected an address such as emails/0@3, or a stored offset such as 17")?;
    Ok(Letter::Stored(Offset(offset)))
}

/// A queue, and any dead letters that the command line names.
pub(super) struct Selection {
    target: Target,
    stored: Vec<Offset>,
}

impl Selection {
    pub(super) fn new(queue: &QueueArgs, letters: &[Letter]) -> Result<Self, Failed> {
        let (mut addresses, mut stored) = (Vec::new(), Vec::new());
        for letter in letters {
            match letter {
                Letter::Stored(offset) => stored.push(*offset),
                Letter::Job(address) => addresses.push(address.clone()),
            }
        }
        Ok(Self { target: queue.target(&addresses)?, stored })
    }

    /// The number of named dead letters.
    pub(super) fn count(&self) -> usize {
        self.stored.len() + self.target.addresses.len()
    }

    /// Returns the queue in each topic, with the stored offsets of the named dead letters. Fails if a job has none.
    pub(super) async fn resolve(self, admin: &Admin) -> Result<Vec<(Queue, Vec<Offset>)>, Failed> {
        let has_only_offsets = self.target.addresses.is_empty() && !self.stored.is_empty();
        let queues = if has_only_offsets { Vec::new() } else { self.target.resolve(admin).await? };
        let mut selected = Vec::new();
        for queue in queues {
            let offsets = stored_offsets(admin, &queue).await?;
            selected.push((queue, offsets));
        }
        if !self.stored.is_empty() {
            let topic = self.target.default_topic(admin).await?;
            match selected.iter().position(|(queue, _)| queue.topic == topic) {
                Some(index) => selected[index].1.extend(self.stored),
                None => selected
                    .push((Queue { group: self.target.group, topic, positions: Vec::new() }, self.stored)),
            }
        }
        Ok(selected)
    }
}

async fn stored_offsets(
    admin: &Admin,
    Queue { group, topic, positions }: &Queue,
) -> Result<Vec<Offset>, Failed> {
    let mut stored = Vec::new();
    for &(partition, offset) in positions {
        let found = admin.dead_letter_offsets(group, topic, &format!("job={partition}@{offset}")).await?;
        if found.is_empty() {
            admin.queue_group(group).await?;
            let address = address_of(topic, partition, offset);
            let failed = Failed::NotFound(format!("group {group} has no dead letter of job {address}"));
            return Err(failed.hinted("`flotilla queue job` shows the state of a job".to_owned()));
        }
        stored.extend(found);
    }
    Ok(stored)
}
