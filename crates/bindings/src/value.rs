//! The values that cross between a package and this crate.

use crate::failure::Failure;
use crate::job::Job;
use crate::runtime::Object;
use bytes::Bytes;
use flotilla_client::{ConsumedRecord, Delivery, Header};
use flotilla_types::{Offset, PartitionId, TimestampMs};
use std::sync::Arc;
use std::time::Duration;

/// An argument or a result.
#[derive(Clone, Default)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    /// A `bigint` in JavaScript.
    Offset(u64),
    Float(f64),
    Text(String),
    Bytes(Bytes),
    /// A result in the dialect's unit. In JavaScript, its field has the suffix `Ms`, even without a value. Arguments are numbers.
    Duration(Option<Duration>),
    Time(TimestampMs),
    List(Vec<Value>),
    /// A tuple in Python.
    Tuple(Vec<Value>),
    Map(Vec<(Value, Value)>),
    /// A result with the name of its Python class, and its fields in snake case.
    Struct(&'static str, Vec<(&'static str, Value)>),
    Record(Box<ConsumedRecord>),
    /// A result. As an argument, a job is an object.
    Job(Arc<Job>),
    Delivery(Delivery),
    Object(Arc<dyn Object>),
    Error(Box<Failure>),
    /// An argument of any other type, as its language displays it.
    Other(String),
}

/// Creates a [`Value::Struct`].
macro_rules! structure {
    ($class:ident { $($field:ident: $value:expr),* $(,)? }) => {
        $crate::value::Value::Struct(stringify!($class), vec![$((stringify!($field), $value.into())),*])
    };
}
pub(crate) use structure;

impl Value {
    pub(crate) fn object(object: impl Object) -> Self {
        Self::Object(Arc::new(object))
    }

    pub(crate) fn time(time: Option<TimestampMs>) -> Self {
        time.map_or(Self::Null, Self::Time)
    }

    pub(crate) fn list<T: Into<Self>>(items: impl IntoIterator<Item = T>) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }

    pub(crate) fn map<K: Into<Self>, V: Into<Self>>(entries: impl IntoIterator<Item = (K, V)>) -> Self {
        Self::Map(entries.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
    }
}

macro_rules! conversions {
    ($($source:ty => |$it:pat_param| $value:expr,)+) => {
        $(impl From<$source> for Value {
            fn from($it: $source) -> Self {
                $value
            }
        })+
    };
}

conversions! {
    () => |()| Value::Null,
    bool => |it| Value::Bool(it),
    i32 => |it| Value::Int(it.into()),
    u32 => |it| Value::Int(it.into()),
    i64 => |it| Value::Int(it),
    u64 => |it| Value::Int(i64::try_from(it).unwrap_or(i64::MAX)),
    f64 => |it| Value::Float(it),
    &str => |it| Value::Text(it.to_owned()),
    String => |it| Value::Text(it),
    Bytes => |it| Value::Bytes(it),
    Duration => |it| Value::Duration(Some(it)),
    Offset => |it| Value::Offset(it.get()),
    PartitionId => |it| it.get().into(),
    Header => |it| Value::Tuple(vec![it.key.into(), it.value.into()]),
    ConsumedRecord => |it| Value::Record(Box::new(it)),
    Failure => |it| Value::Error(Box::new(it)),
    flotilla_client::groups::TopicPartition => |it| structure!(TopicPartition { topic: it.topic.as_str(), partition: it.partition }),
}

/// An optional duration must use [`Value::Duration`] instead.
impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
