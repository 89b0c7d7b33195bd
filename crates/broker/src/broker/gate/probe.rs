//! Lets the guard table enumerate the declarations, and observe the operations that its principals call.

use crate::access::quotas::Used;
use crate::context::Context;
use flotilla_types::Principal;
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// Only principals with this prefix are observed.
pub const PROBED: &str = "probed-";

static ENTERED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

/// What an operation declares.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    /// The name of its method.
    pub name: &'static str,
    /// Whether it checks the caller again after a wait.
    pub rechecks: bool,
    /// The quota of the records that it stores or returns.
    pub quota: Option<Used>,
    /// Whether it writes an audit line.
    pub is_audited: bool,
    /// Whether that line has old or new values.
    pub logs_values: bool,
}

/// The declarations of all operations.
pub fn declarations() -> Vec<Declaration> {
    crate::broker::api::OPERATIONS.concat()
}

/// The operations that were entered since the last call.
pub fn take_entered() -> Vec<Declaration> {
    let entered = std::mem::take(&mut *ENTERED.lock());
    declarations().into_iter().filter(|declared| entered.contains(declared.name)).collect()
}

pub(crate) fn enter(context: &Context, name: &'static str) {
    if is_probed(context) {
        ENTERED.lock().insert(name);
    }
}

/// Makes the first poll of an operation end after its first check, even if it has nothing to wait for.
pub(crate) async fn suspend(context: &Context) {
    if is_probed(context) {
        tokio::task::yield_now().await;
    }
}

fn is_probed(context: &Context) -> bool {
    matches!(&context.principal, Principal::Named(name) if name.starts_with(PROBED))
}
