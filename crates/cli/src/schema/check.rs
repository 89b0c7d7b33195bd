//! `flotilla schema check`: reports breaking changes and invalid examples.

use super::examples::Examples;
use super::files::{FormatName, LocalReference, detect_format, load, parse_reference};
use crate::args::OutputArgument;
use crate::escape::printable;
use crate::exit::Failed;
use crate::output::{Column, Output, Shape};
use crate::plural::counted;
use crate::stdout::print_result;
use crate::warnings::warn;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueHint};
use flotilla_schema::limits::CHANGES_MAX;
use flotilla_schema::{BreakingChange, Compatibility, Format, Schema, Strictness};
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
pub struct Arguments {
    /// Schema file, or the name of its subject if FILE follows
    #[arg(value_name = "SUBJECT_OR_FILE", value_hint = ValueHint::FilePath)]
    subject_or_file: PathBuf,
    /// Schema file, after a subject; requires --against
    #[arg(value_name = "FILE", requires = "against", value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,
    /// Earlier version to compare with; repeat it from oldest to latest
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    against: Vec<PathBuf>,
    /// Compatibility level [default: backward]
    #[arg(long, value_name = "LEVEL", requires = "against", ignore_case = true, value_parser = level_parser())]
    compatibility: Option<Compatibility>,
    /// Check that a consumer with this schema can read every earlier version
    #[arg(long, requires = "against", conflicts_with = "compatibility")]
    reader: bool,
    /// Assume that JSON objects may have undeclared properties, and that Avro bytes may not be UTF-8
    #[arg(long, requires = "against")]
    strict: bool,
    /// File for an import, a URI or an Avro type that the schema uses; repeatable
    #[arg(long, value_name = "NAME=FILE", value_parser = parse_reference)]
    reference: Vec<LocalReference>,
    /// Add or replace a reference for the earlier versions only; repeatable
    #[arg(long, value_name = "NAME=FILE", requires = "against", value_parser = parse_reference)]
    against_reference: Vec<LocalReference>,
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
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&PROBLEM)?;
    let Outcome { summary, problems, status } = check(arguments)?;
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
    if arguments.versions_checked() == 1 && arguments.against.len() > 1 {
        warn("only the last --against was compared; use a transitive --compatibility level to compare all");
    }
    Ok(())
}

pub(super) fn check(arguments: &Arguments) -> Result<Outcome, Failed> {
    let file = arguments.file.as_ref().unwrap_or(&arguments.subject_or_file);
    let format = arguments.format_of(file).ok_or_else(|| {
        Failed::Usage(format!(
            "{}: the extension is not .json, .proto or .avsc; specify --format",
            file.display()
        ))
    })?;
    // A shell pattern that matches two schemas would otherwise leave the first one unchecked.
    let subject = arguments.file.as_ref().map(|_| &arguments.subject_or_file);
    if let Some(subject) =
        subject.filter(|subject| *subject != file && detect_format(subject).is_some() && subject.is_file())
    {
        return Err(Failed::Usage(format!(
            "{} is a file, not a subject; check one schema at a time",
            subject.display()
        )));
    }
    let schema = load(file, format, &arguments.reference)?;
    let changes = arguments.breaking_changes(&schema)?;
    let examples = arguments.check_examples(&schema)?;

    let changed = changes.iter().map(|change| {
        let source = arguments.against[change.against].display().to_string();
        problem(change.direction.name(), &source, &change.path, &change.message)
    });
    let invalid = examples
        .listed
        .iter()
        .map(|(source, error)| problem("example", source, &error.path(), error.message()));
    let problems: Vec<Value> = changed.chain(invalid).collect();
    let status = json!({
        "passed": problems.is_empty(),
        "subject": subject.map(|subject| subject.display().to_string()),
        "file": file.display().to_string(),
        "format": format.name(),
        "compatibility": arguments.level().name(),
        "versions_checked": arguments.versions_checked(),
        "examples_checked": examples.checked,
    });
    let summary = format!("{}: {}", file.display(), arguments.summarize(changes.len(), &examples));
    Ok(Outcome { summary, problems, status })
}

impl Arguments {
    fn format_of(&self, file: &Path) -> Option<Format> {
        self.format.map(Format::from).or_else(|| detect_format(file))
    }

    fn level(&self) -> Compatibility {
        if self.reader { Compatibility::BackwardTransitive } else { self.compatibility.unwrap_or_default() }
    }

    fn versions_checked(&self) -> usize {
        match self.level() {
            Compatibility::None => 0,
            level if level.is_transitive() => self.against.len(),
            _ => self.against.len().min(1),
        }
    }

    fn breaking_changes(&self, schema: &Schema) -> Result<Vec<BreakingChange>, Failed> {
        let mut references = self.reference.clone();
        references.retain(|shared| self.against_reference.iter().all(|own| own.name != shared.name));
        references.extend_from_slice(&self.against_reference);
        let mut history = Vec::new();
        for file in &self.against {
            // A pipe has no extension.
            history.push(load(file, self.format_of(file).unwrap_or(schema.format()), &references)?);
        }
        let strictness = if self.strict { Strictness::Strict } else { Strictness::Lenient };
        Ok(if self.reader {
            schema.check_reader(&history, strictness)
        } else {
            schema.check(&history, self.level(), strictness)
        })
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

    fn summarize(&self, changes: usize, examples: &Examples) -> String {
        let level = self.level().name();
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

fn level_parser() -> impl TypedValueParser<Value = Compatibility> {
    PossibleValuesParser::new(Compatibility::ALL.map(Compatibility::name))
        .try_map(|name: String| name.parse::<Compatibility>())
}

fn problem(check: &str, source: &str, path: &str, message: &str) -> Value {
    json!({ "check": check, "source": source, "path": path, "message": message })
}
