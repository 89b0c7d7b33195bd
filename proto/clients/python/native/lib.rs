//! The module `flotilla_client._native`. `_native.pyi` describes its interface.
//!
//! Calls are polled with the GIL, which is released only to wait. The client's thread never takes it.

mod call;
mod convert;
mod events;
mod shortcuts;

use bytes::Bytes;
use call::Call;
use convert::{Context, arguments, raise, to_value};
use events::Events;
use flotilla_bindings::{self as bindings, Arg, Args, Dialect, Job, Sender, Value};
use flotilla_client::Record;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict};
use std::sync::Arc;

/// A client, or something that it has created.
#[pyclass(frozen)]
struct Handle {
    context: Arc<Context>,
}

#[pymethods]
impl Handle {
    #[new]
    fn client(options: &Bound<PyDict>, events: &Events) -> PyResult<Self> {
        let handle =
            bindings::Handle::client(&Args::new(Dialect::Python, arguments(options)?), events.listener());
        Ok(Self { context: Context::new(handle.map_err(|failure| raise(options.py(), failure))?) })
    }

    #[pyo3(signature = (method, values=None))]
    fn call(&self, py: Python, method: String, values: Option<&Bound<PyDict>>) -> PyResult<Py<PyAny>> {
        let values = values.map(arguments).transpose()?.unwrap_or_default();
        Call::start(py, &self.context, self.context.handle.call(Dialect::Python, method, values))
    }

    fn send(
        &self,
        topic: &Bound<PyAny>,
        value: Option<&Bound<PyAny>>,
        key: Option<&Bound<PyAny>>,
        partition: Option<&Bound<PyAny>>,
        fields: Option<&Bound<PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let (py, handle) = (topic.py(), &self.context.handle);
        let mut record = match fields {
            Some(fields) => bindings::new_record(&Args::new(Dialect::Python, arguments(fields)?))
                .map_err(|it| raise(py, it))?,
            None => Record::default().into(),
        };
        record.timed.record.value = value.map(|value| data("value", value)).transpose()?;
        record.timed.record.key = key.map(|key| data("key", key)).transpose()?;
        let partition =
            partition.map(|partition| read("partition", partition, |arg| arg.partition())).transpose()?;
        let topic = topic.extract().or_else(|_| read("topic", topic, |arg| arg.topic()))?;
        let sender: Arc<dyn Sender> =
            Arc::clone(handle.object()).as_sender().expect("only senders have this method");
        Call::start_send(py, &self.context, handle.run(sender.send(topic, partition, record)))
    }

    fn try_next(&self, py: Python) -> PyResult<Option<Py<PyAny>>> {
        let record = self.context.handle.source().and_then(|source| source.try_next());
        record.map(|record| self.context.record(py, &record)).transpose()
    }

    fn set_group(&self, group: Py<PyAny>) {
        let _ = self.context.group.set(group);
    }

    fn is_inherited(&self) -> bool {
        self.context.handle.is_inherited()
    }

    fn unseen_failure(&self, py: Python) -> Option<PyErr> {
        self.context.handle.unseen_failure().map(|failure| raise(py, failure))
    }

    fn report_failure(&self, py: Python) -> Option<PyErr> {
        self.context.handle.report_failure().map(|failure| raise(py, failure))
    }

    fn disconnect(&self) {
        self.context.handle.disconnect();
    }

    fn pause(&self) -> Paused {
        Paused { _thread: self.context.handle.pause() }
    }
}

fn read<T>(name: &str, object: &Bound<PyAny>, read: impl FnOnce(Arg) -> bindings::Result<T>) -> PyResult<T> {
    read(Arg::new(Dialect::Python, name, &to_value(name, object, 0)?))
        .map_err(|failure| raise(object.py(), failure))
}

/// Borrows `bytes` until the record is in its batch.
fn data(name: &str, object: &Bound<PyAny>) -> PyResult<Bytes> {
    match object.cast_exact::<PyBytes>() {
        Ok(bytes) => Ok(Bytes::from_owner(PyBackedBytes::from(bytes.clone()))),
        Err(_) => read(name, object, |arg| arg.bytes()),
    }
}

#[pyclass(frozen)]
struct Paused {
    _thread: bindings::Paused,
}

/// The pending acknowledgement of a record.
#[pyclass(frozen)]
struct Delivery {
    context: Arc<Context>,
    delivery: flotilla_client::Delivery,
}

#[pymethods]
impl Delivery {
    fn is_stored(&self) -> Option<bool> {
        (!self.context.handle.is_inherited()).then(|| self.delivery.is_stored())?
    }

    fn result(&self, py: Python) -> PyResult<Py<PyAny>> {
        let delivery = self.delivery.clone();
        let task = async move {
            let stored = delivery.await?;
            Ok(Value::Tuple(vec![stored.partition.into(), stored.offset.into(), stored.duplicate.into()]))
        };
        Call::start(py, &self.context, self.context.handle.observe(Box::pin(task)))
    }

    fn unseen_failure(&self, py: Python) -> PyResult<Py<PyAny>> {
        let delivery = self.delivery.clone();
        let task = async move { Ok(delivery.unseen_failure().await.map(bindings::Failure::from).into()) };
        Call::start(py, &self.context, self.context.handle.observe(Box::pin(task)))
    }
}

/// The schemas that a client has fetched for its records.
#[pyclass(frozen)]
struct Schemas(Arc<bindings::Schemas>);

#[pymethods]
impl Schemas {
    fn to_json(
        &self,
        topic: &str,
        value: &[u8],
        schema_id: Option<i32>,
        headers: Vec<(String, PyBackedBytes)>,
    ) -> (Option<String>, Option<String>) {
        let headers = headers.iter().map(|(name, value)| (name.as_str(), &value[..]));
        match self.0.to_json(topic, value, schema_id, headers).transpose() {
            Ok(text) => (text, None),
            Err(defect) => (None, Some(defect)),
        }
    }
}

/// The lease of a job.
#[pyclass(frozen)]
struct Lease(bindings::Handle);

impl Lease {
    fn job(&self) -> &Job {
        self.0.downcast().expect("a lease is created from a job")
    }
}

#[pymethods]
impl Lease {
    #[getter]
    fn is_lost(&self) -> bool {
        self.job().lease.is_lost()
    }

    #[getter]
    fn is_cancelled(&self) -> bool {
        self.job().lease.is_cancelled()
    }

    #[getter]
    fn delivery_id(&self) -> &[u8] {
        self.job().lease.delivery_id()
    }

    /// A copy of a job has only the state of its lease.
    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<(Bound<'py, PyAny>, (bool, bool))> {
        Ok((convert::class(py, "LeaseState")?, (self.is_lost(), self.is_cancelled())))
    }
}

#[pyfunction]
fn partition_for(values: &Bound<PyDict>) -> PyResult<u32> {
    let partition = bindings::partition_for(&Args::new(Dialect::Python, arguments(values)?));
    Ok(partition.map_err(|failure| raise(values.py(), failure))?.get())
}

#[pyfunction]
fn topic_name(name: &Bound<PyAny>) -> PyResult<String> {
    read("name", name, |arg| arg.topic())
}

#[pyfunction]
fn forked() {
    bindings::forked();
}

#[pymodule]
mod _native {
    #[pymodule_export]
    use super::shortcuts::{Sender, Source};
    #[pymodule_export]
    use super::{Call, Delivery, Events, Handle, Lease, Schemas, forked, partition_for, topic_name};
}
