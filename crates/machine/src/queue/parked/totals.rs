//! The counters of a group's parked jobs, and the check of the rows against them.

use super::job::{Job, Place};
use super::key::{Index, Key};
use crate::encoding::{Field, Reader, fields};
use crate::queue::Record;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// They are also stored in a row, so that one consistent read has the rows and their totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of jobs in each [`Place`].
    pub delayed: u64,
    pub ready: u64,
    pub blocked: u64,
    pub expired: u64,
    pub dead: u64,
    /// Those of the delayed jobs that wait for a backoff, and those of the ready and blocked jobs that have failed.
    pub retrying: Retrying,
    /// The size of the records of the jobs that have no copy.
    pub uncopied_bytes: u64,
    /// The size of all other rows, and the sum of their hashes.
    pub bytes: u64,
    digest: u64,
}

fields!(Totals { delayed, ready, blocked, expired, dead, retrying, uncopied_bytes, bytes, digest });

/// The jobs that have failed and wait for their next attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retrying {
    pub in_backoff: u64,
    pub due: u64,
}

fields!(Retrying { in_backoff, due });

impl Retrying {
    /// Adds `sign` if the job is retrying. One that was snoozed or rescheduled counts as delayed instead.
    pub(in crate::queue) fn count(&mut self, record: &Record, is_due: bool, sign: i64) {
        if record.failures > 0 && (is_due || record.due() != Some(record.ready_at)) {
            let count = if is_due { &mut self.due } else { &mut self.in_backoff };
            *count = count.saturating_add_signed(sign);
        }
    }
}

/// The size and the hash of an encoded row.
pub(super) fn measure(key: &[u8], value: &[u8]) -> (u32, u64) {
    ((key.len() + value.len()) as u32, xxh3_64_with_seed(value, xxh3_64(key)))
}

impl Totals {
    pub fn jobs(&self) -> u64 {
        [self.delayed, self.ready, self.blocked, self.expired, self.dead]
            .into_iter()
            .fold(0, u64::saturating_add)
    }

    /// Adds a job if `sign` is 1, and subtracts it if it is -1.
    pub(super) fn count_job(&mut self, job: &Job, sign: i64) {
        let count = match job.place {
            Place::Delayed(_) => &mut self.delayed,
            Place::Ready => &mut self.ready,
            Place::Blocked => &mut self.blocked,
            Place::Expired => &mut self.expired,
            Place::Dead => &mut self.dead,
        };
        *count = count.saturating_add_signed(sign);
        if let Some(record) =
            job.record.as_ref().filter(|_| !matches!(job.place, Place::Expired | Place::Dead))
        {
            self.retrying.count(record, !matches!(job.place, Place::Delayed(_)), sign);
        }
        if job.copy.is_none() {
            self.uncopied_bytes =
                self.uncopied_bytes.saturating_add_signed(sign * i64::from(job.fields.size));
        }
    }

    /// The same for a row.
    pub(super) fn count_row(&mut self, (bytes, hash): (u32, u64), sign: i64) {
        self.bytes = self.bytes.saturating_add_signed(sign * i64::from(bytes));
        self.digest = self.digest.wrapping_add(hash.wrapping_mul(sign as u64));
    }
}

/// Checks the rows of one group, as of one moment. It finds a missing, an additional and a changed row.
#[derive(Debug, Default)]
pub struct Verifier {
    stored: Totals,
    counted: Totals,
    unreadable: u64,
}

impl Verifier {
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        match Key::decode(key).map(|key| key.index) {
            Some(Index::Totals) => match Totals::take(&mut Reader::new(value)) {
                Ok(stored) => return self.stored = stored,
                Err(_) => self.unreadable += 1,
            },
            Some(Index::Jobs) => match Job::decode(value) {
                Some(job) => self.counted.count_job(&job, 1),
                None => self.unreadable += 1,
            },
            Some(_) => {}
            None => self.unreadable += 1,
        }
        self.counted.count_row(measure(key, value), 1);
    }

    /// The totals of the rows, or how they differ from the stored ones.
    pub fn finish(&self) -> Result<Totals, String> {
        let Self { stored, counted, unreadable } = *self;
        if stored == counted && unreadable == 0 {
            return Ok(counted);
        }
        let describe =
            |of: Totals| format!("{} jobs in {} bytes with digest {:016x}", of.jobs(), of.bytes, of.digest);
        Err(format!("the rows have {}, expected {}", describe(counted), describe(stored)))
    }
}
