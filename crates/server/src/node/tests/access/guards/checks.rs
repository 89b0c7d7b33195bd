//! Checks the direct rows on two brokers with paused time, where a call that is pending after a sleep is blocked.

use super::cell::{Cell, Kind, MAX_WAIT, Response, Row};
use super::{Guard, Table, guards, records, rows};
use crate::node::tests::console::log;
use flotilla_broker::Broker;
use flotilla_broker::testing::{
    Cluster, Declaration, Used, administrator, charge, exhaust_read_memory, take_entered,
};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Compression, NodeId, Quota};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const BLOCKED_AFTER: Duration = Duration::from_millis(300);

/// Where a call is when its access is revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// Directly after the first check.
    Admitted,
    Quota(Used),
    Memory(Used),
    LongPoll,
}

pub(super) async fn run(table: &mut Table) {
    let mut cluster =
        Cluster::start(1, |config| (config.balancer.enabled, config.groups.coordinators) = (false, 1)).await;
    let broker = &Arc::clone(cluster.broker(NodeId(1)));
    cluster.join(NodeId(2)).await;
    broker.current_routes().await.unwrap();
    for row in &[rows::all(), records::all()].concat() {
        table.row = format!("{:.90}, forwarded: {}", row.text.replace('\n', " "), row.is_forwarded);
        let entered = check_acls(table, broker, row).await;
        let applies = |guard| entered.iter().any(|declared| guards(*declared).any(|of| of == guard));
        let mut waits = Vec::new();
        waits.extend(applies(Guard::Revocation).then_some(Wait::Admitted));
        waits.extend((row.kind == Kind::Polling).then_some(Wait::LongPoll));
        if let Some(used) = entered.iter().find_map(|declared| declared.quota) {
            waits.extend([Wait::Quota(used), Wait::Memory(used)]);
            check_quota(table, broker, row, used).await;
            check_memory(table, broker, row, used).await;
        }
        if applies(Guard::Schema) {
            check_schema(table, broker, row).await;
        }
        for wait in waits {
            for revoked in row.needs.iter().copied().map(Some).chain([None]) {
                check_revocation(table, broker, row, wait, revoked).await;
            }
            table.cover(&entered, Guard::Revocation);
        }
    }
}

async fn check_acls(table: &mut Table, broker: &Arc<Broker>, row: &Row) -> Vec<Declaration> {
    let (cell, position) = (Cell::new(broker, row).await, log::position());
    cell.fill(row, Compression::None).await;
    for &need in row.needs {
        cell.revoke(Some(need)).await;
        let response = start(row, &cell).await;
        table.expect(is_denied(&response), &format!("a denial without {need}"), &response);
        cell.grant(&[need]).await;
    }
    take_entered();
    let (response, entered) = (start(row, &cell).await, take_entered());
    table.expect(response.is_ok() || (row.kind == Kind::Bare && !is_denied(&response)), "success", &response);
    let lines = table.check_audit(&entered, row.needs, &cell.name, position).replace(&cell.name, "NAME");
    table.expect(lines.contains(row.logs), row.logs, &lines);
    cell.revoke(None).await;
    let response = start(row, &cell).await;
    table.expect(has_ended(&response), "a denial without a token", &response);
    table.cover(&entered, Guard::Acl);
    cell.remove().await;
    entered
}

async fn check_revocation(
    table: &mut Table,
    broker: &Arc<Broker>,
    row: &Row,
    wait: Wait,
    revoked: Option<&str>,
) {
    let (cell, case) =
        (Cell::new(broker, row).await, format!("{wait:?} without {}", revoked.unwrap_or("a token")));
    if wait != Wait::LongPoll {
        cell.fill(row, Compression::None).await;
    }
    let held = block(&cell, wait).await;
    let mut call = start(row, &cell);
    let mut early = None;
    if wait == Wait::Admitted {
        take_entered();
        while early.is_none() && take_entered().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
            early = futures::future::poll_immediate(&mut call).await;
        }
    } else {
        early = timeout(BLOCKED_AFTER, &mut call).await.ok();
    }
    cell.revoke(revoked).await;
    drop(held);
    if wait == Wait::LongPoll {
        cell.fill(row, Compression::None).await;
    }
    let response = match early {
        Some(response) => response,
        None => call.await,
    };
    let is_refused = match wait {
        // It may report the lack of memory instead.
        Wait::Memory(_) => response.is_err(),
        _ if revoked.is_some() => is_denied(&response),
        _ => has_ended(&response),
    };
    table.expect(is_refused, &format!("a denial in {case}"), &response);
    table.expect(cell.is_unchanged(row).await, &format!("no change in {case}"), &response);
    cell.remove().await;
}

/// The stored record is compressed, so a reader that returns it decompressed must charge more than it has read.
async fn check_quota(table: &mut Table, broker: &Arc<Broker>, row: &Row, used: Used) {
    let cell = Cell::new(broker, row).await;
    cell.fill(row, Compression::Lz4).await;
    block(&cell, Wait::Quota(used)).await;
    take_entered();
    let mut call = start(row, &cell);
    match timeout(BLOCKED_AFTER, &mut call).await {
        Ok(response) => table.expect(false, "throttling", &response),
        Err(_) => {
            let (response, owed) = (call.await, charge(broker, &cell.name, used, 0) + MAX_WAIT);
            let is_charged = response.as_ref().is_ok_and(|bytes| *bytes as u64 <= owed.as_secs());
            table.expect(is_charged, "a charge for all bytes", &(response, owed));
        }
    }
    table.cover(&take_entered(), Guard::Quota);
    cell.remove().await;
}

async fn check_memory(table: &mut Table, broker: &Arc<Broker>, row: &Row, used: Used) {
    let cell = Cell::new(broker, row).await;
    cell.fill(row, Compression::None).await;
    let held = block(&cell, Wait::Memory(used)).await;
    let mut call = start(row, &cell);
    let early = timeout(BLOCKED_AFTER, &mut call).await;
    table.expect(!matches!(early, Ok(Ok(_))), "no records without memory", &early);
    drop(held);
    if early.is_ok() || call.await.is_err() {
        let response = start(row, &cell).await;
        table.expect(response.is_ok(), "success with memory", &response);
    }
    table.cover(&take_entered(), Guard::Memory);
    cell.remove().await;
}

async fn check_schema(table: &mut Table, broker: &Arc<Broker>, row: &Row) {
    let (cell, admin) = (Cell::new(broker, row).await, administrator());
    let subject = broker.register_schema(&admin, rows::schema(&cell)).await.unwrap().schema.subject;
    let config = TopicSettings { schema_subject: Some(subject), ..TopicSettings::default() };
    broker.update_topic(&admin, cell.topic_update("config.schema_subject", config)).await.unwrap();
    let response = start(row, &cell).await;
    table.expect(
        fails_with(&response, &["schema", "JSON"]) && cell.is_unchanged(row).await,
        "a schema error",
        &response,
    );
    table.cover(&take_entered(), Guard::Schema);
    cell.remove().await;
}

/// Exhausts a quota for a second, or a memory budget until the result is dropped.
async fn block(cell: &Cell, wait: Wait) -> Option<Box<dyn Any>> {
    let broker = &cell.broker;
    match wait {
        Wait::Quota(used) => {
            let quota = Quota { produce_bytes: 1, fetch_bytes: 1, requests: 0 };
            broker.set_quota(&administrator(), cell.name.clone(), quota).await.unwrap();
            charge(broker, &cell.name, used, 2);
            None
        }
        Wait::Memory(Used::Produced) => {
            let mut held = vec![broker.admit_frame(broker.settings().produce_in_flight_bytes.get()).await];
            // Small batches have a reserve.
            for bytes in [1024, 1] {
                let admit = || tokio::task::unconstrained(broker.admit_frame(bytes)).now_or_never();
                held.extend(std::iter::from_fn(admit));
            }
            Some(Box::new(held))
        }
        Wait::Memory(_) => Some(Box::new(exhaust_read_memory(broker))),
        Wait::Admitted | Wait::LongPoll => None,
    }
}

fn start<'a>(row: &Row, cell: &'a Cell) -> LocalBoxFuture<'a, Response> {
    let call = timeout(4 * MAX_WAIT, (row.call)(cell));
    Box::pin(async move { call.await.unwrap_or_else(|_| Err("no response".to_owned())) })
}

fn is_denied(response: &Response) -> bool {
    fails_with(response, &["NotAllowed", "PermissionDenied", "AuthorizationFailed"])
}

fn has_ended(response: &Response) -> bool {
    fails_with(response, &["CredentialEnded", "no longer valid"])
}

fn fails_with(response: &Response, signs: &[&str]) -> bool {
    response.as_ref().is_err_and(|error| signs.iter().any(|sign| error.contains(sign)))
}
