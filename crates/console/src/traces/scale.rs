//! The time axis of a waterfall.
//!
//! A record can be appended in a millisecond and consumed hours later. On a linear axis, all work would then be narrower
//! than a pixel, so long periods without work are compressed.

/// An idle period is compressed if it exceeds the time of all work divided by this.
const IDLE_DIVISOR: i128 = 2;
/// With `n` compressed periods, each is as wide as `1 / (n + GAP_DIVISOR)` of the remaining time.
const GAP_DIVISOR: f64 = 3.0;

/// A start and an end in nanoseconds.
pub(super) type Interval = (i128, i128);

/// A piecewise linear mapping from time to a percentage of the width.
pub(super) struct Scale {
    /// The start of the axis, the start and end of each compressed period, and the end of the axis.
    points: Vec<(i128, f64)>,
}

impl Scale {
    /// The axis covers all intervals of `work`, which may be empty or overlap.
    pub fn new(mut work: Vec<Interval>) -> Self {
        work.sort_unstable();
        let from = work.first().map_or(0, |first| first.0);
        let (mut to, mut gaps) = (from, Vec::new());
        for (start, end) in work {
            if start > to {
                gaps.push((to, start));
            }
            to = to.max(end);
        }
        let outside =
            |gaps: &[Interval]| to - from - gaps.iter().map(|(start, end)| end - start).sum::<i128>();
        let busy = outside(&gaps);
        gaps.retain(|(start, end)| busy > 0 && end - start > busy / IDLE_DIVISOR);

        let count = gaps.len() as f64;
        let gap_width = 100.0 / (2.0 * count + GAP_DIVISOR);
        let per_nanosecond = (100.0 - count * gap_width) / outside(&gaps).max(1) as f64;
        let (mut points, mut last) = (vec![(from, 0.0)], (from, 0.0));
        for (start, end) in gaps {
            let left = last.1 + (start - last.0) as f64 * per_nanosecond;
            last = (end, left + gap_width);
            points.extend([(start, left), last]);
        }
        points.push((to, 100.0));
        Self { points }
    }

    /// The same range without compression.
    pub fn linear(&self) -> Self {
        Self { points: vec![self.points[0], self.points[self.points.len() - 1]] }
    }

    pub fn percent(&self, time: i128) -> f64 {
        let ((start, left), (end, right)) = self.segment(|point| point.0 < time);
        left + (right - left) * (time - start) as f64 / (end - start).max(1) as f64
    }

    /// The inverse of [`Scale::percent`].
    pub fn time(&self, percent: f64) -> i128 {
        let ((start, left), (end, right)) = self.segment(|point| point.1 < percent);
        // The cast turns NaN, from an empty segment, into 0.
        start + ((end - start) as f64 * (percent - left) / (right - left)).round() as i128
    }

    /// The compressed periods.
    pub fn gaps(&self) -> Vec<Interval> {
        self.points.windows(2).skip(1).step_by(2).map(|pair| (pair[0].0, pair[1].0)).collect()
    }

    fn segment(&self, is_before: impl Fn(&(i128, f64)) -> bool) -> ((i128, f64), (i128, f64)) {
        let index = self.points.partition_point(is_before).clamp(1, self.points.len() - 1);
        (self.points[index - 1], self.points[index])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_idle_periods_are_compressed() {
        const HOUR: i128 = 3_600_000_000_000;
        for (work, gaps, time, percent) in [
            (vec![], vec![], 0, 0),
            (vec![(5, 5)], vec![], 5, 0),
            (vec![(0, 40), (10, 20), (60, 100)], vec![], 60, 60),
            (vec![(0, 0), (HOUR, HOUR)], vec![], HOUR / 2, 50),
            (vec![(0, HOUR), (0, 10)], vec![], HOUR / 4, 25),
            (vec![(HOUR, HOUR), (0, 100)], vec![(100, HOUR)], 50, 40),
            (vec![(0, 100), (HOUR, HOUR + 100)], vec![(100, HOUR)], HOUR + 50, 80),
            (vec![(0, 0), (HOUR, HOUR + 100)], vec![(0, HOUR)], 0, 0),
        ] {
            let scale = Scale::new(work.clone());
            let actual = (scale.gaps(), scale.percent(time).round() as i32, scale.time(f64::from(percent)));
            assert_eq!(actual, (gaps, percent, time), "{work:?}");
            assert!(scale.linear().gaps().is_empty());
        }
    }
}
