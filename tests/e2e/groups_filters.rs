//! A filtered consumer group receives only matching records, and commits its progress over the others.

use flotilla_client::transactions::{ProcessError, Transaction};
use flotilla_client::{Client, ConsumedRecord, Filter, Options};
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(50);

fn route(pattern: &str) -> Filter {
    Filter::routes([pattern]).expect("a valid pattern")
}

async fn caught_up(client: &Client, group: &str) -> Result<(), String> {
    let group = client.admin().group(group).await.map_err(|error| error.to_string())?;
    if group.lag == Some(0) && !group.positions.is_empty() { Ok(()) } else { Err(format!("{group:?}")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filtered_group_receives_its_records_and_commits_past_the_others() {
    let cluster = Cluster::start(1, "").await;
    let cli = |line: &str| flotilla(&cluster, line, "");
    cli("topic create orders --partitions 1").succeeded();
    for key in ["eu", "us", "eu", "us", "eu", "asia"] {
        flotilla(&cluster, &format!("produce orders -H routing-key={key}"), &format!("{key}\n")).succeeded();
    }
    let client = Client::connect(cluster.endpoints(), Options::default()).await.unwrap();

    assert!(cli("group update cli --route us").errors.contains("--create"));
    assert!(cli("group update cli --route us --create").succeeded().out.contains("upper bound"));
    assert_eq!(cli("consume orders -g cli -n 2").succeeded().out, "us\nus\n");
    assert_eq!(cli("group describe cli -o json").json()["filter"], route("us").as_str());
    let errors = cli("consume orders -g cli -n 1 --route eu").errors;
    assert!(errors.contains(route("us").as_str()) && errors.contains(route("eu").as_str()), "{errors}");

    // A change discards prefetched records, and a seek returns the skipped ones.
    let member = |group: &str, pattern| client.group(group).topics(["orders"]).filter(route(pattern));
    let mut live = member("live", "eu").start().unwrap();
    assert_eq!(live.next().await.unwrap().offset.get(), 0);
    cli("group update live --route asia").succeeded();
    until("the new filter", async || (live.filter() == Some(route("asia"))).then_some(()).ok_or("unchanged"))
        .await;
    assert_eq!(live.next().await.unwrap().offset.get(), 5);
    cli("group update live --route us").succeeded();
    cli("group seek live --to start --yes").succeeded();
    assert_eq!(live.next().await.unwrap().offset.get(), 1);
    // A member that recreates its deleted group restores the latest filter.
    cli("group delete live --force --yes").succeeded();
    let restored = until("the group", async || client.admin().describe_group("live").await).await;
    assert_eq!(restored.filter.as_deref(), Some(route("us").as_str()));

    for (group, interval) in [("auto", Some(POLL)), ("manual", None)] {
        let mut consumer = member(group, "none").auto_commit(interval).start().unwrap();
        until(group, async || {
            assert!(consumer.poll(POLL).await.unwrap().is_empty());
            if interval.is_none() {
                consumer.commit().await.map_err(|error| error.to_string())?;
            }
            caught_up(&client, group).await
        })
        .await;
    }
    let mut processor = client.process("p", member("transactional", "none")).start().await.unwrap();
    let mut work = async |records: &[ConsumedRecord], _: &Transaction<'_>| -> Result<(), ProcessError> {
        panic!("{records:?} do not match")
    };
    until("a transactional commit", async || {
        processor.step(&mut work).await.unwrap();
        caught_up(&client, "transactional").await
    })
    .await;
}
