//! Tests that cover every request between nodes, and every operation that a quota applies to.

mod ids;
mod kafka;
mod quotas;
mod retry;
mod visibility;
mod wire;

use super::events;
use crate::compaction::{self, chunks};
use crate::core::control;
use crate::forward::Wire;
use crate::{
    admin, browse, gateway, groups, membership, monitor, queue, recovery, repair, schemas, transactions,
};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/peer_calls.txt");

/// Fails unless each registered request is in `covered`, and is registered once.
fn assert_covers_all_requests(covered: &[Wire]) {
    let mut registered: Vec<Wire> = admin::HANDLERS.iter().map(|handler| handler.wire).collect();
    registered.extend(control::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(crate::fetch::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(membership::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(schemas::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(groups::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(transactions::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(queue::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(crate::effects::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(queue::CONTROLLER_HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(crate::schedules::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(recovery::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(repair::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(chunks::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(compaction::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(crate::archive::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(monitor::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(browse::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(gateway::HANDLERS.iter().map(|handler| handler.wire));
    registered.extend(events::HANDLERS.iter().map(|handler| handler.wire));
    for wire in &registered {
        assert!(covered.contains(wire), "{} is missing from this test", wire.name);
    }
    for wire in covered {
        let count = registered.iter().filter(|other| other.name == wire.name).count();
        assert_eq!(count, 1, "handlers of {}", wire.name);
    }
}
