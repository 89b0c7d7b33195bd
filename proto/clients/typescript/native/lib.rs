//! The Node.js addon. It converts values, and lets the event loop poll the calls of `flotilla-bindings`.
//!
//! `src/native.ts` declares its classes. Each thread that loads the package has its own [`Addon`].

#![expect(clippy::trivially_copy_pass_by_ref, reason = "napi takes its `Env` by reference")]

mod convert;
mod handle;
mod inbox;
mod outbox;
mod records;

pub use handle::{NativeCall, NativeHandle};
pub use outbox::Outbox;
pub use records::Cursor;

use convert::Context;
use flotilla_bindings::{Arg, Args, Dialect, Events, Handle, Value};
use inbox::Inbox;
use napi::bindgen_prelude::{Function, Object, Unknown};
use napi::{Env, Result};
use napi_derive::napi;
use std::rc::Rc;
use std::sync::Arc;

#[napi]
pub struct Addon(Rc<Context>);

#[napi]
impl Addon {
    /// The event loop calls `wake` when `take` has something to return. `Context` describes the other functions.
    #[napi(constructor)]
    pub fn new(
        wake: Function<(), ()>,
        create_error: Function<Unknown<'static>, Unknown<'static>>,
        decompose: Function<Unknown<'static>, Unknown<'static>>,
    ) -> Result<Self> {
        let inbox = Inbox::new(&wake)?;
        let (create_error, decompose) = (create_error.create_ref()?, decompose.create_ref()?);
        Ok(Self(Rc::new(Context { inbox, create_error, decompose })))
    }

    /// Creates a client, whose events have this ID.
    #[napi]
    pub fn client(&self, env: &Env, id: u32, options: Object) -> Result<NativeHandle> {
        let inbox = Arc::clone(&self.0.inbox);
        let listener = Events::new(move |event| inbox.report(id, event));
        let handle = self.0.unwrap(env, Handle::client(&self.args(env, options)?, listener))?;
        Ok(NativeHandle { context: Rc::clone(&self.0), handle })
    }

    /// Returns the IDs that were woken since the last call.
    #[napi]
    pub fn take_woken(&self) -> Vec<u32> {
        self.0.inbox.take_woken()
    }

    #[napi]
    pub fn take_events<'env>(&self, env: &'env Env) -> Result<Unknown<'env>> {
        self.0.to_js(env, None, self.0.inbox.take_events())
    }

    #[napi]
    pub fn partition_for(&self, env: &Env, args: Object) -> Result<u32> {
        Ok(self.0.unwrap(env, flotilla_bindings::partition_for(&self.args(env, args)?))?.get())
    }

    /// Throws unless the argument `name` is the name of a topic.
    #[napi]
    pub fn check_topic(&self, env: &Env, name: String, value: Unknown) -> Result<()> {
        let value = self.0.to_rust(env, value)?;
        self.0.unwrap(env, Arg::new(Dialect::JavaScript, &name, &value).topic().map(drop))
    }

    /// Validates the fields of a record, and returns its key, value and headers as a consumer would receive them.
    #[napi]
    pub fn encode_record<'env>(&self, env: &'env Env, fields: Object) -> Result<Unknown<'env>> {
        let record =
            self.0.unwrap(env, flotilla_bindings::new_record(&self.args(env, fields)?))?.timed.record;
        let headers = Value::List(record.headers.into_iter().map(Value::from).collect());
        self.0.to_js(env, None, Value::List(vec![record.key.into(), record.value.into(), headers]))
    }

    fn args(&self, env: &Env, object: Object) -> Result<Args> {
        Ok(Args::new(Dialect::JavaScript, self.0.arguments(env, object)?))
    }
}
