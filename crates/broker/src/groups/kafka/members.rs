//! LeaveGroup and the member check of OffsetFetch, for groups with server-side assignment.

use crate::groups::GroupCoordinator;
use crate::groups::classic::{Error, Identity, MembershipError};
use crate::groups::lead::look;
use flotilla_machine::groups::Command;
use flotilla_types::{GroupEpoch, GroupId, InstanceId, MemberId};

impl GroupCoordinator {
    /// Removes members of any protocol. Returns a result for each.
    pub async fn remove_members(
        &self,
        id: &GroupId,
        members: Vec<(String, Option<InstanceId>)>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let shard = self.coordinator(id)?;
        if look(&shard, |groups| groups.get(id).is_none_or(|group| group.members().is_empty()))? {
            return self.leave_classic(id, members).await;
        }
        self.confirm(id, &shard).await?;
        let mut results = Vec::with_capacity(members.len());
        let mut members = members.into_iter();
        while let Some((member, instance)) = members.next() {
            // Removing the last KIP-848 member makes a mixed group classic.
            if look(&shard, |groups| groups.classic(id).is_some())? {
                let rest = std::iter::once((member, instance)).chain(members).collect();
                results.extend(self.leave_classic(id, rest).await?);
                break;
            }
            let found = look(&shard, |groups| -> Result<MemberId, MembershipError> {
                let group = groups.get(id).ok_or(MembershipError::UnknownMemberId)?;
                Ok(group.identify(&member, instance.as_ref())?.0.clone())
            })?;
            if let Ok(member) = &found {
                let (group, member, now) = (id.clone(), member.clone(), self.clock.wall());
                let leave = Command::Leave { group, member, epoch: GroupEpoch(0), temporary: false, now };
                self.decide(id, &shard, leave).await?.answer?;
            }
            results.push(found.map(|_| ()).map_err(Error::from));
        }
        Ok(results)
    }

    /// As in Kafka, a missing or classic group accepts any identity.
    pub async fn check_kafka_member(&self, id: &GroupId, identity: &Identity) -> Result<(), Error> {
        let shard = self.coordinator(id)?;
        self.confirm(id, &shard).await?;
        look(&shard, |groups| match groups.get(id) {
            Some(group) if group.has_consumer_type() => group.check_member_epoch(identity, []),
            _ => Ok(()),
        })??;
        Ok(())
    }
}
