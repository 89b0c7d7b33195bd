//! The circuit breaker, as workers of the HTTP API and of SQS see it. The broker's tests have its timing.

use super::entrances::http;
use super::sqs::sqs;
use super::subscriptions::subscribe;
use super::*;
use serde_json::{Value, json};

const JOBS: usize = 30;
/// The failures in a row that open a breaker.
const FAILURES: usize = 10;

struct Worker<'a> {
    node: &'a Node,
    queue: String,
    uses_sqs: bool,
}

impl Worker<'_> {
    /// Returns the IDs of the deliveries.
    async fn receive(&self, limit: u32) -> Vec<Value> {
        let (jobs, field) = if self.uses_sqs {
            let request =
                json!({"QueueUrl": self.queue, "MaxNumberOfMessages": limit, "WaitTimeSeconds": 20});
            (
                sqs(self.node, "ReceiveMessage", &request, &[]).await.unwrap()["Messages"].take(),
                "ReceiptHandle",
            )
        } else {
            (
                self.post("pull", json!({"limit": limit, "wait": "20s"})).await["deliveries"].take(),
                "delivery_id",
            )
        };
        jobs.as_array().unwrap().iter().map(|job| job[field].clone()).collect()
    }

    async fn settle(&self, id: &Value, has_succeeded: bool) {
        let (action, outcome) =
            if has_succeeded { ("DeleteMessage", "ack") } else { ("ChangeMessageVisibility", "retry") };
        if self.uses_sqs {
            let request = json!({"QueueUrl": self.queue, "ReceiptHandle": id, "VisibilityTimeout": 0});
            sqs(self.node, action, &request, &[]).await.unwrap();
        } else {
            let settlements = json!({"settlements": [{"delivery_id": id, "outcome": outcome}]});
            assert_eq!(self.post("settle", settlements).await["failed"], 0);
        }
    }

    async fn post(&self, route: &str, body: Value) -> Value {
        http(self.node, &format!("POST /v1/queues/{}/{route} {body}", self.queue), &[]).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_queue_delivers_one_probe_unless_sqs_has_created_it() {
    let dev = dev().await;
    let node = &dev.node;
    let check = async |(is_from_sqs, uses_sqs): (bool, bool)| {
        let worker = Worker { node, queue: format!("{is_from_sqs}-{uses_sqs}"), uses_sqs };
        let name = &worker.queue;
        if !is_from_sqs {
            let topic = format!("{name}-events");
            create(&dev.channel, &topic, 1).await;
            subscribe(&node.broker, name, &[&topic], &[("isolate_after", "0")]).await;
        }
        // Frameworks send both requests at each start.
        let request =
            json!({"QueueName": name, "QueueUrl": name, "Attributes": {"VisibilityTimeout": "600"}});
        for action in ["CreateQueue", "SetQueueAttributes"] {
            sqs(node, action, &request, &[]).await.unwrap();
        }
        worker.post("jobs", json!({"records": vec![json!({"value": "a"}); JOBS]})).await;
        for _ in 0..FAILURES {
            worker.settle(&worker.receive(1).await[0], false).await;
        }
        let ids = worker.receive(10).await;
        assert_eq!(ids.len(), if is_from_sqs { 10 } else { 1 }, "{name}");
        worker.settle(&ids[0], true).await;
        assert_eq!(worker.receive(10).await.len(), 10, "{name}");
    };
    futures::future::join_all([(false, false), (false, true), (true, false), (true, true)].map(&check)).await;
    dev.node.stop().await;
}
