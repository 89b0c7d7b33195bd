//! Parses the requests of the schema registry.

use super::responses::{self, FORMATS};
use crate::grpc::count;
use flotilla_broker::schemas::{
    CheckCompatibility, Compatibility, DeleteSchema, ListSchemas, NewSchema, RegisterSchema, SchemaSelector,
    UpdateSubject,
};
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1;
use flotilla_proto::v1::get_schema_request::By;
use flotilla_types::schema::{SchemaReference, SubjectSetting};
use flotilla_types::{SchemaId, SchemaVersion, SubjectName};

pub(super) fn register(wire: v1::RegisterSchemaRequest) -> Result<RegisterSchema, Invalid> {
    let settings = [wire.owner.map(SubjectSetting::Owner), wire.description.map(SubjectSetting::Description)];
    Ok(RegisterSchema {
        schema: schema(wire.schema)?,
        settings: settings.into_iter().flatten().collect(),
        import: None,
        validate_only: wire.validate_only,
    })
}

pub(super) fn selector(wire: v1::GetSchemaRequest) -> Result<SchemaSelector, Invalid> {
    match wire.by {
        None => Err(Invalid::new("subject", "or schema_id is required")),
        Some(By::SchemaId(_)) if wire.version.is_some() => {
            Err(Invalid::new("version", "cannot be combined with schema_id"))
        }
        Some(By::SchemaId(id)) => Ok(SchemaSelector::Id(SchemaId(count("schema_id", id)?))),
        Some(By::Subject(subject)) => Ok(SchemaSelector::Version {
            subject: name("subject", &subject)?,
            version: wire.version.map(version).transpose()?,
            include_deleted: wire.include_deleted,
        }),
    }
}

pub(super) fn list_schemas(
    wire: v1::ListSchemasRequest,
) -> Result<(Option<SubjectName>, ListSchemas), Invalid> {
    let v1::ListSchemasRequest { subject, page_size, page_token, include_deleted, omit_definitions } = wire;
    let subject = (!subject.is_empty()).then(|| name("subject", &subject)).transpose()?;
    let page_size = count("page_size", page_size)?;
    Ok((subject, ListSchemas { include_deleted, omit_definitions, page_size, page_token }))
}

pub(super) fn list_subjects(wire: v1::ListSubjectsRequest) -> Result<ListSchemas, Invalid> {
    let v1::ListSubjectsRequest { page_size, page_token, include_deleted } = wire;
    Ok(ListSchemas {
        include_deleted,
        omit_definitions: true,
        page_size: count("page_size", page_size)?,
        page_token,
    })
}

pub(super) fn check(wire: v1::CheckCompatibilityRequest) -> Result<(NewSchema, CheckCompatibility), Invalid> {
    let level = level(wire.compatibility, wire.transitive)?;
    if wire.reader && level.is_some() {
        return Err(Invalid::new("compatibility", "cannot be combined with reader"));
    }
    let version = wire.version.map(version).transpose()?;
    Ok((
        schema(wire.schema)?,
        CheckCompatibility { level, reader: wire.reader, strict: wire.strict, version },
    ))
}

/// A subject, or `None` for the global level.
pub(super) fn scope(subject: &str, is_global: bool) -> Result<Option<SubjectName>, Invalid> {
    if is_global && !subject.is_empty() {
        return Err(Invalid::new("subject", "cannot be combined with global_level"));
    }
    (!is_global).then(|| name("subject", subject)).transpose()
}

pub(super) fn update(wire: v1::UpdateSubjectRequest) -> Result<UpdateSubject, Invalid> {
    let given = wire.subject.unwrap_or_default();
    let subject = scope(&given.subject, wire.global_level)?;
    let level = level(given.compatibility, given.transitive)?.map(|level| level.name().to_owned());
    let fields = [
        ("compatibility", level.is_some(), SubjectSetting::Compatibility(level)),
        ("owner", !given.owner.is_empty(), SubjectSetting::Owner(given.owner)),
        ("description", !given.description.is_empty(), SubjectSetting::Description(given.description)),
    ];
    let paths = wire.update_mask.unwrap_or_default().paths;
    if let Some(path) = paths.iter().find(|path| fields.iter().all(|(field, ..)| *field != path.as_str())) {
        let path = format!("{path:.80}");
        return Err(Invalid::new(
            "update_mask",
            format!("has {path:?}, expected compatibility, owner or description"),
        ));
    }
    let mut settings = Vec::new();
    for (field, is_set, setting) in fields {
        if (paths.is_empty() && is_set) || paths.iter().any(|path| path == field) {
            if subject.is_none() && field != "compatibility" {
                return Err(Invalid::new(field, "cannot be combined with global_level"));
            }
            settings.push(setting);
        }
    }
    if settings.is_empty() {
        return Err(Invalid::new("update_mask", "is empty, and no field of the subject is set"));
    }
    Ok(UpdateSubject { subject, settings })
}

pub(super) fn delete(wire: &v1::DeleteSchemaRequest) -> Result<DeleteSchema, Invalid> {
    let version = match (wire.all_versions, wire.version) {
        (true, 0) => None,
        (true, _) => return Err(Invalid::new("version", "cannot be combined with all_versions")),
        (false, 0) => return Err(Invalid::new("version", "or all_versions is required")),
        (false, number) => Some(version(number)?),
    };
    Ok(DeleteSchema { subject: name("subject", &wire.subject)?, version, permanent: wire.permanent })
}

fn schema(wire: Option<v1::Schema>) -> Result<NewSchema, Invalid> {
    let wire = wire.ok_or_else(|| Invalid::missing("schema"))?;
    let format = match FORMATS.into_iter().find(|(_, known)| *known as i32 == wire.format) {
        Some((format, _)) => format.name().to_owned(),
        None if wire.format == 0 => return Err(Invalid::missing("schema.format")),
        None => return Err(Invalid::unknown("schema.format", wire.format)),
    };
    Ok(NewSchema {
        subject: name("schema.subject", &wire.subject)?,
        format,
        definition: wire.definition,
        references: wire.references.into_iter().map(reference).collect::<Result<_, _>>()?,
        labels: wire.labels.into_iter().collect(),
    })
}

fn reference(wire: v1::SchemaReference) -> Result<SchemaReference, Invalid> {
    Ok(SchemaReference {
        name: wire.name,
        subject: name("schema.references.subject", &wire.subject)?,
        version: SchemaVersion(count("schema.references.version", wire.version)?),
    })
}

fn level(number: i32, transitive: bool) -> Result<Option<Compatibility>, Invalid> {
    v1::subject::Compatibility::try_from(number).map_err(|_| Invalid::unknown("compatibility", number))?;
    match Compatibility::ALL.iter().copied().find(|level| responses::level(*level) == (number, transitive)) {
        None if transitive => {
            Err(Invalid::new("transitive", "requires backward, forward or full compatibility"))
        }
        level => Ok(level),
    }
}

fn name(field: &'static str, text: &str) -> Result<SubjectName, Invalid> {
    SubjectName::new(text).map_err(|why| Invalid::new(field, why))
}

fn version(number: i32) -> Result<SchemaVersion, Invalid> {
    match number {
        1.. => Ok(SchemaVersion(number as u32)),
        _ => Err(Invalid::new("version", format!("is {number}, expected at least 1"))),
    }
}
