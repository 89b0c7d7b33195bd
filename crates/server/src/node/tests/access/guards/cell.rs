//! A direct call of the broker, and the principal and the resources that each of its cells gets.

use super::super::token;
use super::SECRET;
use flotilla_broker::admin::UpdateTopic;
use flotilla_broker::produce::{NewRecord, Request};
use flotilla_broker::queue::{Delivery, ListLetters, Outcome, Policy, Pull, Settlement, Side, UpdateQueue};
use flotilla_broker::schedules::{Recurrence, ScheduleChange, ScheduleSpec};
use flotilla_broker::testing::{self, PROBED, administrator};
use flotilla_broker::{Broker, Context, ShownToken};
use flotilla_testkit::until;
use flotilla_types::access::{Acl, AclChanges};
use flotilla_types::topic::TopicSettings;
use flotilla_types::trace::Carried;
use flotilla_types::{Compression, GroupId, NodeId, Principal, TokenId, TopicName};
use futures::future::LocalBoxFuture;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Of the records that rows store.
pub(super) const VALUE_BYTES: usize = 10_000;
/// Of the records in batches. A smaller response never waits for memory.
const BATCH_VALUE_BYTES: usize = flotilla_broker::memory::SMALL_BYTES + 1000;
pub(super) const MAX_WAIT: Duration = Duration::from_secs(5);

/// The bytes of the records that were stored or returned, or the error.
pub(super) type Response = Result<usize, String>;

#[derive(Clone, Copy)]
pub(super) struct Row {
    pub text: &'static str,
    /// Each is an operation and a class of resource.
    pub needs: &'static [&'static str],
    pub kind: Kind,
    /// Whether another node leads the topic.
    pub is_forwarded: bool,
    /// A part of its audit line.
    pub logs: &'static str,
    pub call: for<'a> fn(&'a Cell) -> LocalBoxFuture<'a, Response>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It has no resources, so it may fail after it was permitted.
    Bare,
    /// It has a topic with one record, and a queue group.
    Stored,
    /// The same, and it waits if there is no record.
    Polling,
    /// The record is a dead letter.
    Letter,
    /// The topic is empty, and has a schedule.
    Writing,
}

/// Declares rows as `[NEEDS] => RESULT, logs "TEXT";`. `$size` turns a successful result into bytes.
macro_rules! rows {
    ($kind:ident, $size:expr, |$cell:ident, $broker:ident, $caller:ident| $([$($need:literal),*] => $call:expr $(, logs $logs:literal)?;)*) => {
        vec![$(Row {
            text: stringify!($call),
            needs: &[$($need),*],
            kind: Kind::$kind,
            is_forwarded: false,
            logs: concat!("" $(, $logs)?),
            call: |$cell| Box::pin(async move {
                let ($broker, $caller) = (&$cell.broker, &$cell.caller);
                _ = ($broker, $caller);
                $call.map($size).map_err(text)
            }),
        }),*]
    };
}
pub(super) use rows;

pub(super) fn text(error: impl Debug) -> String {
    format!("{error:?}")
}

pub(super) async fn change_acls(broker: &Broker, changes: AclChanges) {
    if !changes.add.is_empty() || !changes.remove.is_empty() {
        broker.change_acls(&administrator(), changes).await.unwrap();
    }
}

pub(super) struct Cell {
    pub broker: Arc<Broker>,
    pub caller: Context,
    /// The principal, and the prefix of its resources.
    pub name: String,
    pub topic: TopicName,
    pub queue: GroupId,
    /// A consumer group that does not exist yet.
    pub group: GroupId,
    token: TokenId,
}

impl Cell {
    /// The principal has the row's permissions. The topic is empty.
    pub async fn new(broker: &Arc<Broker>, row: &Row) -> Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("{PROBED}{:04}", NEXT.fetch_add(1, Ordering::Relaxed));
        let token = token(broker, &name, None).await.id();
        let (principal, forwarding) = (Principal::Named(name.as_str().into()), row.is_forwarded);
        let cell = Self {
            broker: Arc::clone(broker),
            caller: Context {
                principal,
                token: Some(ShownToken::Own(token)),
                forwarding,
                ..testing::context()
            },
            topic: TopicName::new(&name).unwrap(),
            queue: GroupId::new(&name).unwrap(),
            group: GroupId::new(&format!("{name}-consumers")).unwrap(),
            name,
            token,
        };
        cell.grant(row.needs).await;
        if row.kind != Kind::Bare {
            testing::create_on(broker, testing::create(&cell.name), vec![NodeId(1 + u32::from(forwarding))])
                .await;
            let update = cell.queue_update(Policy::default());
            until("a queue group", async || {
                broker.update_queue_group(&administrator(), update.clone()).await.is_ok()
            })
            .await;
        }
        if row.kind == Kind::Writing {
            broker.create_schedule(&administrator(), &cell.schedule(24), false).await.unwrap();
            // A schedule of a hidden topic is not found instead of denied.
            cell.grant(&["describe topic"]).await;
        }
        cell
    }

    /// Stores the record that the row reads or changes.
    pub async fn fill(&self, row: &Row, compression: Compression) {
        if matches!(row.kind, Kind::Bare | Kind::Writing) {
            return;
        }
        let (broker, admin) = (&self.broker, administrator());
        broker
            .forward_produce(&admin, self.batch(compression), Carried::Absent)
            .await
            .1
            .unwrap()
            .await
            .unwrap();
        if row.kind == Kind::Letter {
            let id = self.lease().await.remove(0).id;
            let reject = Settlement {
                id,
                outcome: Outcome::Reject,
                delay: None,
                reason: String::new(),
                unprocessed: false,
            };
            broker.settle(&admin, &self.queue, vec![reject]).await.unwrap();
            until("a dead letter", async || self.letter_count().await == 1).await;
        }
    }

    /// Whether the topic is as [`Cell::fill`] has left it.
    pub async fn is_unchanged(&self, row: &Row) -> bool {
        match row.kind {
            Kind::Bare => !self.broker.routes().topics.contains_key(&self.topic),
            Kind::Letter => self.letter_count().await == 1,
            Kind::Writing => {
                let (admin, request) = (
                    Context { forwarding: true, ..administrator() },
                    testing::fetch_request(&[(&self.topic, 0, 0)]),
                );
                self.broker.fetch(&admin, request).await.unwrap().partitions[0].batches.is_empty()
            }
            Kind::Stored | Kind::Polling => {
                self.lease().await.first().is_some_and(|job| job.delivery_count == 1)
                    && self.broker.routes().topics[&self.topic].config == TopicSettings::default()
            }
        }
    }

    /// Keeps the cluster small, because every partition adds to the cost of a wait.
    pub async fn remove(&self) {
        self.broker.change_schedule(&administrator(), &self.name, ScheduleChange::Delete).await.ok();
        for name in self.broker.routes().topics.keys() {
            self.broker.delete_topic(&administrator(), name, None).await.ok();
        }
    }

    pub async fn grant(&self, needs: &[&str]) {
        change_acls(&self.broker, AclChanges::adding(needs.iter().map(|need| self.acl(need)).collect()))
            .await;
    }

    /// `None` revokes the token.
    pub async fn revoke(&self, need: Option<&str>) {
        match need {
            Some(need) => {
                change_acls(&self.broker, AclChanges::removing(vec![self.acl(need)])).await;
            }
            None => _ = self.broker.revoke_token(&administrator(), self.token).await.unwrap(),
        }
    }

    pub fn acl(&self, need: &str) -> Acl {
        let prefix = if need.ends_with("cluster") { String::new() } else { format!(":{}*", self.name) };
        format!("{} {need}{prefix}", self.name).parse().unwrap()
    }

    pub fn batch(&self, compression: Compression) -> Request {
        let body = testing::body(&[testing::record(&vec![b'x'; BATCH_VALUE_BYTES], None)]);
        testing::batch_of(&self.topic, &body, 1, compression, None)
    }

    pub fn record(&self) -> NewRecord {
        NewRecord { value: Some(vec![b'x'; VALUE_BYTES]), ..NewRecord::default() }
    }

    pub fn pull(&self) -> Pull {
        let (group, topic) = (self.queue.clone(), self.topic.clone());
        Pull { group, topic, max_records: 1, max_wait: MAX_WAIT, lease: None, side: Side::Stable }
    }

    pub fn queue_update(&self, policy: Policy) -> UpdateQueue {
        UpdateQueue {
            group: self.queue.clone(),
            topics: vec![self.topic.clone()],
            policy,
            changes: Vec::new(),
        }
    }

    pub fn topic_update(&self, field: &str, config: TopicSettings) -> UpdateTopic {
        UpdateTopic {
            name: self.topic.clone(),
            id: None,
            fields: vec![field.to_owned()],
            config,
            labels: BTreeMap::new(),
            partition_count: 2,
            replication_factor: 0,
            validate_only: false,
        }
    }

    pub fn schedule(&self, hours: u64) -> ScheduleSpec {
        ScheduleSpec {
            name: self.name.clone(),
            topic: self.topic.clone(),
            partition: None,
            recurrence: Recurrence::Every(Duration::from_secs(3600 * hours)),
            key: Some(SECRET.into()),
            value: self.record().value,
            headers: Vec::new(),
            expire_after: None,
        }
    }

    async fn lease(&self) -> Vec<Delivery> {
        self.broker.pull(&administrator(), self.pull()).await.unwrap_or_default()
    }

    async fn letter_count(&self) -> usize {
        let page = self
            .broker
            .list_dead_letters(&administrator(), &self.queue, &self.topic, ListLetters::default())
            .await;
        page.map_or(0, |page| page.letters.len())
    }
}
