//! `flotilla export`: prints the definitions of a cluster.

use super::state::State;
use super::{acls, queues, quotas, schedules, schemas, topics};
use crate::escape::yaml;
use crate::exit::Failed;
use crate::session::Session;
use crate::stdout::print_result;
use crate::warnings::{warn, warn_all};
use serde::Serialize;
use std::collections::BTreeMap;

pub(crate) const HELP: &str = "The file contains no records, offsets, tokens or passwords, and no dead-letter topics that \
the cluster created. Defaults are omitted. The command requires admin on the cluster, or a node without authentication.

Examples:
  flotilla export > cluster.yaml
  # Copy the definitions to another cluster
  flotilla export --profile staging | flotilla apply - --profile production";

pub(crate) async fn run(session: &Session) -> Result<(), Failed> {
    let state = State::load(session, &session.client().await?).await?;
    let incomplete = |why| Failed::NotAllowed(format!("the export would be incomplete, because {why}"));
    warn_all(state.check_complete().map_err(incomplete)?);
    let mut sections = vec![
        section("topics", topics::export(&state))?,
        section("queues", queues::export(&state))?,
        section("schedules", schedules::export(&state))?,
        section("schema_compatibility", state.compatibility.unwrap_or_default().name())?,
        section("schemas", schemas::export(&state))?,
    ];
    match &state.security {
        Ok(security) => {
            sections.extend([
                section("acls", acls::export(security))?,
                section("quotas", quotas::export(security))?,
            ]);
        }
        Err(_) => warn(
            "ACLs and quotas are not exported, because listing them requires an administrator's credentials",
        ),
    }
    for subject in schemas::renumbered(&state) {
        warn(&format!(
            "subject {subject} has deleted versions, so the file numbers its versions differently"
        ));
    }
    print_result(&sections.concat())
}

fn section(name: &str, content: impl Serialize) -> Result<String, Failed> {
    yaml::to_string(&BTreeMap::from([(name, content)])).map_err(|error| Failed::Other(error.to_string()))
}
