//! The programs in `proto/examples`, which use only generated stubs, behind a round-robin proxy.

use flotilla_proto::v1;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::proxy::Proxy;
use flotilla_tests::wire::Wire;
use flotilla_tests::{binaries, command, provided};
use std::path::Path;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Go and Java: scripts/soak once stubs"]
async fn go_and_java_produce_consume_and_work_a_queue() {
    let mut cluster = Cluster::unreachable(3);
    cluster.start_all().await;
    let proxy = Proxy::start(cluster.endpoints()).await;
    Wire::to(&proxy.address).create_topic("orders", 3, 3, v1::TopicConfig::default()).await;
    let built = provided::stub_programs();
    let mut java = binaries::command(Path::new("java"));
    java.args(["-cp", "target/classes:target/dependency/*", "Orders"]).current_dir(built.join("java"));
    let mut programs = [
        ("go/main.go", binaries::command(&built.join("go/orders"))),
        ("java/src/main/java/Orders.java", java),
    ];
    for (source, program) in &mut programs {
        let text =
            std::fs::read_to_string(flotilla_tests::root().join("proto/examples").join(*source)).unwrap();
        assert!(text.lines().count() <= 40, "{source} has more than 40 lines");
        program.arg(&proxy.address);
        // Each run uses another node. A lost acknowledgement would show as a second record in the next run.
        for _ in 0..3 {
            let output = command::ended(program, &[source], "").succeeded().out;
            assert_eq!(output, "consumed hello\nworked hello\n", "{source}");
        }
    }
    cluster.assert_healthy();
}
