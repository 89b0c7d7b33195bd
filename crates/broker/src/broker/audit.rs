//! The audit log: one line for each administrative request of an authenticated principal, including denied ones.

use super::needs::Need;
use crate::context::Context;
use flotilla_types::Principal;
use flotilla_types::error::Describe;
use std::fmt::Display;

/// Log lines with this target make up the audit log.
const TARGET: &str = "flotilla_broker::audit";
/// Resources that a line names.
const NAMED_MAX: usize = 20;

/// A line of the audit log, before the request's outcome is known.
pub(super) struct Entry {
    call: &'static str,
    /// `topic:orders`, several with commas between.
    resource: String,
    /// Whose access it changes, and how: `billing read topic:orders`.
    about: Option<String>,
    dry_run: bool,
}

impl Entry {
    /// Returns `None` for an anonymous caller, whose requests are not logged.
    pub fn new<'a>(
        context: &Context,
        call: &'static str,
        needs: impl IntoIterator<Item = Need<'a>>,
    ) -> Option<Self> {
        if context.principal == Principal::Anonymous {
            return None;
        }
        let mut named: Vec<String> =
            needs.into_iter().take(NAMED_MAX).map(|(_, resource)| resource.to_string()).collect();
        named.dedup();
        Some(Self { call, resource: named.join(","), about: None, dry_run: false })
    }

    /// Says whose access it changes, and how.
    pub fn about(self, about: impl Display) -> Self {
        Self { about: Some(about.to_string()), ..self }
    }

    /// Marks a request that is only validated.
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }

    /// Writes the line. It has the call's trace id, if the call is traced.
    pub fn log(&self, context: &Context, error: Option<&impl Describe>) {
        let result = error.map_or("ok", |error| error.describe().reason.name());
        let Self { call, resource, about, dry_run } = self;
        // Existing log queries look for the marker in `about`.
        let about = match about.as_deref() {
            _ if !dry_run => about.clone(),
            None | Some("") => Some("dry run".to_owned()),
            Some(about) => Some(format!("{about} (dry run)")),
        };
        let dry_run = dry_run.then_some(true);
        let (principal, client, about) = (&context.principal, &context.client, about.as_deref());
        tracing::info!(
            target: TARGET, %principal, call, %resource, about, result, dry_run, %client, "administrative call"
        );
    }
}
