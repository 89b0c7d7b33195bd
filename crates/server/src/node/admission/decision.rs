//! Decides from the replies of all other nodes whether this node may take part in consensus.

use crate::identity::Exclusion;
use flotilla_types::{NodeId, StoreId};
use std::time::Duration;

/// How long the other nodes must be unreachable before `--init=majority` creates a cluster.
pub(super) const MAJORITY_AFTER: Duration = Duration::from_secs(30);
/// How long a node with a store waits for peers that are opening theirs, and may then expose it as an old copy.
const OPENING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an empty directory without `--init` waits for a peer that knows this node. The process then exits, and its
/// supervisor repeats the check.
const MISSING_TIMEOUT: Duration = Duration::from_secs(3);

/// This node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Directory {
    /// With `--init=all`.
    Empty,
    /// With `--init=majority`.
    EmptyWithMajority,
    /// Empty, without `--init`. To proceed is to refuse the directory.
    Missing,
    Original,
    /// Any peer may be the only one that knows of later writes.
    Copied,
}

/// The result of probing one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Unreachable(String),
    /// Its address is another port of a running node, which may hold an existing cluster.
    WrongPort(String),
    Opening,
    /// It waits to create the cluster with this node, and will have this store.
    Empty(StoreId),
    /// It has a store and has recorded this node's, or an earlier one.
    Accepts,
    /// It has a store, and no objection.
    NoRecord,
    /// It runs but can confirm nothing, for this reason.
    Unusable(&'static str),
    Excludes(Exclusion),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Proceed,
    /// Without these unreachable nodes, which may hold an existing cluster.
    ProceedWithout(String),
    /// For these nodes.
    Wait(String),
    Exclude(Exclusion),
}

/// `waited` counts from the start, or from when a peer last became unreachable.
pub(super) fn decide(directory: Directory, replies: &[(NodeId, Reply)], waited: Duration) -> Decision {
    for (_, reply) in replies {
        if let Reply::Excludes(exclusion) = reply {
            return Decision::Exclude(exclusion.clone());
        }
    }
    // A node that has recorded this store counts it among the founders.
    let is_founder = replies.iter().any(|(_, reply)| *reply == Reply::Accepts);
    let is_missing = |reply: &Reply| match directory {
        Directory::Empty | Directory::EmptyWithMajority => {
            !is_founder && !matches!(reply, Reply::Empty(_) | Reply::NoRecord)
        }
        Directory::Missing => {
            matches!(reply, Reply::Opening | Reply::Unreachable(_)) && waited < MISSING_TIMEOUT
        }
        Directory::Original => *reply == Reply::Opening && waited < OPENING_TIMEOUT,
        Directory::Copied => !matches!(reply, Reply::Accepts | Reply::NoRecord),
    };
    let missing: Vec<&(NodeId, Reply)> = replies.iter().filter(|(_, reply)| is_missing(reply)).collect();
    if missing.is_empty() {
        return Decision::Proceed;
    }
    let names: Vec<String> =
        missing.iter().map(|(node, reply)| format!("node {node} ({})", describe(reply))).collect();
    let has_majority = missing.len() * 2 <= replies.len();
    let are_unreachable = missing.iter().all(|(_, reply)| matches!(reply, Reply::Unreachable(_)));
    if directory == Directory::EmptyWithMajority
        && has_majority
        && are_unreachable
        && waited >= MAJORITY_AFTER
    {
        return Decision::ProceedWithout(names.join(", "));
    }
    Decision::Wait(names.join(", "))
}

fn describe(reply: &Reply) -> &str {
    match reply {
        Reply::Unreachable(why) | Reply::WrongPort(why) => why,
        Reply::Unusable(why) => why,
        Reply::Empty(_) => "it has no store",
        Reply::Opening | Reply::Accepts | Reply::NoRecord | Reply::Excludes(_) => "it is starting",
    }
}

#[cfg(test)]
mod tests {
    use super::Directory::{Copied, Empty, EmptyWithMajority, Missing, Original};
    use super::*;

    #[test]
    fn a_node_proceeds_only_when_no_peer_can_hold_what_it_lacks() {
        let down = || Reply::Unreachable("connection refused".to_owned());
        let empty = || Reply::Empty(StoreId(uuid::Uuid::nil()));
        let excludes = || Reply::Excludes(Exclusion::Replaced { peer: NodeId(1) });
        let quarantined = || Reply::Unusable("it is quarantined");
        let cases = [
            (Empty, vec![], 0, "proceed"),
            (Empty, vec![empty(), empty()], 0, "proceed"),
            (Empty, vec![empty(), down()], 3600, "wait"),
            (Empty, vec![Reply::Opening, empty()], 0, "wait"),
            (Empty, vec![Reply::Accepts, down()], 0, "proceed"),
            (Empty, vec![Reply::NoRecord, down()], 3600, "wait"),
            (Empty, vec![Reply::NoRecord, Reply::NoRecord], 0, "proceed"),
            (Empty, vec![excludes(), empty()], 0, "stay out"),
            (Empty, vec![Reply::Accepts, excludes()], 0, "stay out"),
            (EmptyWithMajority, vec![empty(), empty()], 0, "proceed"),
            (EmptyWithMajority, vec![empty(), down()], 29, "wait"),
            (EmptyWithMajority, vec![empty(), down()], 30, "warn"),
            (EmptyWithMajority, vec![empty(), Reply::WrongPort(String::new())], 3600, "wait"),
            (EmptyWithMajority, vec![down(), down()], 3600, "wait"),
            (EmptyWithMajority, vec![down()], 3600, "wait"),
            (EmptyWithMajority, vec![empty(), down(), down()], 3600, "wait"),
            (EmptyWithMajority, vec![empty(), quarantined()], 3600, "wait"),
            (EmptyWithMajority, vec![excludes(), empty()], 3600, "stay out"),
            (Missing, vec![empty(), Reply::NoRecord], 0, "proceed"),
            (Missing, vec![down(), Reply::Opening], 2, "wait"),
            (Missing, vec![down(), Reply::Opening], 3, "proceed"),
            (Missing, vec![down(), excludes()], 0, "stay out"),
            (Original, vec![down(), down()], 0, "proceed"),
            (Original, vec![Reply::Opening, Reply::Accepts], 9, "wait"),
            (Original, vec![Reply::Opening, Reply::Accepts], 10, "proceed"),
            (Original, vec![Reply::Accepts, excludes()], 0, "stay out"),
            (Copied, vec![Reply::Accepts, Reply::NoRecord], 0, "proceed"),
            (Copied, vec![Reply::Accepts, down()], 3600, "wait"),
            (Copied, vec![Reply::Accepts, empty()], 3600, "wait"),
            (Copied, vec![down(), excludes()], 0, "stay out"),
        ];
        for (directory, replies, seconds, expected) in cases {
            let replies: Vec<(NodeId, Reply)> = (1..).map(NodeId).zip(replies).collect();
            let decided = match decide(directory, &replies, Duration::from_secs(seconds)) {
                Decision::Proceed => "proceed",
                Decision::ProceedWithout(_) => "warn",
                Decision::Wait(_) => "wait",
                Decision::Exclude(_) => "stay out",
            };
            assert_eq!(decided, expected, "{directory:?} {replies:?} after {seconds} s");
        }
    }
}
