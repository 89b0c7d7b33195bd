//! `flotilla schema register`, `update` and `delete`.

use super::check::level_parser;
use super::files::{
    FormatName, ReferenceArgument, lint, new_schema, parse_reference, read, reject_file_as_subject,
    require_format, resolve,
};
use super::registry::{VersionName, name_of, parse};
use super::rows::{GLOBAL, SUBJECT, VERSION, subject_row, version_row};
use crate::args::{OutputArgument, pair};
use crate::confirm::confirm_unchanged;
use crate::exit::{Failed, is_not_found};
use crate::session::Session;
use crate::warnings::{briefly, warn};
use clap::{ArgGroup, Args, ValueHint};
use flotilla_client::admin::{Deletion, SubjectUpdate};
use flotilla_schema::Compatibility;
use flotilla_types::SubjectName;
use flotilla_types::file::FileKind;
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub struct RegisterArguments {
    /// Subject, such as orders-value. Its first version creates it
    #[arg(add = crate::completion::subjects())]
    subject: SubjectName,
    /// Schema file
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// Registered schema for an import, a URI or an Avro type that the schema uses; repeatable
    #[arg(long, value_name = "NAME=SUBJECT@VERSION", value_parser = parse_reference)]
    reference: Vec<ReferenceArgument>,
    /// Schema format [default: from the extension .json, .proto or .avsc]
    #[arg(long, value_name = "FORMAT", value_enum, ignore_case = true)]
    format: Option<FormatName>,
    /// Team or person responsible for the subject
    #[arg(long)]
    owner: Option<String>,
    /// Description of the subject
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Label of this version, such as a commit; repeatable
    #[arg(long = "label", value_parser = pair, value_name = "KEY=VALUE")]
    labels: Vec<(String, String)>,
    /// Validate the request without registering the schema
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub struct UpdateArguments {
    /// Subject to update
    #[arg(required_unless_present = "global", add = crate::completion::subjects())]
    subject: Option<SubjectName>,
    /// Update the compatibility level of the subjects that do not set one
    #[arg(long, conflicts_with_all = ["subject", "owner", "description"])]
    global: bool,
    /// Compatibility level for new versions. Existing versions are not checked again
    #[arg(long, group = "change", value_name = "LEVEL", ignore_case = true, value_parser = level_parser())]
    compatibility: Option<Compatibility>,
    /// Follow the global level, or with --global reset it to backward
    #[arg(long, group = "change", conflicts_with = "compatibility")]
    reset_compatibility: bool,
    /// Team or person responsible for the subject. An empty value removes the owner
    #[arg(long, group = "change")]
    owner: Option<String>,
    /// Description of the subject. An empty value removes it
    #[arg(long, group = "change", value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Debug, Args)]
pub struct DeleteArguments {
    /// SUBJECT@VERSION, or SUBJECT for all of its versions
    #[arg(value_parser = deleted_versions, add = crate::completion::subjects())]
    schema: VersionName,
    /// Remove versions that are already soft-deleted. Their records can no longer be decoded
    #[arg(long)]
    permanent: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Do not fail if the subject or version does not exist
    #[arg(long)]
    if_exists: bool,
}

/// With `latest`, a repeated command would delete another version.
fn deleted_versions(text: &str) -> Result<VersionName, String> {
    if text.ends_with("@latest") {
        return Err("specify the version's number, which `flotilla schema list SUBJECT` shows".to_owned());
    }
    text.parse()
}

pub(super) async fn register(session: &Session, arguments: RegisterArguments) -> Result<(), Failed> {
    let RegisterArguments { subject, file, reference, format, owner, description, labels, dry_run, output } =
        arguments;
    let printer = output.printer(&VERSION)?;
    reject_file_as_subject(Path::new(subject.as_str()), &file)?;
    let format = require_format(format, &file)?;
    let mut new = new_schema(&subject, format, &read(FileKind::SCHEMA, &file)?, &reference)?;
    new.owner = owner;
    new.description = description;
    new.labels = labels.into_iter().collect();
    let admin = session.client().await?.admin();
    // Unlike the registry's error, this one names the file.
    let schema = parse(
        &file.display().to_string(),
        format,
        &new.definition,
        &resolve(Some(&admin), &reference).await?,
    )?;
    let registered = admin.register_schema(&new, dry_run).await?;
    for warning in lint(&file, &schema, &new.definition) {
        warn(&warning);
    }
    if registered.version > 0 {
        let name = name_of(&registered);
        if !new.labels.is_empty() && new.labels != registered.labels {
            warn(&format!("--label has no effect, because the schema is already registered as {name}"));
        }
        briefly("a later version", async {
            let latest = admin.subject(subject.as_str()).await?.latest_version;
            if let Some(latest) = latest.filter(|latest| *latest > registered.version) {
                warn(&format!(
                    "the schema is registered as {name}, but the latest version is still {latest}"
                ));
            }
            Ok(())
        })
        .await;
    }
    printer.one(version_row(&registered))
}

pub(super) async fn update(session: &Session, arguments: UpdateArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(if arguments.global { &GLOBAL } else { &SUBJECT })?;
    let level = arguments.compatibility;
    let admin = session.client().await?.admin();
    let Some(subject) = arguments.subject else {
        return printer.one(json!({ "compatibility": admin.set_global_compatibility(level).await?.name() }));
    };
    let mut update = SubjectUpdate::default();
    if level.is_some() || arguments.reset_compatibility {
        update = update.compatibility(level);
    }
    if let Some(owner) = arguments.owner {
        update = update.owner(owner);
    }
    if let Some(description) = arguments.description {
        update = update.description(description);
    }
    printer.one(subject_row(&admin.update_subject(subject.as_str(), &update).await?))
}

pub(super) async fn delete(session: &Session, arguments: DeleteArguments) -> Result<(), Failed> {
    let VersionName { subject, version } = arguments.schema;
    let (deletion, verb) = if arguments.permanent {
        (Deletion::Permanent, "permanently delete")
    } else {
        (Deletion::Soft, "soft-delete")
    };
    let versions = version.map_or_else(|| "all versions".to_owned(), |version| format!("version {version}"));
    let action = format!("{verb} {versions} of subject {subject}");
    let admin = session.client().await?.admin();
    let affected = || async {
        let all = admin.schema_versions(subject.as_str(), true).await?;
        let selected =
            all.into_iter().filter(|schema| version.is_none_or(|version| version == schema.version));
        Ok(selected.map(|schema| (schema.version, schema.schema_id, schema.deleted)).collect::<Vec<_>>())
    };
    confirm_unchanged(&action, arguments.yes, &format!("the versions of {subject} changed"), affected)
        .await?;
    let result = match version {
        Some(version) => admin.delete_schema(subject.as_str(), version, deletion).await,
        None => admin.delete_subject(subject.as_str(), deletion).await.map(drop),
    };
    match result {
        Err(error) if arguments.if_exists && is_not_found(&error) => Ok(()),
        result => Ok(result?),
    }
}
