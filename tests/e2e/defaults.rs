//! Default settings lose nothing and leak nothing: a row for each fault and entrance, on one real node. The faults that take
//! days or several nodes are in the broker's test of the same name.

mod caveats;
mod exposure;
mod files;
mod jobs;

use flotilla_tests::cluster::Cluster;

struct Row {
    fault: &'static str,
    entrance: &'static str,
    /// Uses only names that no other row has.
    check: fn(&Cluster),
}

#[tokio::test(flavor = "multi_thread")]
async fn default_settings_lose_nothing_and_leak_nothing() {
    let cluster = Cluster::start(1, "").await;
    let fails =
        |row: &&Row| std::thread::scope(|scope| scope.spawn(|| (row.check)(&cluster)).join().is_err());
    let rows = [caveats::ROWS, exposure::ROWS, files::ROWS, jobs::ROWS].into_iter().flatten();
    let failed: Vec<_> = rows.filter(fails).map(|row| (row.fault, row.entrance)).collect();
    assert_eq!(failed, []);
}
