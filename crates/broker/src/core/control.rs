//! What the control requests of all components share: their error, the controller's state and leader, and node reports.

mod error;
pub(crate) mod in_sync;
mod proposals;
pub(crate) mod replicas;
pub(crate) mod reports;
pub(crate) mod routing;
pub(crate) mod shard_state;
pub(crate) mod stops;
pub(crate) mod summaries;
pub(crate) mod version;

pub use error::Error;
pub(crate) use proposals::{is_migrated, read_state, refused};
pub(crate) use routing::{ControlComponent, ControllerLeader, ShardLeader};
pub(crate) use version::Version;

use super::Core;
use crate::forward::Handler;
use crate::routes::{Routes, TopicRoute};
use crate::telemetry::metrics;
use flotilla_machine::controller::{LABEL_VALUE_MAX, LABELS_MAX};
use flotilla_types::error::Describe;
use flotilla_types::{TopicName, name};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The requests between nodes that the core handles.
pub(crate) const HANDLERS: &[Handler<Core>] = &[
    Handler::of::<version::GetVersion>(),
    Handler::of::<version::AwaitVersion>(),
    Handler::of::<reports::GetReport>(),
    Handler::of::<summaries::GetSummary>(),
    Handler::of::<in_sync::GetInSync>(),
    Handler::of::<stops::AnnounceStop>(),
];

impl Core {
    /// Counts an error in `flotilla_admin_errors`.
    pub(crate) fn counted<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &result {
            metrics::count(&self.metrics.admin_errors, error.describe().reason);
        }
        result
    }
}

pub(crate) fn find_topic<'a>(routes: &'a Routes, name: &TopicName) -> Result<&'a Arc<TopicRoute>, Error> {
    let route = routes.topics.get(name);
    route.ok_or_else(|| Error::NotFound { what: "topic", name: name.to_string() })
}

pub(crate) fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), Error> {
    if labels.len() > LABELS_MAX {
        return Err(Error::invalid("labels", labels.len(), format!("expected at most {LABELS_MAX}")));
    }
    for (key, value) in labels {
        if let Err(error) = name::check(key) {
            let key: String = key.chars().take(80).collect();
            return Err(Error::invalid("labels", key, error.to_string()));
        }
        if value.len() > LABEL_VALUE_MAX {
            let expected = format!("expected at most {LABEL_VALUE_MAX} bytes for {key}");
            return Err(Error::invalid("labels", value.len(), expected));
        }
    }
    Ok(())
}
