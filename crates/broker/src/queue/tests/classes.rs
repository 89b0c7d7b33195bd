//! Priorities, fairness between tenants, and keys with a large backlog.

use super::backlogs::{append_all, node_after};
use super::filters::{keyed, set};
use super::leaders::{leader_and_others, start};
use super::*;
use crate::groups::cause;
use flotilla_types::{FeatureLevel, Selector};

/// Many times the records that the lease table holds.
const BACKLOG: usize = 30_000;

pub(super) fn job(priority: &str, tenant: &str) -> Vec<u8> {
    let mut job = Vec::new();
    for (name, value) in
        [("priority", priority), ("tenant", tenant)].into_iter().filter(|(_, value)| !value.is_empty())
    {
        record::add_header(&mut job, name, value.as_bytes());
    }
    job
}

pub(super) fn header(name: &str) -> Option<Selector> {
    Some(Selector::Header(name.to_owned()))
}

async fn ranked(jobs: &[Vec<u8>]) -> Node {
    let node = node_after(Policy::default(), &[]).await;
    set(&node.broker, Setting::PriorityBy(header("priority"))).await;
    set(&node.broker, Setting::FairBy(header("tenant"))).await;
    append_all(&node, jobs).await;
    node
}

pub(super) async fn acknowledge(broker: &Broker, deliveries: &[Delivery]) {
    let settlements = deliveries.iter().map(|delivery| says(delivery, Outcome::Acknowledge)).collect();
    assert!(broker.settle(&context(), &group(), settlements).await.unwrap().iter().all(Option::is_none));
}

/// Takes and acknowledges this many records, in batches of at most `batch`.
pub(super) async fn work(broker: &Broker, count: usize, batch: usize) -> Vec<u64> {
    let mut done = Vec::new();
    while done.len() < count {
        let taken = take(broker, batch.min(count - done.len()) as u32).await;
        acknowledge(broker, &taken).await;
        done.extend(offsets(&taken));
    }
    done
}

/// Lets the leader read the log to its end.
pub(super) async fn await_scan(broker: &Broker) {
    let is_scanned = async || backlogs::summary(broker).await.depth.unscanned == 0;
    until("the scan", is_scanned).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
}

async fn causes(broker: &Broker) -> Vec<String> {
    broker
        .explain_group(&context(), group())
        .await
        .unwrap()
        .into_iter()
        .map(|finding| finding.cause)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn higher_priorities_come_first_and_an_invalid_one_counts_as_4() {
    let node =
        ranked(&["0", "", "9", "high", "4", "10", "5", "-1", "09"].map(|priority| job(priority, ""))).await;
    assert_eq!(work(&node.broker, 9, 1).await, [2, 5, 8, 6, 1, 3, 4, 0, 7]);
}

#[tokio::test(start_paused = true)]
async fn the_tenant_with_the_fewest_leases_is_next_and_ties_rotate() {
    let node = ranked(&["a", "a", "a", "a", "b", "b", "b", "c"].map(|tenant| job("", tenant))).await;
    assert_eq!(work(&node.broker, 3, 1).await, [0, 4, 7]);
    let held = take(&node.broker, 1).await;
    assert_eq!(offsets(&held), [1]);
    assert_eq!(work(&node.broker, 4, 1).await, [5, 6, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_stops_at_its_limit_in_all_priorities_and_explain_names_it() {
    let node = ranked(&[job("9", "a"), job("1", "a"), job("5", "a"), job("0", "b")]).await;
    set(&node.broker, Setting::MaxInFlightPerTenant(Some(2))).await;
    let mut held = take(&node.broker, 10).await;
    held.sort_by_key(|delivery| delivery.offset);
    assert_eq!((offsets(&held), take_now(&node.broker).await), (vec![0, 2, 3], vec![]));
    assert!(causes(&node.broker).await.iter().any(|found| found == cause::TENANT_LIMIT));
    acknowledge(&node.broker, &held[..1]).await;
    assert_eq!(take_now(&node.broker).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn an_urgent_record_and_a_new_tenant_overtake_a_backlog_of_which_nothing_is_lost() {
    let node = ranked(&vec![job("", "large"); BACKLOG]).await;
    let mut done = work(&node.broker, 1, 1).await;
    await_scan(&node.broker).await;
    append(&node, &[job("", "small"), job("9", "large")]).await;
    let overtaking = work(&node.broker, 2, 1).await;
    assert_eq!(overtaking, [BACKLOG as u64 + 1, BACKLOG as u64]);
    done.extend(work(&node.broker, BACKLOG - 1, 1_000).await);
    assert!(done.into_iter().eq(0..BACKLOG as u64));
    assert_eq!(backlogs::summary(&node.broker).await.depth.total(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_key_with_a_large_backlog_blocks_only_itself() {
    let node = node_after(Policy { order_by_key: true, ..Policy::default() }, &[]).await;
    append_all(&node, &vec![keyed("hot"); BACKLOG]).await;
    append(&node, &[keyed("other")]).await;
    let mut held = take(&node.broker, 10).await;
    if held.len() == 1 {
        held.extend(take(&node.broker, 10).await);
    }
    assert_eq!(offsets(&held), [0, BACKLOG as u64]);
    acknowledge(&node.broker, &held).await;
    // Beyond the key's share of the table.
    assert!(work(&node.broker, 4_200, 10).await.into_iter().eq(1..=4_200));
}

#[tokio::test(start_paused = true)]
async fn many_more_tenants_than_the_table_holds_take_turns_and_an_urgent_job_is_first() {
    const TENANTS: usize = BACKLOG / 2;
    let jobs: Vec<_> = (0..BACKLOG).map(|number| job("", &(number / 2).to_string())).collect();
    let node = ranked(&jobs).await;
    append(&node, &[job("9", "urgent")]).await;
    assert_eq!(work(&node.broker, 1, 1).await, [BACKLOG as u64]);
    let mut done = work(&node.broker, BACKLOG, 1_000).await;
    // A tenant whose first job never left the table can have its second turn early.
    let in_table = crate::queue::table::WINDOW + Policy::default().max_in_flight as usize;
    let served = done[..TENANTS].iter().filter(|offset| **offset % 2 == 0).count();
    assert!(served >= TENANTS - in_table, "{served} tenants were served first");
    assert_eq!(causes(&node.broker).await, [""; 0]);
    done.sort_unstable();
    assert!(done.into_iter().eq(0..BACKLOG as u64));
}

#[tokio::test(start_paused = true)]
#[ignore = "settles a million records: scripts/soak once groups"]
async fn priorities_hold_when_urgent_records_leave_many_gaps() {
    // Each urgent record leaves a gap.
    const PAIRS: usize = 260_000;
    let jobs: Vec<_> = (0..PAIRS).flat_map(|_| [job("0", ""), job("9", "")]).collect();
    let node = node_after(Policy::default(), &[]).await;
    set(&node.broker, Setting::PriorityBy(header("priority"))).await;
    append_all(&node, &jobs).await;
    let mut done = work(&node.broker, 1, 1).await;
    await_scan(&node.broker).await;
    while done.len() < jobs.len() {
        let count = (jobs.len() - done.len()).min(1_000);
        done.extend(work(&node.broker, count, count).await);
    }
    assert!(done[..PAIRS].iter().all(|offset| offset % 2 == 1), "the urgent records come first");
    done.sort_unstable();
    assert!(done.into_iter().eq(0..jobs.len() as u64));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_keeps_the_priorities_and_counts_no_attempts() {
    let mut cluster = start(&["first"]).await;
    let (leader, others) = leader_and_others(&cluster);
    until("the feature level", async || {
        cluster.brokers().all(|broker| broker.core.has_level(FeatureLevel::LATEST))
    })
    .await;
    configure(&others[0], Policy::default()).await;
    set(&others[0], Setting::PriorityBy(header("priority"))).await;
    let produce = async |broker: &Broker, jobs: &[Vec<u8>]| {
        let request = batch_of(&topic(), &body(jobs), jobs.len() as u32, Compression::None, None);
        let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
        broker.produce(&context(), request, permit).await.await.unwrap();
    };
    let mut jobs = vec![job("", ""); 8_999];
    jobs.extend([job("9", ""), job("8", "")]);
    produce(cluster.broker(leader), &jobs).await;
    assert_eq!(work(&others[0], 1, 1).await, [9_000]);
    cluster.kill(leader);
    let urgent = take(&others[0], 1).await;
    assert_eq!(offsets(&urgent), [9_001]);
    let rest = take(&others[0], 3).await;
    assert_eq!(offsets(&rest), [0, 1, 2]);
    assert!(rest.iter().all(|delivery| delivery.delivery_count == 1));
}

#[tokio::test(start_paused = true)]
async fn removing_the_settings_returns_to_log_order() {
    let node = ranked(&["0", "1", "2", "3"].map(|priority| job(priority, ""))).await;
    assert_eq!(work(&node.broker, 1, 1).await, [3]);
    set(&node.broker, Setting::PriorityBy(None)).await;
    set(&node.broker, Setting::FairBy(None)).await;
    assert_eq!(work(&node.broker, 3, 1).await, [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn conflicting_settings_are_refused() {
    for (order_by_key, change, expected) in [
        (true, Setting::PriorityBy(header("priority")), "the group orders by key"),
        (true, Setting::FairBy(header("tenant")), "the group orders by key"),
        (false, Setting::PriorityBy(Some(Selector::Key)), "expected a header"),
        (false, Setting::MaxInFlightPerTenant(Some(10_001)), "expected 1 to 10000"),
        (false, Setting::MaxInFlightPerTenant(Some(1)), "set fair_by"),
    ] {
        let policy = Policy { order_by_key, ..Policy::default() };
        let node = node_after(policy.clone(), &[]).await;
        let update =
            UpdateQueue { group: group(), topics: Vec::new(), policy, changes: vec![change.clone()] };
        for error in [
            node.broker
                .change_queue_settings(&context(), &group(), vec![change])
                .await
                .unwrap_err()
                .describe(),
            node.broker.update_queue_group(&context(), update).await.unwrap_err().describe(),
        ] {
            assert!(error.reason == Reason::InvalidArgument && error.message.contains(expected), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fair_group_loads_a_batch_only_a_few_times_even_if_the_cache_cannot_hold_one_per_tenant() {
    for (tenants, most_loads) in [(4, 3), (40, 20)] {
        let node = Node::start(crate::Config {
            read_bytes: flotilla_types::bytesize::ByteSize(8 << 20),
            ..config()
        })
        .await;
        node.await_level(FeatureLevel::LATEST).await;
        node.topic("orders", 1, TopicSettings::default()).await;
        configure(&node.broker, Policy::default()).await;
        set(&node.broker, Setting::FairBy(header("tenant"))).await;
        for tenant in 0..tenants {
            append(&node, &vec![job("", &format!("{tenant:2000}")); 100]).await;
        }
        let mut done = work(&node.broker, tenants * 100, 10).await;
        done.sort_unstable();
        assert!(done.into_iter().eq(0..tenants as u64 * 100));
        let loads = node.broker.metrics().fetch_loaded_bytes.get() as usize / (tenants * 100 * 2000);
        assert!(loads < most_loads, "{tenants} tenants: {loads}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_with_many_keys_does_not_load_a_batch_for_each_job() {
    const KEYS: usize = 200;
    let read_bytes = flotilla_types::bytesize::ByteSize(2 << 20);
    let node = Node::start(crate::Config { read_bytes, ..config() }).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    configure(&node.broker, backlogs::by_key()).await;
    for key in 0..KEYS {
        append(&node, &vec![keyed(&format!("{key:1000}")); 50]).await;
    }
    await_scan(&node.broker).await;
    work(&node.broker, KEYS * 50, 1_000).await;
    let loads = node.broker.metrics().fetch_loaded_bytes.get() as usize / (KEYS * 50 * 1000);
    assert!(loads < 8, "{loads}");
}

#[tokio::test(start_paused = true)]
async fn the_first_stream_of_a_worker_waits_briefly_for_its_more_urgent_partition() {
    let node = ranked(&[job("1", "")]).await;
    backlogs::add_partition_with(&node, job("9", "")).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (stream, room) = (
        node.broker.receive(&context(), open("a", Vec::new())).await.unwrap(),
        Room { records: 1, bytes: 1 << 20 },
    );
    tokio::time::timeout(Duration::from_millis(400), stream.next(room)).await.unwrap_err();
    assert!(matches!(stream.next(room).await, Ok(Event::Records(_))), "it has no other stream");
}
