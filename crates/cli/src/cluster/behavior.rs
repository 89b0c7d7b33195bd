//! `flotilla cluster behavior`.

use crate::args::OutputArgument;
use crate::confirm::confirm;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::Args;
use flotilla_client::admin::Behavior;
use serde_json::json;

/// `flotilla cluster behavior`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Release to follow from now on: 0.2 or 0.3
    release: Option<String>,
    /// Do not prompt for confirmation
    #[arg(long, requires = "release")]
    yes: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const RULE: Shape = Shape {
    what: "a rule that differs between releases (in JSON: the cluster's behavior, with its rules)",
    columns: &[
        Column::new("subject", "situation to which the rule applies"),
        Column::new("rule", "what happens in this cluster"),
        Column::wide("name", "identifier of the rule"),
        Column::wide("behavior", "release whose rules the cluster follows"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&RULE)?;
    let admin = session.client().await?.admin();
    let mut behavior = admin.behavior().await?;
    if let Some(release) = arguments.release.as_ref().filter(|release| **release != behavior.release) {
        if !behavior.releases.contains(release) {
            let expected = behavior.releases.join(" or ");
            return Err(Failed::Usage(format!("the release is {release:?}, expected {expected}")));
        }
        print_changes(&behavior, release);
        let action = format!("change the cluster's behavior from {} to {release}", behavior.release);
        confirm(&action, arguments.yes)?;
        behavior = admin.set_behavior(release).await?;
    }
    let release = &behavior.release;
    let rows = behavior.differences.iter().map(|of| {
        json!({"subject": of.subject, "rule": of.rules.get(release), "name": of.name, "behavior": release})
    });
    let title = format!("the cluster follows the rules of release {release}");
    printer.status(&title, json!({"behavior": release}), "rules", rows.collect())
}

fn print_changes(behavior: &Behavior, release: &str) {
    for difference in &behavior.differences {
        let rules = difference.rules.get(&behavior.release).zip(difference.rules.get(release));
        if let Some((before, after)) = rules.filter(|(before, after)| before != after) {
            eprintln!("{}", difference.subject);
            eprintln!("  {}: {before}", behavior.release);
            eprintln!("  {release}: {after}");
        }
    }
}
