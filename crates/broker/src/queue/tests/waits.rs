//! A caller waits until its jobs are final.

use super::acls::caller;
use super::backlogs::{HOUR_MS, Step, add_partition_with, apply, first_shard, node_after};
use super::classes::acknowledge;
use super::deep::parked;
use super::filters::{keyed, set};
use super::jobs::at;
use super::leaders::{leader_and_others, start};
use super::*;
use crate::Context;
use crate::admin::Rule;
use crate::forward::wire::{encode_failure, unreadable_request};
use crate::testing::{Script, administrator};
use JobState::{Dead, Delayed, Deleted, Expired, Finished, Retrying, Running, Skipped, Unknown, Waiting};
use flotilla_types::{Clock, FeatureLevel, LevelRange};
use futures::future::join_all;
use std::pin::pin;
use tokio::time::{sleep, timeout};

/// The longest wait of one call, and the time within which a change must end it.
const WAIT: Duration = Duration::from_secs(30);
const PROMPTLY: Duration = Duration::from_millis(200);
const SECOND: Duration = Duration::from_secs(1);

fn address(offset: u64) -> JobAddress {
    JobAddress { topic: topic(), partition: PartitionId(0), offset: Offset(offset) }
}

async fn wait_as(broker: &Broker, caller: &Context, offsets: &[u64]) -> Result<Vec<Job>, Reason> {
    let addresses: Vec<JobAddress> = offsets.iter().copied().map(address).collect();
    broker.wait_jobs(caller, &group(), &addresses, WAIT).await.map_err(|error| error.describe().reason)
}

async fn wait(broker: &Broker, offsets: &[u64]) -> Result<Vec<JobState>, Reason> {
    Ok(wait_as(broker, &context(), offsets).await?.into_iter().map(|job| job.state).collect())
}

/// Requires that `waiting` continues until `change`, and ends within `limit` of it.
async fn ended_by<T>(
    waiting: impl Future<Output = T>,
    change: impl Future<Output = ()>,
    limit: Duration,
) -> T {
    let (has_started, mut waiting) = (std::cell::Cell::new(false), pin!(waiting));
    let changed = async {
        sleep(SECOND).await;
        has_started.set(true);
        change.await;
    };
    let mut changed = pin!(changed);
    tokio::select! {
        biased;
        () = &mut changed => timeout(limit, waiting).await.expect("the change ends the wait"),
        result = &mut waiting => {
            assert!(has_started.get(), "the wait has ended before the change");
            changed.await;
            result
        }
    }
}

/// What happens to a job while its caller waits.
#[derive(Clone, Copy, Debug)]
enum Then {
    /// A worker takes the job, and reports each outcome in turn.
    Worked(&'static [Outcome]),
    Cancelled,
    Trimmed,
    Filtered,
    Expires,
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_its_job_wherever_that_is_stored() {
    use Outcome::{Acknowledge, Reject, Release, Retry};
    for (then, expected, error) in [
        (Then::Worked(&[Acknowledge]), Finished, ""),
        (Then::Worked(&[Release, Retry, Acknowledge]), Finished, ""),
        (Then::Worked(&[Reject]), Dead, "no stock"),
        (Then::Worked(&[Retry, Retry]), Dead, "no stock"),
        (Then::Cancelled, JobState::Cancelled, ""),
        (Then::Trimmed, Deleted, ""),
        (Then::Filtered, Skipped, ""),
        (Then::Expires, Expired, ""),
    ] {
        for is_parked in [false, true] {
            let step =
                if matches!(then, Then::Expires) { Step::Expiring(1, HOUR_MS) } else { Step::Plain(1) };
            let node = node_after(Policy { max_deliveries: 2, ..Policy::default() }, &[step]).await;
            let broker = &node.broker;
            let delay = async |delay: Duration| {
                broker.reschedule_jobs(&context(), &at(0), Due::After(delay)).await.unwrap();
            };
            if is_parked {
                delay(Duration::from_secs(1_800)).await;
                until("a parked job", async || parked(broker) == 1).await;
            }
            let change = async {
                match then {
                    Then::Worked(outcomes) => {
                        delay(Duration::ZERO).await;
                        for outcome in outcomes {
                            let settlement = says(&take(broker, 1).await[0], *outcome);
                            let (delay, reason) = (Some(Duration::ZERO), "no stock".to_owned());
                            assert_eq!(
                                settle(broker, Settlement { delay, reason, ..settlement }).await,
                                None
                            );
                        }
                    }
                    Then::Cancelled => _ = broker.cancel_records(&context(), &at(0)).await.unwrap(),
                    Then::Trimmed => apply(&node, Step::Trim(1)).await,
                    Then::Filtered => set(broker, Setting::Filter(Some(r#"key == "a""#.to_owned()))).await,
                    Then::Expires => node.skip(Duration::from_secs(3_600)),
                }
            };
            // The next sweep finds the jobs that no request has changed.
            let limit = if matches!(then, Then::Filtered | Then::Expires) { 5 * SECOND } else { PROMPTLY };
            // After a change of the filter, the partition cannot tell why a job that was parked has ended.
            let expected = if is_parked && expected == Skipped { JobState::Settled } else { expected };
            let job = ended_by(wait_as(broker, &context(), &[0]), change, limit).await.unwrap().remove(0);
            assert_eq!(
                (job.state, job.last_error.as_str()),
                (expected, error),
                "{then:?}, parked: {is_parked}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_returns_the_current_states_at_its_timeout_and_does_not_wait_for_a_missing_job() {
    let steps = [Step::Plain(4), Step::Delayed(1, HOUR_MS), Step::Aborted(1)];
    let node = node_after(Policy { lease_ms: 3_600_000, ..Policy::default() }, &steps).await;
    let (broker, held) = (&node.broker, take(&node.broker, 3).await);
    acknowledge(broker, &held[..1]).await;
    let failure = Settlement { delay: Some(Duration::from_secs(3_600)), ..says(&held[1], Outcome::Retry) };
    assert_eq!(settle(broker, failure).await, None);

    let states = timeout(PROMPTLY, wait(broker, &[99, 0, 5, 0, u64::MAX])).await.unwrap();
    assert_eq!(states.unwrap(), [Unknown, Finished, Unknown, Finished, Unknown]);
    let addresses = [4, 3, 2, 1, 0].map(address);
    // The requested wait, the caller's deadline, and the wait that follows from them, in seconds.
    for (max_wait, deadline, expected) in [(0, None, 0), (7, None, 7), (3_600, None, 30), (30, Some(10), 9)] {
        let started = node.clock.monotonic();
        let caller = Context { deadline: deadline.map(|left| started.plus(SECOND * left)), ..context() };
        let jobs = broker.wait_jobs(&caller, &group(), &addresses, SECOND * max_wait).await.unwrap();
        let states: Vec<_> = jobs.iter().map(|job| job.state).collect();
        assert_eq!(states, [Delayed, Waiting, Running, Retrying, Finished]);
        assert_eq!(node.clock.monotonic().since(started).as_secs(), expected);
    }

    let other = node.topic("other", 1, TopicSettings::default()).await;
    for (addresses, expected) in [
        (Vec::new(), Reason::InvalidArgument),
        (vec![address(0); WAIT_JOBS_MAX + 1], Reason::InvalidArgument),
        (vec![JobAddress { partition: PartitionId(1), ..address(0) }], Reason::InvalidArgument),
        (vec![address(3), JobAddress { topic: other, ..address(0) }], Reason::NotFound),
        (
            vec![JobAddress { topic: TopicName::new("none").unwrap(), ..address(0) }],
            Reason::UnknownTopicOrPartition,
        ),
    ] {
        let result =
            timeout(PROMPTLY, broker.wait_jobs(&context(), &group(), &addresses, WAIT)).await.unwrap();
        assert_eq!(result.unwrap_err().describe().reason, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_the_last_of_its_jobs_in_any_partition_or_topic() {
    for last in 0..4 {
        let node = node_after(Policy::default(), &[Step::Plain(2)]).await;
        let (broker, other) = (&node.broker, node.topic("other", 1, TopicSettings::default()).await);
        let topics = vec![topic(), other.clone()];
        let update = UpdateQueue { group: group(), topics, changes: Vec::new(), policy: Policy::default() };
        broker.update_queue_group(&context(), update).await.unwrap();
        add_partition_with(&node, keyed("a")).await;
        node.produce(batch(&other, &["b"], None)).await.unwrap();
        let mut held = broker.pull(&context(), Pull { topic: other, ..pull(1) }).await.unwrap();
        while held.len() < 4 {
            held.extend(take(broker, 3).await);
        }
        let of = |job: &Delivery| JobAddress {
            topic: job.topic.clone(),
            partition: job.partition,
            offset: job.offset,
        };
        let addresses: Vec<JobAddress> = held.iter().map(of).collect();
        let (rejected, caller, id) = (held.remove(last), context(), group());
        let mut waiting = pin!(broker.wait_jobs(&caller, &id, &addresses, WAIT));
        timeout(SECOND, &mut waiting).await.unwrap_err();
        acknowledge(broker, &held).await;
        let reject = async { assert_eq!(settle(broker, says(&rejected, Outcome::Reject)).await, None) };
        let states: Vec<_> =
            ended_by(waiting, reject, PROMPTLY).await.unwrap().iter().map(|job| job.state).collect();
        assert_eq!(states, (0..4).map(|job| if job == last { Dead } else { Finished }).collect::<Vec<_>>());
    }
}

/// What happens to the cluster while a caller waits.
#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    LeaderKilled,
    LeaderSilent,
    LeaderRestarted,
    /// The leader runs the previous release.
    Unsupported,
}

#[tokio::test(start_paused = true)]
async fn a_wait_at_another_node_follows_the_leader() {
    for fault in
        [Fault::None, Fault::LeaderKilled, Fault::LeaderSilent, Fault::LeaderRestarted, Fault::Unsupported]
    {
        let mut cluster = start(&["a"]).await;
        let (leader, others) = leader_and_others(&cluster);
        let held = take(&others[0], 1).await;
        if matches!(fault, Fault::Unsupported) {
            let refusal = encode_failure(&unreadable_request("unknown request Queue.WatchJobs"));
            let (from, name) = (others[0].core.info.id, "Queue.WatchJobs".to_owned());
            cluster.replace_script(Some(Script {
                from,
                name,
                replies: vec![Some(Ok(refusal))],
                attempts: 0,
            }));
        }
        let mut waiting = pin!(wait(&others[0], &[0]));
        timeout(2 * SECOND, &mut waiting).await.unwrap_err();
        let change = async {
            match fault {
                Fault::None | Fault::Unsupported => {}
                Fault::LeaderKilled => cluster.kill(leader),
                Fault::LeaderSilent => cluster.silence(leader),
                Fault::LeaderRestarted => {
                    cluster.restart(leader, LevelRange::up_to(FeatureLevel::LATEST)).await;
                }
            }
            let settled = async || {
                let settlements = vec![says(&held[0], Outcome::Acknowledge)];
                others[1].settle(&context(), &group(), settlements).await.is_ok_and(|all| all[0].is_none())
            };
            until("an acknowledgement", settled).await;
        };
        let limit = if matches!(fault, Fault::None) { PROMPTLY } else { SECOND };
        assert_eq!(ended_by(waiting, change, limit).await, Ok(vec![Finished]), "{fault:?}");
        if let Some(script) = cluster.replace_script(None) {
            assert_eq!(script.attempts, 1, "a leader that has rejected the request is only polled");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_its_node_stops_or_its_queue_is_deleted() {
    for is_deleted in [false, true] {
        let node = node_after(Policy::default(), &[Step::Plain(1)]).await;
        let change = async {
            match is_deleted {
                true => node.broker.delete_queue_group(&context(), &group(), true).await.unwrap(),
                false => _ = node.broker.core.draining.send_replace(true),
            }
        };
        let expected = Err(if is_deleted {
            Reason::NotFound
        } else {
            crate::routes::RouteError::ShuttingDown.describe().reason
        });
        assert_eq!(ended_by(wait(&node.broker, &[0]), change, SECOND).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_reveals_only_what_its_caller_may_see_at_its_end() {
    // The caller's ACLs on the topic, the one that it loses during the wait, and the error that it sees.
    for (acls, revoked, expected) in [
        (&["read"][..], None, Ok("secret")),
        (&["write"], None, Ok("")),
        (&["write", "read"], Some("read"), Ok("")),
        (&["read"], Some("read"), Err(Reason::PermissionDenied)),
    ] {
        let node = node_after(Policy::default(), &[Step::Keyed(1)]).await;
        let (broker, held) = (&node.broker, take(&node.broker, 1).await);
        let sender = caller(&node, "sender", &["describe group:workers"]).await;
        for acl in acls {
            caller(&node, "sender", &[format!("{acl} topic:orders").as_str()]).await;
        }
        let change = async {
            if let Some(operations) = revoked {
                let (resource, operations) = ("topic:orders".parse().unwrap(), operations.parse().unwrap());
                let rule = Rule { principal: "sender".to_owned(), resource, operations };
                broker.revoke(&administrator(), rule).await.unwrap();
            }
            let rejection = Settlement { reason: "secret".to_owned(), ..says(&held[0], Outcome::Reject) };
            assert_eq!(settle(broker, rejection).await, None);
        };
        let job =
            ended_by(wait_as(broker, &sender, &[0]), change, PROMPTLY).await.map(|mut jobs| jobs.remove(0));
        let seen = job.map(|job| (job.state, job.key.is_some(), job.last_error));
        assert_eq!(seen, expected.map(|error| (Dead, !error.is_empty(), error.to_owned())), "{acls:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_thousand_callers_wait_in_a_busy_partition_without_the_delivery_lock() {
    const CALLERS: usize = 1_000;
    let node = node_after(Policy::default(), &[Step::Plain(CALLERS - 1), Step::Delayed(1, HOUR_MS)]).await;
    let broker = &node.broker;
    until("a parked job", async || parked(broker) == 1).await;
    let held = take(broker, CALLERS as u32).await;
    assert_eq!(held.len(), CALLERS - 1);
    let waits = join_all((0..CALLERS as u64).map(async |offset| wait(broker, &[offset]).await));
    let change = async {
        for _ in 0..20 {
            apply(&node, Step::Plain(1)).await;
            sleep(Duration::from_millis(10)).await;
        }
        broker.cancel_records(&context(), &at(CALLERS as u64 - 1)).await.unwrap();
        acknowledge(broker, &held).await;
    };
    let states = ended_by(waits, change, PROMPTLY).await;
    let mut expected = vec![Ok(vec![Finished]); CALLERS - 1];
    expected.push(Ok(vec![JobState::Cancelled]));
    assert_eq!(states, expected);

    // A wait for a parked job starts, sees commits and ends while a delivery has the lock.
    let offset = first_shard(broker).progress().high_watermark.get();
    apply(&node, Step::Delayed(1, HOUR_MS)).await;
    until("a parked job", async || parked(broker) == 1).await;
    let queue = broker.queues.local.find_any(&group()).unwrap();
    let _delivering = queue.delivery_lock.lock().await;
    let (offsets, change) = ([0, offset], apply(&node, Step::Plain(1)));
    assert_eq!(ended_by(wait(broker, &offsets), change, WAIT).await, Ok(vec![Finished, Delayed]));
}
