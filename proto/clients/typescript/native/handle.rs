//! The objects of `flotilla-bindings`, and their calls.

use crate::convert::Context;
use crate::outbox::Outbox;
use crate::records::Cursor;
use flotilla_bindings::{Call, Dialect, Handle, Job, Value};
use napi::bindgen_prelude::{BufferSlice, Object, ToNapiValue, Unknown};
use napi::{Env, Error, Result};
use napi_derive::napi;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};

#[napi]
pub struct NativeHandle {
    pub(crate) context: Rc<Context>,
    pub(crate) handle: Handle,
}

#[napi]
impl NativeHandle {
    /// Returns the result if it is ready, or else a call that wakes this ID.
    #[napi]
    pub fn call<'env>(&self, env: &'env Env, method: String, args: Object, id: u32) -> Result<Unknown<'env>> {
        let mut call = self.handle.call(Dialect::JavaScript, method, self.context.arguments(env, args)?);
        if let Poll::Ready(result) = call.start() {
            return self.context.to_js(env, Some(&self.handle), self.context.unwrap(env, result)?);
        }
        NativeCall::new(self.duplicate(), call, self.context.inbox.waker(id)).into_unknown(env)
    }

    /// Of a producer or a transaction. It wakes this ID.
    #[napi]
    pub fn outbox(&self, id: u32) -> Result<Outbox> {
        let sender = Arc::clone(self.handle.object()).as_sender();
        let sender = sender.ok_or_else(|| Error::from_reason("the object does not send records"))?;
        Ok(Outbox::new(self.duplicate(), sender, self.context.inbox.waker(id)))
    }

    /// Of a reader or a consumer.
    #[napi]
    pub fn cursor(&self) -> Cursor {
        Cursor::new(self.duplicate().handle)
    }

    #[napi]
    pub fn is_lost(&self) -> bool {
        self.handle.downcast::<Job>().is_some_and(|job| job.lease.is_lost())
    }

    #[napi]
    pub fn is_cancelled(&self) -> bool {
        self.handle.downcast::<Job>().is_some_and(|job| job.lease.is_cancelled())
    }

    /// Of a job: its ID in the notices of its worker.
    #[napi]
    pub fn delivery_id<'env>(&self, env: &'env Env) -> Result<Unknown<'env>> {
        let id = self.handle.downcast::<Job>().map(|job| job.lease.delivery_id().clone());
        self.context.to_js(env, None, id.into())
    }

    /// Returns the JSON text of a value with a schema, or null if the value is its own text. It works after `disconnect`.
    #[napi]
    pub fn to_json(
        &self,
        topic: String,
        value: BufferSlice,
        schema_id: Option<i32>,
        headers: Vec<(String, BufferSlice)>,
    ) -> Result<Option<String>> {
        let headers = headers.iter().map(|(name, value)| (name.as_str(), &value[..]));
        self.handle
            .schemas()
            .to_json(&topic, &value, schema_id, headers)
            .transpose()
            .map_err(Error::from_reason)
    }

    #[napi]
    pub fn unseen_failure<'env>(&self, env: &'env Env) -> Result<Unknown<'env>> {
        self.context.to_js(env, None, self.handle.unseen_failure().into())
    }

    #[napi]
    pub fn disconnect(&self) {
        self.handle.disconnect();
    }

    pub(crate) fn duplicate(&self) -> Self {
        Self { context: Rc::clone(&self.context), handle: self.handle.with(Arc::clone(self.handle.object())) }
    }
}

/// A call in progress.
#[napi]
pub struct NativeCall(Option<(NativeHandle, Call<Value>, Waker)>);

#[napi]
impl NativeCall {
    pub(crate) fn new(owner: NativeHandle, call: Call<Value>, waker: Waker) -> Self {
        Self(Some((owner, call, waker)))
    }

    /// Returns `undefined` while the call is pending.
    #[napi]
    pub fn poll<'env>(&mut self, env: &'env Env) -> Result<Unknown<'env>> {
        let polled = self.0.as_mut().map_or(Poll::Pending, |(_, call, waker)| call.poll(waker));
        match (self.0.take_if(|_| polled.is_ready()), polled) {
            (Some((NativeHandle { context, handle }, ..)), Poll::Ready(result)) => {
                context.to_js(env, Some(&handle), context.unwrap(env, result)?)
            }
            _ => ().into_unknown(env),
        }
    }

    #[napi]
    pub fn cancel(&mut self) {
        self.0 = None;
    }
}
