//! A member of a classic group. An assignment has one byte per partition.

use super::api::{Code, text};
use super::client::{Client, Target};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest};
use kafka_protocol::protocol::StrBytes;

const SESSION_TIMEOUT_MS: i32 = 6000;
/// Shorter than the transaction timeout, so that a removed member can still have an open transaction.
const REBALANCE_TIMEOUT_MS: i32 = 1000;

/// The state of a member.
#[derive(Default)]
pub struct Member {
    /// Empty until the coordinator assigns it, as in the protocol.
    pub id: StrBytes,
    /// The generation that it joined last.
    pub generation: i32,
    /// `None` if it must join.
    assignment: Option<Vec<u32>>,
}

impl Member {
    /// Sends a heartbeat or joins the group. Returns the member's partitions.
    pub async fn refresh(&mut self, client: &mut Client, group: &'static str) -> Result<Vec<u32>, Code> {
        let result = match self.assignment.take() {
            // It also joins without need. If it is the leader, that starts a rebalance.
            Some(partitions) if client.caller.below(15) > 0 => {
                let request = HeartbeatRequest::default()
                    .with_group_id(text(group))
                    .with_member_id(self.id.clone())
                    .with_generation_id(self.generation);
                client.call(Target::Group(group), request).await.and(Ok(partitions))
            }
            _ => self.join(client, group).await,
        };
        if result == Err(Code::UnknownMemberId) {
            *self = Self::default();
        }
        self.assignment = result.clone().ok();
        result
    }

    async fn join(&mut self, client: &mut Client, group: &'static str) -> Result<Vec<u32>, Code> {
        let request = JoinGroupRequest::default()
            .with_group_id(text(group))
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(text("sim"))
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("rotate"))]);
        let joined = client.call(Target::Group(group), request).await?;
        self.id.clone_from(&joined.member_id);
        if let Some(code) = Code::try_from_code(joined.error_code) {
            return Err(code);
        }
        self.generation = joined.generation_id;
        let request = SyncGroupRequest::default()
            .with_group_id(text(group))
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assign(&joined, client.caller.cluster.params.partitions));
        let synced = client.call(Target::Group(group), request).await?;
        Ok(synced.assignment.iter().copied().map(u32::from).collect())
    }
}

/// Rotates the partitions in every generation. Only the leader's response lists members.
fn assign(joined: &JoinGroupResponse, partitions: u32) -> Vec<SyncGroupRequestAssignment> {
    let owner =
        |partition: u8| (usize::from(partition) + joined.generation_id as usize) % joined.members.len();
    let assignments = joined.members.iter().enumerate().map(|(index, member)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment((0..partitions as u8).filter(|partition| owner(*partition) == index).collect())
    });
    assignments.collect()
}
