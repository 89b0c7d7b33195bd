//! The action that registers a version. Its dry run checks compatibility and shows the changes.

use super::diff;
use super::source::{self, format_reference, parse_reference};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::subject_page::{self, LIST, REGISTER, SUBJECT, format_label, version_link};
use crate::ui::{self, Column};
use crate::url::Url;
use flotilla_broker::schemas::{
    CheckCompatibility, Compatibility, CompatibilityReport, Format, NewSchema, RegisterSchema, SchemaInfo,
};
use flotilla_types::{SchemaReason, SubjectName, shell};
use maud::{Markup, html};
use std::collections::BTreeMap;

const FORMAT: &str = "format";
const DEFINITION: &str = "definition";
const REFERENCES: &str = "references";
/// The command reads a longer definition from a file.
const INLINE_MAX_BYTES: usize = 2 << 10;

pub(super) struct Register(NewSchema);

impl Action for Register {
    const PATH: &'static str = REGISTER;
    const TITLE: &'static str = "Register schema";
    const TARGET: &'static [&'static str] = &[];
    // A topic starts to validate records against the new version immediately.
    const IS_DESTRUCTIVE: bool = true;
    const REQUIRES_NAME: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let Request { broker, context, params, .. } = request;
        // The dry run reports errors, but names only a few breaking changes.
        let report = match Self::parse(params) {
            Ok(Self(schema)) => {
                broker.check_compatibility(context, schema, CheckCompatibility::default()).await.ok()
            }
            Err(_) => None,
        };
        Ok(Some(html! {
            @if let Some(report) = report.filter(|report| !report.changes.is_empty()) { (breaking_changes(&report)) }
            (inputs(&initial_values(request)))
        }))
    }

    fn back(params: &Params) -> Url {
        // A subject that the user has typed may not exist.
        if params.raw(DEFINITION).is_some() { Url::new(LIST) } else { subject_page::back(params) }
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let references = params.optional_with(REFERENCES, |text| {
            text.lines()
                .filter(|line| !line.trim().is_empty())
                .map(parse_reference)
                .collect::<Result<Vec<_>, _>>()
        })?;
        Ok(Self(NewSchema {
            subject: params.required_with(SUBJECT, |text| SubjectName::new(text.trim()))?,
            format: params
                .choice(FORMAT, &Format::ALL.map(|format| (format.name(), format)))?
                .name()
                .to_owned(),
            definition: params.required::<String>(DEFINITION)?.replace("\r\n", "\n"),
            references: references.unwrap_or_default(),
            labels: BTreeMap::new(),
        }))
    }

    fn name(&self) -> String {
        self.0.subject.to_string()
    }

    fn command(&self) -> String {
        let NewSchema { subject, format, definition, references, .. } = &self.0;
        let references: Vec<String> = references.iter().map(format_reference).collect();
        let mut options = vec![("--format", Some(format.as_str()))];
        options.extend(references.iter().map(|to| ("--reference", Some(to.as_str()))));
        let register = |file: &str| shell::command("schema register", &[subject.as_str(), file], &options);
        if definition.len() > INLINE_MAX_BYTES {
            return register("schema.txt");
        }
        let escaped = definition.replace('\\', r"\\").replace('\n', r"\n").replace('\t', r"\t");
        format!("printf %b {} | {}", shell::quote(&escaped), register("/dev/stdin"))
    }

    fn reviewed_input(&self) -> String {
        self.command() + &self.0.definition
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (subject, existing) = (&self.0.subject, self.send(request, true).await?.version);
        if existing.get() > 0 {
            return Ok(
                html! { p { "The schema is already registered as " (version_link(subject, existing)) ", so nothing changes." } },
            );
        }
        let registry = subject_page::registry(request)?;
        let warnings = self.lint(request).await;
        let warnings =
            html! { @for warning in warnings { p { strong { "Warning: " } (ui::text(&warning)) } } };
        let Some(latest) = registry.version(subject, None).ok().filter(|latest| !latest.is_deleted) else {
            return Ok(
                html! { p { "The schema is valid. The subject has no version to compare it with." } (warnings) },
            );
        };
        let level = registry.describe(subject)?.effective_compatibility;
        let changes = diff::between(&registry, latest.schema, self.0.clone()).await?;
        Ok(html! {
            p {
                @if level == Compatibility::None { "The schema is valid. The subject does not require compatibility." }
                @else { "The schema is " (level.name()) " compatible." }
                " Changes since version " (latest.version.get()) ":"
            }
            (changes) (warnings)
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let SchemaInfo { id, version, .. } = self.send(request, false).await?;
        let (subject, mut warnings) = (&self.0.subject, self.lint(request).await);
        if let Some(latest) = latest_version(request, subject).filter(|latest| latest.version > version) {
            warnings.push(format!("The latest version is still {}.", latest.version));
        }
        let message = format!("The schema is registered as {subject}@{version} with ID {id}");
        Ok(Outcome { message, warnings, next: subject_page::version_url(subject, version) })
    }
}

impl Register {
    async fn send(&self, request: &Request, validate_only: bool) -> Result<SchemaInfo, Error> {
        let register =
            RegisterSchema { schema: self.0.clone(), settings: Vec::new(), import: None, validate_only };
        match request.broker.register_schema(&request.context, register).await.map_err(Error::from) {
            Err(error) if SchemaReason::of(&error.failure) == Some(SchemaReason::Incompatible) => {
                Err(Error::invalid(format!("the schema is not compatible with subject {}", self.0.subject))
                    .with_remedy(
                        "Revert the changes below, use a new subject, or change the compatibility level.",
                    ))
            }
            result => result,
        }
    }

    /// The warnings about a valid schema. A failure must not hide that the schema was registered.
    async fn lint(&self, request: &Request) -> Vec<String> {
        let Ok(registry) = subject_page::registry(request) else { return Vec::new() };
        let warnings = registry.warnings(self.0.clone()).await.unwrap_or_default();
        warnings.iter().map(ToString::to_string).collect()
    }
}

fn latest_version(request: &Request, subject: &SubjectName) -> Option<SchemaInfo> {
    subject_page::registry(request).ok()?.version(subject, None).ok()
}

/// A new version starts as a copy of the latest one.
fn initial_values(request: &Request) -> Params {
    let mut values = request.params.clone();
    if values.raw(DEFINITION).is_none()
        && let Ok(subject) = values.required::<SubjectName>(SUBJECT)
        && let Some(SchemaInfo { schema, .. }) = latest_version(request, &subject)
    {
        values.set(FORMAT, &schema.format);
        values.set(DEFINITION, source::readable(&schema));
        values.set(REFERENCES, schema.references.iter().map(format_reference).collect::<Vec<_>>().join("\n"));
    }
    values
}

fn inputs(values: &Params) -> Markup {
    let value = |name: &str| values.text(name).unwrap_or_default();
    let formats = Format::ALL.map(|format| (format.name(), format_label(format.name())));
    let references = ui::field(REFERENCES, "Imports, URIs or Avro types")
        .rows(2)
        .value(value(REFERENCES))
        .hint("One NAME=SUBJECT@VERSION per line, such as money.proto=money@1");
    html! {
        div.fields {
            (ui::field(SUBJECT, "Subject").value(value(SUBJECT)).required().hint("Usually TOPIC-value"))
            (ui::select(FORMAT, "Format", &formats, value(FORMAT)))
        }
        (ui::field(DEFINITION, "Definition").rows(12).value(value(DEFINITION)).required())
        (ui::disclosure("References", !value(REFERENCES).is_empty(), html! { (references) }))
    }
}

fn breaking_changes(report: &CompatibilityReport) -> Markup {
    let rows = html! {
        @for (version, change) in &report.changes {
            tr {
                th.mono scope="row" { (ui::text(&change.path)) }
                td.wrap { (ui::text(&change.message)) }
                td { (change.direction.name()) }
                td { (version.get()) }
            }
        }
    };
    ui::table(
        "Breaking changes",
        &["Path", "Breaking change", "Direction", "Version"].map(Column::text),
        rows,
    )
}
