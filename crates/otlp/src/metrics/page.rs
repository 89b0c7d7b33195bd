//! The page of metrics, read line by line.
//!
//! It is this process' own page, in the OpenMetrics text format and as `prometheus-client` writes it: a family begins with
//! `# HELP`, `# TYPE` and perhaps `# UNIT`, its samples follow, `# EOF` ends the page. What the library never writes
//! (timestamps of samples, comments, empty lines, kinds that are not registered) is not understood here.

mod sample;

pub(super) use sample::{Exemplar, Label, Sample};

/// A line that is not understood.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot parse line {number} of the metrics page, {why}: {text:?}")]
pub struct Broken {
    /// From 1.
    pub number: usize,
    /// As it stands on the page; empty where the page ends too early.
    pub text: String,
    /// What is wrong with it.
    pub why: String,
}

/// A line and where it stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Line<'a> {
    /// From 1.
    pub number: usize,
    /// Without its end.
    pub text: &'a str,
}

impl Line<'_> {
    /// That it is not understood, and why.
    pub(super) fn broken(self, why: impl Into<String>) -> Broken {
        Broken { number: self.number, text: self.text.to_owned(), why: why.into() }
    }
}

/// What a family counts, and how its samples are named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Only rises: `_total`.
    Counter,
    /// Rises and falls: the bare name.
    Gauge,
    /// Sorts values by size: `_sum`, `_count`, then `_bucket`s.
    Histogram,
    /// Says something in its labels: `_info`, which is 1.
    Info,
}

impl Kind {
    fn of(word: &str) -> Option<Self> {
        match word {
            "counter" => Some(Self::Counter),
            "gauge" => Some(Self::Gauge),
            "histogram" => Some(Self::Histogram),
            "info" => Some(Self::Info),
            _ => None,
        }
    }

    /// What may follow the family's name in the name of a sample.
    fn ends(self) -> &'static [&'static str] {
        match self {
            Self::Counter => &["_total"],
            Self::Gauge => &[""],
            Self::Histogram => &["_sum", "_count", "_bucket"],
            Self::Info => &["_info"],
        }
    }
}

/// Samples that were registered together.
#[derive(Clone, Debug)]
pub(super) struct Family<'a> {
    /// With its unit, without what follows it in the names of samples.
    pub name: &'a str,
    /// What it is about.
    pub help: &'a str,
    /// `seconds`; empty where it has none.
    pub unit: &'a str,
    pub kind: Kind,
    /// In the order of the page.
    pub samples: Vec<Sample<'a>>,
}

/// All families of a page, those without samples too.
pub(super) fn read(page: &str) -> Result<Vec<Family<'_>>, Broken> {
    let mut lines = Lines { rest: page, number: 0 };
    let mut families: Vec<Family<'_>> = Vec::new();
    loop {
        let line = lines.next()?;
        if line.text == "# EOF" {
            return match lines.rest {
                "" => Ok(families),
                _ => Err(lines.next()?.broken("nothing follows # EOF")),
            };
        }
        if let Some(told) = line.text.strip_prefix("# HELP ") {
            families.push(begin(line, told, &mut lines)?);
        } else if let Some(told) = line.text.strip_prefix("# UNIT ") {
            let family =
                families.last_mut().filter(|family| family.samples.is_empty() && family.unit.is_empty());
            let family = family.ok_or_else(|| line.broken("# UNIT follows # TYPE"))?;
            family.unit = about(line, told, family.name)?;
        } else if line.text.starts_with('#') {
            return Err(line.broken("expected # HELP, # UNIT, # EOF or a sample"));
        } else {
            let family = families.last_mut().ok_or_else(|| line.broken("no family begins before it"))?;
            family.samples.push(sample::read(line, family.name, family.kind.ends())?);
        }
    }
}

/// A family from its first two lines.
fn begin<'a>(line: Line<'a>, told: &'a str, lines: &mut Lines<'a>) -> Result<Family<'a>, Broken> {
    let (name, help) = told.split_once(' ').ok_or_else(|| line.broken("expected a name and a text"))?;
    if !is_name(name) {
        return Err(line.broken(format!("{name:?} is not a valid name")));
    }
    let line = lines.next()?;
    let told =
        line.text.strip_prefix("# TYPE ").ok_or_else(|| line.broken("expected # TYPE after # HELP"))?;
    let word = about(line, told, name)?;
    let kind = Kind::of(word)
        .ok_or_else(|| line.broken(format!("{word:?} is not one of counter, gauge, histogram, info")))?;
    Ok(Family { name, help, unit: "", kind, samples: Vec::new() })
}

/// What is told of the family `name`.
fn about<'a>(line: Line<'a>, told: &'a str, name: &str) -> Result<&'a str, Broken> {
    let rest = told.strip_prefix(name).and_then(|rest| rest.strip_prefix(' '));
    rest.ok_or_else(|| line.broken(format!("it is not about {name}")))
}

/// Whether families and labels are called like this.
fn is_name(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b':';
    text.bytes().all(is_part) && text.bytes().next().is_some_and(|first| !first.is_ascii_digit())
}

/// The lines that are still to be read.
struct Lines<'a> {
    rest: &'a str,
    /// Of the last one that was read.
    number: usize,
}

impl<'a> Lines<'a> {
    fn next(&mut self) -> Result<Line<'a>, Broken> {
        self.number += 1;
        let number = self.number;
        let Some((text, rest)) = self.rest.split_once('\n') else {
            return Err(Line { number, text: self.rest }.broken("the page ends before # EOF"));
        };
        self.rest = rest;
        Ok(Line { number, text })
    }
}

#[cfg(test)]
mod tests;
