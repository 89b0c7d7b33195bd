//! The health check `retirement`, which only a retired cluster has.

use super::{Check, Kind, Status, check};
use flotilla_machine::controller::Retirement;

const RETIREMENT: Kind = Kind {
    name: "retirement",
    remedy: "Complete the failover and stop these nodes, or make the cluster writable with `flotilla cluster resume`.",
};

pub(super) fn check_retirement(Retirement { last_point, successor, .. }: Retirement) -> Check {
    let detail = match (successor, last_point) {
        (Some(successor), _) => {
            format!("cluster {successor} has taken over; move the clients there, and stop these nodes")
        }
        (None, Some(point)) => {
            format!(
                "its last restore point is {point}; run `flotilla-server failover` on the other site's nodes"
            )
        }
        (None, None) => "its last restore point is not complete yet".to_owned(),
    };
    check(RETIREMENT, Status::Unhealthy, format!("the cluster is retired and read-only: {detail}"))
}
