//! The data of responses while h2 has it.
//!
//! h2 passes only borrowed slices to its socket. A payload with records therefore registers itself whenever h2 reads it, so
//! that the connection's writer can find the owner of a slice, and queue it without a copy.
//!
//! h2 also accepts whatever the client's windows allow, even if the socket is full. The calls have then ended, so only the
//! connection can notice that their records still hold memory.

use bytes::{Buf, Bytes};
use flotilla_broker::memory::{ReadMemory, Transfer};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::SetOnce;

/// Tracks the payloads with records of one connection.
#[derive(Clone, Default)]
pub(super) struct Payloads(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The payload that h2 has read last. The next write takes it.
    current: Mutex<Bytes>,
    transfer: Transfer,
    /// Set by the first payload for a client. Another node is never disconnected for being slow.
    memory: SetOnce<ReadMemory>,
}

impl Payloads {
    /// The client's windows must have capacity for `bytes`.
    pub fn track(&self, bytes: Bytes, memory: Option<&ReadMemory>) -> Payload {
        self.0.transfer.queue(bytes.len());
        if let Some(memory) = memory.filter(|_| !self.0.memory.initialized()) {
            self.0.memory.set(memory.clone()).ok();
        }
        Payload { bytes, shared: Some(Arc::clone(&self.0)) }
    }

    pub fn take_current(&self) -> Bytes {
        std::mem::take(&mut self.0.current.lock())
    }

    /// Completes if the client does not read its socket while other readers wait for memory.
    pub async fn await_stall(&self) {
        self.0.memory.wait().await.await_stall(&self.0.transfer).await;
    }
}

pub(super) struct Payload {
    bytes: Bytes,
    shared: Option<Arc<Shared>>,
}

impl Payload {
    pub const fn untracked(bytes: Bytes) -> Self {
        Self { bytes, shared: None }
    }
}

impl Buf for Payload {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        if let Some(shared) = &self.shared {
            *shared.current.lock() = self.bytes.clone();
        }
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if let Some(shared) = &self.shared {
            shared.transfer.advance(count);
        }
    }
}

impl Drop for Payload {
    fn drop(&mut self) {
        if let Some(shared) = &self.shared {
            shared.transfer.cancel(self.bytes.len());
        }
    }
}

/// Returns a reference to `slice` if it is a part of `owner`, and otherwise a copy.
pub(super) fn share_or_copy(owner: &Bytes, slice: &[u8]) -> Bytes {
    let (whole, part) = (owner.as_ptr_range(), slice.as_ptr_range());
    if whole.start <= part.start && part.end <= whole.end {
        owner.slice_ref(slice)
    } else {
        Bytes::copy_from_slice(slice)
    }
}
