//! Which calls create a queue group, and what a worker learns about it.

use super::*;

const NO_ROOM: Room = Room { records: 0, bytes: 0 };

async fn exists(node: &Node) -> bool {
    node.broker.get_queue_group(&context(), &group()).await.unwrap().is_some()
}

fn reporting(require_group: bool) -> Open {
    let options = StreamOptions { report_group: true, require_group, ..StreamOptions::default() };
    Open { options, ..open("a", Vec::new()) }
}

#[tokio::test(start_paused = true)]
async fn a_stream_reports_whether_it_created_the_group() {
    let custom = Policy { max_deliveries: 50, order_by_key: true, ..Policy::default() };
    let state = |created, policy: &Policy| {
        let settings = Settings::default().with(&[Setting::Implicit(bool::then_some(created, true))]);
        Ok(Event::Group { created, policy: policy.clone(), settings })
    };
    for (existing, require_group, expected) in [
        (None, false, state(true, &Policy::default())),
        (None, true, Err(Reason::NotFound)),
        (Some(&custom), false, state(false, &custom)),
        (Some(&custom), true, state(false, &custom)),
    ] {
        let node = node_with(&["a"]).await;
        if let Some(policy) = existing {
            configure(&node.broker, policy.clone()).await;
        }
        let first = match node.broker.receive(&context(), reporting(require_group)).await {
            Ok(stream) => Ok(stream.next(NO_ROOM).await.unwrap()),
            Err(error) => Err(error.describe().reason),
        };
        assert_eq!(first, expected);
        assert_eq!(exists(&node).await, expected.is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_reports_a_policy_change() {
    let node = node_with(&["a"]).await;
    let stream = node.broker.receive(&context(), reporting(false)).await.unwrap();
    stream.next(NO_ROOM).await.unwrap();
    let policy = Policy { max_deliveries: 50, ..Policy::default() };
    configure(&node.broker, policy.clone()).await;
    let changed = tokio::time::timeout(SOON, stream.next(NO_ROOM)).await.unwrap().unwrap();
    assert_eq!(changed, Event::Group { created: false, policy, settings: Settings::default() });
}

#[tokio::test(start_paused = true)]
async fn reads_create_no_group() {
    let node = node_with(&["a"]).await;
    node.broker.queue_stats(&context(), &group(), Some(&topic())).await.unwrap();
    assert!(!exists(&node).await, "stats");
    drop(letters(&node.broker, "").await);
    assert!(!exists(&node).await, "dead letters");
}
