//! A consumer group member that runs on the node, and calls the broker's API on behalf of a subscription's caller.
//!
//! Each member is a task, so its heartbeats continue while the caller does not read, and it can commit and leave after
//! the caller has gone. One heartbeat, one commit, one fetch and one read of an overdue record are in flight at a time.

use crate::access::quotas::Used;
use crate::broker::Broker;
use crate::broker::api::fetched_bytes;
use crate::context::Context;
use crate::fetch::{self, FetchedPartition};
use crate::gateway::feed;
use crate::gateway::subscribe::ledger::{Commit, Ledger};
use crate::gateway::{Acks, Subscribe, Subscribed, Update, unavailable, without_redirect};
use crate::groups::{
    CommitOffsets, FilterRequest, Heartbeat, HeartbeatAnswer, Leave, PartitionFailure, Subscription,
    Unacknowledged,
};
use flotilla_filter::Filter;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, MemberId, Monotonic, Reason, duration, limits};
use futures::StreamExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const COMMIT_INTERVAL: Duration = Duration::from_millis(200);
/// The minimum time between two heartbeats.
const HEARTBEAT_GAP: Duration = Duration::from_millis(50);
const FETCH_WAIT: Duration = Duration::from_secs(5);
/// A throttled member checks this often whether its quota has changed.
const THROTTLE_INTERVAL: Duration = Duration::from_secs(1);
const FETCH_BYTES: usize = 1 << 20;
/// The coordinator learns of a record that has been the oldest unacknowledged one for this long, or a quarter of its timeout.
const REPORT_AFTER: Duration = Duration::from_secs(10);
/// How long a member that ends retries its last commit.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same on a node that stops, which also limits the wait for the coordinator when the member leaves.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

type InFlight<T> = Option<BoxFuture<'static, Result<T, Failure>>>;
type Committed = (Vec<Commit>, Vec<PartitionFailure>);

/// Why a member ends, and until when it commits.
struct Closing {
    failure: Option<Failure>,
    deadline: Monotonic,
}

pub(super) struct Member {
    broker: Arc<Broker>,
    context: Context,
    request: Subscribe,
    ack_timeout: Duration,
    id: MemberId,
    /// 0 until the member has joined.
    epoch: u64,
    has_joined: bool,
    /// Numbers heartbeats and commits. It starts above the numbers of an earlier stream with the same member ID.
    sequence: u64,
    ledger: Ledger,
    heartbeat: InFlight<HeartbeatAnswer>,
    heartbeat_at: Monotonic,
    session_end: Monotonic,
    /// Whether the coordinator must be told which partitions the member owns, once none is being revoked.
    must_acknowledge: bool,
    /// Whether a response, and with it an assignment, may have been lost.
    must_resubscribe: bool,
    commit: InFlight<Committed>,
    commit_at: Monotonic,
    commit_failure: Option<Failure>,
    fetch: InFlight<Vec<FetchedPartition>>,
    fetches: usize,
    /// With the ID of the record.
    reread: InFlight<(u64, Vec<FetchedPartition>)>,
    redelivered_at: Monotonic,
    /// The quota is charged for the fetched bytes, and for the delivered bytes that exceed them after decompression.
    prepaid_bytes: usize,
    is_throttled: bool,
    closing: Option<Closing>,
}

impl Member {
    pub fn new(broker: Arc<Broker>, context: &Context, request: Subscribe, ack_timeout: Duration) -> Self {
        let (core, now) = (&broker.core, broker.core.clock.monotonic());
        let random_id = || {
            MemberId::new(&format!("{:016x}{:016x}", core.random.bits(), core.random.bits()))
                .expect("hex digits are valid")
        };
        core.metrics.subscriptions.inc();
        core.notices.count_subscriptions(&request.group, 1);
        Self {
            // The member commits and leaves after the stream's deadline.
            context: Context { deadline: None, ..context.clone() },
            ack_timeout,
            id: request.member.clone().unwrap_or_else(random_id),
            epoch: 0,
            has_joined: false,
            sequence: core.clock.wall().unsigned_abs() * 1000,
            ledger: Ledger::new(
                &request,
                ack_timeout,
                core.random.bits() ^ (core.clock.wall().unsigned_abs() << 20),
            ),
            heartbeat: None,
            heartbeat_at: now,
            session_end: now.plus(core.config.groups.session_timeout),
            must_acknowledge: false,
            must_resubscribe: false,
            commit: None,
            commit_at: now,
            commit_failure: None,
            fetch: None,
            fetches: 0,
            reread: None,
            redelivered_at: now,
            prepaid_bytes: 0,
            is_throttled: false,
            closing: None,
            request,
            broker,
        }
    }

    pub fn spawn(self, acks: Acks) -> Subscribed {
        let (core, (updates, subscribed)) = (Arc::clone(&self.broker.core), mpsc::channel(1));
        core.background.spawn(async move {
            if let Err(failure) = self.run(acks, &updates).await {
                updates.send(Err(without_redirect(failure))).await.ok();
            }
        });
        subscribed
    }

    async fn run(
        mut self,
        mut acks: Acks,
        updates: &mpsc::Sender<Result<Update, Failure>>,
    ) -> Result<(), Failure> {
        let (core, context) = (Arc::clone(&self.broker.core), self.context.clone());
        let mut draining = core.draining.subscribe();
        let mut stopped = std::pin::pin!(async {
            tokio::select! {
                _ = draining.wait_for(|draining| *draining) => "the node is stopping",
                () = core.token_ended(&context) => "the stream's token or certificate is no longer valid",
                () = core.await_isolation() => "the node cannot reach the rest of the cluster; use another node",
            }
        });
        let result = loop {
            let can_send = updates.capacity() > 0;
            let wake_at = match self.step(can_send) {
                Ok(wake_at) => wake_at,
                Err(result) => break result,
            };
            let is_open = self.closing.is_none();
            let has_update = is_open && !self.is_throttled && self.ledger.has_update();
            let handled = tokio::select! {
                biased;
                why = &mut stopped, if is_open => Err(unavailable(why.to_owned())),
                response = next(&mut self.heartbeat) => self.on_heartbeat(response),
                response = next(&mut self.commit) => self.on_commit(response),
                ids = acks.next(), if is_open => self.on_acks(ids),
                () = updates.closed(), if is_open => self.on_acks(None),
                results = next(&mut self.fetch) => results.and_then(|results| self.on_fetch(results)),
                results = next(&mut self.reread) => results.and_then(|results| self.on_reread(results)),
                Ok(permit) = updates.reserve(), if has_update => self.take_update().map(|update| permit.send(Ok(update))),
                () = core.memory.await_starvation(), if self.ledger.feed.has_records() || !self.is_memory_scarce() => {
                    *self.broker.gateway.starved_at.lock() = Some(self.now());
                    self.ledger.feed.discard();
                    Ok(())
                }
                _ = updates.reserve(), if is_open && !can_send => Ok(()),
                () = tokio::time::sleep(wake_at.since(core.clock.monotonic())) => Ok(()),
            };
            if let Err(failure) = handled {
                self.close(Some(failure));
            }
        };
        self.leave().await;
        result
    }

    fn now(&self) -> Monotonic {
        self.broker.core.clock.monotonic()
    }

    fn is_memory_scarce(&self) -> bool {
        self.broker.gateway.starved_at.lock().is_some_and(|at| self.now().since(at) < self.ack_timeout)
    }

    /// Checks the deadlines and starts the requests that are due. Returns the next deadline, or the final result.
    fn step(&mut self, can_send: bool) -> Result<Monotonic, Result<(), Failure>> {
        let now = self.now();
        if now >= self.session_end {
            let message = "this node has not reached the group's coordinator for a whole session";
            return Err(Err(self
                .closing
                .take()
                .and_then(|closing| closing.failure)
                .unwrap_or_else(|| unavailable(message.to_owned()))));
        }
        let ack_deadline = self.check_oldest();
        let was_revoking = self.ledger.revocation_deadline().is_some();
        self.ledger.release_revoked(now);
        let revocation = self.ledger.revocation_deadline();
        if was_revoking && revocation.is_none() && self.heartbeat.take().is_some() {
            // The coordinator holds that heartbeat, and another member waits for the partitions.
            self.must_resubscribe = true;
        }
        let must_commit = self.ledger.commits().next().is_some();
        if let Some(closing) =
            self.closing.take_if(|closing| now >= closing.deadline || (!must_commit && self.commit.is_none()))
        {
            let late = || unavailable("the acknowledged records could not be committed in time".to_owned());
            let failure = closing
                .failure
                .or_else(|| must_commit.then(|| self.commit_failure.take().unwrap_or_else(late)));
            return Err(failure.map_or(Ok(()), Err));
        }
        let is_open = self.closing.is_none();
        let heartbeat_due = self.heartbeat.is_none().then_some(self.heartbeat_at);
        if heartbeat_due.is_some_and(|at| now >= at) {
            self.start_heartbeat(revocation.is_none());
        }
        let commit_due = (must_commit && self.commit.is_none()).then_some(self.commit_at);
        if commit_due.is_some_and(|at| now >= at) {
            self.start_commit();
        }
        let pace = self.ledger.adjust_pace(self.is_memory_scarce(), self.ack_timeout / 2, now);
        let growth = self.ledger.adjust_window(now);
        let needs_records = can_send && self.ledger.capacity() > 0;
        if is_open && needs_records && self.fetch.is_none() && !self.ledger.feed.is_full() {
            self.start_fetch();
        }
        if is_open && can_send && self.reread.is_none() {
            self.start_reread();
        }
        let throttle = if self.is_throttled { self.charge(0) } else { Duration::ZERO };
        self.is_throttled = !throttle.is_zero();
        let deadlines = [
            Some(now.plus(throttle.min(THROTTLE_INTERVAL))),
            heartbeat_due,
            commit_due,
            revocation,
            growth,
            pace,
            ack_deadline,
            self.closing.as_ref().map(|closing| closing.deadline),
        ];
        Ok(deadlines.into_iter().flatten().filter(|at| *at > now).fold(self.session_end, Monotonic::min))
    }

    /// Closes the stream if the caller has acknowledged nothing within the timeout. If only its oldest record is overdue, that
    /// may be slow or lost, so it is delivered again. Returns the next deadline.
    fn check_oldest(&mut self) -> Option<Monotonic> {
        let now = self.now();
        let (partition, offset, mut since) = self.ledger.oldest(now).filter(|_| self.closing.is_none())?;
        let (progress_at, timeout) = (self.ledger.progress_at().max(since), self.ledger.progress_timeout());
        if now.since(progress_at) >= timeout {
            let message = format!(
                "offset {offset} is not acknowledged, and no other record was for {}; acknowledge every record, or raise \
                 ack_timeout",
                duration::format(timeout)
            );
            self.close(Some(feed::about(&partition, Failure::new(Reason::RequestTimedOut, message))));
            return None;
        }
        since = since.max(self.redelivered_at);
        if now.since(since) >= self.ack_timeout {
            self.ledger.mark_overdue(now);
            (since, self.redelivered_at) = (now, now);
        }
        Some(since.plus(self.ack_timeout).min(progress_at.plus(timeout)))
    }

    /// Ends the member at once if another stream has joined with its ID. Rejoining would fence that one in turn.
    fn check_fenced(&mut self, failure: &Failure) -> Result<(), Failure> {
        if failure.reason != Reason::FencedMemberEpoch || self.request.member.is_none() {
            return Ok(());
        }
        let message =
            format!("another stream has taken over member_id {}; give each consumer its own ID", self.id);
        let fenced =
            Failure::new(Reason::FencedMemberEpoch, message).action(Action::Fail).with("member_id", &self.id);
        (self.epoch, self.closing) = (0, Some(Closing { failure: None, deadline: self.now() }));
        Err(fenced)
    }

    /// Stops delivering. The member still commits what is acknowledged.
    fn close(&mut self, failure: Option<Failure>) {
        let now = self.now();
        (self.fetch, self.reread) = (None, None);
        match &mut self.closing {
            Some(closing) => {
                *closing = Closing { failure: closing.failure.take().or(failure), deadline: now }
            }
            None => {
                let core = &self.broker.core;
                let timeout =
                    if core.is_draining() || core.is_isolated() { STOP_TIMEOUT } else { CLOSE_TIMEOUT };
                (self.closing, self.commit_at) =
                    (Some(Closing { failure, deadline: now.plus(timeout) }), now);
            }
        }
    }

    fn on_acks(&mut self, ids: Option<Result<Vec<u64>, Failure>>) -> Result<(), Failure> {
        let Some(ids) = ids else {
            self.close(None);
            return Ok(());
        };
        let now = self.now();
        ids?.into_iter().try_for_each(|id| self.ledger.acknowledge(id, now))
    }

    fn take_update(&mut self) -> Result<Update, Failure> {
        self.broker.core.recheck(&self.context)?;
        let update = self.ledger.take_update(self.now())?;
        let bytes: usize = update.records.iter().map(|(.., record)| record.content_bytes()).sum();
        let unpaid = bytes.saturating_sub(self.prepaid_bytes);
        self.prepaid_bytes -= bytes - unpaid;
        self.is_throttled = unpaid > 0 && !self.charge(unpaid).is_zero();
        Ok(update)
    }

    fn on_fetch(&mut self, results: Vec<FetchedPartition>) -> Result<(), Failure> {
        let bytes = fetched_bytes(&results);
        self.charge(bytes);
        self.prepaid_bytes = self.prepaid_bytes.min(FETCH_BYTES) + bytes;
        let now = self.now();
        self.ledger.feed.accept(results, now)
    }

    fn on_reread(&mut self, (id, results): (u64, Vec<FetchedPartition>)) -> Result<(), Failure> {
        let now = self.now();
        let waiting = self.ledger.reread().filter(|(waiting, _)| *waiting == id);
        waiting.map_or(Ok(()), |(_, feed)| feed.accept(results, now))
    }

    fn charge(&self, bytes: usize) -> Duration {
        self.broker.core.charge(&self.context, Used::Fetched, bytes as u64)
    }

    /// A member whose credential has ended still commits the earlier acknowledgements, and leaves.
    fn closing_context(&self) -> Context {
        Context { token: None, ..self.context.clone() }
    }

    fn start_fetch(&mut self) {
        let records = if self.broker.core.memory.is_starved() {
            self.ledger.capacity()
        } else {
            self.ledger.fetch_records()
        };
        self.fetches += 1;
        let turn = Some(self.fetches);
        let request = self.ledger.feed.request(self.now(), FETCH_WAIT, records, FETCH_BYTES);
        self.fetch = Some(self.poll(request, turn));
    }

    fn start_reread(&mut self) {
        let now = self.now();
        let Some((id, feed)) = self.ledger.reread() else { return };
        let (id, request) = (*id, feed.request(now, FETCH_WAIT, 1, FETCH_BYTES));
        let results = self.poll(request, None);
        self.reread = Some(Box::pin(async move { Ok((id, results.await?)) }));
    }

    fn poll(
        &self,
        request: fetch::Request,
        turn: Option<usize>,
    ) -> BoxFuture<'static, Result<Vec<FetchedPartition>, Failure>> {
        let (broker, context) = (Arc::clone(&self.broker), self.context.clone());
        Box::pin(async move {
            broker.core.await_quota(&context, Used::Fetched).await;
            broker.core.recheck(&context)?;
            Ok(broker.gateway.poll(&request, turn).await)
        })
    }

    fn new_heartbeat(&mut self) -> Heartbeat {
        self.sequence += 1;
        Heartbeat {
            group: self.request.group.clone(),
            member: self.id.clone(),
            member_epoch: self.epoch,
            instance: None,
            subscription: None,
            owned: None,
            leave: None,
            max_wait: Duration::ZERO,
            peer: self.context.client.to_string(),
            call: None,
            number: self.sequence,
            start_at_end: self.request.start_at_end,
            filter: Some(FilterRequest::Any),
            unacknowledged: None,
        }
    }

    fn start_heartbeat(&mut self, is_reconciled: bool) {
        let mut heartbeat = self.new_heartbeat();
        let is_complete = std::mem::take(&mut self.must_resubscribe) || self.epoch == 0;
        let (now, core, report_after) =
            (self.now(), &self.broker.core, REPORT_AFTER.min(self.ack_timeout / 4));
        heartbeat.max_wait = core.config.groups.heartbeat_interval.min(report_after);
        let overdue = self.ledger.oldest(now).filter(|(.., since)| now.since(*since) >= report_after);
        heartbeat.unacknowledged = overdue.map(|(partition, offset, since)| {
            Box::new(Unacknowledged {
                partition,
                offset,
                since: core.clock.wall() - now.since(since).as_millis() as i64,
            })
        });
        heartbeat.subscription = is_complete.then(|| Subscription {
            topics: self.request.topics.clone(),
            // A member stops waiting for acknowledgements after four fifths of it.
            rebalance_timeout: Some(self.ack_timeout * 5 / 4),
            client_id: self.request.client_id.clone(),
            ..Subscription::default()
        });
        if is_reconciled && (std::mem::take(&mut self.must_acknowledge) || is_complete) {
            heartbeat.owned = Some(self.ledger.owned());
        }
        let text = |filter: &Filter| filter.as_str().to_owned();
        let filter = match self.has_joined {
            true => self.ledger.feed.filter.as_ref().map(text).map(FilterRequest::Restore),
            false => self.request.filter.as_ref().map(text).map(FilterRequest::Require),
        };
        heartbeat.filter = filter.filter(|_| self.epoch == 0).or(heartbeat.filter);
        let (broker, context) = (Arc::clone(&self.broker), self.context.clone());
        self.heartbeat_at = self.now().plus(HEARTBEAT_GAP);
        self.heartbeat = Some(Box::pin(async move {
            broker.heartbeat(&context, heartbeat).await.map_err(|error| error.describe())
        }));
    }

    fn on_heartbeat(&mut self, response: Result<HeartbeatAnswer, Failure>) -> Result<(), Failure> {
        let response = match response {
            Ok(response) => response,
            Err(failure) if failure.action == Action::Fail && !failure.outcome_unknown => {
                return Err(failure);
            }
            Err(failure) => {
                self.check_fenced(&failure)?;
                self.must_resubscribe = true;
                self.heartbeat_at = self.now().plus(HEARTBEAT_GAP);
                if failure.action != Action::Rejoin {
                    return Ok(());
                }
                if self.closing.is_some() {
                    return Err(failure);
                }
                // Other members have the partitions already.
                self.ledger.assign(Vec::new(), self.now());
                (self.epoch, self.fetch, self.commit) = (0, None, None);
                return Ok(());
            }
        };
        // The session started no earlier than the heartbeat was sent.
        self.session_end = self.heartbeat_at.plus(response.session_timeout.saturating_sub(HEARTBEAT_GAP));
        (self.epoch, self.has_joined) = (response.member_epoch, true);
        let Some(assignment) = response.assignment else { return Ok(()) };
        let filter =
            assignment.filter.as_deref().map(Filter::parse).transpose().map_err(|error| error.describe())?;
        if filter != self.ledger.feed.filter {
            self.ledger.feed.filter = filter;
            self.ledger.feed.discard();
        }
        let timeout = response.rebalance_timeout.unwrap_or(self.ack_timeout);
        self.ledger.assign(assignment.entries, self.now().plus(timeout * 4 / 5));
        (self.must_acknowledge, self.fetch) = (true, None);
        Ok(())
    }

    fn start_commit(&mut self) {
        let commits: Vec<_> = self.ledger.commits().take(limits::OFFSET_COMMITS_MAX).collect();
        self.sequence += 1;
        let request = CommitOffsets {
            group: self.request.group.clone(),
            member: Some((self.id.clone(), self.epoch)),
            number: self.sequence,
            transaction: None,
            offsets: commits.iter().map(|(.., offset)| offset.clone()).collect(),
        };
        let (broker, context) = (Arc::clone(&self.broker), self.closing_context());
        self.commit_at = self.now().plus(COMMIT_INTERVAL);
        self.commit = Some(Box::pin(async move {
            let failures =
                broker.commit_offsets(&context, request).await.map_err(|error| error.describe())?;
            Ok((commits, failures))
        }));
    }

    /// A heartbeat resolves an error about the membership, and the commit is then repeated.
    fn on_commit(&mut self, response: Result<Committed, Failure>) -> Result<(), Failure> {
        let failures = match response {
            Err(failure) => self.check_fenced(&failure).map(|()| vec![failure])?,
            Ok((commits, failures)) => {
                let routes = self.broker.routes();
                for commit @ ((topic, partition), _, offset) in &commits {
                    let is_deleted = routes.find(topic, *partition, offset.topic_id).is_err();
                    if is_deleted
                        || !failures.iter().any(|failed| {
                            failed.topic == offset.topic && failed.partition == offset.partition
                        })
                    {
                        self.ledger.set_committed(commit);
                    }
                }
                failures.into_iter().map(|failed| failed.failure).collect()
            }
        };
        // After a forced recovery, the offset is beyond the end until the next fetch reports the divergence.
        let is_fatal =
            |failure: &&Failure| failure.action == Action::Fail && failure.reason != Reason::OffsetOutOfRange;
        let fatal = failures.iter().find(is_fatal).cloned();
        self.commit_failure = failures.into_iter().next();
        fatal.map_or(Ok(()), Err)
    }

    /// If this fails, the member's session expires.
    async fn leave(&mut self) {
        (self.heartbeat, self.commit, self.fetch) = (None, None, None);
        self.ledger.feed.discard();
        // Without an epoch, the request would remove any stream with this ID.
        if self.epoch == 0 && self.request.member.is_some() {
            return;
        }
        let heartbeat = Heartbeat { leave: Some(Leave::Forever), ..self.new_heartbeat() };
        let context = self.closing_context();
        tokio::time::timeout(STOP_TIMEOUT, self.broker.heartbeat(&context, heartbeat)).await.ok();
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.broker.core.metrics.subscriptions.dec();
        self.broker.core.notices.count_subscriptions(&self.request.group, -1);
    }
}

/// Waits for a request, and clears its slot.
async fn next<T>(slot: &mut InFlight<T>) -> Result<T, Failure> {
    let Some(request) = slot else { return std::future::pending().await };
    let result = request.await;
    *slot = None;
    result
}
