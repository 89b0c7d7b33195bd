//! Maps a received request to its handler.

use super::wire::encode_response;
use super::{Component, Message, Request, Wire};
use bytes::Bytes;
use flotilla_types::Failure;
use flotilla_types::error::Describe;
use futures::FutureExt;
use futures::future::BoxFuture;

/// A registered request type. Each component lists its own in a constant named `HANDLERS`.
pub(crate) struct Handler<C> {
    pub wire: Wire,
    decode: for<'a> fn(&'a C, &Message<'_>) -> Result<Decoded<'a>, String>,
}

/// A decoded request, ready to be handled.
pub(crate) struct Decoded<'a> {
    /// See [`Request::span_name`].
    pub span_name: Option<String>,
    /// Handles the request and encodes the response.
    pub response: BoxFuture<'a, Result<Bytes, Failure>>,
}

impl<C: Component> Handler<C> {
    pub const fn of<R: Request<Component = C>>() -> Self {
        Self { wire: R::WIRE, decode: decode::<C, R> }
    }
}

impl Message<'_> {
    /// Decodes the request, or returns `None` if it is not among `handlers`.
    pub fn route<'a, C>(
        &self,
        handlers: &[Handler<C>],
        component: &'a C,
    ) -> Option<Result<Decoded<'a>, String>> {
        let handler = handlers.iter().find(|handler| handler.wire.name == self.name)?;
        Some((handler.decode)(component, self))
    }
}

fn decode<'a, C, R>(component: &'a C, message: &Message<'_>) -> Result<Decoded<'a>, String>
where
    C: Component,
    R: Request<Component = C>,
{
    let request: R = message.decode()?;
    let span_name = request.span_name(component);
    let handled = request.handle(component, message.time_left);
    let response = handled.map(|result| match result {
        Ok(response) => Ok(encode_response::<R>(&response)),
        Err(error) => Err(error.describe()),
    });
    Ok(Decoded { span_name, response: Box::pin(response) })
}
