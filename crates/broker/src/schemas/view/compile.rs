//! Parses schemas with the references in a snapshot. That and the caller's work on the results run on the pool.

use super::RegistryView;
use crate::core::control::Error;
use crate::schemas::NewSchema;
use crate::schemas::cache::{parse_format, resolve};
use flotilla_machine::controller::schemas::Schemas;
use flotilla_schema::{Bundle, Format, ParseError, Schema};
use flotilla_types::SubjectName;
use flotilla_types::format::size;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The total source size of one request's bundles. Each has its own copy of a shared reference.
const BUNDLES_MAX_BYTES: usize = 16 << 20;

impl RegistryView<'_> {
    /// Compiles two schemas, which need not be registered.
    pub async fn with_compiled<T: Send + 'static>(
        &self,
        mut pair: [NewSchema; 2],
        work: impl FnOnce([(Schema, NewSchema); 2]) -> T + Send + 'static,
    ) -> Result<T, Error> {
        for schema in &mut pair {
            schema.prepare(&self.routes.schemas, &self.visibility())?;
        }
        let (routes, [old, new]) = (Arc::clone(&self.routes), pair);
        self.registry
            .run_check(move |_| {
                Ok(work([(old.compile(&routes.schemas)?, old), (new.compile(&routes.schemas)?, new)]))
            })
            .await
    }

    /// See [`Schema::warnings`].
    #[crate::boxed]
    pub async fn warnings(&self, mut schema: NewSchema) -> Result<Vec<ParseError>, Error> {
        schema.prepare(&self.routes.schemas, &self.visibility())?;
        let routes = Arc::clone(&self.routes);
        self.registry
            .run_check(move |_| Ok(schema.compile(&routes.schemas)?.warnings(&schema.definition)))
            .await
    }

    /// The definition of an Avro schema, with the types of its references inlined.
    #[crate::boxed]
    pub async fn resolve_avro(&self, mut schema: NewSchema) -> Result<String, Error> {
        schema.prepare(&self.routes.schemas, &self.visibility())?;
        let routes = Arc::clone(&self.routes);
        self.registry
            .run_check(move |_| {
                let references = resolve(&routes.schemas, &schema.references);
                match Bundle::new(Format::Avro, &schema.definition, &references, "#") {
                    Ok(Bundle::Avro(resolved)) => Ok(resolved.to_string()),
                    Ok(_) => unreachable!("a bundle has the format of its schema"),
                    Err(error) => Err(Error::Refused(error.to_string())),
                }
            })
            .await
    }

    /// Bundles the latest version of each subject. `location` returns a subject's argument for [`Bundle::new`].
    pub async fn with_bundles<T: Send + 'static>(
        &self,
        subjects: Vec<SubjectName>,
        location: fn(&str) -> String,
        work: impl FnOnce(BTreeMap<String, Bundle>) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let visibility = self.visibility();
        for subject in &subjects {
            visibility.permit_read(subject, None)?;
        }
        let routes = Arc::clone(&self.routes);
        self.registry
            .run_check(move |_| {
                bundles(&routes.schemas, &subjects, location).map(work).map_err(Error::Refused)
            })
            .await
    }
}

fn bundles(
    schemas: &Schemas,
    subjects: &[SubjectName],
    location: fn(&str) -> String,
) -> Result<BTreeMap<String, Bundle>, String> {
    let (mut bundles, mut bytes) = (BTreeMap::new(), 0);
    for subject in subjects {
        let Some((version, id)) = schemas.live(subject).next_back() else { continue };
        let definition = &schemas.definitions()[&id];
        let references = resolve(schemas, &definition.references);
        bytes += definition.text.len() + references.iter().map(|to| to.definition.len()).sum::<usize>();
        if bytes > BUNDLES_MAX_BYTES {
            let limit = size(BUNDLES_MAX_BYTES as u64);
            return Err(format!(
                "the schemas and their references exceed {limit}; select fewer topics, or use `flotilla catalog`"
            ));
        }
        let format = parse_format(&definition.format)?;
        let bundle = Bundle::new(format, &definition.text, &references, &location(subject.as_str()));
        bundles.insert(subject.to_string(), bundle.map_err(|error| format!("{subject}@{version}: {error}"))?);
    }
    Ok(bundles)
}
