//! Write stalls and slow scans are visible from outside the store.

use super::{SHARD, create};
use crate::rows::{family, job};
use crate::{Store, reader};

#[test]
fn the_metrics_show_a_write_stall_that_parked_jobs_cause() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    let db = store.reader_for_tests().db();
    let jobs = reader::family(db, family::JOBS);
    let key = job::key(SHARD, b"key");
    db.put_cf(jobs, &key, job::encode(&key, b"value")).unwrap();
    db.flush_cf(jobs).unwrap();
    // The numbers of tables at which writes are delayed and stopped. The family has one table.
    for (delay, stop, expected) in [("1", "9", (true, 0)), ("1", "1", (false, 1)), ("9", "9", (false, 0))] {
        let triggers = [("level0_slowdown_writes_trigger", delay), ("level0_stop_writes_trigger", stop)];
        db.set_options_cf(jobs, &triggers).unwrap();
        store.disk().unwrap();
        let metrics = store.metrics();
        assert_eq!((metrics.delayed_write_rate.get() > 0, metrics.writes_stopped.get()), expected);
    }
}

#[test]
fn a_scan_of_parked_jobs_is_watched_in_steps() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    let db = store.reader_for_tests().db();
    for number in 0..1000_u32 {
        let key = job::key(SHARD, &number.to_be_bytes());
        db.put_cf(reader::family(db, family::JOBS), &key, job::encode(&key, b"value")).unwrap();
    }
    let mut steps = Vec::new();
    let mut visit = |_: &[u8], _: &[u8]| {
        steps.push(store.load().oldest_operation.expect("the scan is watched"));
        true
    };
    store.scan_job_rows(SHARD, &[0][..]..&[1][..], &mut visit).unwrap();
    assert_eq!(steps.len(), 1000);
    assert!(steps[0] < steps[999], "a scan that makes progress does not age");
}
