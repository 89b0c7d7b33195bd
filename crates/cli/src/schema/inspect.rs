//! `flotilla schema list`, `get` and `diff`.

use super::registry::{VersionName, compile, name_of};
use super::rows::{GLOBAL, SUBJECT, VERSION, subject_row, version_row};
use crate::args::OutputArgument;
use crate::escape::record_field;
use crate::exit::Failed;
use crate::output::{Column, Output, Shape};
use crate::session::Session;
use crate::stdout::print_result;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::admin::RegisteredSchema;
use flotilla_types::SubjectName;
use serde_json::json;
use std::io::IsTerminal;

pub(crate) const DIFF: Shape = Shape {
    what: "the difference between two versions",
    columns: &[
        Column::new("from", "the old version, as SUBJECT@VERSION"),
        Column::new("to", "the new version"),
        Column::new(
            "diff",
            "unified diff of their references and normalized definitions; empty if they are equal",
        ),
    ],
};

#[derive(Debug, Args)]
pub struct ListArguments {
    /// List the versions of this subject
    #[arg(add = crate::completion::subjects())]
    subject: Option<SubjectName>,
    /// Include soft-deleted subjects or versions
    #[arg(long)]
    deleted: bool,
    /// Show the global compatibility level instead
    #[arg(long, conflicts_with_all = ["subject", "deleted"])]
    global: bool,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Debug, Args)]
pub struct GetArguments {
    /// SUBJECT@VERSION, or SUBJECT for its latest version
    #[arg(required_unless_present = "id", add = crate::completion::subjects())]
    schema: Option<VersionName>,
    /// Select the schema by its id
    #[arg(long, conflicts_with = "schema", value_parser = clap::value_parser!(i32).range(1..))]
    id: Option<i32>,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Debug, Args)]
pub struct DiffArguments {
    /// SUBJECT@VERSION, or SUBJECT for its latest version. Without NEW, it is compared with the version before it
    #[arg(add = crate::completion::subjects())]
    schema: VersionName,
    /// Show the changes from SCHEMA to this version
    #[arg(add = crate::completion::subjects())]
    new: Option<VersionName>,
    #[command(flatten)]
    output: OutputArgument,
}

pub(super) async fn list(session: &Session, arguments: ListArguments) -> Result<(), Failed> {
    let ListArguments { subject, deleted, global, output } = arguments;
    let printer = output.printer(match subject {
        Some(_) => &VERSION,
        None if global => &GLOBAL,
        None => &SUBJECT,
    })?;
    let admin = session.client().await?.admin();
    match subject {
        Some(subject) => printer
            .list(admin.schema_versions(subject.as_str(), deleted).await?.iter().map(version_row).collect()),
        None if global => printer.one(json!({ "compatibility": admin.global_compatibility().await?.name() })),
        None => printer.list(admin.subjects(deleted).await?.iter().map(subject_row).collect()),
    }
}

pub(super) async fn get(session: &Session, arguments: GetArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&VERSION)?;
    let admin = session.client().await?.admin();
    let schema = match arguments.schema {
        Some(name) => name.fetch(&admin).await?,
        None => admin.schema_by_id(arguments.id.expect("clap requires a name or an id")).await?,
    };
    if printer.format == Output::Table {
        print_text(&schema.definition)
    } else {
        printer.one(version_row(&schema))
    }
}

pub(super) async fn diff(session: &Session, arguments: DiffArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&DIFF)?;
    let admin = session.client().await?.admin();
    let first = arguments.schema.fetch(&admin).await?;
    let (old, new) = match arguments.new {
        Some(name) => (first, name.fetch(&admin).await?),
        None => (predecessor(&admin, &first).await?, first),
    };
    let (from, to) = (name_of(&old), name_of(&new));
    let (old, new) = (comparable_text(&admin, &old).await?, comparable_text(&admin, &new).await?);
    let diff = flotilla_export::diff::unified((&from, &old), (&to, &new));
    if printer.format == Output::Table {
        print_text(&diff)
    } else {
        printer.one(json!({ "from": from, "to": to, "diff": diff }))
    }
}

async fn predecessor(admin: &Admin, schema: &RegisteredSchema) -> Result<RegisteredSchema, Failed> {
    let versions = admin.schema_versions(&schema.subject, schema.deleted).await?;
    let earlier = versions.iter().rfind(|other| other.version < schema.version);
    let earlier =
        earlier.ok_or_else(|| Failed::NotFound(format!("{} has no earlier version", name_of(schema))))?;
    Ok(admin.schema(&schema.subject, Some(earlier.version)).await?)
}

async fn comparable_text(admin: &Admin, schema: &RegisteredSchema) -> Result<String, Failed> {
    let compiled = compile(admin, schema).await?;
    let references = schema.references.iter().map(|to| format!("{}={}@{}", to.name, to.subject, to.version));
    Ok(flotilla_export::diff::comparable_text(&compiled, references))
}

/// A pipe or a file gets the exact text.
fn print_text(text: &str) -> Result<(), Failed> {
    if text.is_empty() || !std::io::stdout().is_terminal() {
        return print_result(text);
    }
    let mut escaped = Vec::new();
    record_field(text.trim_end().as_bytes(), true, &mut escaped);
    print_result(&format!("{}\n", String::from_utf8_lossy(&escaped)))
}
