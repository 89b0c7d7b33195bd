//! The CPU time that three nodes use to create a queue, beside few queues and beside many. It is printed, not asserted.

use flotilla_client::queue::admin::QueuePolicy;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::workload::client;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const WEB_PORT: u16 = 7801;
/// The creations of one measurement. They cover a checkpoint of the controller, and several rounds of periodic tasks.
const SAMPLE: usize = 500;
/// Longer than new shards take to quiesce.
const SETTLE_TIME: Duration = Duration::from_secs(10);

async fn create_with_sqs(cluster: &Cluster, name: &str) {
    let mut stream =
        TcpStream::connect((cluster.nodes[0].ip.as_str(), WEB_PORT)).await.expect("the web port");
    let body = format!(r#"{{"QueueName":"{name}"}}"#);
    let request = format!(
        "POST / HTTP/1.0\r\nHost: localhost\r\nX-Amz-Target: AmazonSQS.CreateQueue\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut response = String::new();
    stream.write_all(request.as_bytes()).await.expect("the request");
    stream.read_to_string(&mut response).await.expect("the response");
    assert!(response.contains("QueueUrl"), "{response}");
}

async fn measure(is_sqs: bool) {
    let mut cluster = Cluster::new(3, "[broker]\nreplicas_max = 20000");
    for node in &mut cluster.nodes {
        let address = format!("{}:{WEB_PORT}", node.ip);
        node.set_variable("FLOTILLA_LISTEN__WEB", &address);
    }
    cluster.start_all().await;
    let admin = client(&cluster).await.admin();
    let create = async |number: usize| {
        let name = format!("queue-{number}");
        if is_sqs {
            create_with_sqs(&cluster, &name).await;
        } else {
            // The requests of `flotilla queue create`.
            admin.create_queue(&name, &QueuePolicy::default()).await.expect("a queue");
            admin.queue_warnings(&name).await.expect("its warnings");
        }
    };
    let cpu_time = || cluster.nodes.iter().map(|node| node.cpu_time()).sum::<Duration>();
    let (mut count, mut costs) = (0, Vec::new());
    let entrance = if is_sqs { "SQS" } else { "gRPC" };
    for existing in [500, 5000] {
        for number in count..existing {
            create(number).await;
        }
        tokio::time::sleep(SETTLE_TIME).await;
        let before = cpu_time();
        tokio::time::sleep(SETTLE_TIME).await;
        let started = cpu_time();
        count = existing + SAMPLE;
        for number in existing..count {
            create(number).await;
        }
        let cost = cpu_time().saturating_sub(started) / SAMPLE as u32;
        let idle = started.saturating_sub(before).div_duration_f64(SETTLE_TIME) * 100.0;
        println!(
            "figure: {entrance}, {existing} queues: {cost:.1?} per creation; {idle:.1} % of a core while idle"
        );
        costs.push(cost);
    }
    let ratio = costs[1].div_duration_f64(costs[0]);
    println!(
        "figure: {entrance}, CPU time to create a queue beside 5,000, relative to 500: {ratio:.2} (target: 1.5)"
    );
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn creating_a_queue_beside_thousands() {
    measure(false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn creating_an_sqs_queue_beside_thousands() {
    measure(true).await;
}
