//! Members of a consumer group: they read what they own, commit how far they are, and revoke what they are told to.

use crate::batches::records_from;
use crate::calls::{Caller, PATIENCE, Unanswered, context};
use crate::readers::fetch;
use crate::record::Record;
use flotilla_broker::fetch::Isolation;
use flotilla_broker::groups::{
    Assignment, CommitOffsets, Heartbeat, HeartbeatAnswer, Leave, OffsetCommit, Subscription,
};
use flotilla_tests::history::{Operation, Stage};
use flotilla_types::error::{Action, Describe};
use flotilla_types::{GroupId, MemberId, PartitionId, TopicName};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Silent for so long, a member knows that it has been put out.
const SESSION: Duration = Duration::from_secs(6);

/// One member.
pub struct Member {
    /// How it reaches nodes.
    pub caller: Caller,
    /// What it was told.
    pub record: Arc<Record>,
    /// Its group.
    pub group: GroupId,
    /// What it reads.
    pub topic: TopicName,
    /// Partitions that no member has read to their end since the last record was written.
    pub unread: Arc<Mutex<BTreeSet<u32>>>,
    /// What it has.
    pub state: State,
}

/// What a member has.
#[derive(Debug, Default)]
pub struct State {
    epoch: u64,
    /// Where each partition goes on.
    owned: BTreeMap<u32, u64>,
    /// Numbers its commits.
    commits: u64,
    /// The how-manieth time it joins.
    joined: u32,
}

impl Member {
    /// Reads and commits until it is told to stop, then leaves. Members stop only when their group has read everything:
    /// a partition whose owner was removed for its silence goes to another one.
    pub async fn run(mut self, stopped: watch::Receiver<bool>) {
        let mut heard = crate::clock::now();
        loop {
            match self.beat(None).await {
                Ok(answer) => {
                    heard = crate::clock::now();
                    self.take(answer).await;
                }
                Err(why) => {
                    if matches!(why.action(), Action::Rejoin) || crate::clock::now() - heard > SESSION {
                        self.lose();
                        heard = crate::clock::now();
                    }
                    self.caller.pause(Duration::from_millis(200)).await;
                }
            }
            let is_stopped = *stopped.borrow();
            for partition in self.state.owned.keys().copied().collect::<Vec<_>>() {
                if !self.work(partition).await && is_stopped {
                    self.unread.lock().remove(&partition);
                }
            }
            if is_stopped {
                if self.unread.lock().is_empty() {
                    break;
                }
            } else {
                self.falter().await;
            }
            self.caller.pause(Duration::from_millis(100)).await;
        }
        self.release(self.state.owned.keys().copied().collect(), false);
        let _ = self.beat(Some(Leave::Forever)).await;
    }

    /// Now and then a member goes and comes back, or stands still for longer than its session.
    async fn falter(&mut self) {
        match self.caller.below(200) {
            0 => {
                self.release(self.state.owned.keys().copied().collect(), false);
                let _ = self.beat(Some(Leave::Forever)).await;
                self.state.epoch = 0;
            }
            1 => {
                tokio::time::sleep(SESSION + Duration::from_secs(2)).await;
                // It does not know yet that it was put out, and what it says must count for nothing.
                for (partition, position) in self.state.owned.clone() {
                    self.commit(partition, position).await;
                }
            }
            _ => {}
        }
    }

    async fn beat(&mut self, leave: Option<Leave>) -> Result<HeartbeatAnswer, Unanswered> {
        let joins = self.state.epoch == 0;
        if joins {
            self.state.joined += 1;
        }
        let subscription = Subscription { topics: vec![self.topic.clone()], ..Subscription::default() };
        let owned =
            self.state.owned.keys().map(|partition| (self.topic.clone(), PartitionId(*partition))).collect();
        let beat = Heartbeat {
            group: self.group.clone(),
            member: self.id(),
            member_epoch: self.state.epoch,
            instance: None,
            subscription: joins.then_some(subscription),
            owned: Some(owned),
            leave,
            max_wait: Duration::from_millis(200),
            peer: "simulated".to_owned(),
            call: None,
            number: self.caller.cluster.trace.at(),
            start_at_end: false,
            filter: None,
            unacknowledged: None,
        };
        if self.caller.below(if joins { 4 } else { 50 }) == 0 {
            self.caller.abandon(self.caller.any(), async move |broker| {
                drop(broker.heartbeat(&context(), beat).await);
            });
            return Err(Unanswered::NoAnswer);
        }
        let asked = self.caller.ask_any(|broker| async move {
            broker.heartbeat(&context(), beat).await.map_err(|error| error.describe())
        });
        asked.await
    }

    fn id(&self) -> MemberId {
        MemberId::new(&format!("member-{}", self.caller.process)).expect("a name")
    }

    async fn take(&mut self, answer: HeartbeatAnswer) {
        self.state.epoch = answer.member_epoch;
        let Some(Assignment { entries, .. }) = answer.assignment else { return };
        let given: BTreeMap<u32, u64> =
            entries.iter().map(|entry| (entry.partition.get(), entry.committed.unwrap_or(0))).collect();
        let gone: Vec<u32> =
            self.state.owned.keys().copied().filter(|owned| !given.contains_key(owned)).collect();
        if !gone.is_empty() {
            self.caller.cluster.trace.sometimes("a partition moved between members", 1);
            self.release(gone, false);
            // The next heartbeat acknowledges what it revoked, before it takes anything new.
            if let Ok(answer) = self.beat(None).await {
                Box::pin(self.take(answer)).await;
            }
            return;
        }
        let new: Vec<u32> =
            given.keys().copied().filter(|given| !self.state.owned.contains_key(given)).collect();
        if !new.is_empty() {
            self.state.owned.extend(new.iter().map(|partition| (*partition, given[partition])));
            let owned = Operation::Owned {
                group: self.group.to_string(),
                epoch: self.state.epoch as i64,
                partitions: new,
            };
            self.record.add(self.caller.process, Stage::Ok, owned);
        }
    }

    fn release(&mut self, partitions: Vec<u32>, lost: bool) {
        self.state.owned.retain(|owned, _| !partitions.contains(owned));
        if !partitions.is_empty() {
            let released = Operation::Released { group: self.group.to_string(), partitions, lost };
            self.record.add(self.caller.process, Stage::Ok, released);
        }
    }

    /// It is no member any more: it begins anew.
    fn lose(&mut self) {
        self.caller.cluster.trace.sometimes("a member was put out of its group", 1);
        self.release(self.state.owned.keys().copied().collect(), true);
        self.state.epoch = 0;
    }

    /// Reads a partition and commits what it read. Whether there may be more to read.
    async fn work(&mut self, partition: u32) -> bool {
        let Some(position) = self.state.owned.get(&partition).copied() else { return true };
        let at = PartitionId(partition);
        let Ok(fetched) = fetch(
            &self.caller,
            &self.topic,
            at,
            position,
            Duration::from_millis(20),
            Isolation::ReadCommitted,
        )
        .await
        else {
            return true;
        };
        let records = records_from(&fetched.batches, position);
        let Some(next) = records.last().map(|(offset, _)| offset + 1) else { return false };
        let (group, epoch) = (self.group.to_string(), self.state.epoch as i64);
        let done = Operation::Processed { group: group.clone(), epoch, partition, records };
        self.record.add(self.caller.process, Stage::Ok, done);
        self.state.owned.insert(partition, next);
        self.commit(partition, next).await;
        true
    }

    async fn commit(&mut self, partition: u32, next: u64) {
        self.state.commits += 1;
        let told = |offset| Operation::Committed { group: self.group.to_string(), partition, offset };
        self.record.add(self.caller.process, Stage::Invoke, told(Some(next)));
        let offset = OffsetCommit {
            topic: self.topic.to_string(),
            partition: partition as i32,
            offset: next as i64,
            leader_epoch: None,
            metadata: String::new(),
            topic_id: None,
        };
        let asked = CommitOffsets {
            group: self.group.clone(),
            member: Some((self.id(), self.state.epoch)),
            number: self.state.commits,
            transaction: None,
            offsets: vec![offset],
        };
        let node = self.caller.any();
        if self.caller.below(50) == 0 {
            self.caller
                .abandon(node, async move |broker| drop(broker.commit_offsets(&context(), asked).await));
            return self.record.add(self.caller.process, Stage::Unknown, told(Some(next)));
        }
        let committed = self.caller.ask(node, PATIENCE, |broker| async move {
            let failures =
                broker.commit_offsets(&context(), asked).await.map_err(|error| error.describe())?;
            failures.into_iter().next().map_or(Ok(()), |failure| Err(failure.failure))
        });
        let (stage, why) = match committed.await {
            Ok(()) => (Stage::Ok, None),
            Err(why) if why.is_outcome_unknown() => (Stage::Unknown, Some(why)),
            Err(why) => (Stage::Fail, Some(why)),
        };
        self.record.add(self.caller.process, stage, told(Some(next)));
        if let Some(why) = why
            && matches!(why.action(), Action::Rejoin | Action::RefreshMember | Action::Fail)
        {
            self.caller.cluster.trace.note(format_args!("process {}: commit: {why}", self.caller.process));
            self.caller
                .cluster
                .trace
                .sometimes("a commit was refused because the member is not the owner any more", 1);
            if matches!(why.action(), Action::Rejoin) {
                self.lose();
            }
        }
    }
}
