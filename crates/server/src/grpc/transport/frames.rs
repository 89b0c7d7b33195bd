//! Responses with records, which are encoded here instead of by tonic.
//!
//! tonic's buffer is outside the memory budget, and keeps the size of a stream's largest message for the stream's lifetime.
//! So a handler gives tonic an empty response, and puts the real body into its extensions, where the transport finds it.

use bytes::{BufMut, Bytes};
use flotilla_broker::memory::{ReadMemory, SMALL_BYTES};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use prost::Message;
use std::sync::Arc;
use tonic::{Response, Status};

const PREFIX_BYTES: usize = 5;

type Messages<T> = BoxStream<'static, Result<T, Status>>;

pub(super) struct Frames {
    /// gRPC messages with their prefixes, split anywhere.
    pub body: Messages<Bytes>,
    /// `None` for another node, which is never disconnected for being slow.
    pub memory: Option<ReadMemory>,
}

/// An extension has to be `Clone` and `Sync`.
#[derive(Clone)]
struct Extension(Arc<Mutex<Option<Frames>>>);

impl Frames {
    pub fn take(extensions: &mut http::Extensions) -> Option<Self> {
        extensions.remove::<Extension>()?.0.lock().take()
    }

    fn replace<T>(self, empty: T) -> Response<T> {
        let mut response = Response::new(empty);
        response.extensions_mut().insert(Extension(Arc::new(Mutex::new(Some(self)))));
        response
    }
}

pub(crate) fn unary<T: Message + Default>(memory: &ReadMemory, response: Response<T>) -> Response<T> {
    if response.get_ref().encoded_len() <= SMALL_BYTES {
        return response;
    }
    encoded(Some(memory), vec![encode(memory, response.get_ref())])
}

/// A unary response that consists of these parts.
pub(crate) fn encoded<T: Default>(memory: Option<&ReadMemory>, parts: Vec<Bytes>) -> Response<T> {
    Frames { body: stream::iter(parts).map(Ok).boxed(), memory: memory.cloned() }.replace(T::default())
}

pub(crate) fn streaming<T: Message + 'static>(
    memory: &ReadMemory,
    messages: Messages<T>,
) -> Response<Messages<T>> {
    let budget = memory.clone();
    let body = messages.map_ok(move |message| encode(&budget, &message)).boxed();
    Frames { body, memory: Some(memory.clone()) }.replace(stream::empty().boxed())
}

/// The prefix of an uncompressed message. The limits of responses keep its length far below 4 GiB.
pub(crate) fn put_prefix(buffer: &mut impl BufMut, length: usize) {
    buffer.put_u8(0);
    buffer.put_u32(length as u32);
}

fn encode(memory: &ReadMemory, message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut buffer = Vec::with_capacity(PREFIX_BYTES + length);
    put_prefix(&mut buffer, length);
    message.encode_raw(&mut buffer);
    memory.track(buffer.into())
}
