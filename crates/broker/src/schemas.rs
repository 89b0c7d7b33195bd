//! The API of the schema registry. Any node serves reads from its replica of the controller, and forwards changes to the
//! controller's leader.

pub(crate) mod cache;
mod compatibility;
mod read;
mod register;
mod update;
mod view;
mod visibility;

pub use compatibility::{CheckCompatibility, CompatibilityReport};
pub use flotilla_schema::{Compatibility, Format};
pub use read::{ListSchemas, SchemaInfo, SchemaSelector, SubjectInfo};
pub use register::{NewSchema, RegisterSchema};
pub use update::{DeleteSchema, Precondition, UpdateSubject};
pub use view::{RegistryView, ScopeSettings, VersionEntry};

pub(crate) use update::DeleteVersions;
pub(crate) use visibility::{Readers, Visibility};

use crate::core::Core;
use crate::core::admission::OVERLOADED_BACKOFF;
use crate::core::control::{ControlComponent, Error};
use crate::forward::{Handler, RequestError};
use crate::routes::Routes;
use cache::SchemaCache;
use flotilla_machine::controller::schemas::Schemas;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Failure, Reason};
use std::sync::Arc;
use tokio::sync::{Mutex, Semaphore};

/// Compatibility checks can take seconds, so they must not occupy the whole pool.
const CONCURRENT_CHECKS: usize = 2;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<SchemaRegistry>] =
    &[Handler::of::<RegisterSchema>(), Handler::of::<UpdateSubject>(), Handler::of::<DeleteVersions>()];

pub(crate) struct SchemaRegistry {
    core: Arc<Core>,
    pub cache: Arc<SchemaCache>,
    checks: Arc<Semaphore>,
    /// Serializes registrations on the leader, so that they do not invalidate each other's checks.
    registration: Mutex<()>,
}

impl ControlComponent for SchemaRegistry {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl SchemaRegistry {
    pub fn new(core: Arc<Core>) -> Self {
        Self {
            cache: Arc::new(SchemaCache::new(core.metrics.schema_compilations.clone())),
            core,
            checks: Arc::new(Semaphore::new(CONCURRENT_CHECKS)),
            registration: Mutex::default(),
        }
    }

    /// Routes that include every acknowledged change.
    async fn current_registry(&self) -> Result<Arc<Routes>, Error> {
        self.core.freshen().await?;
        Ok(self.core.routes())
    }

    /// Refuses topic settings that require a message which the latest version of their subject lacks.
    pub async fn check_message(&self, schemas: Arc<Schemas>, config: &TopicSettings) -> Result<(), Error> {
        let (Some(subject), Some(name)) = (config.schema_subject.clone(), config.schema_message.clone())
        else {
            return Ok(());
        };
        let Some((version, id)) = schemas.live(&subject).next_back() else { return Ok(()) };
        self.run_check(move |cache| {
            let schema = cache.get(&schemas, id).map_err(Error::Refused)?;
            schema.message_codec(name.as_str()).map(drop).map_err(|_| {
                let expected = format!("expected a Protobuf message that {subject}@{version} declares");
                Error::invalid("config.schema_message", name.as_str(), expected)
            })
        })
        .await
    }

    /// Parses or compares schemas on the pool.
    async fn run_check<T: Send + 'static>(
        &self,
        work: impl FnOnce(&SchemaCache) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.checks).acquire_owned().await;
        let cache = Arc::clone(&self.cache);
        let work = move || {
            let result = work(&cache);
            drop(permit);
            result
        };
        self.core.pool.run(work).await.map_err(|full| {
            Error::remote(Failure::new(Reason::Overloaded, full.to_string()).retry_after(OVERLOADED_BACKOFF))
        })?
    }
}

#[cfg(test)]
mod tests;
