//! The SVG paths of one series. The x coordinate of a sample is its index.

/// The height of the plot in SVG units.
pub(super) const HEIGHT: u32 = 1000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sample {
    pub value: f64,
    /// Whether a part of the data is missing.
    pub is_partial: bool,
}

#[derive(Default)]
pub(super) struct Line {
    pub solid: String,
    /// The fill below `solid`.
    pub area: String,
    /// Partial samples. They are not joined to complete ones, because the difference is not a real change.
    pub dashed: String,
    /// Samples that have no neighbor to be joined to.
    pub dots: String,
}

impl Line {
    pub fn new(samples: &[Option<Sample>], top: f64) -> Self {
        let points: Vec<(usize, Sample)> =
            samples.iter().enumerate().filter_map(|(x, sample)| Some((x, (*sample)?))).collect();
        let mut line = Self::default();
        for run in points.chunk_by(|a, b| a.0 + 1 == b.0 && a.1.is_partial == b.1.is_partial) {
            let coordinates: Vec<String> =
                run.iter().map(|(x, sample)| format!("{x} {}", y(sample.value, top))).collect();
            let path = format!("M{}", coordinates.join("L"));
            let (start, first) = run[0];
            if run.len() == 1 {
                line.dots += &format!("{path}h.01");
            } else if first.is_partial {
                line.dashed += &path;
            } else {
                line.solid += &path;
                line.area += &format!("{path}V{HEIGHT}H{start}Z");
            }
        }
        line
    }
}

pub(super) fn y(value: f64, top: f64) -> u32 {
    ((1.0 - value / top) * f64::from(HEIGHT)).round() as u32
}
