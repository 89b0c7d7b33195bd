//! Open transactions, what they block, and aborting one.

use super::browser::Page;
use super::groups::prepare_with_member;
use super::site::Site;
use super::topics::orders;
use flotilla_broker::admin::Trim;
use flotilla_broker::produce::KafkaSession;
use flotilla_broker::testing::batch;
use flotilla_broker::transactions::{Holder, InitProducer};
use flotilla_types::{Offset, PartitionId, ProducerStamp, Sequence, TransactionalId};
use std::time::Duration;

const LIST: &str = "/console/transactions";
const DETAIL: &str = "/console/transactions/transaction?id=copier";

/// `copier` has offsets 6 and 7 of `orders/0`, which the groups `audit` and `billing` read.
pub(super) async fn prepare(site: &Site) -> Holder {
    prepare_with_member(site, "client").await;
    let id = TransactionalId::new("copier").unwrap();
    let init =
        InitProducer { id: id.clone(), timeout: Some(Duration::from_secs(900)), claim: None, request: 0 };
    let (producer, epoch) = site.broker().init_transactional(&site.context(), init).await.unwrap();
    let holder = Holder { id, producer, epoch };
    append(site, &holder).await;
    holder
}

async fn append(site: &Site, holder: &Holder) {
    let stamp = ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence: Sequence(0) };
    let mut request = batch(&orders(), &["a", "b"], Some(stamp));
    request.transactional_id = Some(holder.id.clone());
    (request.header.transactional, request.has_checksum) = (true, false);
    let permit = site.broker().admit(request.body.len(), request.timeout).await.unwrap();
    site.broker().produce(&site.context(), request, permit).await.await.unwrap();
}

fn link(page: &Page, part: &str) -> Option<String> {
    page.links().into_iter().find(|link| link.contains(part))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_page_that_reports_a_transaction_links_to_it() {
    let site = Site::start().await;
    prepare(&site).await;
    let mut admin = site.admin().await;
    for url in [
        "/console/groups/explain?group=billing",
        "/console/topics/partitions?topic=orders",
        "/console/topics/records?topic=orders",
        "/console/topics/record?topic=orders&partition=0&offset=6",
    ] {
        let page = admin.until(url, |page| link(page, "/transactions?").is_some()).await;
        let list = link(&page, "/transactions?").unwrap();
        admin.until_shown(&list, &["copier Open", "timeout 15m orders 1 partition 2 audit , billing"]).await;
    }
    let trim = Trim { topic: orders(), partition: PartitionId(0), before: Some(Offset(6)) };
    assert!(site.broker().trim(&site.context(), vec![trim]).await.unwrap().is_empty());
    admin.until_shown("/console/topics/records?topic=orders&partition=0", &["No committed records"]).await;
    for query in ["topic=other", "group=other", "q=other"] {
        admin.until_shown(&format!("{LIST}?{query}"), &["No matching transactions"]).await;
    }
    let mut alice = site.user("alice").await;
    for (acl, row) in [
        ("transactional_id:copier", "orders 0 – – –"),
        ("topic:orders", "orders 0 6 2 –"),
        ("group:billing", "orders 0 6 2 billing"),
    ] {
        site.grant("alice", ("describe", acl)).await;
        assert_eq!(link(&alice.until_shown(DETAIL, &[row]).await, "/abort"), None);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_aborts_only_the_transaction_that_it_shows() {
    let site = Site::start().await;
    let first = prepare(&site).await;
    let (mut admin, confirm) = (site.admin().await, [("confirm", "copier")]);
    let page = admin.until_shown(DETAIL, &["epoch 0"]).await;
    let stale = admin.until_shown(&link(&page, "/abort").unwrap(), &["Blocked groups audit , billing"]).await;
    let (_, epoch) = site.broker().end_transaction(&site.context(), first.clone(), true).await.unwrap();
    append(&site, &Holder { epoch, ..first }).await;
    admin.submit(&stale, &confirm).await.expect(409, "in epoch 0 is not open; nothing was aborted");

    let page = admin.until_shown(DETAIL, &["epoch 1", "orders 0 8 2"]).await;
    let form = admin.until_shown(&link(&page, "/abort").unwrap(), &["can start a new one"]).await;
    admin.submit(&form, &confirm).await.expect(200, "Aborted the transaction of copier");
    admin.until_shown(LIST, &["No open transactions"]).await;
    admin.until_shown("/console/topics/record?topic=orders&partition=0&offset=8", &["was aborted"]).await;
    let trim = Trim { topic: orders(), partition: PartitionId(0), before: Some(Offset(8)) };
    assert!(site.broker().trim(&site.context(), vec![trim]).await.unwrap().is_empty());
    admin.until_shown("/console/topics/records?topic=orders&partition=0", &["Only aborted records"]).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abort_says_that_it_fences_a_kafka_producer() {
    let site = Site::start().await;
    prepare_with_member(&site, "client").await;
    let (broker, context, mut admin) = (site.broker(), site.context(), site.admin().await);
    let id = TransactionalId::new("copier").unwrap();
    let (producer, epoch) = broker.init_kafka_transactional(&context, &id, 900_000, None).await.unwrap();
    let (holder, session, partitions) =
        (Holder { id, producer, epoch }, KafkaSession::default(), [("orders".to_owned(), 0)]);
    broker.add_kafka_partitions(&context, &session, &holder, &partitions).await.unwrap();
    let page = admin.until(DETAIL, |page| link(page, "/abort").is_some()).await;
    let form =
        admin.until_shown(&link(&page, "/abort").unwrap(), &["is fenced, and must be recreated"]).await;
    admin.submit(&form, &[("confirm", "copier")]).await.expect(200, "Aborted the transaction");
    assert!(broker.add_kafka_partitions(&context, &session, &holder, &partitions).await.is_err());
    site.stop().await;
}
