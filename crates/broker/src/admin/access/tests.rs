//! Tokens and access rules: where they hold and from when, and what callers see of the rest.

use super::*;
use crate::admin::ListTopics;
use crate::admin::partitions::ListPartitions;
use crate::groups::{CommitOffsets, ListGroups};
use crate::queue::{Event, Open, Policy, Room, UpdateQueue};
use crate::testing::{Cluster, Node, administrator, batch, config, context, offset_commit};
use crate::{Broker, Denied, ShownToken};
use flotilla_types::access::Verdict;
use flotilla_types::error::Describe;
use flotilla_types::{Clock as _, Failure, GroupId, PartitionId, Permission, Principal, Reason, TopicName};

fn billing() -> Context {
    Context { principal: Principal::Named("billing".into()), ..context() }
}

/// Has a node ask the controller what it knows: before that nobody is refused for good.
async fn caught_up(broker: &Broker) {
    broker.list_rules(&administrator(), ListAccess::default()).await.unwrap();
}

/// Its hash has its id in each byte.
fn token(id: u8, lifetime: Option<Duration>) -> NewToken {
    NewToken { id: TokenId(id.into()), hash: TokenHash([id; 32]), lifetime }
}

fn rule(operations: &str, resource: &str) -> Rule {
    let (operations, resource) = (operations.parse().unwrap(), resource.parse().unwrap());
    Rule { principal: "billing".to_owned(), resource, operations }
}

fn refusal<T: std::fmt::Debug>(answer: Result<T, impl Describe>) -> Failure {
    match answer {
        Ok(answer) => panic!("answered {answer:?}"),
        Err(error) => error.describe(),
    }
}

/// What a node says of the token that [`token`] makes.
fn authenticated(broker: &Broker, id: u8) -> Result<Principal, Denied> {
    broker.authenticate(TokenId(id.into()), &TokenHash([id; 32]))
}

#[tokio::test(start_paused = true)]
async fn a_token_holds_on_all_nodes_when_its_call_is_answered() {
    let cluster = Cluster::start(3, |_| ()).await;
    let [one, two, three] = cluster.ids()[..] else { panic!("three nodes were started") };
    let all_say = |id: u8, answer: Result<Principal, Denied>| {
        for broker in cluster.brokers() {
            assert_eq!(authenticated(broker, id), answer);
        }
    };
    let valid = || Ok(billing().principal);
    all_say(1, Err(Denied::NotReady));
    for broker in cluster.brokers() {
        caught_up(broker).await;
    }
    all_say(1, Err(Denied::UnknownToken));
    let (caller, billing) = (administrator(), "billing".to_owned());
    let made = cluster.broker(one).create_token(&caller, billing, token(1, None)).await.unwrap();
    assert_eq!(made.expires_at, None);
    all_say(1, valid());
    let guessed = cluster.broker(two).authenticate(TokenId(1), &TokenHash([2; 32]));
    assert_eq!(guessed, Err(Denied::UnknownToken), "the id alone is no secret");

    // The old token stays valid for a while, and streams that came with it end with it.
    let overlap = Duration::from_secs(10);
    let replaced = cluster.broker(two).rotate_token(&caller, TokenId(1), overlap, token(2, None)).await;
    assert_eq!(replaced.unwrap().principal, "billing");
    all_say(1, valid());
    all_say(2, valid());
    let stream = Context { token: Some(ShownToken::Own(TokenId(1))), ..context() };
    let ended = cluster.broker(three).token_ended(&stream);
    assert!(tokio::time::timeout(overlap / 2, ended).await.is_err());
    assert!(!cluster.broker(three).core.has_token_ended(&stream));
    cluster.broker(three).token_ended(&stream).await;
    assert!(
        cluster.broker(three).core.has_token_ended(&stream)
            && !cluster.broker(three).core.has_token_ended(&caller)
    );
    all_say(1, Err(Denied::Revoked(TokenId(1))));

    // A node that cannot be told is named, and goes on with what it knew.
    let controller = cluster.broker(one).routes().controller.map(|(node, _)| node);
    let silent = if controller == Some(two) { three } else { two };
    cluster.silence(silent);
    let (_, unreached) = cluster.broker(one).revoke_token(&caller, TokenId(2)).await.unwrap();
    assert_eq!(unreached, [silent]);
    assert_eq!(authenticated(cluster.broker(one), 2), Err(Denied::Revoked(TokenId(2))));
    assert_eq!(authenticated(cluster.broker(silent), 2), valid());
}

/// The secret of the first replacement may be lost.
#[tokio::test(start_paused = true)]
async fn a_token_that_is_replaced_again_gives_its_whole_lifetime() {
    let node = Node::start(config()).await;
    let (caller, day) = (administrator(), Duration::from_secs(24 * 60 * 60));
    for (first, lifetime) in [(1, None), (4, Some(day))] {
        let new = token(first, lifetime);
        node.broker.create_token(&caller, "billing".to_owned(), new).await.unwrap();
        for next in [first + 1, first + 2] {
            let (old, overlap) = (TokenId(first.into()), Duration::from_secs(10));
            let made = node.broker.rotate_token(&caller, old, overlap, token(next, None)).await.unwrap();
            assert_eq!(made.lifetime(), lifetime);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_with_a_token_that_says_itself_when_it_does() {
    let node = Node::start(config()).await;
    let ends_at = node.clock.wall() + 300_000;
    let stream = Context { token: Some(ShownToken::Provided { ends_at }), ..context() };
    let ended = tokio::time::timeout(Duration::from_secs(301), node.broker.token_ended(&stream)).await;
    assert!(ended.is_ok() && node.clock.wall() >= ends_at);
}

#[tokio::test(start_paused = true)]
async fn callers_see_what_a_rule_allows_and_nothing_of_the_rest() {
    let node = Node::start(config()).await;
    let broker = &node.broker;
    let name = |name: &str| TopicName::new(name).unwrap();
    // Rules may be missing here yet, and an empty list would be taken for the truth.
    let early = refusal(broker.list_groups(&billing(), ListGroups::default()).await);
    assert_eq!(early.reason, Reason::LeaderNotAvailable);
    let early = refusal(broker.list_partitions(&billing(), ListPartitions::default()).await);
    assert_eq!(early.reason, Reason::LeaderNotAvailable);
    for topic in ["bills", "orders", "secret"] {
        node.topic(topic, 1, Default::default()).await;
        let offset = offset_commit(topic, 0, 0);
        let (member, transaction) = (None, None);
        let group = GroupId::new(topic).unwrap();
        let commit = CommitOffsets { group, member, number: 0, transaction, offsets: vec![offset] };
        assert_eq!(broker.commit_offsets(&context(), commit).await.unwrap(), []);
    }
    caught_up(broker).await;
    // What exists and what does not are refused alike.
    let there = refusal(broker.get_topic(&billing(), &name("secret")).await);
    let absent = refusal(broker.get_topic(&billing(), &name("absent")).await);
    assert_eq!((there.reason, absent.reason), (Reason::PermissionDenied, Reason::PermissionDenied));
    assert_eq!(there.message.replace("secret", "absent"), absent.message);
    let topics = async |context: Context, page_size| {
        let list = ListTopics { page_size, ..ListTopics::default() };
        let page = broker.list_topics(&context, list).await.unwrap();
        let names: Vec<_> = page.topics.iter().map(|topic| topic.name.to_string()).collect();
        (names.join(" "), page.next_page_token)
    };
    assert_eq!(topics(billing(), 0).await, (String::new(), String::new()));

    for granted in [rule("read", "topic:orders"), rule("describe", "topic:b*"), rule("read", "group:bills")] {
        broker.grant(&administrator(), granted).await.unwrap();
    }
    assert_eq!(topics(billing(), 0).await, ("bills orders".to_owned(), String::new()));
    assert_eq!(topics(billing(), 1).await, ("bills".to_owned(), "bills".to_owned()));
    assert_eq!(topics(context(), 0).await.0, "bills orders secret", "nobody has to say who it is here");
    let visible = broker.core.visible(&billing(), &broker.routes());
    assert_eq!(visible.topics.keys().map(TopicName::as_str).collect::<Vec<_>>(), ["bills", "orders"]);
    // A page token names no group that is hidden.
    let list = ListGroups { page_size: 1, ..ListGroups::default() };
    let first = broker.list_groups(&billing(), list.clone()).await.unwrap();
    assert_eq!((first.groups.len(), first.next_page_token.as_str()), (1, "bills"));
    let rest = ListGroups { page_token: first.next_page_token, ..list };
    let rest = broker.list_groups(&billing(), rest).await.unwrap();
    assert_eq!((rest.groups.len(), rest.next_page_token.as_str()), (0, ""));

    assert!(broker.get_topic(&billing(), &name("orders")).await.is_ok());
    let denied = refusal(broker.delete_topic(&billing(), &name("orders"), None).await);
    assert_eq!(denied.message, "billing may not delete topic:orders");
    broker.revoke(&administrator(), rule("read", "topic:orders")).await.unwrap();
    assert_eq!(topics(billing(), 0).await.0, "bills");
}

#[tokio::test(start_paused = true)]
async fn a_worker_gets_records_for_as_long_as_it_may_read_them() {
    let node = Node::start(config()).await;
    let broker = &node.broker;
    let topic = node.topic("orders", 1, Default::default()).await;
    caught_up(broker).await;
    let rules = [rule("read", "topic:orders"), rule("read", "group:mail")];
    let room = Room { records: 1, bytes: 1 };
    for taken in &rules {
        for granted in rules.clone() {
            broker.grant(&administrator(), granted).await.unwrap();
        }
        let open = Open {
            group: GroupId::new("mail").unwrap(),
            member: None,
            partitions: vec![(topic.clone(), PartitionId(0))],
            held: Vec::new(),
            filter: None,
            options: crate::queue::StreamOptions::default(),
        };
        let worker = broker.receive(&billing(), open).await.unwrap();
        node.produce(batch(&topic, &["a"], None)).await.unwrap();
        assert!(matches!(worker.next(room).await, Ok(Event::Records(_))));
        broker.revoke(&administrator(), taken.clone()).await.unwrap();
        node.produce(batch(&topic, &["b"], None)).await.unwrap();
        assert_eq!(refusal(worker.next(room).await).reason, Reason::PermissionDenied);
    }
}

#[tokio::test(start_paused = true)]
async fn who_chooses_where_dead_letters_go_may_read_what_they_are_copies_of() {
    let node = Node::start(config()).await;
    let broker = &node.broker;
    let secret = node.topic("secret", 1, Default::default()).await;
    caught_up(broker).await;
    for granted in [rule("alter", "group:mail"), rule("write", "topic:mine")] {
        broker.grant(&administrator(), granted).await.unwrap();
    }
    let update = |topics: Vec<TopicName>, letters: &str| {
        let policy = Policy { dead_letter_topic: TopicName::new(letters).ok(), ..Policy::default() };
        UpdateQueue { group: GroupId::new("mail").unwrap(), topics, changes: Vec::new(), policy }
    };
    broker.update_queue_group(&administrator(), update(vec![secret], "")).await.unwrap();
    broker.update_queue_group(&billing(), update(Vec::new(), "")).await.unwrap();
    let refused = refusal(broker.update_queue_group(&billing(), update(Vec::new(), "mine")).await);
    assert_eq!(refused.message, "billing may not read topic:secret");
    broker.grant(&administrator(), rule("read", "topic:secret")).await.unwrap();
    broker.update_queue_group(&billing(), update(Vec::new(), "mine")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn access_is_for_administrators_also_where_nobody_has_to_say_who_it_is() {
    let node = Node::start(config()).await;
    let broker = &node.broker;
    caught_up(broker).await;
    for caller in [context(), billing()] {
        let made = broker.create_token(&caller, "me".to_owned(), token(1, None)).await;
        assert_eq!(refusal(made).reason, Reason::PermissionDenied);
        let listed = broker.list_rules(&caller, ListAccess::default()).await;
        assert_eq!(refusal(listed).reason, Reason::PermissionDenied);
    }
    let granted = broker.grant(&administrator(), rule("admin", "cluster")).await.unwrap();
    assert_eq!(granted.id(), "cluster/billing");
    assert_eq!(Rule::from_id(&granted.id()).unwrap().principal, "billing");
    broker.create_token(&billing(), "me".to_owned(), token(1, None)).await.unwrap();
    broker.create_token(&billing(), "you".to_owned(), token(2, None)).await.unwrap();
    let unknown = refusal(broker.revoke_token(&billing(), TokenId(9)).await);
    assert_eq!(unknown.reason, Reason::NotFound);
    assert_eq!(unknown.metadata, [("resource", "token".to_owned())]);
    let list = |page_token: String| ListAccess { page_size: 1, page_token, ..ListAccess::default() };
    let first = broker.list_tokens(&billing(), list(String::new())).await.unwrap();
    let second = broker.list_tokens(&billing(), list(first.next_page_token)).await.unwrap();
    assert_eq!((first.items[0].principal.as_str(), second.items[0].principal.as_str()), ("me", "you"));
    assert_eq!(second.next_page_token, "");
    let of_you = ListAccess { principal: Some("you".to_owned()), ..ListAccess::default() };
    assert_eq!(broker.list_tokens(&billing(), of_you).await.unwrap().items, second.items);
    let (orders, who) = ("topic:orders*".parse().unwrap(), "billing".to_owned());
    let allowed = broker.check_access(&billing(), who, Permission::Write, orders).await.unwrap();
    assert_eq!(allowed, Verdict::Allowed(granted.into()));
}
