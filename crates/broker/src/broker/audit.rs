//! The audit log: one line for each administrative request of an authenticated principal, including denied ones.

mod fields;
pub(super) mod values;

pub(super) use fields::Fields;
use fields::cut;

use super::needs::Need;
use crate::access::Denied;
use crate::context::Context;
use crate::core::Core;
use crate::monitor::NODE_TIMEOUT;
use flotilla_types::error::Describe;
use flotilla_types::{Principal, Reason};
use parking_lot::Mutex;
use std::fmt::Display;

/// Log lines with this target make up the audit log.
const TARGET: &str = "flotilla_broker::audit";
/// The limit on the resources that a line names, and on the lines of a request that has failed.
const NAMED_MAX: usize = 20;

/// The audit lines of one call. They are written when it is dropped, so a caller cannot avoid them by disconnecting.
pub(super) struct Audit<'a> {
    context: &'a Context,
    state: Mutex<State>,
}

/// One change.
#[derive(Default)]
pub(super) struct Line {
    pub call: &'static str,
    /// What is changed, if the resource does not identify it: `billing read topic:orders`.
    pub about: Option<String>,
    pub old: Fields,
    pub new: Fields,
}

#[derive(Default)]
struct State {
    line: Line,
    /// If there are any, they replace `line`.
    items: Vec<Line>,
    /// `topic:orders`, or several separated by commas.
    resource: String,
    dry_run: bool,
    is_poll: bool,
    /// The old values may be outdated, so an equal new value may still be a change.
    is_stale: bool,
    outcome: Option<Result<(), Reason>>,
}

impl<'a> Audit<'a> {
    pub fn new(context: &'a Context, call: &'static str) -> Self {
        Self {
            context,
            state: Mutex::new(State { line: Line { call, ..Line::default() }, ..State::default() }),
        }
    }

    /// The requests of anonymous callers are not logged.
    pub fn is_enabled(&self) -> bool {
        self.context.principal != Principal::Anonymous
    }

    pub fn set_resources(&self, needs: &[Need<'_>]) {
        let distinct = needs.chunk_by(|a, b| a.1 == b.1).take(NAMED_MAX);
        self.state.lock().resource =
            distinct.map(|same| cut(same[0].1.to_string())).collect::<Vec<_>>().join(",");
    }

    pub fn set_about(&self, about: &dyn Display) {
        self.state.lock().line.about = Some(about.to_string());
    }

    pub fn set_dry_run(&self, dry_run: bool) {
        self.state.lock().dry_run = dry_run;
    }

    pub fn set_old(&self, fields: Fields) {
        self.state.lock().line.old = fields;
    }

    pub fn set_new(&self, fields: Fields) {
        self.state.lock().line.new = fields;
    }

    /// Logs one line for each item of a batch.
    pub fn set_lines(&self, lines: Vec<Line>) {
        self.state.lock().items = lines;
    }

    /// Those of `fields` for which the request has a new value.
    pub fn requested(&self, fields: Fields) -> Fields {
        fields.named_in(&self.state.lock().line.new)
    }

    /// Marks a call that only continues an earlier one. It is logged only if it fails.
    pub fn skip(&self) {
        self.state.lock().is_poll = true;
    }

    /// Waits briefly for the changes that other nodes have made, so that the old values include them.
    #[crate::boxed]
    pub async fn catch_up(&self, core: &Core) {
        let wait = self.context.remaining(core.clock.monotonic(), 4 * NODE_TIMEOUT) / 4;
        let is_current = matches!(tokio::time::timeout(wait, core.freshen()).await, Ok(Ok(())));
        self.state.lock().is_stale = !is_current;
    }

    /// The first outcome counts, so the body can report one that differs from its result.
    pub fn succeed(&self) {
        self.state.lock().outcome.get_or_insert(Ok(()));
    }

    pub fn fail(&self, error: &dyn Describe) {
        let failure = error.describe();
        // The caller gets a retriable error, which would look like an outage here.
        let has_ended = failure.metadata == Denied::CredentialEnded.describe().metadata;
        self.state.lock().outcome.get_or_insert(Err(if has_ended {
            Reason::Unauthenticated
        } else {
            failure.reason
        }));
    }
}

impl Drop for Audit<'_> {
    fn drop(&mut self) {
        let State { line, items, resource, dry_run, is_poll, is_stale, outcome } =
            std::mem::take(self.state.get_mut());
        let (result, has_failed) = match outcome {
            Some(Ok(())) => ("ok", false),
            Some(Err(reason)) => (reason.name(), true),
            None => ("unknown", false),
        };
        if !self.is_enabled() || (is_poll && !has_failed) {
            return;
        }
        let dry_run = dry_run || self.context.consent.is_dry_run();
        let lines = if items.is_empty() { vec![line] } else { items };
        let limit = if has_failed { NAMED_MAX } else { usize::MAX };
        for Line { call, about, mut old, mut new } in lines.into_iter().take(limit) {
            if outcome != Some(Ok(())) {
                old = old.named_in(&new);
            } else if !is_stale {
                old.remove_shared(&mut new);
            }
            let about = about.map(cut);
            // Existing log queries look for the marker in `about`.
            let about = match about.as_deref() {
                _ if !dry_run => about.clone(),
                None | Some("") => Some("dry run".to_owned()),
                Some(about) => Some(format!("{about} (dry run)")),
            };
            let (old, new, dry_run) = (old.text(), new.text(), dry_run.then_some(true));
            let (about, old, new) = (about.as_deref(), old.as_deref(), new.as_deref());
            let (principal, client) = (&self.context.principal, &self.context.client);
            tracing::info!(
                target: TARGET, %principal, call, %resource, about, result, dry_run, old, new, %client,
                "administrative call"
            );
        }
    }
}
