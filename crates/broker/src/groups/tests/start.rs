//! Where members that set `start_at_end` start to read.

use super::*;

/// Records that every partition gets when it is created.
const RECORDS: u64 = 3;
/// Time between steps on the paused clock, in which routes and coordinators learn of a change.
const STEP: Duration = Duration::from_millis(200);
const END: Option<u64> = Some(RECORDS);
const FIRST: Option<u64> = Some(0);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Creates a topic with one partition.
    Create(&'static str),
    /// Adds a second partition.
    Grow(&'static str),
    Delete(&'static str),
    /// Appends more records to partition 0.
    Append(&'static str),
    /// Commits the end of partition 0.
    Commit(&'static str),
    /// Joins with a pattern.
    Join(&'static str),
    Resubscribe(&'static str),
    /// Waits for the next assignment.
    Renew,
    Stop,
    /// Moves the stopped group to the end of all partitions.
    SeekToEnd,
}

async fn append(node: &Node, topic: &str, partition: u32) {
    tokio::time::sleep(STEP).await;
    let mut request = batch(&TopicName::new(topic).unwrap(), &["a", "b", "c"], None);
    request.partition = PartitionId(partition);
    node.produce(request).await.unwrap();
}

async fn add_partition(node: &Node, topic: &str) {
    let update = UpdateTopic {
        name: TopicName::new(topic).unwrap(),
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        partition_count: 2,
        replication_factor: 0,
        validate_only: false,
    };
    node.broker.update_topic(&context(), update).await.unwrap();
}

fn at_end(heartbeat: Heartbeat) -> Heartbeat {
    Heartbeat { start_at_end: true, ..heartbeat }
}

fn subscribe(epoch: u64, pattern: &str) -> Heartbeat {
    let subscription = Subscription { pattern: pattern.to_owned(), ..Subscription::default() };
    Heartbeat { subscription: Some(subscription), ..beat("a", epoch, Duration::ZERO) }
}

/// Returns the start offsets in the last assignment, by topic and partition.
async fn run(node: &Node, steps: &[Step]) -> Vec<Option<u64>> {
    let (mut epoch, mut starts) = (0, Vec::new());
    for step in steps {
        tokio::time::sleep(STEP).await;
        let mut heartbeat = None;
        match *step {
            Step::Create(topic) => {
                node.topic(topic, 1, TopicSettings::default()).await;
                append(node, topic, 0).await;
            }
            Step::Grow(topic) => {
                add_partition(node, topic).await;
                append(node, topic, 1).await;
            }
            Step::Delete(topic) => {
                node.broker.delete_topic(&context(), &TopicName::new(topic).unwrap(), None).await.unwrap();
            }
            Step::Append(topic) => append(node, topic, 0).await,
            Step::Commit(topic) => {
                assert_eq!(
                    commit(node, Some(("a", epoch)), vec![offset(topic, 0, RECORDS as i64)]).await,
                    []
                );
            }
            Step::SeekToEnd => {
                let to = SeekTo::Latest;
                let seek = Seek { group: group(), partitions: Vec::new(), to, validate_only: false };
                node.broker.seek_group(&context(), seek).await.unwrap();
            }
            Step::Join(pattern) => heartbeat = Some(subscribe(0, pattern)),
            Step::Resubscribe(pattern) => heartbeat = Some(subscribe(epoch, pattern)),
            Step::Renew => heartbeat = Some(beat("a", epoch, SOON)),
            Step::Stop => {
                heartbeat =
                    Some(Heartbeat { leave: Some(Leave::Forever), ..beat("a", epoch, Duration::ZERO) });
            }
        }
        if let Some(heartbeat) = heartbeat {
            let response = send(node, at_end(heartbeat)).await.unwrap();
            epoch = response.member_epoch;
            if let Some(assignment) = response.assignment {
                starts = assignment.entries.iter().map(|entry| entry.committed).collect();
            }
        }
    }
    starts
}

#[tokio::test(start_paused = true)]
async fn only_topics_that_precede_the_group_start_at_the_end() {
    use Step::{Append, Commit, Create, Delete, Grow, Join, Renew, Resubscribe, SeekToEnd, Stop};
    // The name, the steps, the start offsets and the lag.
    let cases = [
        ("new group", vec![Create("t"), Grow("t"), Join("t")], vec![END, END], 0),
        ("no commit by the member", vec![Create("t"), Join("t"), Stop, Append("t"), Join("t")], vec![END], 3),
        ("partition added, running", vec![Create("t"), Join("t"), Grow("t"), Renew], vec![END, FIRST], 3),
        (
            "partition added, stopped",
            vec![Create("t"), Join("t"), Stop, Grow("t"), Join("t")],
            vec![END, FIRST],
            3,
        ),
        (
            "partition added after a seek",
            vec![Create("t"), Join("t"), Stop, Append("t"), SeekToEnd, Grow("t"), Join("t")],
            vec![Some(2 * RECORDS), FIRST],
            3,
        ),
        ("first topic created, running", vec![Join("t"), Create("t"), Renew], vec![FIRST], 3),
        ("first topic created, stopped", vec![Join("t"), Stop, Create("t"), Join("t")], vec![FIRST], 3),
        ("topic created, running", vec![Create("t"), Join("t.*"), Create("t2"), Renew], vec![END, FIRST], 3),
        (
            "topic created, stopped",
            vec![Create("t"), Join("t.*"), Stop, Create("t2"), Join("t.*")],
            vec![END, FIRST],
            3,
        ),
        (
            "topic created, running, and not read before a restart",
            vec![Create("t"), Join("t.*"), Create("t2"), Renew, Commit("t"), Stop, Join("t.*")],
            vec![END, FIRST],
            3,
        ),
        (
            "topic recreated, stopped",
            vec![Create("t"), Join("t"), Stop, Delete("t"), Create("t"), Join("t")],
            vec![FIRST],
            3,
        ),
        (
            "older topic subscribed, running",
            vec![Create("t"), Create("u"), Join("t"), Resubscribe("t|u")],
            vec![END, END],
            0,
        ),
        (
            "older topic subscribed, stopped",
            vec![Create("t"), Create("u"), Join("t"), Stop, Join("t|u")],
            vec![END, END],
            0,
        ),
    ];
    for (name, steps, starts, lag) in cases {
        let node = Node::start(config()).await;
        assert_eq!(run(&node, &steps).await, starts, "{name}");
        assert_eq!(node.broker.get_group(&context(), group()).await.unwrap().lag, Some(lag), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_member_does_not_move_the_start() {
    let node = with_topic(1).await;
    append(&node, "orders", 0).await;
    send(&node, at_end(join("a", &["orders"]))).await.unwrap();
    append(&node, "orders", 0).await;
    send(&node, at_end(join("b", &["orders"]))).await.unwrap();
    assert_eq!(stored(&node).await, BTreeMap::from([(("orders".to_owned(), 0), 3)]));
}
