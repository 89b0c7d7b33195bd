//! The protocol of SQS. The tables of `access`, `deliveries` and `entrances` have its other guarantees.

use super::entrances::http;
use super::script::{SIGNED, has, post};
use super::web::rest;
use super::*;
use crate::web::sqs::ACTIONS;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use flotilla_broker::testing::administrator;
use flotilla_types::GroupId;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) async fn sqs(
    node: &Node,
    action: &str,
    request: &Value,
    headers: &[&str],
) -> Result<Value, String> {
    let target = format!("X-Amz-Target: AmazonSQS.{action}");
    http(node, &format!("POST / {request}"), &[&[target.as_str()], headers].concat()).await
}

pub(super) fn delivery_id(message: &Value) -> Bytes {
    BASE64_URL_SAFE_NO_PAD.decode(message["ReceiptHandle"].as_str().unwrap()).unwrap().into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_have_the_format_of_sqs() {
    let dev = dev().await;
    let used = script::run(&dev.node, include_str!("sqs.txt"), &BTreeMap::new()).await;
    assert!(ACTIONS.iter().all(|(name, _)| used.contains(*name)));
    let (head, body) = post(&dev.node, SIGNED, "Action=ListQueues&Version=2012-11-05").await;
    assert!(
        head[9..].starts_with("400") && body.contains("<Message>") && body.contains("update the AWS SDK"),
        "{body}"
    );
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_retention_period_does_not_shorten_that_of_an_adopted_topic() {
    let dev = dev().await;
    create(&dev.channel, "ledger", 1).await;
    sqs(&dev.node, "CreateQueue", &json!({"QueueName": "ledger"}), &[]).await.unwrap();
    for (seconds, is_refused) in [("60", true), ("1209600", false)] {
        let request = json!({"QueueUrl": "ledger", "Attributes": {"MessageRetentionPeriod": seconds}});
        let result = sqs(&dev.node, "SetQueueAttributes", &request, &[]).await;
        assert_eq!(result.is_err(), is_refused, "{result:?}");
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_jobs_within_the_limits_of_sqs() {
    let dev = dev().await;
    let call = async |action, mut request: Value| {
        request["QueueUrl"] = "q".into();
        sqs(&dev.node, action, &request, &[]).await
    };
    call("CreateQueue", json!({"QueueName": "q"})).await.unwrap();
    call("SetQueueAttributes", json!({"Attributes": {"MessageRetentionPeriod": "60"}})).await.unwrap();
    let queue = dev
        .node
        .broker
        .find_queue(&administrator(), &GroupId::new("q").unwrap(), true)
        .await
        .unwrap()
        .unwrap();
    // Retention reports the jobs that it deletes only if their group holds it.
    assert!(queue.settings.holds_retention() && queue.topics[0].resolved.max_retention_delay.is_some());
    let attributes = json!({"tenant": {"DataType": "String", "StringValue": "acme"}});
    let trace = "traceparent: 00-000000000000000000000000000000ab-00000000000000cd-01";
    let message = json!({"QueueUrl": "q", "MessageBody": "first", "MessageAttributes": attributes});
    sqs(&dev.node, "SendMessage", &message, &[trace, "X-Amzn-Trace-Id: Root=1"]).await.unwrap();
    let (_, pulled) = rest(&dev.node, r#"POST /v1/queues/q/pull {"topic":"q"}"#, &[]).await;
    let job = pulled["deliveries"][0].to_string();
    assert!(
        ["first", "tenant", "acme", "Root=1", &trace[13..48]].iter().all(|part| job.contains(part)),
        "{job}"
    );
    let request =
        v1::GetTraceRequest { of: Some(v1::get_trace_request::Of::TraceId(trace[16..48].to_owned())) };
    let spans = ClusterClient::new(dev.channel.clone()).get_trace(request).await.unwrap().into_inner().spans;
    assert!(spans.iter().any(|span| span.name == "AmazonSQS.SendMessage"), "{spans:?}");

    let record = json!({"value": {"base64": "/w=="}, "headers": {"h": "1"}});
    http(&dev.node, &format!("POST /v1/topics/q/records {}", json!({"records": [record]})), &[])
        .await
        .unwrap();
    let received = call("ReceiveMessage", json!({"MessageAttributeNames": ["All"]})).await.unwrap();
    let attributes = json!({"h": {"DataType": "String", "StringValue": "1"}, "sqs.body_encoding": {"StringValue": "base64"}});
    assert!(
        has(&received, &json!({"Messages": [{"Body": "/w==", "MessageAttributes": attributes}]})),
        "{received}"
    );

    // Digits that do not compress.
    let digits = (0..1_u64 << 16).map(|n| format!("{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    let largest = digits.collect::<Vec<_>>().concat();
    let sent = call("SendMessage", json!({"MessageBody": largest})).await.unwrap();
    let received = &call("ReceiveMessage", json!({})).await.unwrap()["Messages"][0];
    assert!(received["Body"] == largest && received["MD5OfBody"] == sent["MD5OfMessageBody"]);
    let entries = |count: usize, body: &str| json!({"Entries": (0..count).map(|id| json!({"Id": id.to_string(), "MessageBody": body})).collect::<Value>()});
    let many =
        |count: usize, value: Value| (0..count).map(|n| (format!("k{n}"), value.clone())).collect::<Value>();
    let attribute = json!({"DataType": "String", "StringValue": "a"});
    for (action, request, text) in [
        ("SendMessage", json!({"MessageBody": format!("{largest}x")}), "MaximumMessageSize is 1048576"),
        ("SendMessage", json!({"MessageBody": largest.repeat(10)}), "send fewer or smaller messages"),
        (
            "SendMessage",
            json!({"MessageBody": "a", "MessageAttributes": many(100, attribute)}),
            "100 attributes",
        ),
        ("SendMessageBatch", entries(2, &largest), "BatchRequestTooLong"),
        ("SendMessageBatch", entries(100, "a"), "TooManyEntriesInBatchRequest"),
        ("SendMessageBatch", entries(10_000, "a"), "more than 5000"),
        ("TagQueue", json!({"Tags": many(500, json!("a"))}), "limit 50"),
    ] {
        let error = call(action, request).await.unwrap_err();
        assert!(error.starts_with("HTTP 400") && error.contains(text), "{error:.300}");
    }
    assert_eq!(call("ReceiveMessage", json!({})).await.unwrap(), json!({}));
    dev.node.stop().await;
}
