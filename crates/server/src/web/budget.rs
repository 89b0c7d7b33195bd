//! The memory for the request bodies and exports of the web port. A request that does not fit is refused at once.

use super::error::Error;
use crate::refusals::Refusals;
use bytes::Bytes;
use flotilla_types::bytesize::ByteSize;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Reservations up to this size bypass the budget, so that large requests cannot block ordinary forms.
const SMALL_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Budget {
    bytes: Arc<Semaphore>,
    limit: ByteSize,
    refusals: Refusals,
}

/// A share of the budget, which is returned when this is dropped.
#[derive(Debug, Default)]
pub(super) struct Reservation(Option<OwnedSemaphorePermit>);

impl Budget {
    pub fn new(limit: ByteSize, refusals: Refusals) -> Self {
        Self { bytes: Arc::new(Semaphore::new(limit.get())), limit, refusals }
    }

    /// Raises a reservation to `bytes`.
    pub(super) fn reserve(&self, reservation: &mut Reservation, bytes: usize) -> Result<(), Error> {
        let more = bytes.saturating_sub(reservation.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits));
        if bytes <= SMALL_BYTES || more == 0 {
            return Ok(());
        }
        let permit = Arc::clone(&self.bytes).try_acquire_many_owned(more as u32).map_err(|_| {
            let cause = format!("uploads and exports have reached limits.web_buffer_bytes = {}", self.limit);
            Error::from(self.refusals.record(cause, None))
        })?;
        match &mut reservation.0 {
            Some(held) => held.merge(permit),
            none => *none = Some(permit),
        }
        Ok(())
    }
}

impl Reservation {
    /// Keeps the reservation until the response's bytes are sent. Without one, they count as a reader's.
    pub fn attach(self, body: Bytes, memory: &flotilla_broker::memory::ReadMemory) -> Bytes {
        struct Owner(Bytes, #[expect(dead_code, reason = "held to be dropped")] Reservation);
        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        if self.0.is_none() { memory.track(body) } else { Bytes::from_owner(Owner(body, self)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_share_the_budget_until_their_responses_are_sent() {
        const MIB: usize = 1 << 20;
        let budget = Budget::new(ByteSize(3 << 20), Refusals::default());
        let (mut first, mut second) = (Reservation::default(), Reservation::default());
        budget.reserve(&mut first, MIB).unwrap();
        budget.reserve(&mut first, 3 * MIB).unwrap();
        budget.reserve(&mut second, SMALL_BYTES).unwrap();
        let body = first.attach(
            Bytes::from_static(b"file"),
            &flotilla_broker::memory::ReadMemory::new(1 << 30, Default::default()),
        );
        let error = budget.reserve(&mut second, MIB).unwrap_err();
        assert_eq!(
            (error.code.status().as_u16(), error.failure.reason),
            (429, flotilla_types::Reason::Overloaded)
        );
        drop(body);
        budget.reserve(&mut second, 3 * MIB).unwrap();
    }
}
