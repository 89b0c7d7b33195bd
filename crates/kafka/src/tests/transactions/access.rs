//! The ACLs of the transaction APIs.

use super::describe::producers;
use super::{Producer, TIMEOUT_MS, add_codes, offset_codes, start};
use crate::tests::access::{Row, connect_as};
use crate::tests::{Client, TOPIC, name};
use kafka_protocol::messages::{ListTransactionsRequest, ProducerId};

/// Opens transactions of the ids `billing` and `secret` with the topic `secret`.
pub(in crate::tests) async fn populate(client: &mut Client) {
    for id in ["billing", "secret"] {
        let mut request = Producer::new(id).init(client, 900_000).await.partitions(&[0]);
        request.v3_and_below_topics[0].name = name("secret");
        assert_eq!(add_codes(client, 3, &request).await, [0]);
    }
}

pub(in crate::tests) fn rows() -> Vec<Row> {
    let [write, describe] = ["write", "describe"].map(|operation| (operation, "transactional_id:*", 53));
    let (topic, group) = (("write", "topic:orders", 29), ("read", "group:*", 30));
    let producer = Producer { name: "missing", id: ProducerId(7), epoch: 0 };
    vec![
        Row::new(4, &Producer::new("new").init_request(TIMEOUT_MS), &[write]),
        Row::new(3, &producer.partitions(&[0]), &[write, topic]),
        Row::new(11, &producer.record(0, "a"), &[write, topic]),
        Row::new(3, &producer.group(), &[write, group]),
        Row::new(3, &producer.offset(0), &[write, group, ("read", "topic:orders", 29)]),
        Row::new(3, &producer.end(true), &[write]),
        Row::new(0, &producers(TOPIC, &[0]), &[("read", "topic:orders", 29)]),
        Row::new(0, &Producer::new("billing").describe(), &[describe]).listing(),
        Row::new(1, &ListTransactionsRequest::default(), &[]).listing(),
    ]
}

#[tokio::test(start_paused = true)]
async fn an_offset_in_an_open_transaction_requires_read_on_its_topic() {
    let (_node, first, producer) = start().await;
    for (operation, code) in [("write", 29), ("read", 0)] {
        let acls = [("write", "transactional_id:*", 53), ("read", "group:*", 30), (operation, "topic:*", 29)];
        let mut client = connect_as(&first, operation, &acls).await;
        assert_eq!(client.call(3, &producer.group()).await.error_code, 0);
        assert_eq!(offset_codes(&mut client, 3, &producer.offset(0)).await, [code]);
    }
}
