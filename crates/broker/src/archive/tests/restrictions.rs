//! A restored cluster allows only what both its point and the newest state in the archive allow.

use super::site::{DAY, SECOND, Site, damage};
use crate::access::scram::derive;
use crate::admin::NewToken;
use crate::archive::Failover;
use crate::archive::restore::cluster::{ClusterPlan, RestoreCluster};
use crate::archive::succession::{Directory, Successor};
use crate::testing::{administrator, context, copy_bucket, restore_store};
use flotilla_machine::controller::Access;
use flotilla_machine::{Kind, Shard as State};
use flotilla_store::{Bucket, MemoryBucket, Store};
use flotilla_testkit::until;
use flotilla_types::access::{Acl, AclChanges};
use flotilla_types::scram::Mechanism;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{ClusterId, NodeId, ShardId, TimestampMs, TokenHash, TokenId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

fn token(id: u8) -> NewToken {
    NewToken { id: TokenId(id.into()), hash: TokenHash([id; 32]), lifetime: None }
}

fn acls(lines: &[&str]) -> Vec<Acl> {
    lines.iter().map(|line| line.parse().unwrap()).collect()
}

/// A cluster with the tokens 1 to 3, whose next regular point is a day away.
async fn start() -> Site {
    let site = Site::start_with(1, TopicSettings::default(), |archive| archive.interval = DAY).await;
    for id in 1..=3 {
        site.broker().create_token(&administrator(), "billing".to_owned(), token(id)).await.unwrap();
    }
    site.flush().await;
    site
}

async fn set_password(site: &Site, user: &str, password: &str) {
    let credential = derive(Mechanism::Sha256, password);
    site.broker()
        .set_password(&administrator(), user.to_owned(), Mechanism::Sha256, credential)
        .await
        .unwrap();
}

async fn revoke(site: &Site, id: u8) {
    site.broker().revoke_token(&administrator(), token(id).id).await.unwrap();
}

/// The number and the time of the last complete point.
async fn last_point(site: &Site) -> (u64, TimestampMs) {
    let point = site.status().await.last_complete.unwrap();
    (point.number, point.time)
}

/// Restores a copy of the bucket. The access is that with which the first node starts.
async fn restore(bucket: &MemoryBucket, request: RestoreCluster) -> (ClusterPlan, Access) {
    let (plan, store) = restore_store(&copy_bucket(bucket), request, 9).await.unwrap();
    let state = State::load(Kind::Controller, &store.state(ShardId::CONTROLLER).unwrap()).unwrap();
    (plan, state.controller().unwrap().access().clone())
}

/// The ids of the tokens that have no end.
fn valid(access: &Access) -> Vec<u64> {
    access.tokens().iter().filter(|(_, token)| token.ends_at().is_none()).map(|(id, _)| id.0).collect()
}

#[tokio::test(start_paused = true)]
async fn an_earlier_point_gets_the_later_restrictions_and_no_later_grant() {
    let (site, admin) = (start().await, administrator());
    for user in ["kept", "changed", "deleted"] {
        set_password(&site, user, "old").await;
    }
    let add = acls(&["billing read,write topic:orders", "audit read topic:orders", "billing read topic:a*"]);
    site.broker().change_acls(&admin, AclChanges::adding(add)).await.unwrap();
    site.write(1).await;
    site.flush().await;
    let (_, time) = last_point(&site).await;
    sleep(5 * SECOND).await;

    site.write(1).await;
    revoke(&site, 1).await;
    site.broker().rotate_token(&admin, TokenId(2), DAY, token(4)).await.unwrap();
    set_password(&site, "changed", "new").await;
    set_password(&site, "added", "new").await;
    site.broker().delete_password(&admin, "deleted".to_owned(), Mechanism::Sha256).await.unwrap();
    let remove = acls(&["billing write topic:orders", "audit read topic:orders"]);
    let add = acls(&["billing deny:read topic:a.secret", "intruder admin cluster"]);
    site.broker().change_acls(&admin, AclChanges { remove, add }).await.unwrap();
    site.flush().await;
    let source = site.broker().core.read_controller(|controller| controller.access().clone()).unwrap();
    let bucket = site.lose();

    let request = RestoreCluster { at: Some(time), ..RestoreCluster::default() };
    let (plan, access) = restore(&bucket, request).await;
    assert_eq!((plan.restrictions.len(), plan.unreadable.len()), (7, 0));
    assert_eq!((valid(&access), access.tokens().len()), (vec![3], 3));
    for id in [1, 2].map(TokenId) {
        assert_eq!(access.tokens()[&id], source.tokens()[&id], "a rotation keeps its overlap");
    }
    assert_eq!(access.passwords().keys().map(|key| key.0.as_str()).collect::<Vec<_>>(), ["kept"]);
    let mut found: Vec<String> = access.acls().all().into_iter().map(Acl::to_string).collect();
    found.sort();
    assert_eq!(
        found,
        ["billing deny:read topic:a.secret", "billing read topic:a*", "billing read topic:orders"]
    );

    let (_, store) = restore_store(&bucket, request, 8).await.unwrap();
    let restored = Site::start_on(vec![store], bucket, 1).await;
    assert_eq!(restored.read().await, [0]);
    assert_eq!(restored.broker().core.read_controller(|of| of.access().clone()).unwrap(), access);
}

#[tokio::test(start_paused = true)]
async fn a_revocation_is_archived_at_once_and_outlasts_a_damaged_point() {
    let site = start().await;
    let (mut number, time) = last_point(&site).await;
    for id in [1, 2] {
        sleep(5 * SECOND).await;
        revoke(&site, id).await;
        sleep(5 * SECOND).await;
        let (next, _) = last_point(&site).await;
        assert!(next > number, "token {id}");
        number = next;
    }
    let newest = site.keys("/points/").pop().unwrap();
    let bucket = site.lose();
    damage(&bucket, &newest, Some(9));
    let (plan, access) =
        restore(&bucket, RestoreCluster { at: Some(time), ..RestoreCluster::default() }).await;
    assert_eq!((valid(&access), plan.unreadable.len()), (vec![2, 3], 1));
}

#[tokio::test(start_paused = true)]
async fn a_failover_keeps_the_revocations_of_the_retired_cluster_and_of_its_successor() {
    let site = start().await;
    site.broker().retire_cluster(&context(), Duration::ZERO).await.unwrap();
    let first = until("the last point", async || site.status().await.retirement?.last_point).await;
    revoke(&site, 1).await;
    let shared: Arc<dyn Bucket> = Arc::new(site.bucket.clone());
    let old = site.broker().cluster();
    let directory = Directory::new(&shared, old);
    until("another last point", async || {
        directory.last_point().await.unwrap().is_some_and(|last| last > first)
    })
    .await;
    let bucket = site.lose();

    let successor = Successor { cluster: ClusterId::from_number(8), node: NodeId(1), peers: Vec::new() };
    directory.claim(&successor).await.unwrap();
    let request = RestoreCluster { cluster: Some(old), ..RestoreCluster::default() };
    let failover = RestoreCluster { failover: Some(Failover::Planned), ..request };
    let (_, store) = restore_store(&bucket, failover, 8).await.unwrap();
    let new = Site::start_on(vec![store], bucket, 1).await;
    until("the end of the restore", async || new.status().await.restores.is_empty()).await;
    assert_eq!(new.broker().core.read_controller(|of| valid(of.access())).unwrap(), [2, 3]);

    revoke(&new, 2).await;
    new.flush().await;
    assert_eq!(valid(&restore(&new.lose(), request).await.1), [3]);
}
