//! Converts arguments from JavaScript, and results to it.

use crate::handle::NativeHandle;
use crate::inbox::Inbox;
use crate::records;
use bytes::Bytes;
use flotilla_bindings::{Dialect, Failure, Handle, Value};
use napi::bindgen_prelude::{
    BigInt, BufferSlice, ClassInstance, FromNapiValue, FunctionRef, JavaScriptClassExt, JsObjectValue, Null,
    Object, ToNapiValue, TypedArray, TypedArrayType, Unknown,
};
use napi::{Env, Error, JsDate, JsValue, Result, Status, ValueType};
use std::rc::Rc;
use std::sync::Arc;

/// The nesting of the deepest argument: the optional headers of a record in a batch. It also ends cycles.
const DEPTH_MAX: usize = 6;
const SAFE_INTEGER_MAX: f64 = 9_007_199_254_740_991.0;

type Hook = FunctionRef<Unknown<'static>, Unknown<'static>>;

/// What the objects of one JavaScript thread share.
pub(crate) struct Context {
    pub(crate) inbox: Arc<Inbox>,
    /// Creates a `FlotillaError` from its fields.
    pub(crate) create_error: Hook,
    /// Returns whether a collection is a mapping, and its entries or items. For any other value, it returns a description.
    pub(crate) decompose: Hook,
}

impl Context {
    /// A property that is `undefined` counts as absent.
    pub(crate) fn arguments(&self, env: &Env, object: Object) -> Result<Vec<(String, Value)>> {
        let mut arguments = Vec::new();
        for name in Object::keys(&object)? {
            if let Some(value) = object.get(&name)?.filter(|_| name != "signal") {
                arguments.push((name, self.to_rust(env, value)?));
            }
        }
        Ok(arguments)
    }

    pub(crate) fn to_rust(&self, env: &Env, value: Unknown) -> Result<Value> {
        self.read(env, value, 0)
    }

    fn read(&self, env: &Env, value: Unknown, depth: usize) -> Result<Value> {
        Ok(match value.get_type()? {
            ValueType::Undefined | ValueType::Null => Value::Null,
            ValueType::Boolean => Value::Bool(bool::from_unknown(value)?),
            ValueType::String => Value::Text(String::from_unknown(value)?),
            ValueType::Number => match f64::from_unknown(value)? {
                number if number.fract() == 0.0 && number.abs() <= SAFE_INTEGER_MAX => {
                    Value::Int(number as i64)
                }
                number => Value::Float(number),
            },
            ValueType::BigInt => match BigInt::from_unknown(value)?.get_u64() {
                (false, offset, true) => Value::Offset(offset),
                _ => self.read_other(env, value, depth)?,
            },
            ValueType::Object if value.is_typedarray()? => match TypedArray::from_unknown(value)? {
                array if array.typed_array_type == TypedArrayType::Uint8 => {
                    Bytes::copy_from_slice(&array.arraybuffer).into()
                }
                _ => self.read_other(env, value, depth)?,
            },
            _ if depth > DEPTH_MAX => Value::Other("...".to_owned()),
            ValueType::Object if value.is_array()? => {
                let items = Vec::<Unknown>::from_unknown(value)?.into_iter();
                Value::List(items.map(|item| self.read(env, item, depth + 1)).collect::<Result<_>>()?)
            }
            ValueType::Object if value.is_date()? => match JsDate::from_unknown(value)?.value_of()? {
                time if time.is_nan() => self.read_other(env, value, depth)?,
                time => Value::Time(time as i64),
            },
            ValueType::Object if NativeHandle::instance_of(env, &value)? => {
                Value::Object(Arc::clone(ClassInstance::<NativeHandle>::from_unknown(value)?.handle.object()))
            }
            _ => self.read_other(env, value, depth)?,
        })
    }

    fn read_other(&self, env: &Env, value: Unknown, depth: usize) -> Result<Value> {
        let parts = self.decompose.borrow_back(env)?.call(Unknown::from_unknown(value)?)?;
        if parts.get_type()? == ValueType::String {
            return String::from_unknown(parts).map(Value::Other);
        }
        let (is_mapping, items) = <(bool, Unknown)>::from_unknown(parts)?;
        if !is_mapping {
            return self.read(env, items, depth);
        }
        let entry = |(key, value)| Ok((self.read(env, key, depth + 1)?, self.read(env, value, depth + 1)?));
        Vec::from_unknown(items)?.into_iter().map(entry).collect::<Result<_>>().map(Value::Map)
    }

    /// `owner` is the handle whose call has returned the value.
    pub(crate) fn to_js<'env>(
        self: &Rc<Self>,
        env: &'env Env,
        owner: Option<&Handle>,
        value: Value,
    ) -> Result<Unknown<'env>> {
        let handle = || owner.expect("only the calls of a handle return objects and records");
        let wrap = |object| NativeHandle { context: Rc::clone(self), handle: handle().with(object) };
        match value {
            Value::Null | Value::Duration(None) | Value::Delivery(_) => Null.into_unknown(env),
            Value::Bool(flag) => flag.into_unknown(env),
            Value::Int(number) => number.into_unknown(env),
            Value::Offset(offset) => offset.into_unknown(env),
            Value::Float(number) => number.into_unknown(env),
            Value::Text(text) | Value::Other(text) => text.into_unknown(env),
            Value::Bytes(bytes) => BufferSlice::copy_from(env, bytes)?.into_unknown(env),
            Value::Duration(Some(duration)) => Dialect::JavaScript.number(duration).into_unknown(env),
            Value::Time(time) => env.create_date(time as f64)?.into_unknown(env),
            Value::List(items) if matches!(items.first(), Some(Value::Record(_))) => {
                let all =
                    items.iter().filter_map(|it| if let Value::Record(it) = it { Some(&**it) } else { None });
                records::pack_all(env, handle().schemas(), all)?.into_unknown(env)
            }
            Value::List(items) | Value::Tuple(items) => {
                let items = items.into_iter().map(|item| self.to_js(env, owner, item));
                items.collect::<Result<Vec<_>>>()?.into_unknown(env)
            }
            Value::Map(entries) => {
                let mut object = Object::new(env)?;
                for (key, value) in entries {
                    object.set_property(self.to_js(env, owner, key)?, self.to_js(env, owner, value)?)?;
                }
                object.into_unknown(env)
            }
            Value::Struct(_, fields) => {
                let mut object = Object::new(env)?;
                for (name, value) in fields {
                    let unit = if matches!(value, Value::Duration(_)) { "Ms" } else { "" };
                    object.set(Dialect::JavaScript.spell(name) + unit, self.to_js(env, owner, value)?)?;
                }
                object.into_unknown(env)
            }
            Value::Record(record) => {
                records::pack(env, handle().schemas(), &mut std::iter::once(&*record))?.into_unknown(env)
            }
            Value::Job(job) => {
                let record = records::pack(env, handle().schemas(), &mut std::iter::once(&job.record))?;
                (record, job.lease.attempt(), wrap(job)).into_unknown(env)
            }
            Value::Object(object) => wrap(object).into_unknown(env),
            Value::Error(failure) => self.error(env, *failure),
        }
    }

    /// Throws a failure as a `FlotillaError`.
    pub(crate) fn unwrap<T>(&self, env: &Env, result: flotilla_bindings::Result<T>) -> Result<T> {
        result.or_else(|failure| {
            env.throw(self.error(env, failure)?)?;
            Err(Error::from_status(Status::PendingException))
        })
    }

    fn error<'env>(&self, env: &'env Env, failure: Failure) -> Result<Unknown<'env>> {
        let mut fields = Object::new(env)?;
        fields.set("reason", &*failure.reason)?;
        fields.set("message", failure.message)?;
        fields.set("action", failure.action)?;
        fields.set("outcomeUnknown", failure.outcome_unknown)?;
        fields.set("retryAfterMs", Dialect::JavaScript.number(failure.retry_after))?;
        fields.set("metadata", failure.metadata)?;
        self.create_error.borrow_back(env)?.call(Unknown::from_unknown(fields.to_unknown())?)
    }
}
