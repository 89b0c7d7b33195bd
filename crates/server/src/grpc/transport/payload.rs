//! The data of responses, in a form that lets the writer of a connection queue it without a copy.
//!
//! h2 passes only borrowed slices to its socket. A large payload therefore registers itself whenever h2 reads it, and the
//! writer looks up the owner of a slice by its address.

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use std::sync::Arc;

/// Smaller payloads are cheap to copy.
const SHARED_BYTES_MIN: usize = 16 << 10;

/// The large payload of a connection that h2 has read last. The next write takes it.
#[derive(Clone, Debug, Default)]
pub(super) struct Payloads(Arc<Mutex<Bytes>>);

impl Payloads {
    pub fn wrap(&self, bytes: Bytes) -> Payload {
        Payload { registry: (bytes.len() >= SHARED_BYTES_MIN).then(|| self.clone()), bytes }
    }

    pub fn take(&self) -> Bytes {
        std::mem::take(&mut self.0.lock())
    }
}

#[derive(Debug)]
pub(super) struct Payload {
    bytes: Bytes,
    registry: Option<Payloads>,
}

impl Buf for Payload {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        if let Some(registry) = &self.registry {
            *registry.0.lock() = self.bytes.clone();
        }
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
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
