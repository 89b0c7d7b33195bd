//! Size limits of classic groups. They keep a command within a Raft frame, and a coordinator within a snapshot.

use super::request::{Identity, PendingCommit, Request};
use super::state::{Classic, Profile};
use crate::groups::{Group, Groups, MEMBERS_MAX, OffsetCommit, Refusal, TEXT_MAX, limits};
use bytes::Bytes;
use flotilla_types::GroupId;

/// Maximum number of protocols of a member.
pub const PROTOCOLS_MAX: usize = 32;
/// Maximum size of a member's protocols, and of its assignment.
pub const MEMBER_MAX_BYTES: usize = 1 << 20;
/// Maximum size of all assignments of a generation.
pub const SYNC_MAX_BYTES: usize = 8 << 20;
/// Maximum size of a group's members.
pub const GROUP_MAX_BYTES: usize = 16 << 20;
/// Maximum size of all classic members of a coordinator.
pub const COORDINATOR_MAX_BYTES: usize = 64 << 20;
/// Counted for the ids and row keys of each member and each reserved member id.
const OVERHEAD_BYTES: usize = 1024;

impl Request {
    /// Checks the limits that do not depend on the group. The leader calls it before it proposes the request.
    pub fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::Join(join) => {
                join.profile.check()?;
                check_names([&join.protocol_type])
            }
            Self::Sync(sync) => {
                check_names(sync.protocol_type.iter().chain(&sync.protocol).chain([&sync.identity.member]))?;
                at_most("the number of assignments", sync.assignments.len(), MEMBERS_MAX as usize)?;
                let sizes = || sync.assignments.values().map(Bytes::len);
                at_most("the size of an assignment in bytes", sizes().max().unwrap_or(0), MEMBER_MAX_BYTES)?;
                at_most("the size of all assignments in bytes", sizes().sum(), SYNC_MAX_BYTES)
            }
            Self::Leave(members) => {
                at_most("the number of leaving members", members.len(), MEMBERS_MAX as usize)?;
                check_names(members.iter().map(|(member, _)| member))
            }
            Self::Commit(commit) => check_commit(&commit.identity, &commit.offsets),
            Self::Expire(_) | Self::ExpireTopics { .. } => Ok(()),
        }
    }
}

impl PendingCommit {
    /// Like [`Request::check`].
    pub fn check(&self) -> Result<(), Refusal> {
        check_commit(&self.identity, &self.offsets)
    }
}

impl Profile {
    /// Like [`Request::check`].
    pub fn check(&self) -> Result<(), Refusal> {
        let Self { protocols, client_id, peer, .. } = self;
        at_most("the number of protocols", protocols.len(), PROTOCOLS_MAX)?;
        check_names(protocols.iter().map(|(name, _)| name).chain([client_id, peer]))?;
        at_most("the size of the member's protocols in bytes", self.size(), MEMBER_MAX_BYTES)
    }

    /// The size of a member without its assignment.
    pub(in crate::groups) fn member_bytes(&self) -> usize {
        self.size() + OVERHEAD_BYTES
    }

    fn size(&self) -> usize {
        self.protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum()
    }
}

impl Classic {
    /// Updates the derived size.
    pub(in crate::groups) fn measure(&mut self) {
        let members = self.members.values().map(|member| member.profile.size() + member.assignment.len());
        self.bytes = members.sum::<usize>() + (self.members.len() + self.reserved.len()) * OVERHEAD_BYTES;
    }
}

impl Group {
    /// The size of the classic members, in a classic or a mixed group.
    pub fn classic_bytes(&self) -> usize {
        let mixed = || self.sessions().map(|session| session.profile.member_bytes()).sum();
        self.classic().map_or_else(mixed, Classic::bytes)
    }
}

impl Groups {
    pub(in crate::groups) fn check_classic_size(&self, id: &GroupId, bytes: usize) -> Result<(), Refusal> {
        let growth = bytes.saturating_sub(self.all.get(id).map_or(0, Group::classic_bytes));
        if growth == 0 {
            return Ok(());
        }
        at_most("the size of the group's members in bytes", bytes, GROUP_MAX_BYTES)?;
        let total: usize = self.all.values().map(Group::classic_bytes).sum();
        at_most(
            "the size of the coordinator's classic members in bytes",
            total + growth,
            crate::level::shared_limit(COORDINATOR_MAX_BYTES, self.level),
        )
    }
}

fn check_commit(identity: &Identity, offsets: &[OffsetCommit]) -> Result<(), Refusal> {
    check_names([&identity.member])?;
    limits::check_commits(offsets)?;
    offsets.iter().try_for_each(limits::check_commit)
}

fn check_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Result<(), Refusal> {
    names.into_iter().try_for_each(|name| at_most("the length of a name in bytes", name.len(), TEXT_MAX))
}

fn at_most(what: &'static str, size: usize, limit: usize) -> Result<(), Refusal> {
    if size > limit { Err(Refusal::TooLarge { what, size, limit }) } else { Ok(()) }
}
