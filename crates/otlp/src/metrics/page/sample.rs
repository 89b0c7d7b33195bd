//! One sample: `name{label="value",…} value`, and perhaps an exemplar, ` # {label="value",…} value [seconds]`.

use super::{Broken, Line, is_name};
use std::str::FromStr;

/// A name and a value.
pub(in super::super) type Label = (String, String);

/// What an exemplar can be of: values that came one by one.
const POINTING: [&str; 2] = ["_total", "_bucket"];

/// A value and what it is of.
#[derive(Clone, Debug)]
pub(in super::super) struct Sample<'a> {
    /// Where it stands.
    pub line: Line<'a>,
    /// What follows the family's name: `_bucket`.
    pub end: &'static str,
    /// In the order of the page.
    pub labels: Vec<Label>,
    /// As it is written.
    value: &'a str,
    pub exemplar: Option<Exemplar>,
}

/// One of the values that a sample counts.
#[derive(Clone, Debug, PartialEq)]
pub(in super::super) struct Exemplar {
    /// Its trace, mostly.
    pub labels: Vec<Label>,
    pub value: f64,
    /// When it was, in seconds since 1970.
    pub seconds: Option<f64>,
}

impl Sample<'_> {
    /// The value.
    pub(in super::super) fn number(&self) -> Result<f64, Broken> {
        number(self.line, self.value)
    }

    /// The value of what is counted one by one.
    pub(in super::super) fn count(&self) -> Result<u64, Broken> {
        number(self.line, self.value)
    }
}

/// A sample of the family `name`, whose name may end with one of `ends`.
pub(super) fn read<'a>(line: Line<'a>, name: &str, ends: &[&'static str]) -> Result<Sample<'a>, Broken> {
    let at = line.text.find(['{', ' ']).unwrap_or(line.text.len());
    let (named, rest) = line.text.split_at(at);
    let after = named.strip_prefix(name);
    let end = after.and_then(|after| ends.iter().find(|end| **end == after));
    let end = *end.ok_or_else(|| line.broken(format!("it is not a sample of {name}")))?;
    let (labels, rest) = match rest.strip_prefix('{') {
        Some(rest) => labels(line, rest)?,
        None => (Vec::new(), rest),
    };
    let (value, rest) = word(line, rest)?;
    number::<f64>(line, value)?;
    let exemplar = match rest.strip_prefix(" # {") {
        Some(rest) if POINTING.contains(&end) => Some(exemplar(line, rest)?),
        Some(_) => return Err(line.broken(format!("only {} have exemplars", POINTING.join(" and ")))),
        None if rest.is_empty() => None,
        None => return Err(line.broken(format!("{rest:?} follows the value"))),
    };
    Ok(Sample { line, end, labels, value, exemplar })
}

/// An exemplar from behind its first brace to the end of the line.
fn exemplar(line: Line<'_>, rest: &str) -> Result<Exemplar, Broken> {
    let (labels, rest) = labels(line, rest)?;
    let (value, rest) = word(line, rest)?;
    let value = number(line, value)?;
    if rest.is_empty() {
        return Ok(Exemplar { labels, value, seconds: None });
    }
    let (seconds, rest) = word(line, rest)?;
    if !rest.is_empty() {
        return Err(line.broken(format!("{rest:?} follows the exemplar")));
    }
    Ok(Exemplar { labels, value, seconds: Some(number(line, seconds)?) })
}

/// Labels from behind the opening brace, and what follows the closing one.
fn labels<'a>(line: Line<'_>, mut rest: &'a str) -> Result<(Vec<Label>, &'a str), Broken> {
    let mut labels: Vec<Label> = Vec::new();
    loop {
        if let Some(after) = rest.strip_prefix('}') {
            return Ok((labels, after));
        }
        if !labels.is_empty() {
            rest = rest.strip_prefix(',').ok_or_else(|| line.broken("expected a comma between labels"))?;
        }
        let (key, after) = rest.split_once("=\"").ok_or_else(|| line.broken("expected a label or }"))?;
        if !is_name(key) || labels.iter().any(|(known, _)| known == key) {
            return Err(line.broken(format!("{key:?} is an invalid or duplicate label")));
        }
        let (value, after) = quoted(line, after)?;
        labels.push((key.to_owned(), value));
        rest = after;
    }
}

/// A value up to its closing quote, and what follows that.
fn quoted<'a>(line: Line<'_>, text: &'a str) -> Result<(String, &'a str), Broken> {
    let mut value = String::new();
    let mut rest = text;
    loop {
        let at = rest.find(['"', '\\']).ok_or_else(|| line.broken("a label has no closing quote"))?;
        let (plain, special) = rest.split_at(at);
        value.push_str(plain);
        if let Some(after) = special.strip_prefix('"') {
            return Ok((value, after));
        }
        // The backslash, and what it escapes.
        let mut escape = special.chars();
        value.push(match escape.nth(1) {
            Some('n') => '\n',
            Some(same @ ('"' | '\\')) => same,
            _ => return Err(line.broken("a backslash may only precede \\, \" and n")),
        });
        rest = escape.as_str();
    }
}

/// What stands between one space and the next, or the end.
fn word<'a>(line: Line<'_>, rest: &'a str) -> Result<(&'a str, &'a str), Broken> {
    let rest = rest.strip_prefix(' ').ok_or_else(|| line.broken("expected a space and a number"))?;
    Ok(rest.split_at(rest.find(' ').unwrap_or(rest.len())))
}

fn number<T: FromStr>(line: Line<'_>, text: &str) -> Result<T, Broken> {
    text.parse().map_err(|_| line.broken(format!("{text:?} is not a valid number here")))
}
