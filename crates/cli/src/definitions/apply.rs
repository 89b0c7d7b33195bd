//! `flotilla apply`: prints how a cluster differs from a definition file, and removes the differences.

use super::file::File;
use super::plan::{Difference, Plan, Step, VersionKey};
use super::reader::refused;
use super::state::State;
use crate::args::OutputArgument;
use crate::confirm::confirm;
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
    after_help = "Only the keys that the file has are changed; null counts as omitted. Before the first change, the \
file is validated and the effects are listed, such as the records or jobs that would be deleted. A change with an effect \
that was not listed is refused, even with --yes. If the command stops early, run it again.

On a node that runs with --dev, ACLs and quotas are skipped unless you authenticate, and replication factors are limited \
to the number of nodes.

Examples:
  flotilla apply cluster.yaml
  # Check for drift, including the keys and objects that the file omits
  flotilla apply cluster.yaml --dry-run --prune"
)]
pub struct Arguments {
    /// YAML file as `flotilla export` prints it, or '-' for stdin
    #[arg(value_hint = ValueHint::FilePath)]
    file: String,
    /// Print the differences without changing anything (exit code 9 if there are any)
    #[arg(long)]
    dry_run: bool,
    /// Also reset omitted keys, and delete undeclared objects of each kind whose section the file has
    #[arg(long)]
    prune: bool,
    /// Confirm the listed deletions, resets and effects without a prompt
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
        Column::new("before", "previous values of the keys that change"),
        Column::new("after", "new values of the keys that change"),
        Column::new("effects", "what the change deletes, and the protections that it ends"),
        Column::new(
            "existing_records",
            "number of stored records that a new queue receives, or an upper bound",
        ),
    ],
};

pub(crate) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&CHANGE)?;
    let file = File::read(&arguments.file)?;
    let definitions = file.parse(session.clock.wall())?;
    let client = session.client().await?;
    let (admin, state) = (client.admin(), State::load(session, &client).await?);
    let warning = match state.check_complete() {
        Err(why) if arguments.prune => {
            return Err(Failed::NotAllowed(format!("--prune must see all objects, but {why}")));
        }
        Err(why) => Some(format!("objects that you may not read appear as changes, because {why}")),
        Ok(warning) => warning,
    };
    let mut plan = definitions.plan(&admin, &state, arguments.prune).await.map_err(|why| file.locate(why))?;
    if printer.format == Output::Table {
        print_result(&plan.differences.iter().map(Difference::to_text).collect::<String>())?;
    } else {
        printer.list(plan.differences.iter().map(Difference::to_row).collect())?;
    }
    warn_all(plan.warnings.drain(..).chain(warning));
    let is_verbose = session.shows_progress() && !printer.format.is_json();
    if plan.undeclared > 0 && is_verbose {
        let objects = counted_as(plan.undeclared as u64, "object is", "objects are");
        eprintln!("{objects} not in the file; only --prune deletes objects");
    }
    if plan.incomplete > 0 && is_verbose && !plan.prunes {
        let objects = counted_as(plan.incomplete as u64, "object has", "objects have");
        eprintln!("{objects} values that the file omits; only --prune resets them");
    }
    let count = plan.differences.len();
    if arguments.dry_run && count > 0 {
        return Err(Failed::Drift(format!(
            "the cluster differs from the file in {}",
            counted(count, "object")
        )));
    }
    if let Some(prompt) = prompt(&plan) {
        confirm(&prompt, arguments.yes)?;
    }
    execute(&admin, &file, plan).await?;
    match count {
        _ if !is_verbose => {}
        0 => eprintln!("no changes"),
        _ => eprintln!("applied {}", counted(count, "change")),
    }
    Ok(())
}

/// What the user must confirm, if anything.
fn prompt(plan: &Plan) -> Option<String> {
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    plan.deletions().for_each(|deleted| *kinds.entry(deleted.kind).or_default() += 1);
    let noun = |kind| if kind == "acl" { "ACL" } else { kind };
    let mut parts: Vec<_> =
        kinds.into_iter().map(|(kind, count)| format!("delete {}", counted(count, noun(kind)))).collect();
    if plan.prunes && plan.incomplete > 0 {
        parts.push(format!("reset the omitted keys of {}", counted(plan.incomplete, "object")));
    }
    let effects = plan.differences.iter().flat_map(|difference| &difference.effects);
    let mut implied = effects.filter(|effect| effect.needs_confirmation);
    // A long error would be cut before its remedy.
    parts.extend(implied.by_ref().take(3).map(ToString::to_string));
    parts.extend(implied.next().map(|_| "have the other listed effects".to_owned()));
    (!parts.is_empty()).then(|| parts.join(", "))
}

async fn execute(admin: &Admin, file: &File, Plan { steps, mut versions, .. }: Plan) -> Result<(), Failed> {
    let total = steps.len();
    for (done, (at, step)) in steps.into_iter().enumerate() {
        if let Err(error) = send(admin, step, &mut versions).await {
            warn(&format!(
                "only {done} of {total} requests were applied; run the command again for the others"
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
        Step::PauseSchedule(name, true) => admin.pause_schedule(&name).await.map(drop),
        Step::PauseSchedule(name, false) => admin.resume_schedule(&name).await.map(drop),
        Step::DeleteSchema(subject, version) => admin.delete_schema(&subject, version, Deletion::Soft).await,
        Step::Change(change, confirmed) => admin
            .change(&change, confirmed)
            .await
            .map(|changed| warnings::of_unreachable(&changed.unreached_nodes)),
    }
}
