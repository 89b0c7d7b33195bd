//! A read to the end continues as far as compaction has moved the keys, but never beyond an explicit bound.

use crate::mock::{Mock, TOPIC};
use flotilla_tests::command::run_at;

#[tokio::test(flavor = "multi_thread")]
async fn compaction_raises_the_current_end_but_no_explicit_bound() {
    let mock = Mock::start(1, 1);
    let run = |line: &str, input| run_at(&mock.endpoints()[0], &line.split(' ').collect::<Vec<_>>(), input);
    for value in ["a", "b", "c", "d"] {
        run(&format!("produce {TOPIC}"), value).succeeded();
    }
    // The last two records arrive after the command has listed the end.
    mock.with_partition(0, |partition| partition.listed_end = Some(2));
    for (compacted_below, range, expected) in [
        (0, "--until-end", "ab"),
        (1, "--until-end", "abcd"),
        (1, "-o :end", "abcd"),
        (1, "-o :2", "ab"),
        (1, "-o :3 --until-end", "abc"),
        (1, "-o 1 --until-end", "b"),
    ] {
        mock.with_partition(0, |partition| partition.compacted_below = compacted_below);
        let printed = run(&format!("consume {TOPIC} -f %v {range}"), "").succeeded().out;
        assert_eq!(printed, expected, "{range}, compacted below {compacted_below}");
    }
}
