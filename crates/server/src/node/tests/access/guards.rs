//! The guard table: every operation that the broker declares, against every guard that its declaration implies.
//!
//! The rows are the gRPC calls in `calls`, and direct calls for the remaining operations and for waits, which need paused
//! time. The gate reports which operations a row has entered, so a row cannot claim one that it does not reach.

mod cell;
mod checks;
mod grpc;
mod records;
mod rows;

use crate::node::tests::console::log;
use flotilla_broker::testing::{Declaration, Used, declarations};
use std::collections::BTreeSet;
use std::fmt::Debug;
use tokio::runtime::Builder;

/// Rows use it in passwords, keys and filters.
const SECRET: &str = "secret";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Guard {
    /// The credential and each permission are required, and together they are sufficient.
    Acl,
    /// If one of them ends during a wait, nothing is returned or changed, and no job uses an attempt.
    Revocation,
    Quota,
    Schema,
    Audit,
    /// The audit line has old or new values.
    Values,
    Memory,
}

fn guards(declared: Declaration) -> impl Iterator<Item = Guard> {
    let all = [
        (Guard::Acl, true),
        (Guard::Revocation, declared.rechecks),
        (Guard::Quota, declared.quota.is_some()),
        (Guard::Schema, declared.quota == Some(Used::Produced)),
        (Guard::Audit, declared.is_audited),
        (Guard::Values, declared.logs_values),
        (Guard::Memory, declared.quota.is_some()),
    ];
    all.into_iter().filter_map(|(guard, applies)| applies.then_some(guard))
}

#[derive(Default)]
struct Table {
    row: String,
    covered: BTreeSet<(&'static str, Guard)>,
    failures: Vec<String>,
}

impl Table {
    fn expect(&mut self, holds: bool, expected: &str, found: &dyn Debug) {
        if !holds {
            self.failures.push(format!(
                "{}: expected {expected}, found {:.600}",
                self.row,
                format!("{found:?}")
            ));
        }
    }

    fn cover(&mut self, entered: &[Declaration], guard: Guard) {
        self.covered.extend(entered.iter().map(|declared| (declared.name, guard)));
    }

    /// Checks and returns the audit lines of a row that was denied once for each of its `needs`, and then permitted.
    fn check_audit(
        &mut self,
        entered: &[Declaration],
        needs: &[&str],
        principal: &str,
        position: usize,
    ) -> String {
        let (text, start) = (log::since(position), format!("principal={principal} call="));
        let lines: Vec<_> = text.lines().filter_map(|line| Some(line.split_once(&start)?.1)).collect();
        let denials = lines.iter().filter(|line| line.contains("PERMISSION_DENIED")).count();
        let text = lines.join("\n");
        let is_change =
            needs.iter().any(|need| ["alter", "create", "delete"].iter().any(|verb| need.contains(verb)));
        if is_change || entered.iter().any(|declared| declared.is_audited) {
            self.expect(
                denials == needs.len() && lines.len() > denials,
                "an audit line for each call",
                &text,
            );
            self.cover(entered, Guard::Audit);
        }
        if text.contains(" old=") || text.contains(" new=") {
            self.cover(entered, Guard::Values);
        }
        self.expect(!text.contains(SECRET), "no secret", &text);
        text
    }
}

#[test]
fn every_operation_has_every_guard() {
    log::capture();
    let mut table = Table::default();
    let paused = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    paused.block_on(Box::pin(checks::run(&mut table)));
    let real = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    real.block_on(Box::pin(grpc::run(&mut table)));
    for declared in declarations() {
        for guard in guards(declared).filter(|guard| !table.covered.contains(&(declared.name, *guard))) {
            table.failures.push(format!("{}: no row checks {guard:?}", declared.name));
        }
    }
    assert!(table.failures.is_empty(), "{}", table.failures.join("\n"));
}
