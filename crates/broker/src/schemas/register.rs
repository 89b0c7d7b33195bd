//! Registers a schema. The receiving node authorizes its references, and the controller's leader checks compatibility.

use super::cache::{self, SchemaCache};
use super::read::select;
use super::update::check_settings;
use super::{CheckCompatibility, SchemaInfo, SchemaRegistry, Visibility};
use crate::context::Context;
use crate::core::control::{ControllerLeader, Error, check_labels, read_state, refused};
use crate::forward::{
    Attempt, Component, LeaderRequest, RequestError, ResultOf, Retry, Wire, declare_request,
};
use flotilla_machine::controller::schemas::{Definition, Registration, Schemas};
use flotilla_machine::controller::{Command, Outcome, Refusal};
use flotilla_schema::Schema;
use flotilla_schema::limits::{REFERENCES_MAX, SCHEMA_MAX_BYTES};
use flotilla_types::schema::{SchemaReference, SubjectSetting};
use flotilla_types::{Failure, LogIndex, Reason, SchemaId, SchemaVersion, SubjectName, TimestampMs};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How often the leader repeats a check because the subject changed in the meantime.
const RECHECKS_MAX: usize = 5;
/// Extends the timeout of a forwarded registration.
const CHECK_TIMEOUT: Duration = Duration::from_secs(25);

/// The content of a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSchema {
    pub subject: SubjectName,
    /// See [`Format::name`](super::Format::name).
    pub format: String,
    /// The text, or in a request also a base64 Protobuf descriptor.
    pub definition: String,
    /// Direct references. In a request, version 0 selects the latest.
    pub references: Vec<SchemaReference>,
    /// Free-form metadata.
    pub labels: BTreeMap<String, String>,
}

/// A request to register a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterSchema {
    /// The version.
    pub schema: NewSchema,
    /// Settings of the subject that change with it.
    pub settings: Vec<SubjectSetting>,
    /// The id and optionally the version to use. The subject must be in import mode.
    pub import: Option<(SchemaId, Option<SchemaVersion>)>,
    /// Changes nothing. The result has id and version 0 unless the schema is already registered.
    pub validate_only: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Registered {
    info: SchemaInfo,
    /// The controller's version, if a command was applied.
    applied: Option<LogIndex>,
}

declare_request! {
    type RegisterSchema;
    wire: Wire::new("RegisterSchema", "Schema"),
    handle: |request, registry: &SchemaRegistry| -> Registered { registry.register_schema_here(Arc::new(request)).await }
}

impl LeaderRequest for RegisterSchema {
    type Leader = ControllerLeader;

    fn leader(&self) -> ControllerLeader {
        ControllerLeader
    }

    fn retry(&self) -> Retry {
        if self.validate_only { Retry::Safe } else { Retry::InDoubt }
    }

    fn attempt(self, attempt: Attempt<'_, Self>) -> BoxFuture<'_, ResultOf<Self>> {
        attempt.send(self, CHECK_TIMEOUT)
    }
}

impl SchemaRegistry {
    pub async fn register_schema(
        &self,
        context: &Context,
        mut request: RegisterSchema,
    ) -> Result<SchemaInfo, Error> {
        check_settings(&request.settings)?;
        let routes = self.current_registry().await?;
        request.schema.prepare(&routes.schemas, &Visibility::new(&self.core, context, &routes))?;
        let Registered { info, applied } = self.core.counted(self.call(request).await)?;
        if let Some(version) = applied {
            tracing::info!(subject = %info.schema.subject, version = %info.version, id = %info.id,
                client = %context.client, "schema registered");
            self.core.spread(version).await;
        }
        Ok(info)
    }

    async fn register_schema_here(&self, request: Arc<RegisterSchema>) -> Result<Registered, Error> {
        let _turn = self.registration.lock().await;
        for _ in 0..RECHECKS_MAX {
            match self.check_and_propose(&request).await {
                Err(Error::Rules(refusal)) if matches!(*refusal, Refusal::SubjectChanged { .. }) => {}
                result => return result,
            }
        }
        self.check_and_propose(&request).await
    }

    async fn check_and_propose(&self, request: &Arc<RegisterSchema>) -> Result<Registered, Error> {
        let controller = self.core.confirmed_controller().await?;
        let schemas = read_state(&controller, |state| Arc::clone(state.schemas()))?;
        let (subject, now) = (&request.schema.subject, self.core.clock.wall());
        let registration = {
            let (request, schemas) = (Arc::clone(request), Arc::clone(&schemas));
            self.run_check(move |cache| request.check(cache, &schemas, now)).await?
        };
        // A version is missing after a dry run, or if it was removed at once.
        let describe = |schemas: &Schemas, (version, id): (SchemaVersion, SchemaId)| {
            let requested = || SchemaInfo {
                id,
                version,
                schema: request.schema.clone(),
                created_at: now,
                is_deleted: false,
            };
            SchemaInfo::of(schemas, subject, version, true).unwrap_or_else(requested)
        };
        let existing = schemas.registered(&registration);
        let keeps_settings = schemas
            .subjects()
            .get(subject)
            .is_some_and(|known| known.settings().with(&request.settings) == *known.settings());
        if request.validate_only || (existing.is_some() && keeps_settings) {
            return Ok(Registered { info: describe(&schemas, existing.unwrap_or_default()), applied: None });
        }
        let outcome = self.core.client_command(Command::RegisterSchema(Box::new(registration))).await?;
        let Outcome::SchemaRegistered { id, version } = outcome else {
            return Err(Error::unexpected("registering a schema"));
        };
        read_state(&controller, |state| Registered {
            info: describe(state.schemas(), (version, id)),
            applied: Some(state.version()),
        })
    }
}

impl RegisterSchema {
    /// Builds the command, if the schema is valid and compatible.
    fn check(&self, cache: &SchemaCache, schemas: &Schemas, now: TimestampMs) -> Result<Registration, Error> {
        let compiled = self.schema.compile(schemas)?;
        let new = Registration {
            revision: schemas.revision(&self.schema.subject),
            subject: self.schema.subject.clone(),
            definition: self.schema.to_definition(&compiled),
            labels: self.schema.labels.clone(),
            settings: self.settings.clone(),
            import: self.import,
            now,
        };
        if schemas.registered(&new).is_none() {
            schemas.check_registration(&new).map_err(refused)?;
            if self.import.is_none() {
                let report = CheckCompatibility::default().run(cache, schemas, &new.subject, &compiled)?;
                report.require_compatible(&new.subject)?;
            }
        }
        Ok(new)
    }
}

impl NewSchema {
    /// Checks sizes, and authorizes and resolves the references.
    pub(super) fn prepare(&mut self, schemas: &Schemas, visibility: &Visibility<'_>) -> Result<(), Error> {
        check_labels(&self.labels)?;
        let (bytes, count) = (self.definition.trim_start_matches('\u{feff}').len(), self.references.len());
        if bytes > SCHEMA_MAX_BYTES {
            let why =
                format!("has {bytes} bytes, limit {SCHEMA_MAX_BYTES}; move parts of it into references");
            return Err(invalid("schema.definition", &why));
        }
        if count > REFERENCES_MAX {
            return Err(invalid(
                "schema.references",
                &format!("has {count} entries, limit {REFERENCES_MAX}"),
            ));
        }
        let mut names = BTreeSet::new();
        for SchemaReference { name, subject, version } in &mut self.references {
            if name.is_empty() || !names.insert(name.clone()) {
                let expected = "expected a distinct, non-empty name";
                return Err(Error::invalid("schema.references.name", format!("{name:.80}"), expected));
            }
            let wanted = (version.get() > 0).then_some(*version);
            visibility.permit_read(subject, wanted)?;
            *version = select(schemas, subject, wanted, false)?;
            if let Some(other) = schemas.definition_of(subject, *version)
                && other.format != self.format
            {
                let why = format!(
                    "includes {subject}@{version} in format {}, expected {}",
                    other.format, self.format
                );
                return Err(invalid("schema.references", &why));
            }
        }
        Ok(())
    }

    /// The stored form, which is always text.
    pub(super) fn to_definition(&self, compiled: &Schema) -> Definition {
        Definition {
            format: self.format.clone(),
            text: compiled.stored_text(&self.definition).to_owned(),
            references: self.references.clone(),
            fingerprint: compiled.fingerprint().0,
        }
    }

    pub(super) fn compile(&self, schemas: &Schemas) -> Result<Schema, Error> {
        schemas.check_references(&self.references).map_err(refused)?;
        let references = cache::resolve(schemas, &self.references);
        cache::compile(&self.format, &self.definition, &references)
            .map_err(|why| invalid("schema.definition", &format!("is invalid: {why}")))
    }
}

pub(super) fn invalid(field: &'static str, why: &str) -> Error {
    Error::remote(Failure::new(Reason::InvalidArgument, format!("{field} {why}")).with("field", field))
}
