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
        self.stored.len() + self.target.positions.len()
    }

    /// Returns the stored offsets. Fails if a job has no dead letter.
    pub(super) async fn resolve(mut self, admin: &Admin) -> Result<(Queue, Vec<Offset>), Failed> {
        let queue = self.target.resolve(admin).await?;
        let Queue { group, topic } = &queue;
        for &(partition, offset) in &self.target.positions {
            let found = admin.dead_letter_offsets(group, topic, &format!("job={partition}@{offset}")).await?;
            if found.is_empty() {
                admin.queue_group(group).await?;
                let address = address_of(topic, partition, offset);
                let failed = Failed::NotFound(format!("group {group} has no dead letter of job {address}"));
                return Err(failed.hinted("`flotilla queue job` shows the state of a job".to_owned()));
            }
            self.stored.extend(found);
        }
        Ok((queue, self.stored))
    }
}
