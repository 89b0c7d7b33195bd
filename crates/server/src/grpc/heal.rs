//! Converts the status of a node's response to `Discovery.Heal` for `Cluster.HealNode`.

use flotilla_broker::health::HealError;
use flotilla_types::NodeId;
use tonic::{Code, Status};

pub(super) fn error_from_status(node: NodeId, status: &Status) -> HealError {
    let why = status.message().to_owned();
    match status.code() {
        Code::NotFound => HealError::UnknownNode(node),
        Code::Unavailable => HealError::Unreachable(why),
        Code::FailedPrecondition => HealError::Refused(why),
        _ => HealError::Unconfirmed(node, why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::error::Describe;
    use flotilla_types::{Action, Reason};

    #[test]
    fn every_status_has_a_reason_and_only_a_lost_response_has_an_unknown_outcome() {
        let cases = [
            (Code::NotFound, Reason::NotFound, "node 2 does not exist"),
            (Code::Unavailable, Reason::LeaderNotAvailable, "why; start the node, then retry"),
            (Code::FailedPrecondition, Reason::InvalidArgument, "why; `flotilla cluster health` lists"),
            (Code::DeadlineExceeded, Reason::RequestTimedOut, "did not confirm the request to heal (why)"),
        ];
        for (code, reason, text) in cases {
            let failure = error_from_status(NodeId(2), &Status::new(code, "why")).describe();
            assert_eq!(failure.reason, reason);
            assert!(failure.message.contains(text), "{failure}");
            assert_eq!(failure.outcome_unknown, code == Code::DeadlineExceeded, "{failure}");
            assert!(failure.outcome_unknown || failure.action == Action::Fail, "{failure}");
        }
    }
}
