//! The denies that apply to dead letters where they are stored.
//!
//! The ACLs of a group and its source topic allow access to their dead letters. A deny overrides that, as it does any other ACL.

use crate::access::Denied;
use crate::context::Context;
use crate::queue::QueueManager;
use flotilla_types::{Permission, Resource, ShardId};

/// What a caller does with dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    List,
    Replay,
    Purge,
}

impl QueueManager {
    /// Fails if a deny applies to the topic of this partition, or to the queue that owns its dead letters.
    pub(super) fn permit_letters(
        &self,
        context: &Context,
        shard: ShardId,
        access: Access,
    ) -> Result<(), Denied> {
        let routes = self.routes();
        let Some((stored_in, ..)) = routes.of_shard(shard) else { return Ok(()) };
        let name = stored_in.name.as_str();
        let owner = self.letter_owner(&stored_in.name).filter(|_| access != Access::List);
        let needs = [
            Some((Permission::Read, Resource::topic(name))),
            (access == Access::Purge).then(|| (Permission::Delete, Resource::topic(name))),
            owner.as_ref().map(|owner| (Permission::Alter, Resource::group(owner.as_str()))),
        ];
        let needs = needs.into_iter().flatten();
        self.permit(
            context,
            needs.filter(|(permission, resource)| self.is_denied(context, *permission, resource)),
        )
    }
}
