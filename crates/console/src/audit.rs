//! The console's lines in the audit log. The broker also logs the administrative calls that an action makes.

use crate::error::Error;
use flotilla_broker::Context;
use flotilla_types::Principal;

/// The documented target of the audit log.
const TARGET: &str = "flotilla_broker::audit";

pub(crate) fn session(call: &str, principal: &Principal, client: &str) {
    tracing::info!(target: TARGET, %principal, call, result = "ok", %client, "console session");
}

/// Any client can cause this line, so it is a warning: the log limits their rate.
pub(crate) fn failed_sign_in(error: &Error, client: &str) {
    let result = error.failure.reason.name();
    tracing::warn!(target: TARGET, call = "sign_in", result, %client, "console sign-in failed");
}

/// Logs an action when dropped, so that a timeout or a closed connection cannot suppress the line.
pub(crate) struct ActionEntry<'a> {
    context: &'a Context,
    call: &'static str,
    about: String,
    result: &'static str,
}

impl<'a> ActionEntry<'a> {
    pub fn start(context: &'a Context, call: &'static str, about: String) -> Self {
        Self { context, call, about, result: "unknown" }
    }

    pub fn finish(mut self, error: Option<&Error>) {
        self.result = error.map_or("ok", |error| error.failure.reason.name());
    }
}

impl Drop for ActionEntry<'_> {
    fn drop(&mut self) {
        let Context { principal, client, .. } = self.context;
        let (call, about, result) = (self.call, self.about.as_str(), self.result);
        tracing::info!(target: TARGET, %principal, call, about, result, %client, "console action");
    }
}
