//! Converts the queue groups of a partition to state rows and back.

use super::{Attempts, Policy, Queue, Queues};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{GroupId, Offset};

impl Queues {
    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let all = || self.0.iter().map(|(group, queue)| (group, group.as_str().as_bytes(), queue));
        out.extend(all().map(|(_, name, queue)| row::row(RowKind::Queue, name, &queue.head)));
        let own = all().filter(|(_, _, queue)| queue.policy != Policy::default());
        out.extend(own.map(|(_, name, queue)| row::row(RowKind::QueuePolicy, name, &queue.policy)));
        all().for_each(|(group, _, queue)| queue.settled_rows(group, out));
        all().for_each(|(group, _, queue)| queue.record_rows(group, out));
        let dropped = all().filter(|(_, _, queue)| queue.dropped > 0);
        out.extend(dropped.map(|(_, name, queue)| row::row(RowKind::QueueDropped, name, &queue.dropped)));
    }

    /// Separate from `rows`, because the partition's time resets sort between the two.
    pub(crate) fn pause_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (group, queue) in &self.0 {
            if let Some(until) = queue.paused_until {
                out.push(row::row(RowKind::QueuePause, group.as_str().as_bytes(), &until));
            }
        }
    }

    pub(crate) fn settings_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (group, queue) in self.0.iter().filter(|(_, queue)| !queue.settings.is_empty()) {
            out.push(row::row(RowKind::QueueSettings, group.as_str().as_bytes(), &queue.settings));
        }
    }

    pub(crate) fn pending_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (group, queue) in &self.0 {
            for (offset, pending) in &queue.pending {
                out.push(row::row(RowKind::QueuePending, &offset_key(group, *offset), pending));
            }
        }
    }

    pub(crate) fn tracked_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (group, queue) in &self.0 {
            out.extend(
                queue
                    .tracking
                    .map(|start| row::row(RowKind::QueueTracking, group.as_str().as_bytes(), &start)),
            );
        }
        self.0.iter().for_each(|(group, queue)| queue.leases.rows(RowKind::QueueLease, group, out));
        self.0.iter().for_each(|(group, queue)| queue.fates.rows(RowKind::QueueFate, group, out));
    }

    pub(crate) fn parking_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let used = || self.0.iter().filter(|(_, queue)| queue.parking.id() != 0);
        for (group, queue) in used() {
            out.push(row::row(RowKind::QueueParking, group.as_str().as_bytes(), &queue.parking.head));
        }
        for (group, queue) in used() {
            let jobs = queue.residents.iter();
            out.extend(
                jobs.map(|(offset, job)| row::row(RowKind::QueueResident, &offset_key(group, *offset), job)),
            );
        }
        for (group, queue) in used() {
            let keys = queue.parking.keys.iter();
            out.extend(keys.map(|hash| row::row(RowKind::QueueKey, &offset_key(group, Offset(*hash)), &())));
        }
    }

    pub(crate) fn attempts_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (group, queue) in self.0.iter().filter(|(_, queue)| queue.attempts != Attempts::default()) {
            out.push(row::row(RowKind::QueueAttempts, group.as_str().as_bytes(), &queue.attempts));
        }
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        match row.kind {
            RowKind::Queue => {
                self.0.insert(group_id(&row, row.id)?, Queue::new(row.value()?));
            }
            RowKind::QueuePolicy => {
                let group = group_id(&row, row.id)?;
                self.loaded(&group)?.policy = row.value()?;
            }
            RowKind::QueueDropped => {
                let group = group_id(&row, row.id)?;
                self.loaded(&group)?.dropped = row.value()?;
            }
            RowKind::QueuePause => {
                let group = group_id(&row, row.id)?;
                self.loaded(&group)?.paused_until = Some(row.value()?);
            }
            RowKind::QueueSettings => {
                let group = group_id(&row, row.id)?;
                self.loaded(&group)?.settings = row.value()?;
            }
            RowKind::QueueSettled => {
                let (group, from) = record_id(&row)?;
                self.loaded(&group)?.settled.load(from, row.value()?);
            }
            RowKind::QueueRecord => {
                let (group, offset) = record_id(&row)?;
                self.loaded(&group)?.load_record(offset, row.value()?);
            }
            RowKind::QueuePending => {
                let (group, offset) = record_id(&row)?;
                self.loaded(&group)?.pending.insert(offset, row.value()?);
            }
            RowKind::QueueTracking => self.loaded(&group_id(&row, row.id)?)?.tracking = Some(row.value()?),
            RowKind::QueueAttempts => self.loaded(&group_id(&row, row.id)?)?.attempts = row.value()?,
            RowKind::QueueLease => {
                let (group, end) = record_id(&row)?;
                self.loaded(&group)?.leases.load(end, row.value()?);
            }
            RowKind::QueueFate => {
                let (group, end) = record_id(&row)?;
                self.loaded(&group)?.fates.load(end, row.value()?);
            }
            RowKind::QueueParking => self.loaded(&group_id(&row, row.id)?)?.parking.head = row.value()?,
            RowKind::QueueResident => {
                let (group, offset) = record_id(&row)?;
                self.loaded(&group)?.residents.insert(offset, row.value()?);
            }
            RowKind::QueueKey => {
                let (group, hash) = record_id(&row)?;
                row.value::<()>()?;
                self.loaded(&group)?.parking.keys.insert(hash.get());
            }
            _ => return Err(row.misplaced()),
        }
        Ok(())
    }

    fn loaded(&mut self, group: &GroupId) -> Result<&mut Queue, Broken> {
        let unknown = || Broken::new(format!("state row refers to unknown queue group {group}"));
        self.0.get_mut(group).ok_or_else(unknown)
    }

    pub(crate) fn check_loaded(&self, end: Offset) -> Result<(), Broken> {
        self.0.iter().try_for_each(|(group, queue)| queue.check_loaded(group, end))
    }
}

/// Names have no zero byte, so that keys sort as groups and offsets do.
pub(super) fn offset_key(group: &GroupId, offset: Offset) -> Vec<u8> {
    [group.as_str().as_bytes(), &[0], &offset.get().to_be_bytes()].concat()
}

fn group_id(row: &Row<'_>, name: &[u8]) -> Result<GroupId, Broken> {
    let group = std::str::from_utf8(name).ok().and_then(|name| GroupId::new(name).ok());
    group.ok_or_else(|| row.bad_key())
}

fn record_id(row: &Row<'_>) -> Result<(GroupId, Offset), Broken> {
    let (rest, offset) = row.id.split_last_chunk::<8>().ok_or_else(|| row.bad_key())?;
    let name = rest.strip_suffix(&[0]).ok_or_else(|| row.bad_key())?;
    Ok((group_id(row, name)?, Offset(u64::from_be_bytes(*offset))))
}
