//! Converts between Python objects and the values of `flotilla-bindings`.

use crate::{Delivery, Handle, Lease, Schemas};
use bytes::Bytes;
use flotilla_bindings::{self as bindings, Dialect, Failure, Value};
use flotilla_client::ConsumedRecord;
use flotilla_client::types::TopicName;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{
    PyBool, PyByteArray, PyBytes, PyDateTime, PyDelta, PyDict, PyFloat, PyInt, PyList, PyMapping,
    PyMemoryView, PyString, PyTuple,
};
use pyo3::{IntoPyObjectExt, intern};
use std::sync::{Arc, OnceLock};

const TYPES: &str = "flotilla_client._types";
/// No argument is nested deeper than the trace headers of a batch's records. The limit ends the conversion of a cycle.
const DEPTH_MAX: usize = 6;

/// An object, and what its records have in common.
pub(crate) struct Context {
    pub(crate) handle: bindings::Handle,
    pub(crate) group: OnceLock<Py<PyAny>>,
    /// The topic of its first record.
    topic: OnceLock<(TopicName, Py<PyString>)>,
}

impl Context {
    pub(crate) fn new(handle: bindings::Handle) -> Arc<Self> {
        Arc::new(Self { handle, group: OnceLock::new(), topic: OnceLock::new() })
    }

    pub(crate) fn to_python(self: &Arc<Self>, py: Python, value: Value) -> PyResult<Py<PyAny>> {
        to_python(py, Some(self), value)
    }

    pub(crate) fn record(&self, py: Python, record: &ConsumedRecord) -> PyResult<Py<PyAny>> {
        static RECORD: Allocator = Allocator::new(TYPES, "Record");
        Ok(self.fill(RECORD.allocate(py)?, record)?.unbind())
    }

    fn job(&self, py: Python, job: Arc<bindings::Job>) -> PyResult<Py<PyAny>> {
        static JOB: Allocator = Allocator::new(TYPES, "Job");
        let object = self.fill(JOB.allocate(py)?, &job.record)?;
        object.setattr(intern!(py, "attempt"), job.lease.attempt())?;
        object.setattr(intern!(py, "_data"), PyTuple::empty(py))?;
        object.setattr(intern!(py, "_lease"), Lease(self.handle.with(job)))?;
        Ok(object.unbind())
    }

    fn fill<'py>(&self, object: Bound<'py, PyAny>, record: &ConsumedRecord) -> PyResult<Bound<'py, PyAny>> {
        let py = object.py();
        let new_topic = || PyString::new(py, record.topic.as_str());
        let (known, name) = self.topic.get_or_init(|| (record.topic.clone(), new_topic().unbind()));
        let topic = if *known == record.topic { name.bind(py).clone() } else { new_topic() };
        let headers = record.headers.iter().map(|header| (header.key.as_str(), &header.value[..]));
        object.setattr(intern!(py, "topic"), topic)?;
        object.setattr(intern!(py, "partition"), record.partition.get())?;
        object.setattr(intern!(py, "offset"), record.offset.get())?;
        object.setattr(intern!(py, "value"), record.value.as_deref())?;
        object.setattr(intern!(py, "key"), record.key.as_deref())?;
        object.setattr(intern!(py, "headers"), PyTuple::new(py, headers)?)?;
        object.setattr(intern!(py, "timestamp_ms"), record.timestamp)?;
        object.setattr(intern!(py, "message_id"), record.message_id.as_deref())?;
        object.setattr(intern!(py, "schema_id"), record.schema_id())?;
        object.setattr(intern!(py, "_group"), self.group.get())?;
        let schemas = self.handle.schemas();
        object.setattr(
            intern!(py, "_json"),
            schemas.applies_to(record).then(|| Schemas(Arc::clone(schemas))),
        )?;
        Ok(object)
    }
}

/// Creates instances of a Python class without `__init__`, which is slow, and in which a signal handler could raise.
pub(crate) struct Allocator {
    module: &'static str,
    class: &'static str,
    /// `__new__` and its arguments.
    new: PyOnceLock<(Py<PyAny>, Py<PyTuple>)>,
}

impl Allocator {
    pub(crate) const fn new(module: &'static str, class: &'static str) -> Self {
        Self { module, class, new: PyOnceLock::new() }
    }

    pub(crate) fn allocate<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (new, class) = self.new.get_or_try_init(py, || {
            let class = py.import(self.module)?.getattr(self.class)?;
            PyResult::Ok((class.getattr("__new__")?.unbind(), PyTuple::new(py, [class])?.unbind()))
        })?;
        new.bind(py).call1(class)
    }
}

pub(crate) fn class<'py>(py: Python<'py>, name: &str) -> PyResult<Bound<'py, PyAny>> {
    py.import(TYPES)?.getattr(name)
}

/// Records, jobs and objects occur only in the results of calls, which have a context.
pub(crate) fn to_python(py: Python, context: Option<&Arc<Context>>, value: Value) -> PyResult<Py<PyAny>> {
    let convert = |value| to_python(py, context, value);
    let convert_all = |items: Vec<Value>| items.into_iter().map(convert).collect::<PyResult<Vec<_>>>();
    let context = || context.expect("an event has only plain values");
    match value {
        Value::Null => Ok(py.None()),
        Value::Bool(flag) => flag.into_py_any(py),
        Value::Int(number) => number.into_py_any(py),
        Value::Offset(number) => number.into_py_any(py),
        Value::Float(number) => number.into_py_any(py),
        Value::Text(text) | Value::Other(text) => text.into_py_any(py),
        Value::Bytes(bytes) => (&bytes[..]).into_py_any(py),
        Value::Duration(duration) => {
            duration.map(|duration| Dialect::Python.number(duration)).into_py_any(py)
        }
        Value::Time(time) => Ok(class(py, "to_datetime")?.call1((time,))?.unbind()),
        Value::List(items) => PyList::new(py, convert_all(items)?)?.into_py_any(py),
        Value::Tuple(items) => PyTuple::new(py, convert_all(items)?)?.into_py_any(py),
        Value::Map(entries) => {
            let dict = PyDict::new(py);
            entries.into_iter().try_for_each(|(key, value)| dict.set_item(convert(key)?, convert(value)?))?;
            dict.into_py_any(py)
        }
        Value::Struct(name, fields) => {
            let dict = PyDict::new(py);
            fields.into_iter().try_for_each(|(name, value)| dict.set_item(name, convert(value)?))?;
            Ok(class(py, name)?.call((), Some(&dict))?.unbind())
        }
        Value::Error(failure) => raise(py, *failure).into_py_any(py),
        Value::Record(record) => context().record(py, &record),
        Value::Job(job) => context().job(py, job),
        Value::Delivery(delivery) => Delivery { context: Arc::clone(context()), delivery }.into_py_any(py),
        Value::Object(object) => {
            Handle { context: Context::new(context().handle.with(object)) }.into_py_any(py)
        }
    }
}

pub(crate) fn raise(py: Python, failure: Failure) -> PyErr {
    let Failure { reason, message, action, outcome_unknown, retry_after, metadata } = failure;
    let fields = (&*reason, message, action, outcome_unknown, retry_after.as_secs_f64(), metadata);
    let created =
        py.import("flotilla_client._errors").and_then(|errors| errors.call_method1("create", fields));
    created.map_or_else(|error| error, PyErr::from_value)
}

pub(crate) fn arguments(values: &Bound<PyDict>) -> PyResult<Vec<(String, Value)>> {
    let argument = |(name, value): (Bound<PyAny>, Bound<PyAny>)| {
        let name: String = name.extract()?;
        to_value(&name, &value, 0).map(|value| (name, value))
    };
    values.iter().map(argument).collect()
}

pub(crate) fn to_value(name: &str, object: &Bound<PyAny>, depth: usize) -> PyResult<Value> {
    let py = object.py();
    let invalid = |expected| raise(py, Failure::invalid(format!("{name} is {object}, expected {expected}")));
    let nested = |item: &Bound<PyAny>| to_value(name, item, depth + 1);
    Ok(if object.is_none() {
        Value::Null
    } else if let Ok(text) = object.cast::<PyString>() {
        let invalid =
            |_| raise(py, Failure::invalid(format!("{name} contains a surrogate, expected valid Unicode")));
        Value::Text(text.to_str().map_err(invalid)?.to_owned())
    } else if let Ok(lease) = object.cast_exact::<Lease>() {
        Value::Object(Arc::clone(lease.get().0.object()))
    } else if let Ok(flag) = object.cast::<PyBool>() {
        Value::Bool(flag.is_true())
    } else if object.is_instance_of::<PyInt>() {
        Value::Int(object.extract().map_err(|_| invalid("at most 64 bits"))?)
    } else if let Ok(number) = object.cast::<PyFloat>() {
        Value::Float(number.value())
    } else if let Ok(bytes) = object.cast::<PyBytes>() {
        Value::Bytes(Bytes::copy_from_slice(bytes.as_bytes()))
    } else if object.is_instance_of::<PyByteArray>() || object.is_instance_of::<PyMemoryView>() {
        Value::Bytes(PyByteArray::from(object)?.to_vec().into())
    } else if let Ok(handle) = object.cast_exact::<Handle>() {
        Value::Object(Arc::clone(handle.get().context.handle.object()))
    } else if object.is_instance_of::<PyDelta>() {
        Value::Float(object.call_method0("total_seconds")?.extract()?)
    } else if object.is_instance_of::<PyDateTime>() {
        if object.call_method0("utcoffset")?.is_none() {
            return Err(invalid("a datetime with a time zone; call astimezone() for local time"));
        }
        Value::Time((object.call_method0("timestamp")?.extract::<f64>()? * 1e3 + 1e-3).floor() as i64)
    } else if object.hasattr(intern!(py, "__fspath__"))? {
        nested(&object.call_method0("__fspath__")?)?
    } else if let (Ok(mapping), true) = (object.cast::<PyMapping>(), depth < DEPTH_MAX) {
        let entry = |item: Bound<PyAny>| Ok((nested(&item.get_item(0)?)?, nested(&item.get_item(1)?)?));
        Value::Map(mapping.items()?.iter().map(entry).collect::<PyResult<_>>()?)
    } else if let (Ok(items), true) = (object.try_iter(), depth < DEPTH_MAX) {
        Value::List(items.map(|item| nested(&item?)).collect::<PyResult<_>>()?)
    } else {
        Value::Other(format!("of type {}", object.get_type().name()?))
    })
}
