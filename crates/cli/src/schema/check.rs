//! `flotilla schema check`: reports breaking changes and invalid examples.

use super::examples::Examples;
use super::files::{
    FormatName, ReferenceArgument, lint, new_schema, parse_reference, read, reject_file_as_subject,
    require_format, resolve,
};
use super::registry::{located, parse};
use crate::args::OutputArgument;
use crate::escape::printable;
use crate::exit::Failed;
use crate::output::{Column, Output, Shape};
use crate::session::Session;
use crate::stdout::print_result;
use crate::warnings::warn;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, ValueHint};
use flotilla_client::Admin;
use flotilla_client::admin::{CompatibilityCheck, NewSchema};
use flotilla_schema::limits::CHANGES_MAX;
use flotilla_schema::{Compatibility, Schema, Strictness};
use flotilla_types::SubjectName;
use flotilla_types::file::FileKind;
use flotilla_types::plural::counted;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

pub(crate) const PROBLEM: Shape = Shape {
    what: "a breaking change or an invalid example",
    columns: &[
        Column::new("check", "the check that failed: backward, forward or example"),
        Column::new("source", "the earlier version or the example"),
        Column::new("path", "path of the field"),
        Column::new("message", "description of the problem"),
    ],
};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("history").args(["file", "against"]).multiple(true))]
pub struct Arguments {
    /// Schema file, or the name of its subject if FILE follows
    #[arg(value_name = "SUBJECT_OR_FILE", value_hint = ValueHint::FilePath)]
    subject_or_file: PathBuf,
    /// Schema file, after a subject. It is compared with the subject's registered versions, unless --against is set
    #[arg(value_name = "FILE", value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,
    /// Earlier version to compare with; repeat it from oldest to latest
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    against: Vec<PathBuf>,
    /// Compatibility level [default: the subject's level, or with --against, backward for every file]
    #[arg(long, value_name = "LEVEL", requires = "history", ignore_case = true, value_parser = level_parser())]
    compatibility: Option<Compatibility>,
    /// Check that a consumer with this schema can read every earlier version
    #[arg(long, requires = "history", conflicts_with = "compatibility")]
    reader: bool,
    /// Pass if the subject has no versions yet, instead of exiting with 3
    #[arg(long, requires = "file", conflicts_with = "against")]
    allow_new_subject: bool,
    /// Assume that JSON objects may have undeclared properties, and that Avro bytes may not be UTF-8
    #[arg(long, requires = "history")]
    strict: bool,
    /// File or SUBJECT@VERSION for an import, a URI or an Avro type that the schema uses; repeatable
    #[arg(long, value_name = "NAME=SOURCE", value_parser = parse_reference)]
    reference: Vec<ReferenceArgument>,
    /// Add or replace a reference for the earlier versions only; repeatable
    #[arg(long, value_name = "NAME=SOURCE", requires = "against", value_parser = parse_reference)]
    against_reference: Vec<ReferenceArgument>,
    /// JSON or JSON Lines file with values that must be valid, or a directory of such files; repeatable
    #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath)]
    examples: Vec<PathBuf>,
    /// Protobuf message of the examples [default: the first message]
    #[arg(long, value_name = "NAME", requires = "examples")]
    message: Option<String>,
    /// Schema format [default: from the extension .json, .proto or .avsc]
    #[arg(long, value_name = "FORMAT", value_enum, ignore_case = true)]
    format: Option<FormatName>,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Debug)]
pub(super) struct Outcome {
    pub summary: String,
    pub problems: Vec<Value>,
    status: Value,
    warnings: Vec<String>,
}

/// The result of comparing the schema with earlier versions.
struct Comparison {
    level: Compatibility,
    /// The number of earlier versions, including those that the level does not cover.
    versions: usize,
    problems: Vec<Value>,
    warning: Option<String>,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&PROBLEM)?;
    let admin = if arguments.is_local() { None } else { Some(session.client().await?.admin()) };
    let Outcome { summary, problems, status, warnings } = check(admin.as_ref(), arguments).await?;
    let has_passed = problems.is_empty();
    match printer.format {
        Output::Table | Output::Wide if has_passed => print_result(&(printable(&summary) + "\n"))?,
        Output::Table | Output::Wide => printer.list(problems)?,
        _ => printer.status(&summary, status, "problems", problems)?,
    }
    if !has_passed {
        return Err(Failed::Input(summary));
    }
    // After a failure, stderr may have to contain only the JSON error.
    for warning in warnings {
        warn(&warning);
    }
    Ok(())
}

pub(super) async fn check(admin: Option<&Admin>, arguments: &Arguments) -> Result<Outcome, Failed> {
    let file = arguments.file.as_ref().unwrap_or(&arguments.subject_or_file);
    let format = require_format(arguments.format, file)?;
    reject_file_as_subject(&arguments.subject_or_file, file)?;
    let subject = arguments.file.as_ref().map(|_| arguments.subject_or_file.display().to_string());
    let definition = read(FileKind::SCHEMA, file)?;
    let schema = parse(
        &file.display().to_string(),
        format,
        &definition,
        &resolve(admin, &arguments.reference).await?,
    )?;
    let comparison = match (admin, &subject) {
        (Some(admin), Some(subject)) if arguments.against.is_empty() => {
            let subject = SubjectName::new(subject).map_err(|why| Failed::Usage(format!("subject {why}")))?;
            let new = new_schema(&subject, format, &definition, &arguments.reference)?;
            arguments.compare_with_registry(admin, &new).await?
        }
        _ => arguments.compare_with_files(admin, file, &schema).await?,
    };
    let examples = arguments.check_examples(&schema)?;

    let invalid = examples
        .listed
        .iter()
        .map(|(source, error)| problem("example", source, &error.path(), error.message()));
    let problems: Vec<Value> = comparison.problems.iter().cloned().chain(invalid).collect();
    let status = json!({
        "passed": problems.is_empty(),
        "subject": subject,
        "file": file.display().to_string(),
        "format": format.name(),
        "compatibility": comparison.level.name(),
        "versions_checked": comparison.versions_checked(),
        "examples_checked": examples.checked,
    });
    let summary = format!("{}: {}", file.display(), comparison.summarize(&examples));
    let mut warnings = lint(file, &schema, &definition);
    warnings.extend(comparison.warning);
    Ok(Outcome { summary, problems, status, warnings })
}

impl Arguments {
    /// Whether the check needs no cluster.
    pub(super) fn is_local(&self) -> bool {
        (self.file.is_none() || !self.against.is_empty())
            && self.reference.iter().chain(&self.against_reference).all(ReferenceArgument::is_local)
    }

    async fn compare_with_files(
        &self,
        admin: Option<&Admin>,
        new: &Path,
        schema: &Schema,
    ) -> Result<Comparison, Failed> {
        let mut references = self.reference.clone();
        references.retain(|shared| self.against_reference.iter().all(|own| own.name != shared.name));
        references.extend_from_slice(&self.against_reference);
        let sources = if self.against.is_empty() { Vec::new() } else { resolve(admin, &references).await? };
        let mut history = Vec::new();
        for file in &self.against {
            // A pipe has no extension.
            let format = require_format(self.format, file).unwrap_or(schema.format());
            history.push(parse(
                &file.display().to_string(),
                format,
                &read(FileKind::SCHEMA, file)?,
                &sources,
            )?);
        }
        if !self.reader && history.iter().all(|old| old.fingerprint() != schema.fingerprint()) {
            schema.check_new().map_err(|error| located(&new.display().to_string(), &error))?;
        }
        let strictness = if self.strict { Strictness::Strict } else { Strictness::Lenient };
        let level = match self.compatibility {
            Some(level) => level,
            None if self.reader || history.len() > 1 => Compatibility::BackwardTransitive,
            None => Compatibility::default(),
        };
        let changes = if self.reader {
            schema.check_reader(&history, strictness)
        } else {
            schema.check(&history, level, strictness)
        };
        let problems = changes.iter().map(|change| {
            let source = self.against[change.against].display().to_string();
            problem(change.direction.name(), &source, &change.path, &change.message)
        });
        let skips_versions = history.len() > 1 && level != Compatibility::None && !level.is_transitive();
        let warning = skips_versions.then(|| {
            "only the last --against was compared; use a transitive --compatibility level to compare all"
                .to_owned()
        });
        Ok(Comparison { level, versions: history.len(), problems: problems.collect(), warning })
    }

    async fn compare_with_registry(&self, admin: &Admin, new: &NewSchema) -> Result<Comparison, Failed> {
        let mut options = CompatibilityCheck::default();
        options.compatibility = self.compatibility;
        options.reader = self.reader;
        options.strict = self.strict;
        let (report, subject) = (admin.check_schema(new, options).await?, &new.subject);
        let versions = match report.latest_version {
            Some(_) => admin.schema_versions(subject, false).await?.len(),
            None if self.allow_new_subject => 0,
            None => {
                let missing = Failed::NotFound(format!("subject {subject} has no versions to compare with"));
                let hint =
                    "`flotilla schema list` lists the subjects; for a first version, add --allow-new-subject";
                return Err(missing.hinted(hint.to_owned()));
            }
        };
        let problems = report.breaking_changes.iter().map(|change| {
            problem(
                &change.direction,
                &format!("{subject}@{}", change.version),
                &change.path,
                &change.message,
            )
        });
        let level = report.compatibility.name().parse().map_err(Failed::Other)?;
        Ok(Comparison { level, versions, problems: problems.collect(), warning: None })
    }

    fn check_examples(&self, schema: &Schema) -> Result<Examples, Failed> {
        let mut examples = Examples::default();
        for source in &self.examples {
            let codec = match &self.message {
                Some(name) => schema.message_codec(name),
                None => schema.codec(&[]),
            };
            examples.check(codec.map_err(|error| Failed::Usage(error.message().to_owned()))?, source)?;
        }
        Ok(examples)
    }
}

impl Comparison {
    fn versions_checked(&self) -> usize {
        match self.level {
            Compatibility::None => 0,
            level if level.is_transitive() => self.versions,
            _ => self.versions.min(1),
        }
    }

    fn summarize(&self, examples: &Examples) -> String {
        let (level, changes) = (self.level.name(), self.problems.len());
        let schema = match (changes, self.versions_checked()) {
            (0, 0) => "valid schema".to_owned(),
            (0, versions) => format!("compatible with {} ({level})", counted(versions, "version")),
            (CHANGES_MAX, _) => format!("at least {CHANGES_MAX} breaking changes ({level})"),
            _ => format!("{} ({level})", counted(changes, "breaking change")),
        };
        match (examples.invalid, examples.checked) {
            (_, 0) => schema,
            (0, checked) => format!("{schema}, {}", counted(checked, "valid example")),
            (invalid, checked) => format!("{schema}, {} of {checked}", counted(invalid, "invalid example")),
        }
    }
}

pub(super) fn level_parser() -> impl TypedValueParser<Value = Compatibility> {
    PossibleValuesParser::new(Compatibility::ALL.iter().map(|level| level.name()))
        .try_map(|name: String| name.parse::<Compatibility>())
}

fn problem(check: &str, source: &str, path: &str, message: &str) -> Value {
    json!({ "check": check, "source": source, "path": path, "message": message })
}
