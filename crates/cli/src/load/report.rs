//! What a run came to, and whether it may be called good.

use super::check::{Checks, Verdict};
use super::gaps::Kill;
use super::measure::{Measure, Measured};
use super::plan::Plan;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use flotilla_types::plural::counted;
use serde_json::{Value, json};
use std::time::Duration;

/// The report's fields.
pub const REPORT: Shape = Shape {
    what: "the report of one run",
    columns: &[
        Column::new("mode", "produce, consume, e2e, failover or queue"),
        Column::new("asked_rate", "target rate in records per second; 0 if unlimited"),
        Column::new("reached_rate", "achieved rate in completed records per second"),
        Column::wide("reached_mib_per_second", "achieved throughput in MiB of values per second"),
        Column::new(
            "records",
            "number of completed records: acknowledged or consumed, depending on the mode",
        ),
        Column::new("failed", "number of records that were definitely not stored"),
        Column::new("unknown", "number of records with an unknown outcome"),
        Column::new("latency_us.p50", "median latency from scheduled send to completion, in microseconds"),
        Column::wide("latency_us.p90", "90th percentile latency"),
        Column::wide("latency_us.p95", "95th percentile latency"),
        Column::new("latency_us.p99", "99th percentile latency"),
        Column::new("latency_us.p999", "99.9th percentile latency"),
        Column::new("latency_us.max", "maximum latency"),
        Column::wide("commits.count", "number of committed transactions (with --transactional-id)"),
        Column::wide("commits.p50_us", "median commit latency including the flush, in microseconds"),
        Column::wide("commits.p99_us", "99th percentile commit latency"),
        Column::new("longest_gap_ms", "longest interval in which no record completed"),
        Column::wide("longest_partition_gap_ms", "longest gap in a single partition"),
        Column::wide("kills.count", "number of kills (failover mode)"),
        Column::wide("kills.longest_gap_ms", "longest gap after any kill"),
        Column::wide("kills.longest_partition_gap_ms", "longest gap in a single partition after any kill"),
        Column::wide(
            "kills.first_new_ms",
            "longest time from a kill until a record scheduled after it completed",
        ),
        Column::wide(
            "kills.all_partitions_ms",
            "longest time from a kill until all partitions recovered; empty if one never did",
        ),
        Column::new("lost", "records that were acknowledged but not consumed"),
        Column::new("repeated", "records that were consumed more than once"),
        Column::new(
            "out_of_order",
            "records consumed after a later record; empty in queue mode, which is unordered",
        ),
        Column::new("corrupt", "records whose content differs from what was produced"),
        Column::wide("refused_but_stored", "records that were reported as failed but were consumed"),
        Column::wide("unknown_but_stored", "records with an unknown outcome that were consumed"),
        Column::wide("elapsed_ms", "time from the end of the warm-up until the last record completed"),
        Column::wide("last_error", "most recent error"),
        Column::wide("topic", "topic name"),
        Column::wide("run", "run id in hexadecimal"),
    ],
};

/// The mode whose records have no order.
const QUEUE: &str = "queue";

/// What a run came to.
#[derive(Debug)]
pub struct Report {
    mode: &'static str,
    topic: String,
    run: Option<u64>,
    asked_rate: f64,
    partitions: u32,
    measured: Measured,
    verdict: Verdict,
    checked: bool,
    /// The value of `--records`.
    wanted: Option<u64>,
    /// The acknowledged records of a run that produced, including those of the warm-up.
    acknowledged: Option<u64>,
}

impl Report {
    /// Of a run that sent; `checked` = and read back.
    pub fn new(mode: &'static str, plan: &Plan, measure: &Measure, checks: &Checks, checked: bool) -> Self {
        let mut verdict = checks.verdict();
        if !checked {
            verdict.lost = 0;
        }
        if mode == QUEUE {
            verdict.out_of_order = 0;
        }
        Self {
            mode,
            topic: plan.topic.clone(),
            run: Some(plan.run),
            asked_rate: plan.rate,
            partitions: plan.partitions,
            measured: measure.done(),
            verdict,
            checked,
            wanted: plan.records,
            acknowledged: Some(checks.acknowledged_count()),
        }
    }

    /// Of a run that only read; `wanted` = so many records, or the run is no good.
    pub fn read_only(topic: &str, measure: &Measure, checks: &Checks, wanted: Option<u64>) -> Self {
        Self {
            mode: "consume",
            topic: topic.to_owned(),
            run: None,
            asked_rate: 0.0,
            partitions: 0,
            measured: measure.done(),
            verdict: checks.verdict(),
            checked: true,
            wanted,
            acknowledged: None,
        }
    }

    /// With the contract of [`REPORT`].
    pub fn to_json(&self) -> Value {
        let Measured { latency, elapsed, .. } = &self.measured;
        let seconds = elapsed.as_secs_f64().max(0.001);
        let round = |number: f64| (number * 10.0).round() / 10.0;
        let checked = |count: u64| self.checked.then_some(count);
        let quantile = |q: f64| latency.value_at_quantile(q);
        let timed = self.mode != "consume";
        json!({
            "mode": self.mode,
            "topic": self.topic,
            "run": self.run.map(|run| format!("{run:016x}")),
            "asked_rate": self.asked_rate,
            "reached_rate": round(self.measured.ended as f64 / seconds),
            "reached_mib_per_second": round(self.measured.bytes as f64 / seconds / f64::from(1 << 20)),
            "sent": self.measured.sent,
            "records": self.measured.ended,
            "failed": self.measured.failed,
            "unknown": self.measured.unknown,
            "latency_us": timed.then(|| json!({
                "mean": round(latency.mean()), "p50": quantile(0.5), "p90": quantile(0.9), "p95": quantile(0.95),
                "p99": quantile(0.99), "p999": quantile(0.999), "max": latency.max(),
            })),
            "commits": (!self.measured.commits.is_empty()).then(|| {
                let commits = &self.measured.commits;
                json!({
                    "count": commits.len(), "p50_us": commits.value_at_quantile(0.5),
                    "p99_us": commits.value_at_quantile(0.99), "max_us": commits.max(),
                })
            }),
            "longest_gap_ms": round(self.measured.longest_gap.as_secs_f64() * 1_000.0),
            "longest_partition_gap_ms": round(self.measured.partition_gap.as_secs_f64() * 1_000.0),
            "kills": (self.mode == "failover").then(|| self.kills()),
            "lost": checked(self.verdict.lost),
            "repeated": checked(self.verdict.repeated),
            "out_of_order": (self.mode != QUEUE).then_some(self.verdict.out_of_order),
            "corrupt": checked(self.verdict.corrupt),
            "refused_but_stored": checked(self.verdict.refused_but_stored),
            "unknown_but_stored": checked(self.verdict.unknown_but_stored),
            "elapsed_ms": elapsed.as_millis() as u64,
            "last_error": self.measured.last_error,
        })
    }

    /// What followed the kills: the worst of each figure, and each of them.
    fn kills(&self) -> Value {
        let ms = |time: Duration| (time.as_secs_f64() * 10_000.0).round() / 10.0;
        let kills = &self.measured.kills;
        let worst = |of: fn(&Kill) -> Duration| kills.iter().map(of).max().map(ms);
        let first = |kill: &Kill| kill.first_new.values().min().copied();
        let all = |kill: &Kill| {
            let complete = kill.first_new.len() == self.partitions as usize;
            kill.first_new.values().max().copied().filter(|_| complete)
        };
        // `None` if after some kill it never came.
        let longest = |times: Option<Vec<Duration>>| times.and_then(|t| t.into_iter().max()).map(ms);
        let each = kills.iter().map(|kill| {
            json!({
                "gap_ms": ms(kill.gap),
                "gap_begins_after_kill_ms": ms(kill.gap_begins),
                "partition_gap_ms": ms(kill.partition_gap),
                "first_new_ms": first(kill).map(ms),
                "all_partitions_ms": all(kill).map(ms),
            })
        });
        json!({
            "count": kills.len(),
            "longest_gap_ms": worst(|kill| kill.gap),
            "longest_partition_gap_ms": worst(|kill| kill.partition_gap),
            "first_new_ms": longest(kills.iter().map(first).collect()),
            "all_partitions_ms": longest(kills.iter().map(all).collect()),
            "each": each.collect::<Vec<_>>(),
        })
    }

    /// An error if the longest gap exceeds `most`.
    pub fn gap_within(&self, most: Option<Duration>) -> Result<(), Failed> {
        let longest = self.measured.longest_gap;
        match most {
            Some(most) if longest > most => Err(Failed::Other(format!(
                "no record was acknowledged for {longest:.1?}, which exceeds --max-gap {most:?}"
            ))),
            _ => Ok(()),
        }
    }

    /// An error if a record was lost, repeated, reordered or corrupt.
    pub fn integrity(&self) -> Result<(), Failed> {
        let Verdict { lost, repeated, out_of_order, corrupt, refused_but_stored, .. } = self.verdict;
        if !self.verdict.is_clean() {
            return Err(Failed::Other(format!(
                "{lost} lost, {repeated} repeated, {out_of_order} out of order, {corrupt} corrupt, \
                 {refused_but_stored} refused but stored"
            )));
        }
        Ok(())
    }

    /// Like [`Self::integrity`], and an error if the run did not reach `--records` or stored nothing.
    pub fn verdict(&self) -> Result<(), Failed> {
        self.integrity()?;
        let completed = self.acknowledged.unwrap_or(self.measured.ended);
        if let Some(wanted) = self.wanted.filter(|wanted| completed < *wanted) {
            let shortfall = format!("only {completed} of {} completed", counted(wanted, "record"));
            return Err(match &self.measured.last_error {
                Some(error) => Failed::Other(format!("{shortfall}: {error}")),
                None => Failed::Timeout(format!("{shortfall}; raise --duration or lower --records")),
            });
        }
        match &self.measured.last_error {
            Some(error) if self.measured.ended == 0 => {
                Err(Failed::Other(format!("no records were stored: {error}")))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::mark::{Lane, Mark};
    use flotilla_types::Offset;
    use flotilla_types::time::SystemClock;
    use std::sync::Arc;

    /// The report of a run that sent four records to each of two partitions and read these back.
    fn run(read: &[&[u64]]) -> Report {
        let (checks, measure) =
            (Checks::default(), Measure::new(Arc::new(SystemClock::new()), Duration::ZERO, false));
        for partition in 0..2 {
            let lane = Lane { run: 1, producer: 0, partition };
            for sequence in 0..4 {
                checks.sending(lane, sequence);
                measure.sent(Duration::ZERO);
                checks.acknowledged(lane, Offset(sequence));
                measure.ended(Duration::ZERO, 1_024, partition);
            }
            for sequence in read[partition as usize] {
                checks.read(&Mark { lane, sequence: *sequence, due_us: 0 });
            }
        }
        Report {
            mode: "e2e",
            topic: "load".to_owned(),
            run: Some(1),
            asked_rate: 100.0,
            partitions: 2,
            measured: measure.done(),
            verdict: checks.verdict(),
            checked: true,
            wanted: None,
            acknowledged: None,
        }
    }

    /// The exit code is not zero, and the words say what is wrong.
    fn refused(report: &Report) -> String {
        let failed = report.verdict().unwrap_err();
        assert_ne!(failed.code(), 0);
        failed.to_string()
    }

    #[test]
    fn a_run_that_lost_a_record_or_its_order_fails_and_its_twin_does_not() {
        assert!(run(&[&[0, 1, 2, 3], &[0, 1, 2, 3]]).verdict().is_ok());
        assert!(
            refused(&run(&[&[0, 1, 2, 3], &[0, 1, 3]])).starts_with("1 lost, 0 repeated, 0 out of order")
        );
        assert!(
            refused(&run(&[&[0, 2, 1, 3], &[0, 1, 2, 3]])).contains("0 lost, 0 repeated, 1 out of order")
        );
        assert!(refused(&run(&[&[0, 1, 2, 2, 3], &[0, 1, 2, 3]])).contains("1 repeated"));
        assert!(refused(&run(&[&[], &[]])).starts_with("8 lost"));
    }

    #[test]
    fn a_reader_that_was_to_find_more_fails() {
        let short = Report { wanted: Some(9), ..run(&[&[0, 1, 2, 3], &[0, 1, 2, 3]]) };
        let failed = short.verdict().unwrap_err();
        assert!(failed.code() == 6 && failed.to_string().starts_with("only 8 of 9 records"), "{failed}");
        assert!(Report { wanted: Some(8), ..short }.verdict().is_ok());
    }

    #[test]
    fn a_gap_beyond_the_bound_fails() {
        let mut report = run(&[&[0, 1, 2, 3], &[0, 1, 2, 3]]);
        report.measured.longest_gap = Duration::from_millis(301);
        assert!(
            report.gap_within(None).is_ok() && report.gap_within(Some(Duration::from_millis(301))).is_ok()
        );
        assert!(report.gap_within(Some(Duration::from_millis(300))).is_err());
    }

    /// What scripts read by name is there, in every mode.
    #[test]
    fn every_field_that_is_promised_is_in_the_report() {
        for mode in ["produce", "consume", "e2e", "failover", QUEUE] {
            let report = Report { mode, ..run(&[&[0, 1, 2, 3], &[0, 1, 2, 3]]) }.to_json();
            for column in REPORT.columns {
                let mut parts = column.field.split('.');
                let field = report.get(parts.next().unwrap_or_default());
                let field = field.unwrap_or_else(|| panic!("{mode}: {} is missing", column.field));
                // Groups of fields that this mode does not have are null as a whole.
                if let Some(inner) = parts.next().filter(|_| !field.is_null()) {
                    assert!(field.get(inner).is_some(), "{mode}: {} is missing", column.field);
                }
            }
        }
    }
}
