//! A retried admin call reports that nothing was changed only if that is true of every attempt.

use crate::mock::Mock;
use crate::mock::groups::GroupFault;
use flotilla_client::groups::admin::SeekTo;
use flotilla_client::types::{Action, Failure, NodeId, Offset, PartitionId, Reason};
use flotilla_client::{Client, Options};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_after_a_lost_response_has_an_unknown_outcome() {
    let mock = Mock::start(1, 1);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    let refuse = |reason| GroupFault::Refuse(Failure::new(reason, "by script"));
    for (first, is_unknown) in [(GroupFault::Lose, true), (refuse(Reason::CoordinatorLoading), false)] {
        mock.with_group(|group| group.admin_faults.extend([first, refuse(Reason::NotFound)]));
        let error = admin.pause_group("billing", None).await.unwrap_err();
        assert_eq!((error.reason(), error.is_outcome_unknown()), (Some(Reason::NotFound), is_unknown));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seek_is_retried_after_a_lost_response_only_in_a_dry_run() {
    let mock = Mock::start(1, 1);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    for (dry_run, is_unknown) in [(true, None), (false, Some(true))] {
        mock.with_group(|group| group.admin_faults.push_back(GroupFault::Lose));
        let result = admin.seek_group("billing", &[], &SeekTo::Earliest, dry_run).await;
        assert_eq!(result.err().map(|error| error.is_outcome_unknown()), is_unknown);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_error_of_a_trim_after_a_lost_response_has_an_unknown_outcome() {
    let mock = Mock::start(1, 1);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    for (first, is_unknown) in [(Some(GroupFault::Lose), true), (None, false)] {
        mock.with_group(|group| group.admin_faults.extend(first));
        let failed = admin.trim("orders", &[(PartitionId(0), Offset(1))]).await.unwrap();
        assert_eq!(failed[0].1.is_outcome_unknown(), is_unknown);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_to_heal_is_retried_only_after_a_quarantined_node_has_refused_it() {
    let mock = Mock::start(3, 1);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    let quarantined = Failure::new(Reason::StorageFailure, "by script");
    let not_running = Failure::new(Reason::LeaderNotAvailable, "by script").action(Action::Fail);
    for (fault, is_unknown) in [
        (GroupFault::Refuse(quarantined), None),
        (GroupFault::Refuse(not_running), Some(false)),
        (GroupFault::Lose, Some(true)),
    ] {
        mock.with_group(|group| group.admin_faults.push_back(fault));
        let result = admin.heal_node(NodeId(2)).await;
        assert_eq!(result.err().map(|error| error.is_outcome_unknown()), is_unknown);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_is_planned_again_but_never_applied_again_after_a_lost_response() {
    let mock = Mock::start(3, 1);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    let quarantined = || GroupFault::Refuse(Failure::new(Reason::StorageFailure, "by script"));
    mock.with_group(|group| group.admin_faults.extend([quarantined(), GroupFault::Lose]));
    admin.plan_recovery(&[NodeId(2)]).await.unwrap();
    mock.with_group(|group| group.admin_faults.push_back(quarantined()));
    assert_eq!(admin.apply_recovery("plan").await.unwrap().id, "plan");
    mock.with_group(|group| group.admin_faults.push_back(GroupFault::Lose));
    assert!(admin.apply_recovery("plan").await.unwrap_err().is_outcome_unknown());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_can_take_longer_than_the_call_timeout() {
    let mock = Mock::start(1, 1);
    let call_timeout = Duration::from_secs(2);
    let options = Options { call_timeout, ..Options::default() };
    let admin = Client::connect(mock.endpoints(), options).await.unwrap().admin();
    let late = || {
        let failure = Failure::new(Reason::InvalidArgument, "by script");
        GroupFault::RefuseLate(call_timeout + Duration::from_millis(500), failure)
    };
    mock.with_group(|group| group.admin_faults.extend([late(), late()]));
    let (planned, applied) = tokio::join!(admin.plan_recovery(&[]), admin.apply_recovery("plan"));
    for result in [planned, applied] {
        assert_eq!(result.unwrap_err().reason(), Some(Reason::InvalidArgument));
    }
}
