//! The flow control credit of `Log.Consume` and `Queue.Receive` streams.

use super::count;
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1;

/// The remaining credit. A unit is `None`, and no limit, until the client grants credit in it. Batches and records are
/// not split, so it can be negative.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Credit {
    records: Option<i64>,
    bytes: Option<i64>,
}

impl Credit {
    pub fn of_records(records: usize) -> Self {
        Self { records: Some(records as i64), bytes: None }
    }

    pub fn add(&mut self, more: v1::Credit) -> Result<(), Invalid> {
        let units = [
            (&mut self.records, more.records, "credit.records"),
            (&mut self.bytes, more.bytes, "credit.bytes"),
        ];
        for (credit, more, field) in units {
            if count::<_, u64>(field, more)? > 0 {
                *credit = Some(credit.unwrap_or(0).saturating_add(more));
            }
        }
        Ok(())
    }

    pub fn is_available(self) -> bool {
        self.bytes.into_iter().chain(self.records).min().is_some_and(|lowest| lowest > 0)
    }

    /// The records and bytes that may be sent, or `None` if the stream has to wait for credit.
    pub fn remaining(self) -> Option<(usize, usize)> {
        let limit = |credit: Option<i64>| credit.map_or(usize::MAX, |credit| credit as usize);
        self.is_available().then(|| (limit(self.records), limit(self.bytes)))
    }

    pub fn spend(&mut self, records: usize, bytes: usize) {
        self.records = self.records.map(|credit| credit - records as i64);
        self.bytes = self.bytes.map(|credit| credit - bytes as i64);
    }

    /// Raises negative credit to zero, so that the next grant counts in full.
    pub fn clear_deficit(&mut self) {
        self.records = self.records.map(|credit| credit.max(0));
        self.bytes = self.bytes.map(|credit| credit.max(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credit_is_added_to_what_is_left() {
        let more = |records, bytes| v1::Credit { bytes, records };
        let mut credit = Credit::default();
        credit.add(more(0, 0)).unwrap();
        assert_eq!(credit.remaining(), None);
        credit.add(more(2, 0)).unwrap();
        assert_eq!(credit.remaining(), Some((2, usize::MAX)));
        credit.add(more(1, 10)).unwrap();
        assert_eq!(credit.remaining(), Some((3, 10)));
        credit.spend(1, 20);
        credit.add(more(0, 5)).unwrap();
        assert_eq!(credit.remaining(), None);
        credit.clear_deficit();
        credit.add(more(0, 5)).unwrap();
        assert_eq!(credit.remaining(), Some((2, 5)));
        assert_eq!(credit.add(more(-1, 0)).unwrap_err().field, "credit.records");
        assert_eq!(credit.add(more(0, -1)).unwrap_err().field, "credit.bytes");
    }
}
