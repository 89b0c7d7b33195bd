//! Filtered readers on real nodes.

use flotilla_client::{ConsumerOptions, Filter, Position, ProducerOptions, Record};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::workload::client;
use flotilla_types::PartitionId;

#[tokio::test(flavor = "multi_thread")]
async fn readers_receive_only_matching_records_and_reach_the_end() {
    let cluster = Cluster::start(1, "").await;
    let run = |line: &str, input: &str| flotilla(&cluster, line, input).succeeded().out;
    run("topic create orders -p 1", "");
    run(
        r"produce orders -f %k,%v\n --routing-key eu.order.paid -H tier=gold -z zstd",
        "a,0\ntest-b,1\nc,2\n",
    );
    run("produce orders --routing-key us.order --transactional-id x", "3\n");
    run("produce orders", "4\n5\n");
    for (options, offsets) in [
        ("--until-end --route eu.*.paid --route us.#", "0123"),
        ("--until-end --route #", "012345"),
        ("--until-end --route asia.#", ""),
        ("--until-end --route #.order.# --where !key.startsWith('test-') --read-uncommitted", "023"),
        ("-o 1:4 --where headers.tier=='gold'", "12"),
        ("-n 2 --where !has(key)", "34"),
        ("--idle-timeout 1ms -X idle_retry_period=1h --route us.*", "3"),
    ] {
        assert_eq!(run(&format!("consume orders -f %o {options}"), ""), offsets, "{options}");
    }

    // A new filter also applies to what the previous one has prefetched or skipped.
    let mut consumer = client(&cluster).await.consumer(ConsumerOptions::default());
    consumer.set_filter(Some(Filter::keys(["a", "c"]).unwrap()));
    consumer.assign("orders", PartitionId(0), Position::Start).unwrap();
    assert_eq!(consumer.next().await.unwrap().offset.get(), 0);
    consumer.set_filter(Some(Filter::parse("key != 'c'").unwrap()));
    for offset in [1, 3] {
        assert_eq!(consumer.next().await.unwrap().offset.get(), offset);
    }
}

/// Each reader must find two matches behind a backlog, and then stop although excluded records keep arriving.
#[tokio::test(flavor = "multi_thread")]
async fn every_reader_times_out_at_the_end_of_the_log() {
    let cluster = Cluster::start(1, "").await;
    let run = |line: &str, input: &str| flotilla(&cluster, line, input).succeeded().out;
    run("topic create orders -p 1", "");
    run("produce orders", &format!("{}\n", "x".repeat(50_000)).repeat(200));
    run(r"produce orders -f %k,%v\n --routing-key eu", "k,a\nk,b\n");
    run("queue create orders -g ordered --order key --route eu", "");
    run("queue create orders -g existing --route eu", "");
    let producer = client(&cluster).await.producer(ProducerOptions::default());
    let mut noise = tokio::task::JoinSet::new();
    noise.spawn(
        async move { while producer.send("orders", Record::new("x")).await.unwrap().await.is_ok() {} },
    );
    for reader in [
        "consume orders",
        "consume orders -g members",
        "queue receive orders -g missing",
        "queue receive orders -g existing",
        "queue receive orders -g acks --ack",
        "queue receive orders -g rejects --reject bad",
        "queue receive orders -g jobs --exec cat",
        "queue receive orders -g ordered --exec cat",
    ] {
        assert_eq!(
            run(&format!("{reader} -f %v --route eu --idle-timeout 1ms -X idle_retry_period=1h"), ""),
            "ab",
            "{reader}"
        );
    }
    assert!(noise.try_join_next().is_none());
}
