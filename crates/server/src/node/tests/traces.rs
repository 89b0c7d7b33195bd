//! `GetTrace` finds a trace by its record.

use super::web::rest;
use super::*;
use flotilla_testkit::until;

async fn trace_of_first_record(channel: &Channel) -> String {
    let record = v1::RecordPosition { topic: "t".to_owned(), partition: 0, offset: 0 };
    let request = v1::GetTraceRequest { of: Some(v1::get_trace_request::Of::Record(record)) };
    ClusterClient::new(channel.clone()).get_trace(request).await.unwrap().into_inner().trace_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recreated_topic_does_not_have_the_traces_of_the_deleted_one() {
    let (dev, send) = (dev().await, r#"POST /v1/topics/t/records {"records": [{"value": "a"}]}"#);
    let trace = "ab".repeat(16);
    create(&dev.channel, "t", 1).await;
    let (status, body) =
        rest(&dev.node, send, &[&format!("traceparent: 00-{trace}-00000000000000cd-01")]).await;
    assert_eq!(status, 200, "{body}");
    until("the record's trace", async || trace_of_first_record(&dev.channel).await == trace).await;

    let name = flotilla_types::TopicName::new("t").unwrap();
    dev.node.broker.delete_topic(&flotilla_broker::testing::administrator(), &name, None).await.unwrap();
    create(&dev.channel, "t", 1).await;
    assert_eq!(trace_of_first_record(&dev.channel).await, "");
    assert_eq!(rest(&dev.node, send, &[]).await.0, 200);
    assert_ne!(trace_of_first_record(&dev.channel).await, trace);
    dev.node.stop().await;
}
