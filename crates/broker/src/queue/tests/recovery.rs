//! Queue groups after a forced recovery.

use super::*;
use crate::fetch::divergence::tests::{Fixture, KEPT, OLD_END};

/// The survivor has neither the group nor the last records, so the group is created again.
#[tokio::test(start_paused = true)]
async fn the_delivery_id_of_a_lost_record_does_not_settle_a_new_one() {
    for reuses_offsets in [true, false] {
        let mut fixture = Fixture::start().await;
        let lost = take(fixture.leader().await, 100).await.pop().unwrap();
        assert_eq!(lost.offset, Offset(OLD_END - 1));
        fixture.recover(reuses_offsets).await;
        fixture.append(OLD_END - KEPT).await;
        let broker = fixture.leader().await;
        let new = take(broker, 100).await.pop().unwrap();
        assert_eq!(new.offset == lost.offset, reuses_offsets);

        // The worst case: an id that differs only in its era.
        let id = types::delivery_id::DeliveryId::decode(&new.id).unwrap();
        let queue = broker.queues.serve(id.shard, &group()).await.unwrap();
        let stale = types::delivery_id::DeliveryId { incarnation: queue.created.get(), ..id }.encode();
        for id in [lost.id.clone(), stale] {
            let settlement = Settlement { id, ..says(&new, Outcome::Acknowledge) };
            assert_eq!(settle(broker, settlement).await, Some(Reason::LeaseExpired));
        }
        assert_eq!(settle(broker, says(&new, Outcome::Acknowledge)).await, None);
    }
}
