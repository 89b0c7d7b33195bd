//! A call that is pending, and how a thread or an event loop waits for it.

use crate::convert::{Context, raise};
use crate::events::Events;
use flotilla_bindings::{self as bindings, Value};
use flotilla_client::Delivery;
use pyo3::prelude::*;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

#[pyclass(frozen)]
pub(crate) struct Call {
    context: Arc<Context>,
    /// `None` once it is cancelled. No Python code runs while it is locked.
    pending: Mutex<Option<Pending>>,
}

enum Pending {
    Value(bindings::Call),
    Send(bindings::Call<Delivery>),
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

thread_local! {
    static UNPARK: Waker = Arc::new(Unpark(thread::current())).into();
}

impl Call {
    /// Returns the result if it is ready, and otherwise a `Call`.
    pub(crate) fn start(py: Python, context: &Arc<Context>, mut call: bindings::Call) -> PyResult<Py<PyAny>> {
        let polled = call.start();
        Self::result_or(py, context, polled, Pending::Value(call))
    }

    pub(crate) fn start_send(
        py: Python,
        context: &Arc<Context>,
        mut call: bindings::Call<Delivery>,
    ) -> PyResult<Py<PyAny>> {
        let polled = call.start().map_ok(Value::Delivery);
        Self::result_or(py, context, polled, Pending::Send(call))
    }

    fn result_or(
        py: Python,
        context: &Arc<Context>,
        polled: Poll<bindings::Result<Value>>,
        call: Pending,
    ) -> PyResult<Py<PyAny>> {
        match polled {
            Poll::Ready(result) => context.to_python(py, result.map_err(|failure| raise(py, failure))?),
            Poll::Pending => {
                Ok(Py::new(py, Self { context: Arc::clone(context), pending: Mutex::new(Some(call)) })?
                    .into_any())
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Pending>> {
        self.pending.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Returns the result, or the call itself while it is pending.
    fn advance(this: &Bound<Self>, waker: &Waker) -> PyResult<Py<PyAny>> {
        let polled = match &mut *this.get().lock() {
            Some(Pending::Value(call)) => call.poll(waker),
            Some(Pending::Send(call)) => call.poll(waker).map_ok(Value::Delivery),
            None => Poll::Pending,
        };
        match polled {
            Poll::Ready(result) => {
                this.get().context.to_python(this.py(), result.map_err(|it| raise(this.py(), it))?)
            }
            Poll::Pending => Ok(this.clone().into_any().unbind()),
        }
    }
}

#[pymethods]
impl Call {
    fn wait(this: &Bound<Self>, seconds: f64) -> PyResult<Py<PyAny>> {
        let result = UNPARK.with(|waker| Self::advance(this, waker))?;
        if !result.is(this) {
            return Ok(result);
        }
        this.py().detach(|| thread::park_timeout(Duration::from_secs_f64(seconds.max(0.0))));
        // An exception after the next poll would discard the records that it has returned.
        this.py().check_signals()?;
        UNPARK.with(|waker| Self::advance(this, waker))
    }

    fn poll(this: &Bound<Self>, events: &Events, token: u64) -> PyResult<Py<PyAny>> {
        Self::advance(this, &events.waker(token))
    }

    fn cancel(&self) {
        self.lock().take();
    }
}
