//! The calls that clients make: what each does, what its caller must be allowed, and the part that answers it.
//!
//! Rights are asked for here, before anything is said about what a call names, so that a refusal does not tell whether
//! it exists. Lists show only what their caller may describe. Calls that nodes pass on to each other are in `dispatch`:
//! the node that took them has asked.

use super::Broker;
use super::audit::Asked;
use super::needs::{
    cluster, group, of_commit, of_partitions, of_policy, of_replay, of_seek, topic, transactional_id,
};
use crate::access::Denied;
use crate::admin::partitions::{ListPartitions, PartitionPage, PartitionState};
use crate::admin::{
    self, AccessPage, CreateTopic, FeatureUpdate, Features, ListAccess, ListTopics, LogTimeReset, NewToken,
    Rule, TokenInfo, Topic, TopicPage, Trim, TrimFailed, UpdateTopic,
};
use crate::context::Context;
use crate::fetch::{self, FetchedPartition, offsets};
use crate::groups::{
    self, CommitOffsets, DeleteOffsets, FetchOffsets, FetchedOffsets, Finding, Group, GroupPage, Heartbeat,
    HeartbeatAnswer, ListGroups, PartitionFailure, Seek, Seeked, UpdateGroup,
};
use crate::health::{self, Health};
use crate::produce::{self, Pending, Permit, Story};
use crate::queue::{
    self, Delivery, LetterPage, LetterRun, LetterSelection, ListLetters, Open, PartitionStats, Pull,
    QueueGroup, QueuePage, Receiver, ReplayTo, Settlement, UpdateQueue,
};
use crate::transactions::{
    self, Holder, InitProducer, ListTransactions, Transaction, TransactionOffsets, TransactionPage,
};
use flotilla_types::trace::{Carried, TraceId, TraceState};
use flotilla_types::{
    Failure, GroupId, NodeId, Operation, PartitionId, ProducerEpoch, ProducerId, Quota, Resource,
    ResourcePattern, TokenId, TopicId, TopicName, TransactionalId,
};
use std::time::Duration;

/// Calls that one part answers, each with what it needs. All of them take the caller's context first.
macro_rules! answered_by {
    ($part:ident: $(
        $(#[$doc:meta])* $call:ident($($argument:ident: $type:ty),*) -> $answer:ty, needs $needs:expr;
    )*) => {$(
        $(#[$doc])*
        pub async fn $call(&self, context: &Context, $($argument: $type),*) -> $answer {
            self.permit(context, $needs)?;
            self.$part.$call(context, $($argument),*).await
        }
    )*};
}

/// The same for administrative calls, of which the log tells.
macro_rules! administered_by {
    ($part:ident: $(
        $(#[$doc:meta])* $call:ident($($argument:ident: $type:ty),*) -> $answer:ty, needs $needs:expr
            $(, about $about:expr)?;
    )*) => {$(
        $(#[$doc])*
        pub async fn $call(&self, context: &Context, $($argument: $type),*) -> $answer {
            let asked = Asked::new(context, stringify!($call), $needs);
            $(let asked = asked.map(|asked| asked.about($about));)?
            let permitted = self.permit(context, $needs);
            let answer = match permitted {
                Ok(()) => self.$part.$call(context, $($argument),*).await,
                Err(denied) => Err(denied.into()),
            };
            if let Some(asked) = asked {
                asked.tell(context, answer.as_ref().err());
            }
            answer
        }
    )*};
}

/// Calls that list what their callers may describe, page by page.
macro_rules! listed_by {
    ($part:ident: $(
        $(#[$doc:meta])* $call:ident($list:ty) -> Result<$page:ty, $error:ty>,
            $items:ident by $name:ident as $resource:ident;
    )*) => {$(
        $(#[$doc])*
        pub async fn $call(&self, context: &Context, mut list: $list) -> Result<$page, $error> {
            if self.sees_all(context) {
                return self.$part.$call(context, list).await;
            }
            self.permit_list(context)?;
            loop {
                let mut page = self.$part.$call(context, list.clone()).await?;
                page.$items.retain(|item| {
                    self.may(context, Operation::Describe, &Resource::$resource(item.$name.as_str()))
                });
                if page.next_page_token.is_empty() {
                    return Ok(page);
                }
                // The next page begins after something that the caller may see: its token names nothing else.
                if let Some(last) = page.$items.last() {
                    page.next_page_token = last.$name.to_string();
                    return Ok(page);
                }
                list.page_token = page.next_page_token;
            }
        }
    )*};
}

/// Records.
impl Broker {
    /// Proposes a batch. When this returns the batch has its place in its partition's order; the answer comes through
    /// [`Pending`]. Call one after the other for batches of one connection. The caller must be allowed to write to the
    /// topic, and to its transactional id if it has one.
    pub async fn produce(&self, context: &Context, request: produce::Request, permit: Permit) -> Pending {
        self.writer.produce(context, request, permit).await
    }

    answered_by! { reader:
        /// Waits until there are `min_bytes`, something is wrong with a partition, or the time is over. Answers every
        /// partition that was asked for, in that order.
        fetch(request: fetch::Request) -> Result<Vec<FetchedPartition>, fetch::Error>,
            needs request.partitions.iter().map(|of| topic(Operation::Read, &of.topic));
        /// Where partitions begin and end, and where they were at a time; in the order of the queries.
        list_offsets(request: offsets::Request) -> Result<Vec<offsets::Found>, fetch::Error>,
            needs request.queries.iter().map(|of| topic(Operation::Describe, &of.topic));
    }

    /// Waits a little for room for a batch's bytes. Take it before decoding where possible.
    pub async fn admit(&self, bytes: usize) -> Result<Permit, produce::Error> {
        self.writer.admit(bytes).await
    }

    /// A batch arrived.
    pub fn arrived(&self, carried: Carried, state: Option<TraceState>) -> Box<Story> {
        self.writer.arrived(carried, state)
    }

    /// The batch's answer is handed to its connection: makes the spans that are to be made, and gives the trace that
    /// they are in.
    pub fn tell_produce(
        &self,
        story: &Story,
        outcome: Result<&produce::Answer, &Failure>,
    ) -> Option<TraceId> {
        self.writer.tell_produce(story, outcome)
    }
}

/// Topics, partitions and nodes.
impl Broker {
    administered_by! { admin:
        /// Makes a topic and waits (a while) until its partitions have leaders, so that produce works at once.
        create_topic(create: CreateTopic) -> Result<Topic, admin::Error>,
            needs [topic(Operation::Create, &create.name)];
        /// Deletes a topic with all its records.
        delete_topic(name: &TopicName, id: Option<TopicId>) -> Result<(), admin::Error>,
            needs [topic(Operation::Delete, name)];
        /// Removes records before an offset, partition by partition; answers those that failed.
        trim(trims: Vec<Trim>) -> Result<Vec<TrimFailed>, admin::Error>,
            needs trims.iter().map(|trim| topic(Operation::Delete, &trim.topic));
        /// Hands a partition's leadership to a replica; without one, to the one that has most of the log.
        transfer_leadership(topic: &TopicName, partition: PartitionId, to: Option<NodeId>)
            -> Result<PartitionState, admin::Error>, needs [cluster(Operation::Alter)];
        /// Holds or finalizes an upgrade, and returns the state afterwards.
        update_features(update: FeatureUpdate) -> Result<Features, admin::Error>,
            needs [cluster(Operation::Alter)], about &update;
        /// Moves log time that is ahead back to the cluster time. With `validate_only` it only lists those logs.
        reset_log_time(validate_only: bool) -> Result<LogTimeReset, admin::Error>,
            needs [cluster(Operation::Alter)], about if validate_only { "dry run" } else { "reset" };
    }

    administered_by! { queues:
        /// Changes settings, labels or the number of partitions.
        update_topic(update: UpdateTopic) -> Result<Topic, admin::Error>,
            needs [topic(Operation::Alter, &update.name)];
    }

    answered_by! { admin:
        /// One topic, with how its partitions stand.
        get_topic(name: &TopicName) -> Result<Topic, admin::Error>, needs [topic(Operation::Describe, name)];
        /// A page of topics by name.
        list_topics(list: ListTopics) -> Result<TopicPage, admin::Error>, needs [];
        /// An identity for an idempotent producer: a new one, or the next epoch of the one it has.
        init_producer(current: Option<(ProducerId, ProducerEpoch)>)
            -> Result<(ProducerId, ProducerEpoch), admin::Error>, needs [];
        /// A page of partitions, as their leaders see them.
        list_partitions(list: ListPartitions) -> Result<PartitionPage, admin::Error>, needs [];
        /// The feature level of the cluster and the levels that its nodes support.
        get_features() -> Result<Features, admin::Error>, needs [cluster(Operation::Describe)];
    }

    /// Asks every node how it is and says what that comes to.
    pub async fn health(&self, context: &Context) -> Result<Health, admin::Error> {
        self.permit_cluster(context)?;
        Ok(health::health(&self.admin).await)
    }

    /// The cluster's health for a quarantined node, which has authorized its own caller. `None` if this node stops.
    pub async fn health_for_peer(&self) -> Option<Health> {
        // On the broker's threads: the calling thread may be needed for consensus.
        let (mut task, admin) = (tokio::task::JoinSet::new(), std::sync::Arc::clone(&self.admin));
        task.spawn_on(async move { health::health(&admin).await }, &self.runtime);
        task.join_next().await?.ok()
    }

    /// Refuses a call about nodes, events and traces to those who may not see the cluster.
    pub fn permit_cluster(&self, context: &Context) -> Result<(), Denied> {
        self.permit(context, [cluster(Operation::Describe)])
    }

    /// What is wrong with coordinators, as far as this node knows by itself: groups that cannot be used. `None` =
    /// nothing.
    pub fn groups_away(&self) -> Option<String> {
        health::groups_away(self)
    }
}

/// Consumer groups.
impl Broker {
    answered_by! { groups:
        /// Stores offsets. Answers those that were not stored.
        commit_offsets(commit: CommitOffsets) -> Result<Vec<PartitionFailure>, groups::Error>,
            needs of_commit(&commit);
        /// Reads offsets.
        fetch_offsets(fetch: FetchOffsets) -> Result<FetchedOffsets, groups::Error>,
            needs of_partitions(&fetch.partitions).chain([group(Operation::Describe, &fetch.group)]);
        /// One group.
        get_group(group_id: GroupId) -> Result<Group, groups::Error>,
            needs [group(Operation::Describe, &group_id)];
        /// What keeps a group from advancing. Empty = nothing that can be seen from here.
        explain_group(group_id: GroupId) -> Result<Vec<Finding>, groups::Error>,
            needs [group(Operation::Describe, &group_id)];
    }

    administered_by! { groups:
        /// Changes a group, and answers how it is then.
        update_group(update: UpdateGroup) -> Result<Group, groups::Error>,
            needs [group(Operation::Alter, &update.group)];
        /// Deletes a group. With `force` also one that has members, which are fenced.
        delete_group(group_id: GroupId, force: bool) -> Result<(), groups::Error>,
            needs [group(Operation::Delete, &group_id)];
        /// Deletes a group's offsets of a topic that no member subscribes to. Answers how many there were.
        delete_offsets(delete: DeleteOffsets) -> Result<u32, groups::Error>,
            needs [group(Operation::Delete, &delete.group), topic(Operation::Describe, &delete.topic)];
        /// Moves a group's positions.
        seek_group(seek: Seek) -> Result<Seeked, groups::Error>, needs of_seek(&seek);
    }

    /// One heartbeat of a member. It must be allowed to read what it subscribes to.
    pub async fn heartbeat(
        &self,
        context: &Context,
        heartbeat: Heartbeat,
    ) -> Result<HeartbeatAnswer, groups::Error> {
        self.permit(context, [group(Operation::Read, &heartbeat.group)])?;
        if let Some(subscription) = &heartbeat.subscription {
            self.permit(context, subscription.topics.iter().map(|name| topic(Operation::Read, name)))?;
            if !subscription.pattern.is_empty() {
                // Topics that are made later count too, so all that could match must be allowed.
                let prefix = groups::prefix_of(&subscription.pattern);
                self.permit(context, [(Operation::Read, Resource::topics(&prefix))])?;
            }
        }
        self.groups.heartbeat(context, heartbeat).await
    }

    listed_by! { groups:
        /// A page of groups.
        list_groups(ListGroups) -> Result<GroupPage, groups::Error>, groups by id as group;
    }

    /// Whether a queue group has this name, as far as the leaders of partitions answer in time.
    pub async fn is_queue_group(&self, group: &GroupId) -> bool {
        self.groups.find_queue(group).await.is_some()
    }

    /// The connection has ended that a client had from this address.
    pub fn client_closed(&self, address: &str) {
        self.groups.client_closed(address);
    }
}

/// Queue groups.
impl Broker {
    answered_by! { queues:
        /// Hands records to a worker, as soon as there are any.
        pull(pull: Pull) -> Result<Vec<Delivery>, queue::Error>,
            needs [group(Operation::Read, &pull.group), topic(Operation::Read, &pull.topic)];
        /// Opens a worker's stream. This node has to lead the partitions.
        receive(open: Open) -> Result<Receiver, queue::Error>,
            needs open.partitions.iter().map(|(name, _)| topic(Operation::Read, name))
                .chain([group(Operation::Read, &open.group)]);
        /// Settles records, wherever their partitions are led. One answer per settlement, in order; `None` = done.
        settle(group_id: &GroupId, settlements: Vec<Settlement>) -> Result<Vec<Option<Failure>>, queue::Error>,
            needs [group(Operation::Read, group_id)];
        /// How a group stands in every partition of a topic, or of every topic that it was used with.
        queue_stats(group_id: &GroupId, of: Option<&TopicName>) -> Result<Vec<PartitionStats>, queue::Error>,
            needs of.into_iter().map(|name| topic(Operation::Describe, name))
                .chain([group(Operation::Describe, group_id)]);
        /// One queue group; `None` if no partition knows it.
        get_queue_group(group_id: &GroupId) -> Result<Option<QueueGroup>, queue::Error>,
            needs [group(Operation::Describe, group_id)];
        /// A page of a group's dead letters of a topic.
        list_dead_letters(group_id: &GroupId, name: &TopicName, list: ListLetters)
            -> Result<LetterPage, queue::Error>,
            needs [group(Operation::Read, group_id), topic(Operation::Read, name)];
    }

    listed_by! { queues:
        /// A page of queue groups.
        list_queue_groups(ListGroups) -> Result<QueuePage, queue::Error>, groups by group as group;
    }

    administered_by! { queues:
        /// Sets a queue group's policy, and answers how the group is then.
        update_queue_group(update: UpdateQueue) -> Result<QueueGroup, queue::Error>, needs of_policy(&update);
        /// Deletes a queue group in all partitions. With `force` also while workers have records of it, which they
        /// cannot settle any more then.
        delete_queue_group(group_id: &GroupId, force: bool) -> Result<(), queue::Error>,
            needs [group(Operation::Delete, group_id)];
        /// Sends dead letters again, at most so many a second; 0 = as fast as it goes. With `validate_only` it only
        /// counts them.
        replay_dead_letters(selection: LetterSelection, to: ReplayTo, per_second: u32, validate_only: bool)
            -> Result<LetterRun, queue::Error>, needs of_replay(&selection, to);
        /// Purges dead letters. With `validate_only` it only counts them.
        purge_dead_letters(selection: LetterSelection, validate_only: bool) -> Result<LetterRun, queue::Error>,
            needs [group(Operation::Delete, &selection.group), topic(Operation::Read, &selection.topic)];
    }
}

/// Transactions.
impl Broker {
    answered_by! { transactions:
        /// Gives a transactional id to the caller. Answers when what its last holder left open is over.
        init_transactional(init: InitProducer) -> Result<(ProducerId, ProducerEpoch), transactions::Error>,
            needs [transactional_id(Operation::Write, &init.id)];
        /// Decides a transaction. Answers the next one's identity.
        end_transaction(holder: Holder, commit: bool)
            -> Result<(ProducerId, ProducerEpoch), transactions::Error>,
            needs [transactional_id(Operation::Write, &holder.id)];
        /// Stores offsets with a transaction. Answers those that will not be.
        add_offsets(add: TransactionOffsets) -> Result<Vec<PartitionFailure>, transactions::Error>,
            needs of_commit(&add.offsets).chain([transactional_id(Operation::Write, &add.holder.id)]);
        /// One transaction.
        get_transaction(id: TransactionalId) -> Result<Transaction, transactions::Error>,
            needs [transactional_id(Operation::Describe, &id)];
    }

    administered_by! { transactions:
        /// Aborts what is open, whichever producer holds the id.
        abort_transaction(id: TransactionalId) -> Result<Transaction, transactions::Error>,
            needs [transactional_id(Operation::Alter, &id)];
    }

    listed_by! { transactions:
        /// A page of transactional ids.
        list_transactions(ListTransactions) -> Result<TransactionPage, transactions::Error>,
            transactions by id as transactional_id;
    }
}

/// Tokens, access rules and quotas: for administrators who have said who they are, also where others need not.
impl Broker {
    administered_by! { admin:
        /// Makes a token for a principal.
        create_token(principal: String, new: NewToken) -> Result<TokenInfo, admin::Error>,
            needs [cluster(Operation::Admin)], about &principal;
        /// Makes a token that replaces another one, which stays valid for `overlap`.
        rotate_token(old: TokenId, overlap: Duration, new: NewToken) -> Result<TokenInfo, admin::Error>,
            needs [cluster(Operation::Admin)], about old;
        /// Ends a token at once. Answers the nodes that could not be told.
        revoke_token(id: TokenId) -> Result<(TokenInfo, Vec<NodeId>), admin::Error>,
            needs [cluster(Operation::Admin)], about id;
        /// Adds operations to an access rule, and answers how the rule is then.
        grant(rule: Rule) -> Result<Rule, admin::Error>, needs [cluster(Operation::Admin)], about &rule;
        /// Takes operations from an access rule. Answers the nodes that could not be told.
        revoke(rule: Rule) -> Result<Vec<NodeId>, admin::Error>, needs [cluster(Operation::Admin)], about &rule;
        /// Limits what a principal uses; a quota without any limit is none.
        set_quota(principal: String, quota: Quota) -> Result<(), admin::Error>,
            needs [cluster(Operation::Admin)], about format_args!("{principal} {quota:?}");
    }

    answered_by! { admin:
        /// A page of tokens.
        list_tokens(list: ListAccess) -> Result<AccessPage<TokenInfo>, admin::Error>,
            needs [cluster(Operation::Admin)];
        /// A page of access rules.
        list_rules(list: ListAccess) -> Result<AccessPage<Rule>, admin::Error>,
            needs [cluster(Operation::Admin)];
        /// A page of quotas, by principal.
        list_quotas(list: ListAccess) -> Result<AccessPage<(String, Quota)>, admin::Error>,
            needs [cluster(Operation::Admin)];
        /// The rule that allows a principal this, if there is one.
        check_access(principal: String, operation: Operation, resource: ResourcePattern)
            -> Result<Option<Rule>, admin::Error>, needs [cluster(Operation::Admin)];
    }
}
