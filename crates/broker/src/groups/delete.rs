//! A group goes with its offsets, or offsets go that it does not use any more.

use super::routing::Coordinator;
use super::{DeleteOffsets, Error, GroupCoordinator};
use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::groups::{Answer as Decided, Command};
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, PartitionId, TopicId};

declare_request! {
    struct DeleteGroup { group: GroupId, force: bool }
    wire: Wire::group("Delete", "Deleted"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Never,
    handle: |request, groups: &GroupCoordinator| -> () {
        groups.delete_group_here(request.group, request.force).await
    }
}

declare_request! {
    type DeleteOffsets;
    wire: Wire::group("DeleteOffsets", "OffsetsDeleted"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Never,
    handle: |request, groups: &GroupCoordinator| -> u32 { groups.delete_offsets_here(request).await }
}

impl GroupCoordinator {
    pub async fn delete_group(&self, context: &Context, group: GroupId, force: bool) -> Result<(), Error> {
        self.counted_group(self.call_for(context, DeleteGroup { group: group.clone(), force }).await)?;
        tracing::info!(%group, force, client = %context.client, "group deleted");
        Ok(())
    }

    pub(super) async fn delete_group_here(&self, group: GroupId, force: bool) -> Result<(), Error> {
        let shard = self.coordinator(&group)?;
        let command = Command::Delete { group: group.clone(), force, now: self.clock.wall() };
        match self.decide(&group, &shard, command).await?.answer {
            Ok(_) => Ok(()),
            Err(refusal) => Err(Error::Rules(Box::new(refusal))),
        }
    }

    pub async fn delete_offsets(&self, context: &Context, delete: DeleteOffsets) -> Result<u32, Error> {
        let (group, topic) = (delete.group.clone(), delete.topic.clone());
        let offsets = self.counted_group(self.call_for(context, delete).await)?;
        tracing::info!(%group, %topic, offsets, client = %context.client, "offsets deleted");
        Ok(offsets)
    }

    pub(super) async fn delete_offsets_here(&self, delete: DeleteOffsets) -> Result<u32, Error> {
        let DeleteOffsets { group, topic, partitions } = delete;
        let shard = self.coordinator(&group)?;
        let routes = self.routes();
        // Every topic has a first partition.
        let first = [PartitionId(0)];
        let asked = if partitions.is_empty() { &first[..] } else { &partitions[..] };
        let mut id = TopicId(0);
        for partition in asked {
            let found = routes.find(&topic, *partition, None);
            id = found.map_err(|error| Error::remote(error.describe()))?.0.id;
        }
        self.check_classic_unsubscribed(&shard, &group, &topic).await?;
        let partitions = partitions.into_iter().collect();
        let now = self.clock.wall();
        let command = Command::DeleteOffsets { group: group.clone(), topic: id, partitions, now };
        match self.decide(&group, &shard, command).await?.answer {
            Ok(Decided::OffsetsDeleted { offsets }) => Ok(offsets),
            Ok(_) => Err(Error::unexpected("deleting offsets")),
            Err(refusal) => Err(Error::Rules(Box::new(refusal))),
        }
    }
}
