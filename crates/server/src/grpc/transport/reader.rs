//! Reads the messages of a request, each into a buffer of its own.
//!
//! tonic's buffer is outside the memory budget, and keeps the size of a stream's largest message for the stream's lifetime.

use super::settings::RATIO;
use bytes::{Buf, Bytes};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::body::Body;
use tonic::{Code, Status};

/// The start of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prefix {
    pub is_compressed: bool,
    pub length: usize,
}

#[derive(Debug)]
pub(crate) struct Reader {
    body: Body,
    /// The unread rest of the last frame.
    chunk: Bytes,
}

/// The streams of a connection that may stop reading in the middle of a message. Each fills its window, and together they must
/// leave a part of the connection's window to the streams that they wait for.
#[derive(Clone, Debug)]
pub(crate) struct Pauses(Arc<Semaphore>);

/// Passes the messages of a stream to its handler, in the request's extensions. tonic gets an empty body.
pub(crate) struct Handover<T>(Arc<Mutex<Option<T>>>);

impl Reader {
    pub fn new(body: Body) -> Self {
        Self { body, chunk: Bytes::new() }
    }

    /// `None` at the end of the request.
    pub async fn prefix(&mut self) -> Result<Option<Prefix>, Status> {
        if !self.fill().await? {
            return Ok(None);
        }
        let (mut prefix, mut filled) = ([0; 5], 0);
        self.read(prefix.len(), |part| {
            prefix[filled..filled + part.len()].copy_from_slice(part);
            filled += part.len();
        })
        .await?;
        match prefix {
            [flag @ 0..=1, length @ ..] => {
                Ok(Some(Prefix { is_compressed: flag == 1, length: u32::from_be_bytes(length) as usize }))
            }
            [flag, ..] => {
                Err(Status::internal(format!("a message has the compression flag {flag}, expected 0 or 1")))
            }
        }
    }

    /// Reads what follows a prefix. `progress` gets the size of each part as it arrives.
    pub async fn payload(&mut self, length: usize, mut progress: impl FnMut(usize)) -> Result<Bytes, Status> {
        let mut payload = Vec::with_capacity(length);
        self.read(length, |part| {
            payload.extend_from_slice(part);
            progress(part.len());
        })
        .await?;
        Ok(payload.into())
    }

    /// Skips the rest of the request.
    pub async fn finish(&mut self) -> Result<(), Status> {
        while self.fill().await? {
            self.chunk.clear();
        }
        Ok(())
    }

    async fn read(&mut self, mut length: usize, mut put: impl FnMut(&[u8])) -> Result<(), Status> {
        while length > 0 {
            if !self.fill().await? {
                return Err(Status::internal("the request ends in the middle of a message"));
            }
            let count = length.min(self.chunk.len());
            put(&self.chunk[..count]);
            self.chunk.advance(count);
            length -= count;
        }
        Ok(())
    }

    /// Returns false at the end of the request. A cancelled request ends like a complete one.
    async fn fill(&mut self) -> Result<bool, Status> {
        while self.chunk.is_empty() {
            // An empty slice would keep the connection's buffer.
            self.chunk = Bytes::new();
            match self.body.frame().await {
                Some(Ok(frame)) => self.chunk = frame.into_data().unwrap_or_default(),
                Some(Err(status)) if status.code() != Code::Cancelled => return Err(status),
                Some(Err(_)) | None => return Ok(false),
            }
        }
        Ok(true)
    }
}

impl Default for Pauses {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(RATIO as usize / 2)))
    }
}

impl Pauses {
    /// `None` if too many streams have stopped reading.
    pub fn start(&self) -> Option<SemaphorePermit<'_>> {
        self.0.try_acquire().ok()
    }
}

impl<T> Clone for Handover<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Send + 'static> Handover<T> {
    pub fn put(extensions: &mut http::Extensions, messages: T) {
        extensions.insert(Self(Arc::new(Mutex::new(Some(messages)))));
    }

    pub fn take(extensions: &http::Extensions) -> T {
        let messages = extensions.get::<Self>().and_then(|handover| handover.0.lock().take());
        messages.expect("the service hands over the messages of each stream once")
    }
}
