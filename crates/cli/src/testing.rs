//! Fixtures that the tests of several commands share.

use flotilla_client::groups::admin::{Group, GroupState, GroupType, Member, Position};

/// The stable consumer group `billing`.
pub(crate) fn consumer_group(members: Vec<Member>, positions: Vec<Position>) -> Group {
    Group {
        group_id: "billing".to_owned(),
        group_type: GroupType::Consumer,
        state: GroupState::Stable,
        group_epoch: 3,
        assignment_epoch: 3,
        assignor: "uniform".to_owned(),
        coordinator: None,
        topic_regex: String::new(),
        topics: Vec::new(),
        member_count: members.len() as u32,
        lag: None,
        members,
        positions,
        paused_until: None,
    }
}
