//! Reading records through any node, for people rather than consumers: see [`crate::browse`].

use crate::admin::Error;
use crate::broker::{Broker, needs};
use crate::browse::{Converter, Page, Query, Record, RecordState, Selection};
use crate::context::Context;
use crate::forward::RequestError;
use flotilla_types::position::Point;
use flotilla_types::{Failure, Offset, PartitionId, Permission, Reason, TopicName};
use std::time::Duration;

/// A longer throttle time is reported as an error, so that the user learns the cause of the delay.
const THROTTLE_MAX: Duration = Duration::from_secs(5);

#[crate::operations]
impl Broker {
    /// Reads a page of records, and charges the scanned or returned bytes to the caller's fetch quota on this node.
    #[gate(needs = [needs::topic(Permission::Read, &query.topic)], recheck = response, quota = Fetched,
        throttle = THROTTLE_MAX,
        charge = response.stored_bytes.max(response.records.iter().map(Record::content_bytes).sum()))]
    pub async fn browse(&self, context: &Context, query: &Query) -> Result<Page, Error> {
        self.browser.browse(context, query).await
    }

    /// Reads one record, even if it is not committed.
    #[gate(needs = [needs::topic(Permission::Read, topic)])]
    pub async fn read_record(
        &self,
        context: &Context,
        topic: &TopicName,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<(Record, RecordState), Error> {
        let (from, to) = (Point::At(offset.get()), Point::At(offset.get().saturating_add(1)));
        let mut query = Query::new(topic.clone(), vec![Selection { partition, from, to }], 1);
        let (mut state, mut visible) = (RecordState::Committed, Offset(0)..Offset(0));
        for read_uncommitted in [false, true] {
            query.read_uncommitted = read_uncommitted;
            let mut page = self.browse(context, &query).await?;
            if let Some(missing) = page.unavailable.pop() {
                let message = format!("{topic}/{partition} is unavailable: {}", missing.failure.message);
                return Err(Error::remote(Failure { message, ..missing.failure }));
            }
            if let Some(record) = page.records.pop() {
                return Ok((record, state));
            }
            visible = page.extents.remove(&partition).map_or(visible, |extent| extent.visible);
            state = if offset < visible.end { RecordState::Aborted } else { RecordState::Pending };
        }
        let cause = if offset < visible.end {
            format!("it was deleted, and the partition starts at offset {}", visible.start)
        } else {
            format!("the partition's next offset is {}", visible.end)
        };
        let message = format!("{topic}/{partition} has no record at offset {offset}: {cause}");
        Err(Error::remote(Failure::new(Reason::NotFound, message)))
    }

    /// Runs `work` on the blocking pool, with a converter that uses only the schemas that the caller may read.
    #[gate(needs = [needs::topic(Permission::Describe, topic)])]
    pub async fn with_converter<T: Send + 'static>(
        &self,
        context: &Context,
        topic: &TopicName,
        work: impl FnOnce(&Converter) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.browser.with_converter(context, topic, work).await
    }
}
