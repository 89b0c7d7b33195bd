//! What each operation of the API charges to a quota, and which quotas delay it.

use crate::access::quotas::Used;
use crate::admin::{ListAccess, Rule};
use crate::gateway::{Read, ReadLimits};
use crate::produce::NewRecord;
use crate::queue::{Event, Open, Pull, Room, StreamOptions};
use crate::telemetry::metrics::BoundLabel;
use crate::testing::{Node, administrator, batch, body, config, context, fetch_request, record};
use crate::{Context, Denied, fetch};
use flotilla_types::error::Describe;
use flotilla_types::quota::{QuotaChange, QuotaEntity, QuotaLimits};
use flotilla_types::topic::TopicSettings;
use flotilla_types::trace::Carried;
use flotilla_types::{Clock as _, FeatureLevel, GroupId, PartitionId, Principal, Quota, Reason, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;

const VALUE: &str = "hello";
/// With one unit per second and a burst of one second, this usage causes `DELAY`.
const EXCESS: u64 = 16;
const DELAY: Duration = Duration::from_secs(15);
const MAX_WAIT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
enum Call {
    AnyRequest,
    Produce,
    RejectedProduce,
    Fetch,
    Pull,
    Receive,
    Metadata,
    ForwardedProduce,
    ForwardedFetch,
}

/// A node with one record in the topic `source`, an empty topic `sink`, and ACLs that allow every principal to use them.
async fn start() -> Node {
    let node = Node::start(config()).await;
    let source = node.topic("source", 1, TopicSettings::default()).await;
    node.topic("sink", 1, TopicSettings::default()).await;
    node.produce(batch(&source, &[VALUE], None)).await.unwrap();
    for (operations, resource) in [("read", "topic:source"), ("write", "topic:sink*"), ("read", "group:*")] {
        let (operations, resource) = (operations.parse().unwrap(), resource.parse().unwrap());
        let rule = Rule { principal: "*".to_owned(), resource, operations };
        node.broker.grant(&administrator(), rule).await.unwrap();
    }
    // Listing is refused until the node has synchronized its ACLs with the controller.
    node.broker.list_rules(&administrator(), ListAccess::default()).await.unwrap();
    node
}

/// A new principal whose quotas all allow one unit per second.
async fn limited(node: &Node, name: String) -> Context {
    let quota = Quota { produce_bytes: 1, fetch_bytes: 1, requests: 1 };
    node.broker.set_quota(&administrator(), name.clone(), quota).await.unwrap();
    Context { principal: Principal::Named(name.into()), ..context() }
}

fn seconds(time: Duration) -> u64 {
    (time + Duration::from_millis(500)).as_secs()
}

/// The units that were charged to a quota less than half a second ago.
fn usage(node: &Node, caller: &Context, used: Used) -> u64 {
    seconds(node.broker.core.charge(caller, used, EXCESS)) - DELAY.as_secs()
}

/// Performs the call as a protocol does. Returns the throttle time, if the response has one.
async fn perform(node: &Node, caller: &Context, call: Call) -> Option<Duration> {
    let (broker, source) = (&node.broker, TopicName::new("source").unwrap());
    let group = GroupId::new(&caller.principal.to_string()).unwrap();
    match call {
        Call::AnyRequest => Some(broker.admit_request(caller, || Ok(())).await.unwrap()),
        Call::Produce | Call::RejectedProduce => {
            let exists = matches!(call, Call::Produce);
            let topic = TopicName::new(if exists { "sink" } else { "sink-missing" }).unwrap();
            let request = batch(&topic, &[VALUE], None);
            assert!(broker.ready_to_produce(caller).await);
            let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
            let pending = broker.produce(caller, request, permit).await;
            let throttle_time = pending.throttle_time();
            assert_eq!(pending.await.is_ok(), exists);
            Some(throttle_time)
        }
        Call::Fetch => {
            let request = fetch::Request { max_wait: MAX_WAIT, ..fetch_request(&[(&source, 0, 0)]) };
            let fetched = broker.fetch(caller, request).await;
            Some(fetched.unwrap().throttle_time)
        }
        Call::Pull => {
            let pull = Pull {
                group,
                topic: source,
                max_records: 1,
                max_wait: MAX_WAIT,
                side: crate::queue::Side::Stable,
                lease: None,
            };
            assert_eq!(broker.pull(caller, pull).await.unwrap().len(), 1);
            None
        }
        Call::Receive => {
            let (partitions, options) = (vec![(source, PartitionId(0))], StreamOptions::default());
            let open = Open { group, member: None, partitions, held: Vec::new(), filter: None, options };
            let receiver = broker.receive(caller, open).await.unwrap();
            let event = broker.receive_next(caller, &receiver, Room { records: 1, bytes: 1 }).await;
            assert!(matches!(event, Ok(Event::Records(_))), "{event:?}");
            None
        }
        Call::ForwardedProduce => {
            let request = batch(&TopicName::new("sink").unwrap(), &[VALUE], None);
            assert!(broker.ready_to_produce(caller).await);
            let (throttle_time, forwarded) = broker.forward_produce(caller, request, Carried::Absent).await;
            forwarded.unwrap().await.unwrap();
            Some(throttle_time)
        }
        Call::ForwardedFetch => {
            let request = fetch::Request { max_wait: MAX_WAIT, ..fetch_request(&[(&source, 0, 0)]) };
            let caller = Context { forwarding: true, ..caller.clone() };
            Some(broker.fetch(&caller, request).await.unwrap().throttle_time)
        }
        Call::Metadata => {
            broker.metadata(caller, &BTreeSet::from([source]), None).unwrap();
            None
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_operation_charges_and_waits_for_its_quotas() {
    use Used::{Fetched, Produced, Requests};
    let node = start().await;
    let record = record(VALUE.as_bytes(), None);
    let (record_bytes, batch_bytes) = (record.len() as u64, body(&[record]).len() as u64);
    // The call, its charges, and the throttle time of its response in seconds. A quota delays the calls that it is
    // charged for, and no others.
    let table = [
        (Call::AnyRequest, vec![(Requests, 1)], Some(0)),
        (Call::Produce, vec![(Produced, batch_bytes), (Requests, 1)], Some(batch_bytes - 1)),
        (Call::RejectedProduce, vec![(Produced, batch_bytes), (Requests, 1)], Some(batch_bytes - 1)),
        (Call::Fetch, vec![(Fetched, batch_bytes)], Some(batch_bytes - 1)),
        (Call::Pull, vec![(Fetched, record_bytes)], None),
        (Call::Receive, vec![(Fetched, record_bytes)], None),
        (Call::Metadata, vec![], None),
        (Call::ForwardedProduce, vec![(Produced, batch_bytes), (Requests, 1)], Some(batch_bytes - 1)),
        (Call::ForwardedFetch, vec![(Fetched, batch_bytes)], Some(batch_bytes - 1)),
    ];
    for (row, (call, charges, throttle_time)) in table.into_iter().enumerate() {
        let caller = limited(&node, format!("within-{row}")).await;
        assert_eq!(perform(&node, &caller, call).await.map(seconds), throttle_time, "{call:?}");
        let charged = Used::ALL.into_iter().map(|used| (used, usage(&node, &caller, used)));
        assert_eq!(charged.filter(|(_, units)| *units > 0).collect::<Vec<_>>(), charges, "{call:?}");

        for used in Used::ALL {
            let caller = limited(&node, format!("over-{row}-{}", used as usize)).await;
            let label = BoundLabel { bound: used.name() };
            let waits = || node.broker.metrics().quota_waits.get_or_create(&label).get();
            let (waits_before, started) = (waits(), node.clock.monotonic());
            node.broker.core.charge(&caller, used, EXCESS);
            perform(&node, &caller, call).await;
            let is_delayed = node.clock.monotonic().since(started) >= DELAY;
            let applies = charges.iter().any(|(quota, _)| *quota == used);
            assert_eq!(
                (is_delayed, waits() - waits_before),
                (applies, u64::from(applies)),
                "{call:?}, {used:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn plain_records_are_charged_once_and_a_long_delay_fails_the_request() {
    let node = start().await;
    let caller = limited(&node, "billing".to_owned()).await;
    let name = |name| TopicName::new(name).unwrap();
    let records = [NewRecord { value: Some(VALUE.into()), ..NewRecord::default() }];
    let send = async || node.broker.send_records(&caller, &name("sink"), &records).await.map(drop);
    let read = Read {
        topic: name("source"),
        partition: None,
        cursor: String::new(),
        from: String::new(),
        max_records: 1,
        max_wait: Duration::ZERO,
        filter: None,
        limits: ReadLimits::default(),
    };
    let read = async || node.broker.read_records(&caller, read.clone()).await.map(drop);
    assert_eq!((send().await, read().await), (Ok(()), Ok(())));
    // The value, and for a write the four bytes that frame it.
    assert_eq!(Used::ALL.map(|used| usage(&node, &caller, used)), [9, 5, 0]);
    for result in [send().await, read().await] {
        assert_eq!(result.unwrap_err().describe().reason, Reason::QuotaExceeded);
    }
}

#[tokio::test(start_paused = true)]
async fn credentials_are_validated_again_only_after_a_delay() {
    let node = start().await;
    let caller = limited(&node, "billing".to_owned()).await;
    let revoked = || Err(Denied::UnknownToken);
    assert_eq!(node.broker.admit_request(&caller, revoked).await, Ok(Duration::ZERO));
    node.broker.core.charge(&caller, Used::Requests, EXCESS);
    assert_eq!(node.broker.admit_request(&caller, revoked).await, Err(Denied::UnknownToken));
    assert_eq!(
        usage(&node, &caller, Used::Requests),
        1,
        "only the burst is left: the request was not charged"
    );
}

fn kafka_client(principal: &str, client_id: &str) -> Context {
    Context { principal: Principal::from_name(principal), client_id: Some(client_id.into()), ..context() }
}

fn replacing((principal, client_id): (&str, &str), limits: [Option<u64>; 3]) -> QuotaChange {
    QuotaChange::replacing(QuotaEntity::new(principal, client_id), QuotaLimits::from_each(limits))
}

/// Removes one level after the other. The throttle time shows which level applies, and which clients share its bucket.
#[tokio::test(start_paused = true)]
async fn the_most_specific_of_eight_levels_applies() {
    let node = start().await;
    node.await_level(FeatureLevel::LATEST).await;
    let levels = [("u", "c"), ("u", "*"), ("u", ""), ("*", "c"), ("*", "*"), ("*", ""), ("", "c"), ("", "*")];
    let set = async |entity: (&str, &str), rate: Option<u64>| {
        // The fetch limit keeps the quota in place.
        node.broker
            .change_quota(&administrator(), replacing(entity, [rate, Some(1), None]), false)
            .await
            .unwrap();
    };
    for (rate, entity) in (1..).zip(levels) {
        set(entity, Some(rate)).await;
    }
    let charge =
        |caller: Context, bytes: u64| seconds(node.broker.core.charge(&caller, Used::Produced, bytes));
    for (rate, entity) in (1..).zip(levels) {
        assert_eq!(charge(kafka_client("u", "c"), EXCESS * rate), DELAY.as_secs(), "{entity:?}");
        for (other, is_shared) in [
            (kafka_client("u", "d"), entity.1.is_empty()),
            (Context { client_id: None, ..kafka_client("u", "") }, entity.1.is_empty()),
            (kafka_client("v", "c"), entity.0.is_empty()),
            (kafka_client("anonymous", "c"), entity.0.is_empty()),
            (kafka_client("administrator", "c"), false),
        ] {
            assert_eq!(charge(other.clone(), 0) > 0, is_shared, "{entity:?} {other:?}");
        }
        set(entity, None).await;
        tokio::time::sleep(MAX_WAIT).await;
    }
    assert_eq!(charge(kafka_client("u", "c"), 1 << 30), 0);
}

#[tokio::test(start_paused = true)]
async fn a_rate_that_set_quota_omits_stays_unlimited() {
    let node = start().await;
    node.await_level(FeatureLevel::LATEST).await;
    let (broker, admin) = (&node.broker, administrator());
    let (default, own) =
        (Quota { produce_bytes: 1, ..Quota::default() }, Quota { requests: 1, ..Quota::default() });
    broker.set_quota(&admin, "*".to_owned(), default).await.unwrap();
    broker.set_quota(&admin, "complete".to_owned(), own).await.unwrap();
    broker.change_quota(&admin, replacing(("partial", ""), [None, None, Some(1)]), false).await.unwrap();
    broker.change_quota(&admin, replacing(("", "c"), [None, Some(1), None]), false).await.unwrap();
    for (principal, expected) in
        [("complete", [false, false, true]), ("partial", [true; 3]), ("anonymous", [false, true, false])]
    {
        let is_limited = |used| !broker.core.charge(&kafka_client(principal, "c"), used, EXCESS).is_zero();
        assert_eq!(Used::ALL.map(is_limited), expected, "{principal}");
    }
    let listed = broker.list_quotas(&admin, ListAccess::default()).await.unwrap().items;
    let listed: Vec<Quota> = listed.into_iter().map(|(_, quota)| quota).collect();
    assert_eq!(listed, [default, own, Quota { requests: 1, ..default }]);
}

#[tokio::test(start_paused = true)]
async fn anonymous_clients_manage_only_client_ids_and_only_without_authentication() {
    let node = start().await;
    node.await_level(FeatureLevel::LATEST).await;
    limited(&node, "billing".to_owned()).await;
    for is_open in [false, true] {
        for entity in [("", "c"), ("u", "c"), ("*", "")] {
            let result = node.broker.change_quota(&context(), replacing(entity, [Some(1); 3]), false).await;
            assert_eq!(result.is_ok(), is_open && entity.0.is_empty(), "{entity:?}");
        }
        let listed = node.broker.list_quota_entries(&context(), ListAccess::default()).await;
        assert_eq!(listed.ok().map(|page| page.items.len()), is_open.then_some(1));
        node.broker.open_client_quotas();
    }
}
