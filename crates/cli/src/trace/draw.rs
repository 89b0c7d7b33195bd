//! The waterfall: one line per span with a bar for its time, below its parent.

use crate::escape::printable;
use anstyle::{AnsiColor, Style};
use flotilla_client::admin::TraceSpan;
use flotilla_types::format::elapsed;
use flotilla_types::plural::counted;
use flotilla_types::trace::tree::{Placed, Row, Tree, What};
use flotilla_types::trace::{SpanId, TraceId, correlation_ids};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Write};

/// How it is drawn.
#[derive(Clone, Copy, Debug)]
pub struct Canvas {
    /// Characters of a line.
    pub width: usize,
    /// Whether colours may be used.
    pub colours: bool,
    /// Whether attributes, events and links are told.
    pub verbose: bool,
}

/// The width where there is no terminal.
pub const WIDTH: usize = 120;
/// A wider terminal is not filled: the eye loses the line.
const WIDTH_MAX: usize = 240;
/// Bounds of the columns.
const LABEL_MIN: usize = 28;
/// What the tree leaves of its column for names. Deeper levels are numbered, so that a line stays a line.
const NAME_MIN: usize = 16;
const SERVICE_MAX: usize = 20;
const TIME: usize = 9;
const BAR_MIN: usize = 10;
/// Disagreements of clocks that are told one by one.
const SKEWS: usize = 8;
/// Correlation ids in the heading. A batch can have one per record.
const CORRELATION_IDS_MAX: usize = 4;

const HEADING: Style = Style::new().bold();
const FAILED: Style = AnsiColor::Red.on_default();
const REMARK: Style = AnsiColor::Yellow.on_default();
const DETAIL: Style = Style::new().dimmed();
const SERVICES: [Style; 5] = [
    AnsiColor::Cyan.on_default(),
    AnsiColor::Green.on_default(),
    AnsiColor::Blue.on_default(),
    AnsiColor::Magenta.on_default(),
    AnsiColor::BrightBlack.on_default(),
];

/// Draws a trace. Its spans have one id each.
pub fn draw(trace: TraceId, spans: &[TraceSpan], canvas: Canvas, out: &mut impl Write) -> io::Result<()> {
    let tree = Tree::new(spans);
    let names = if canvas.verbose {
        spans.iter().map(|span| (span.span, &*span.name)).collect()
    } else {
        HashMap::new()
    };
    let mut picture = Picture::new(trace, &tree, canvas, names);
    picture.head(spans, out)?;
    for row in &tree.rows {
        picture.row(row, out)?;
    }
    picture.foot(out)
}

struct Picture<'a> {
    trace: TraceId,
    tree: &'a Tree<'a>,
    canvas: Canvas,
    /// Names of spans, for links within the trace.
    names: HashMap<SpanId, &'a str>,
    label: usize,
    /// Levels that are drawn as a tree.
    levels: usize,
    service: usize,
    bar: usize,
    styles: BTreeMap<&'a str, Style>,
    /// Per level above the present line: whether more of that level follow.
    open: Vec<bool>,
}

impl<'a> Picture<'a> {
    fn new(trace: TraceId, tree: &'a Tree<'a>, canvas: Canvas, names: HashMap<SpanId, &'a str>) -> Self {
        let width = canvas.width.min(WIDTH_MAX);
        let placed = || tree.rows.iter().filter_map(|row| Some((row.depth, row.span()?.span)));
        let services: BTreeSet<&str> = placed().map(|(_, span)| span.service.as_str()).collect();
        let most = (width * 2 / 5).max(LABEL_MIN);
        let levels = (most - NAME_MIN) / 3;
        let branches = |depth: usize| match depth.checked_sub(levels + 2) {
            None => 3 * depth,
            Some(deeper) => 3 * (levels + 1) + chars(&numbered(deeper + 1)),
        };
        let longest = placed().map(|(depth, span)| branches(depth) + 2 + chars(&span.name)).max();
        let label = longest.unwrap_or(0).clamp(LABEL_MIN, most);
        let service = services.iter().map(|name| chars(name)).max().unwrap_or(0).clamp(7, SERVICE_MAX);
        let bar = width.saturating_sub(label + service + 2 * TIME + 5).max(BAR_MIN);
        let styles = services.into_iter().zip(SERVICES.into_iter().cycle()).collect();
        Self { trace, tree, canvas, names, label, levels, service, bar, styles, open: Vec::new() }
    }

    fn paint(&self, style: Style, text: &str) -> String {
        if self.canvas.colours { format!("{style}{text}{style:#}") } else { text.to_owned() }
    }

    fn head(&self, spans: &[TraceSpan], out: &mut impl Write) -> io::Result<()> {
        let took = elapsed(self.tree.to - self.tree.from);
        let failed = spans.iter().filter(|span| span.failed).count();
        let failed = if failed > 0 { format!(", {failed} failed") } else { String::new() };
        let began = jiff::Timestamp::from_nanosecond(self.tree.from).map(|at| format!(", started {at:.6}"));
        let counts = format!(
            "{} in {}{failed}, {took}{}",
            counted(spans.len(), "span"),
            counted(self.styles.len(), "service"),
            began.unwrap_or_default()
        );
        writeln!(out, "{} {}", self.paint(HEADING, "trace"), self.trace)?;
        let ids = correlation_ids(spans);
        for id in ids.iter().take(CORRELATION_IDS_MAX) {
            writeln!(out, "{} {}", self.paint(HEADING, "correlation id"), printable(id))?;
        }
        if ids.len() > CORRELATION_IDS_MAX {
            writeln!(out, "and {} more; -v shows the id of each span", ids.len() - CORRELATION_IDS_MAX)?;
        }
        writeln!(out, "{counts}")?;
        writeln!(out)?;
        let (label, service, bar) = (self.label, self.service, self.bar.saturating_sub(1));
        let line = format!(
            "{:label$} {:service$} {:>TIME$} {:>TIME$}  0{took:>bar$}",
            "SPAN", "SERVICE", "START", "TOOK"
        );
        writeln!(out, "{}", self.paint(HEADING, line.trim_end()))
    }

    fn row(&mut self, row: &Row<'a>, out: &mut impl Write) -> io::Result<()> {
        self.open.truncate(row.depth);
        match row.what {
            What::Span(placed) => self.span(row, placed, out)?,
            What::Missing(parent) => {
                let line = format!("? span {parent} is missing; its children:");
                writeln!(out, "{}", self.paint(REMARK, &line))?;
            }
            What::Circle => {
                let line = "? no root span: the parents of these spans form a cycle";
                writeln!(out, "{}", self.paint(REMARK, line))?;
            }
        }
        if row.span().is_none() {
            self.open.push(false);
        }
        Ok(())
    }

    fn span(&mut self, row: &Row<'a>, placed: Placed<'a>, out: &mut impl Write) -> io::Result<()> {
        let span = placed.span;
        let branch = match (row.depth, row.last) {
            (0, _) => "",
            (_, true) => "└─ ",
            (_, false) => "├─ ",
        };
        let above = self.stem();
        let mark = if span.failed { "✗ " } else { "" };
        let label = format!("{above}{branch}{mark}{}", printable(&span.name));
        let whole = chars(&label) <= self.label;
        let label = fit(&label, self.label);
        let service = fit(&printable(&span.service), self.service);
        let start = elapsed(placed.start() - self.tree.from);
        let start = if placed.shift == 0 { start } else { format!("~{start}") };
        let took = elapsed(placed.end() - placed.start());
        let style = self.styles.get(span.service.as_str()).copied().unwrap_or_default();
        let bar_style = if span.failed { FAILED } else { style };
        writeln!(
            out,
            "{} {} {} {took:>TIME$}  {}",
            if span.failed { self.paint(FAILED, &label) } else { label },
            self.paint(style, &service),
            if placed.shift == 0 {
                format!("{start:>TIME$}")
            } else {
                self.paint(REMARK, &format!("{start:>TIME$}"))
            },
            self.bar(placed, bar_style),
        )?;
        self.open.push(row.depth > 0 && !row.last);
        let below = self.stem() + if row.has_children { "│  " } else { "   " };
        if span.failed {
            writeln!(out, "{below}{}", self.paint(FAILED, &printable(&span.error_text())))?;
        }
        if self.canvas.verbose {
            for detail in self.details(placed, whole) {
                writeln!(out, "{below}{}", self.paint(DETAIL, &printable(&detail)))?;
            }
        }
        Ok(())
    }

    /// The lines of the tree that pass a row, from left to right.
    fn stem(&self) -> String {
        let passing = self.open.iter().skip(1).take(self.levels);
        let mut stem: String = passing.map(|more| if *more { "│  " } else { "   " }).collect();
        if let Some(deeper) = self.open.len().checked_sub(self.levels + 1).filter(|deeper| *deeper > 0) {
            stem.push_str(&numbered(deeper));
        }
        stem
    }

    fn bar(&self, placed: Placed<'a>, style: Style) -> String {
        let (total, cells) = ((self.tree.to - self.tree.from).max(1), self.bar as i128);
        let (start, end) = (placed.start() - self.tree.from, placed.end() - self.tree.from);
        let begin = (start * cells / total).clamp(0, cells - 1);
        let until = ((end * cells + total - 1) / total).clamp(begin + 1, cells);
        let is_thin = (end - start) * cells * 2 < total;
        let bar = if is_thin { "▏".to_owned() } else { "█".repeat((until - begin) as usize) };
        format!("{}{}", " ".repeat(begin as usize), self.paint(style, &bar))
    }

    fn details(&self, placed: Placed<'a>, whole: bool) -> Vec<String> {
        let span = placed.span;
        let kind = span.kind.map(|kind| format!(", {kind:?}").to_lowercase()).unwrap_or_default();
        let mut details = vec![format!("span {}{kind}", span.span)];
        if !whole {
            details.push(format!("name = {}", span.name));
        }
        details.extend(span.attributes.iter().map(|(key, value)| format!("{key} = {value}")));
        details.extend(span.events.iter().map(|event| {
            let at = elapsed(i128::from(event.time) + placed.shift - self.tree.from);
            let more: Vec<_> =
                event.attributes.iter().map(|(key, value)| format!("{key} = {value}")).collect();
            let more = if more.is_empty() { String::new() } else { format!(": {}", more.join(", ")) };
            format!("event at {at}: {}{more}", event.name)
        }));
        details.extend(span.links.iter().map(|(trace, other)| match self.names.get(other) {
            Some(name) if *trace == self.trace => format!("link to span {other} ({name})"),
            _ if *trace == self.trace => format!("link to span {other}"),
            _ => format!("link to span {other} of trace {trace}"),
        }));
        details
    }

    fn foot(&self, out: &mut impl Write) -> io::Result<()> {
        for ((service, other), shift) in self.tree.skews.iter().take(SKEWS) {
            let (by, how) = (elapsed(shift.abs()), if *shift > 0 { "behind" } else { "ahead of" });
            let line = format!(
                "~ the clock of {} is at least {by} {how} that of {}: its spans were adjusted",
                printable(service),
                printable(other)
            );
            writeln!(out, "{}", self.paint(REMARK, &line))?;
        }
        if self.tree.skews.len() > SKEWS {
            let line = format!(
                "~ clock skew was found between {} more pairs of services",
                self.tree.skews.len() - SKEWS
            );
            writeln!(out, "{}", self.paint(REMARK, &line))?;
        }
        Ok(())
    }
}

/// So many levels more than are drawn.
fn numbered(deeper: usize) -> String {
    format!("+{deeper} ")
}

fn chars(text: &str) -> usize {
    text.chars().count()
}

/// Exactly so many characters.
fn fit(text: &str, width: usize) -> String {
    if chars(text) <= width {
        return format!("{text:width$}");
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests;
