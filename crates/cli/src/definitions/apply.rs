//! `flotilla apply`: prints how a cluster differs from a definition file, and removes the differences.

use super::file::File;
use super::plan::{Change, Plan, Step, VersionKey};
use super::reader::refused;
use super::state::State;
use crate::args::OutputArgument;
use crate::confirm::{confirm, outdated};
use crate::exit::Failed;
use crate::output::{Column, Output, Shape};
use crate::session::Session;
use crate::stdout::print_result;
use crate::warnings::{self, warn, warn_all};
use clap::{Args, ValueHint};
use flotilla_client::Admin;
use flotilla_client::admin::Deletion;
use flotilla_types::plural::{counted, counted_as};
use std::collections::BTreeMap;

/// `flotilla apply`.
#[derive(Debug, Args)]
#[command(
    after_help = "The whole file is validated before the first change. A declared object gets the default of each \
setting that the file omits. If the command is interrupted, run it again.

Examples:
  flotilla apply cluster.yaml
  # Check for drift, including objects that the file does not declare
  flotilla apply cluster.yaml --dry-run --prune"
)]
pub struct Arguments {
    /// YAML file as `flotilla export` prints it, or '-' for stdin
    #[arg(value_hint = ValueHint::FilePath)]
    file: String,
    /// Print the differences without changing anything (exit code 9 if there are any)
    #[arg(long)]
    dry_run: bool,
    /// Also delete the objects that the file does not declare, of each kind whose section it has
    #[arg(long)]
    prune: bool,
    /// Do not prompt for confirmation before deleting
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const CHANGE: Shape = Shape {
    what: "a change of one object (the default -o table prints a diff)",
    columns: &[
        Column::new("action", "CREATE, UPDATE or DELETE"),
        Column::new("kind", "topic, queue, queue topic, schedule, subject, schema, setting, acl or quota"),
        Column::new("name", "name of the object"),
        Column::new("before", "previous values of the keys that change, except defaults"),
        Column::new("after", "new values of the keys that change, except defaults"),
    ],
};

pub(crate) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&CHANGE)?;
    let file = File::read(&arguments.file)?;
    let definitions = file.parse()?;
    let admin = session.client().await?.admin();
    let prepare = async || {
        let state = State::load(session, &admin).await?;
        let warning = match state.check_complete() {
            Err(why) if arguments.prune => {
                return Err(Failed::NotAllowed(format!("--prune must see all objects, but {why}")));
            }
            Err(why) => Some(format!("objects that you may not read appear as changes, because {why}")),
            Ok(warning) => warning,
        };
        let planned = definitions.plan(&admin, &state, arguments.prune).await;
        let mut plan = planned.map_err(|problem| file.locate(problem))?;
        plan.warnings.extend(warning);
        // A recreated topic has another id.
        let deleted = state.topics.into_iter().filter(|(name, _)| plan.is_deleted("topic", name));
        let ids: Vec<String> = deleted.map(|(_, found)| found.topic.topic_id).collect();
        Ok((plan, ids))
    };
    let (mut plan, ids) = prepare().await?;
    if printer.format == Output::Table {
        print_result(&plan.changes.iter().map(Change::to_text).collect::<String>())?;
    } else {
        printer.list(plan.changes.iter().map(Change::to_row).collect())?;
    }
    warn_all(std::mem::take(&mut plan.warnings));
    let is_verbose = session.shows_progress() && !printer.format.is_json();
    if plan.undeclared > 0 && is_verbose {
        eprintln!(
            "{} not in the file; only --prune deletes objects",
            counted_as(plan.undeclared as u64, "object is", "objects are")
        );
    }
    let count = plan.changes.len();
    if arguments.dry_run && count > 0 {
        return Err(Failed::Drift(format!(
            "the cluster differs from the file in {}",
            counted(count, "object")
        )));
    }
    if !arguments.yes && plan.deletions().next().is_some() {
        confirm(&deletion_prompt(&plan), false)?;
        let (current, current_ids) = prepare().await?;
        if current.changes != plan.changes || current_ids != ids {
            return Err(outdated("the cluster changed"));
        }
        plan = current;
    }
    execute(&admin, &file, plan).await?;
    if is_verbose {
        eprintln!(
            "{}",
            if count == 0 {
                "no changes".to_owned()
            } else {
                format!("applied {}", counted(count, "change"))
            }
        );
    }
    Ok(())
}

fn deletion_prompt(plan: &Plan) -> String {
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    plan.deletions().for_each(|change| *kinds.entry(change.kind).or_default() += 1);
    let records = if kinds.contains_key("topic") { ", including all records of the topics" } else { "" };
    let noun = |kind| if kind == "acl" { "ACL" } else { kind };
    let counts: Vec<String> = kinds.into_iter().map(|(kind, count)| counted(count, noun(kind))).collect();
    format!("delete {}{records}", counts.join(", "))
}

async fn execute(admin: &Admin, file: &File, Plan { steps, mut versions, .. }: Plan) -> Result<(), Failed> {
    let total = steps.len();
    for (done, (at, step)) in steps.into_iter().enumerate() {
        if let Err(error) = send(admin, step, &mut versions).await {
            warn(&format!(
                "only {done} of {total} requests were applied; correct the error and run the command again"
            ));
            return Err(file.locate(refused(at)(error)));
        }
    }
    Ok(())
}

async fn send(
    admin: &Admin,
    step: Step,
    versions: &mut BTreeMap<VersionKey, i32>,
) -> flotilla_client::Result<()> {
    match step {
        Step::SetGlobalCompatibility(level) => admin.set_global_compatibility(Some(level)).await.map(drop),
        Step::UpdateSubject(name, update) => admin.update_subject(&name, &update).await.map(drop),
        Step::Register(key, mut schema) => {
            for reference in &mut schema.references {
                // A subject that the file does not declare has the registry's numbers.
                let declared = versions.get(&(reference.subject.clone(), reference.version));
                reference.version = declared.copied().unwrap_or(reference.version);
            }
            versions.insert(key, admin.register_schema(&schema, false).await?.version);
            Ok(())
        }
        Step::CreateTopic(topic, settings) => {
            admin.create_topic_with(&topic, &settings, false).await.map(drop)
        }
        Step::UpdateTopic(name, update, settings) => {
            admin.update_topic_with(&name, &update, &settings, false).await.map(drop)
        }
        Step::SetReplicationFactor(name, factor) => {
            admin.set_replication_factor(&name, factor, false).await.map(drop)
        }
        Step::PutQueue(name, topics, policy, changes) => {
            admin.update_queue_group_with(&name, &topics, &policy, &changes).await.map(drop)
        }
        Step::PutSchedule(spec) => admin.replace_schedule(&spec, false).await.map(drop),
        Step::PauseSchedule(name, true) => admin.pause_schedule(&name).await.map(drop),
        Step::PauseSchedule(name, false) => admin.resume_schedule(&name).await.map(drop),
        Step::SetQuota(entity, limits) => admin.set_quota_entry(&entity, limits).await,
        Step::DeleteSchedule(name) => admin.delete_schedule(&name).await,
        Step::LeaveTopic(group, topic) => admin.delete_group_offsets(&group, &topic, &[]).await.map(drop),
        Step::DeleteQueue(name) => admin.delete_group(&name, false).await,
        Step::DeleteTopic(name) => admin.delete_topic(&name).await,
        Step::DeleteSchema(subject, version) => admin.delete_schema(&subject, version, Deletion::Soft).await,
        Step::ChangeAcls(changes) => {
            admin.change_acls(&changes).await.map(|nodes| warnings::of_unreachable(&nodes))
        }
    }
}
