//! Groups under random orders of events, beyond those in the scripts.

mod bounds;
mod classic;
mod clients;
mod commits;
mod kafka;
mod mixed;
mod model;
mod ops;
mod plans;
mod racks;
mod stories;
mod timing;
mod topic_metadata;
mod world;

use flotilla_types::{GroupId, MemberId, TopicName};

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

fn member(number: usize) -> MemberId {
    MemberId::new(&format!("m{number}")).unwrap()
}

fn topic(number: usize) -> TopicName {
    TopicName::new(&format!("t{number}")).unwrap()
}
