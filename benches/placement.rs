//! Placement and planning for 200,000 partitions on 100 nodes in three uneven racks.

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use flotilla_broker::testing::PlacementModel;
use flotilla_types::NodeId;

const TOPICS: u32 = 2000;
const PARTITIONS: u32 = 100;
/// The default of `broker.moves.shards_max`.
const MOVES_MAX: usize = 256;

fn cluster() -> PlacementModel {
    let mut model = PlacementModel::default();
    for (rack, nodes) in [("a", 45), ("b", 35), ("c", 20)] {
        for _ in 0..nodes {
            model.add_node(rack, 32_000, 4 << 40);
        }
    }
    for _ in 0..TOPICS {
        assert!(model.create_topic(PARTITIONS, 3, 100 << 20));
    }
    model
}

fn planning(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("placement");
    group.sample_size(10);
    group.bench_function("create all topics", |bencher| bencher.iter(cluster));
    let mut balanced = cluster();
    while balanced.plan(usize::MAX / 2) > 0 {}
    let keep: fn(&mut PlacementModel) = |_| {};
    for (name, change) in [
        ("a round without moves", keep),
        ("a round after a join", |model| assert_eq!(model.add_node("c", 32_000, 4 << 40), NodeId(101))),
        ("a round of a drain", |model| model.drain(NodeId(1))),
        ("a round after a failure", |model| model.fail(NodeId(1))),
    ] {
        let mut changed = balanced.clone();
        change(&mut changed);
        group.bench_function(name, |bencher| {
            bencher.iter_batched_ref(
                || changed.clone(),
                |model| model.plan(MOVES_MAX),
                BatchSize::PerIteration,
            );
        });
    }
}

criterion_group!(benches, planning);
criterion_main!(benches);
