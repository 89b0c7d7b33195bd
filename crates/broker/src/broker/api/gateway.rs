//! Records through any node: see [`crate::gateway`].

use crate::access::quotas::Used;
use crate::admin::Error;
use crate::broker::Broker;
use crate::broker::needs::{group, topic, transactional_id};
use crate::broker::subscription::Member;
use crate::context::Context;
use crate::gateway::{Acks, Forwarded, Read, ReadPage, Rejected, Subscribe, Subscribed, WorkerStream};
use crate::produce::{self, NewRecord, Sent};
use crate::queue::{self, Event, Open, Room};
use flotilla_types::trace::Carried;
use flotilla_types::{Operation, TopicName};
use std::sync::Arc;
use std::time::Duration;

impl Broker {
    /// Stores plain records, and returns one result for each. Charges their bytes to the caller's quota on this node.
    #[crate::boxed]
    pub async fn send_records(
        &self,
        context: &Context,
        name: &TopicName,
        records: &[NewRecord],
    ) -> Result<Vec<Sent>, Error> {
        self.core.permit(context, [topic(Operation::Write, name)])?;
        self.gateway.send_records(context, name, records).await
    }

    /// Reads plain records. Charges their bytes to the caller's quota on this node, or the scanned bytes if there are more.
    #[crate::boxed]
    pub async fn read_records(&self, context: &Context, read: Read) -> Result<ReadPage, Error> {
        let name = read.topic.clone();
        self.core.permit(context, [topic(Operation::Read, &name)])?;
        let page = self.gateway.read(context, &self.browser, read).await?;
        // The permission may have been revoked during a long poll.
        self.core.permit(context, [topic(Operation::Read, &name)])?;
        Ok(page)
    }

    /// Joins a consumer group on behalf of the caller. Charges the fetched bytes to its quota on this node.
    #[crate::boxed]
    pub async fn subscribe(
        self: Arc<Self>,
        context: &Context,
        request: Subscribe,
        acks: Acks,
    ) -> Result<Subscribed, Error> {
        let topics = request.topics.iter().map(|name| topic(Operation::Read, name));
        self.core.permit(context, topics.chain([group(Operation::Read, &request.group)]))?;
        let ack_timeout = self.gateway.admit_subscription(&request).await?;
        Ok(Member::new(self, context, request, ack_timeout).spawn(acks))
    }

    /// Like [`Broker::admit`] and [`Broker::produce`], for a partition on any node. Also returns the throttle time.
    #[crate::boxed]
    pub async fn forward_produce(
        &self,
        context: &Context,
        request: produce::Request,
        carried: Carried,
    ) -> (Duration, Result<Forwarded, Rejected>) {
        let throttle_time = self.charge_batch(context, &request);
        let id = request.transactional_id.as_ref().map(|id| transactional_id(Operation::Write, id));
        if let Err(denied) =
            self.core.permit(context, id.into_iter().chain([topic(Operation::Write, &request.topic)]))
        {
            return (throttle_time, Err(produce::Error::Denied(denied).into()));
        }
        (throttle_time, self.gateway.produce(request, carried).await)
    }

    /// Like [`Broker::receive`]. With [`Context::forwarding`], another node may lead the partitions.
    #[crate::boxed]
    pub async fn open_worker_stream(
        &self,
        context: &Context,
        open: Open,
    ) -> Result<WorkerStream, queue::Error> {
        let topics = open.partitions.iter().map(|(name, _)| topic(Operation::Read, name));
        self.core.permit(context, topics.chain([group(Operation::Read, &open.group)]))?;
        self.gateway.receive(context, open).await
    }

    /// Like [`Broker::receive_next`].
    #[crate::boxed]
    pub async fn next_worker_event(
        &self,
        context: &Context,
        stream: &WorkerStream,
        room: Room,
    ) -> Result<Event, queue::Error> {
        self.core.await_quota(&context.principal, Used::Fetched).await;
        stream.next(context, room).await.inspect(|event| self.charge_event(context, event))
    }
}
