//! Records through any node: see [`crate::gateway`].

use crate::admin::Error;
use crate::broker::Broker;
use crate::broker::needs::{of_reader, topic};
use crate::broker::subscription::Member;
use crate::context::Context;
use crate::gateway::{Acks, Forwarded, Read, ReadPage, Rejected, Subscribe, Subscribed, WorkerStream};
use crate::produce::{self, NewRecord, Sent};
use crate::queue::{self, Event, Open, Room};
use flotilla_types::trace::Carried;
use flotilla_types::{Permission, TopicName};
use std::sync::Arc;
use std::time::Duration;

#[crate::operations]
impl Broker {
    /// Stores plain records, and returns one result for each. Charges their bytes to the caller's quota on this node.
    #[gate(needs = [topic(Permission::Write, name)], recheck = each, quota = Produced)]
    pub async fn send_records(
        &self,
        context: &Context,
        name: &TopicName,
        records: &[NewRecord],
    ) -> Result<Vec<Sent>, Error> {
        self.gateway.send_records(context, name, records).await
    }

    /// Reads plain records. Charges their bytes to the caller's quota on this node, or the scanned bytes if there are more.
    #[gate(needs = [topic(Permission::Read, &read.topic)], recheck = response, quota = Fetched)]
    pub async fn read_records(&self, context: &Context, read: Read) -> Result<ReadPage, Error> {
        self.gateway.read(context, &self.browser, read).await
    }

    /// Joins a consumer group on behalf of the caller. Charges the fetched bytes to its quota on this node.
    #[gate(needs = of_reader(&request.group, &request.topics), recheck = body, quota = Fetched)]
    pub async fn subscribe(
        self: Arc<Self>,
        context: &Context,
        request: Subscribe,
        acks: Acks,
    ) -> Result<Subscribed, Error> {
        let ack_timeout = self.gateway.admit_subscription(&request).await?;
        Ok(Member::new(self, context, request, ack_timeout).spawn(acks))
    }

    /// Like [`Broker::admit`] and [`Broker::produce`], for a partition on any node. Also returns the throttle time.
    #[gate(each = "write on the topic and on the transactional id", recheck = each, quota = Produced)]
    pub async fn forward_produce(
        &self,
        context: &Context,
        request: produce::Request,
        carried: Carried,
    ) -> (Duration, Result<Forwarded, Rejected>) {
        let throttle_time = self.charge_batch(context, request.body.len());
        if request.has_jobs
            && let Err(error) = self.check_job_batch(context, &request).await
        {
            return (throttle_time, Err(error.into()));
        }
        (throttle_time, self.gateway.produce(context, request, carried).await)
    }

    /// Like [`Broker::receive`]. With [`Context::forwarding`], another node may lead the partitions.
    #[gate(needs = of_reader(&open.group, open.partitions.iter().map(|(name, _)| name)), recheck = body)]
    pub async fn open_worker_stream(
        &self,
        context: &Context,
        open: Open,
    ) -> Result<WorkerStream, queue::Error> {
        self.gateway.receive(context, open).await
    }

    /// Like [`Broker::receive_next`].
    #[gate(each = "those with which the stream was opened", recheck = each, quota = Fetched,
        throttle = Duration::MAX, charge = response.record_bytes())]
    pub async fn next_worker_event(
        &self,
        context: &Context,
        stream: &WorkerStream,
        room: Room,
    ) -> Result<Event, queue::Error> {
        stream.next(room).await
    }
}
