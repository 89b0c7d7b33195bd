//! A buffer of responses that shares record batches instead of copying them.

use crate::connection_error::ConnectionError;
use crate::service::Service;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use flotilla_broker::memory::Reservation;
use kafka_protocol::protocol::Encodable;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::VecDeque;
use std::io::IoSlice;

/// Smaller chunks are copied, because a vectored write takes a limited number of them.
const SHARE_MIN_BYTES: usize = 2048;
/// Fits most responses without records.
const INITIAL_BYTES: usize = 256;

/// Bytes to send.
#[derive(Default)]
pub(crate) struct Output {
    /// None of them is empty.
    chunks: VecDeque<Bytes>,
    chunk_bytes: usize,
    /// The bytes after the chunks. Fields are appended here.
    pub tail: BytesMut,
    /// The bytes of the chunks that were not copied.
    shared_bytes: usize,
    /// A connection has at most one unsent fetch response.
    pub fetched: Option<Fetched>,
}

/// Counts a fetch response until it is sent. Shared batches have their own reservations.
pub(crate) struct Fetched {
    _copies: Reservation,
    bytes: i64,
    gauge: Gauge,
}

impl Drop for Fetched {
    fn drop(&mut self) {
        self.gauge.dec_by(self.bytes);
    }
}

impl Output {
    pub fn encoded(message: &impl Encodable, version: i16) -> Result<Self, ConnectionError> {
        let mut tail = BytesMut::with_capacity(INITIAL_BYTES);
        message.encode(&mut tail, version).map_err(|error| ConnectionError::Internal(error.to_string()))?;
        Ok(Self { tail, ..Self::default() })
    }

    /// Marks a response with records, which counts against the memory of readers.
    pub fn with_records(self, service: &Service) -> Self {
        let copies = service.broker.read_memory().charge(self.remaining() - self.shared_bytes);
        let (bytes, gauge) = (self.remaining() as i64, service.metrics.response_buffer.clone());
        gauge.inc_by(bytes);
        Self { fetched: Some(Fetched { _copies: copies, bytes, gauge }), ..self }
    }

    pub fn push(&mut self, bytes: Bytes) {
        if bytes.len() < SHARE_MIN_BYTES {
            self.tail.extend_from_slice(&bytes);
            return;
        }
        self.shared_bytes += bytes.len();
        self.chunk_bytes += self.tail.len() + bytes.len();
        if !self.tail.is_empty() {
            self.chunks.push_back(self.tail.split().freeze());
        }
        self.chunks.push_back(bytes);
    }

    pub fn append(&mut self, other: Self) {
        self.fetched = self.fetched.take().or(other.fetched);
        for chunk in other.chunks {
            self.push(chunk);
        }
        self.push(other.tail.freeze());
    }
}

impl Buf for Output {
    fn remaining(&self) -> usize {
        self.chunk_bytes + self.tail.len()
    }

    fn chunk(&self) -> &[u8] {
        self.chunks.front().map_or(self.tail.chunk(), Buf::chunk)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let chunks = self.chunks.iter().map(Buf::chunk).chain([self.tail.chunk()]);
        let mut count = 0;
        for (slice, chunk) in slices.iter_mut().zip(chunks.filter(|chunk| !chunk.is_empty())) {
            *slice = IoSlice::new(chunk);
            count += 1;
        }
        count
    }

    fn advance(&mut self, mut count: usize) {
        self.chunk_bytes = self.chunk_bytes.saturating_sub(count);
        while let Some(first) = self.chunks.front_mut() {
            if count < first.len() {
                first.advance(count);
                return;
            }
            count -= first.len();
            self.chunks.pop_front();
        }
        self.tail.advance(count);
    }
}

/// Appends an unsigned varint.
pub(crate) fn put_varint(out: &mut impl BufMut, mut value: usize) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}
