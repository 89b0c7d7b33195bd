//! Base classes of the blocking API whose methods handle the common case without a Python frame, which would take a
//! third of the time per record. For any other case, they call the Python method of the same name with an underscore.

use crate::convert::{Allocator, Context};
use crate::{Delivery, Handle, data};
use flotilla_client::Record;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString, PyTuple};
use std::sync::{Arc, OnceLock};

/// Returns the context of `object._core.handle`.
fn context<'a>(cache: &'a OnceLock<Arc<Context>>, object: &Bound<PyAny>) -> PyResult<&'a Arc<Context>> {
    if let Some(context) = cache.get() {
        return Ok(context);
    }
    let handle = object.getattr("_core")?.getattr("handle")?.cast_into::<Handle>()?;
    Ok(cache.get_or_init(|| Arc::clone(&handle.get().context)))
}

#[pyclass(frozen, subclass)]
pub(crate) struct Sender(OnceLock<Arc<Context>>);

#[pymethods]
impl Sender {
    #[new]
    #[pyo3(signature = (*_arguments, **_named))]
    fn new(_arguments: &Bound<PyTuple>, _named: Option<&Bound<PyDict>>) -> Self {
        Self(OnceLock::new())
    }

    /// Buffers a record, which is sent in the background, and returns its `Delivery`. `NewRecord` describes the arguments.
    ///
    /// Waits only for the first lookup of a topic, and while the buffer is full. For high throughput, send many records
    /// before you wait for a delivery. The record carries the caller's OpenTelemetry context.
    #[pyo3(
        signature = (topic, value, *, key=None, **fields),
        text_signature = "($self, topic, value, *, key=None, headers=None, partition=None, message_id=None, \
                          routing_key=None, delay=None, expire_after=None, ttl=None, timestamp_ms=None)"
    )]
    fn send<'py>(
        this: &Bound<'py, Self>,
        topic: &Bound<'py, PyAny>,
        value: Option<&Bound<'py, PyAny>>,
        key: Option<&Bound<'py, PyAny>>,
        fields: Option<Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = this.py();
        if let (Ok(name), None) = (topic.cast::<PyString>(), &fields)
            && !has_context(py)?
        {
            let context = context(&this.get().0, this)?;
            let key = key.map(|key| data("key", key)).transpose()?;
            let record = Record {
                key,
                value: value.map(|value| data("value", value)).transpose()?,
                ..Record::default()
            };
            if let Some(delivery) = context.handle.try_send(&name.to_string_lossy(), record) {
                return wrap(topic, Delivery { context: Arc::clone(context), delivery });
            }
        }
        let fields = fields.unwrap_or_else(|| PyDict::new(py));
        fields.set_item(intern!(py, "key"), key)?;
        this.call_method(intern!(py, "_send"), (topic, value), Some(&fields))
    }
}

/// Whether a record needs trace headers, or belongs to a queue handler. Neither is possible without its module.
fn has_context(py: Python) -> PyResult<bool> {
    static MODULES: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
    static CHECK: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let modules = MODULES.import(py, "sys", "modules")?;
    Ok((modules.contains(intern!(py, "opentelemetry.context"))?
        || modules.contains(intern!(py, "flotilla_client._worker.handling"))?)
        && CHECK.import(py, "flotilla_client._producer", "has_context")?.call0()?.is_truthy()?)
}

/// Creates the API's `Delivery`.
fn wrap<'py>(topic: &Bound<'py, PyAny>, sent: Delivery) -> PyResult<Bound<'py, PyAny>> {
    static DELIVERY: Allocator = Allocator::new("flotilla_client._blocking", "Delivery");
    let py = topic.py();
    let delivery = DELIVERY.allocate(py)?;
    delivery.setattr(intern!(py, "_topic"), topic)?;
    delivery.setattr(intern!(py, "_sent"), sent)?;
    Ok(delivery)
}

#[pyclass(frozen, subclass)]
pub(crate) struct Source(OnceLock<Arc<Context>>);

#[pymethods]
impl Source {
    #[new]
    #[pyo3(signature = (*_arguments, **_named))]
    fn new(_arguments: &Bound<PyTuple>, _named: Option<&Bound<PyDict>>) -> Self {
        Self(OnceLock::new())
    }

    fn __next__(this: &Bound<Self>) -> PyResult<Py<PyAny>> {
        let context = context(&this.get().0, this)?;
        match context.handle.source().and_then(|source| source.try_next()) {
            Some(record) => context.record(this.py(), &record),
            None => Ok(this.call_method0(intern!(this.py(), "_next"))?.unbind()),
        }
    }
}
