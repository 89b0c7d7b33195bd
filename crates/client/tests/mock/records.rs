//! The mock's checks of the records in a batch: invalid values and the deduplication window.

use super::{Partition, records_of, refused, values_of};
use flotilla_proto::v1;
use flotilla_types::{Batch, Failure, Reason};

fn ids_of(batch: &Batch) -> Vec<Option<String>> {
    records_of(batch).into_iter().map(|record| record.message_id).collect()
}

impl Partition {
    /// Returns the offset of an earlier batch with the same message ids, if there is one, or the refusal.
    pub(super) fn check_records(
        &self,
        request: &v1::ProduceRequest,
        batch: &Batch,
    ) -> Result<Option<u64>, Box<v1::ProduceResponse>> {
        let refuse_one = |reason, index: usize| {
            let failure = Failure::new(reason, format!("record {index}"));
            Box::new(refused(request, &failure, &[(index as u32, failure.clone())]))
        };
        if let Some(invalid) = self.invalid_value
            && let Some(index) = values_of(batch).iter().position(|value| value == invalid)
        {
            return Err(refuse_one(Reason::InvalidArgument, index));
        }
        if !self.deduplicates {
            return Ok(None);
        }
        let ids = ids_of(batch);
        if let Some(index) = (0..ids.len()).find(|i| ids[*i].is_some() && ids[..*i].contains(&ids[*i])) {
            return Err(refuse_one(Reason::InvalidRecord, index));
        }
        let mut known = Vec::new();
        for (base, _, earlier) in &self.batches {
            let earlier = ids_of(earlier);
            if earlier == ids && ids.iter().any(Option::is_some) {
                return Ok(Some(*base));
            }
            for (offset, id) in (*base..).zip(&earlier).filter(|(_, id)| id.is_some()) {
                if let Some(index) = ids.iter().position(|other| other == id) {
                    known.push((
                        index as u32,
                        Failure::new(Reason::AlreadyExists, "known").with("offset", offset),
                    ));
                }
            }
        }
        if known.is_empty() {
            return Ok(None);
        }
        Err(Box::new(refused(request, &Failure::new(Reason::AlreadyExists, "ids are known"), &known)))
    }
}
