//! One printer for every answer. An answer is JSON with the contract's field names; a [`Shape`] says which
//! fields a table shows and what they mean.

use crate::escape::{self, printable};
use crate::exit::Failed;
use crate::stdout::print_result;
use clap::ValueEnum;
use flotilla_client::queue::admin::UNTIL_RESUMED;
use flotilla_export::rows::{self, cell, field};
use flotilla_types::TimestampMs;
use serde_json::{Value, json};
use std::io::IsTerminal;

/// A cell with more characters does not widen its column, because every other row would be padded to match.
const COLUMN_WIDTH_MAX: usize = 1024;

/// How an answer is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Table with the main columns
    #[default]
    Table,
    /// Table with all columns
    Wide,
    /// A single JSON value
    Json,
    /// One JSON value per line
    Jsonl,
    /// YAML
    Yaml,
    /// CSV with a header row and all columns
    Csv,
    /// Describe the output fields instead of running the command
    Help,
}

impl Output {
    /// Whether the format is `json` or `jsonl`. Errors are then printed as JSON too.
    pub fn is_json(self) -> bool {
        matches!(self, Self::Json | Self::Jsonl)
    }
}

/// What an answer's items look like.
#[derive(Debug)]
pub struct Shape {
    /// What one item is, with its article.
    pub what: &'static str,
    /// Its fields, in the order of columns.
    pub columns: &'static [Column],
}

/// A field.
#[derive(Debug)]
pub struct Column {
    /// Its path, dotted where nested.
    pub field: &'static str,
    /// What it means.
    pub about: &'static str,
    /// Only in the wide table.
    pub wide: bool,
}

impl Column {
    /// In every table.
    pub const fn new(field: &'static str, about: &'static str) -> Self {
        Self { field, about, wide: false }
    }

    /// In the wide table only.
    pub const fn wide(field: &'static str, about: &'static str) -> Self {
        Self { field, about, wide: true }
    }
}

/// Prints a command's result to stdout.
#[derive(Clone, Copy, Debug)]
pub struct Printer {
    pub format: Output,
    shape: &'static Shape,
}

impl Printer {
    /// With `-o help`, describes the fields and ends the command with [`Failed::HelpPrinted`]. A command therefore
    /// creates its printer before it does anything else.
    pub fn new(format: Output, shape: &'static Shape) -> Result<Self, Failed> {
        let printer = Self { format, shape };
        if format == Output::Help {
            printer.list(Vec::new())?;
            return Err(Failed::HelpPrinted);
        }
        Ok(printer)
    }

    /// The number of items to list. Without `--num`, only a table on a terminal is cut, because a program that reads the
    /// output would take a part for the whole.
    pub(crate) fn limit(self, num: Option<usize>, terminal_rows: usize) -> usize {
        let is_cut = matches!(self.format, Output::Table | Output::Wide) && std::io::stdout().is_terminal();
        num.unwrap_or(if is_cut { terminal_rows } else { usize::MAX })
    }

    pub fn list(self, items: Vec<Value>) -> Result<(), Failed> {
        print_result(&self.list_text(&items)?)
    }

    /// The text that [`Self::list`] prints.
    pub(crate) fn list_text(self, items: &[Value]) -> Result<String, Failed> {
        render(self.format, self.shape, items, true)
    }

    pub fn one(self, item: Value) -> Result<(), Failed> {
        print_result(&render(self.format, self.shape, &[item], false)?)
    }

    /// Prints one item with all of its columns. The default table shows the lines of the field `below` after the row.
    pub fn details(self, item: Value, below: &str) -> Result<(), Failed> {
        if self.format != Output::Table {
            return self.one(item);
        }
        let columns = self.shape.columns.iter().filter(|column| column.field != below);
        let mut text = table(columns, std::slice::from_ref(&item));
        if let Some(lines) = item[below].as_str() {
            text.push_str(&format!("\n{}\n", below.to_uppercase()));
            text.extend(lines.lines().map(|line| format!("  {}\n", printable(&line.replace('\t', "    ")))));
        }
        print_result(&text)
    }

    /// Prints a status with a list of items. JSON and YAML show the `status` object with the items in its field `key`.
    /// Tables show `heading` above the items, and CSV shows only the items.
    pub fn status(
        self,
        heading: &str,
        mut status: Value,
        key: &str,
        items: Vec<Value>,
    ) -> Result<(), Failed> {
        if self.format.is_json() || self.format == Output::Yaml {
            status[key] = Value::Array(items);
            return self.one(status);
        }
        if self.format != Output::Csv {
            print_result(&(printable(heading) + "\n"))?;
        }
        self.list(items)
    }
}

fn render(output: Output, shape: &Shape, items: &[Value], list: bool) -> Result<String, Failed> {
    let whole = || match items {
        [item] if !list => item.clone(),
        items => Value::Array(items.to_vec()),
    };
    Ok(match output {
        Output::Table => table(shape.columns.iter().filter(|column| !column.wide), items),
        Output::Wide => table(shape.columns.iter(), items),
        Output::Json => rows::json(&whole()),
        Output::Jsonl => rows::json_lines(items),
        Output::Yaml => {
            escape::yaml::to_string(&whole()).map_err(|error| Failed::Other(error.to_string()))?
        }
        Output::Csv => rows::csv(&shape.columns.iter().map(|column| column.field).collect::<Vec<_>>(), items),
        Output::Help => help(shape),
    })
}

fn help(shape: &Shape) -> String {
    let width = shape.columns.iter().map(|column| column.field.len()).max().unwrap_or(0);
    let mut text = format!("Each item is {}:\n", shape.what);
    for Column { field, about, wide } in shape.columns {
        let note = if *wide { " (omitted by -o table)" } else { "" };
        text.push_str(&format!("  {field:width$}  {about}{note}\n"));
    }
    text
}

fn table<'a>(columns: impl Iterator<Item = &'a Column>, items: &[Value]) -> String {
    let columns: Vec<&Column> = columns.collect();
    let header: Vec<String> = columns.iter().map(|c| c.field.replace('.', "_").to_uppercase()).collect();
    let mut rows = vec![header];
    rows.extend(
        items.iter().map(|item| columns.iter().map(|c| printable(&cell(field(item, c.field)))).collect()),
    );
    let widths: Vec<usize> = (0..columns.len())
        .map(|place| {
            let widths = rows.iter().map(|row| row[place].chars().count());
            widths.filter(|width| *width <= COLUMN_WIDTH_MAX).max().unwrap_or(0)
        })
        .collect();
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            line.push_str(&format!("{cell:width$}  "));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Formats a timestamp as RFC 3339. Null if it is absent or out of range.
pub(crate) fn timestamp(ms: Option<TimestampMs>) -> Value {
    // This is a day beyond the range of jiff.
    if ms == Some(UNTIL_RESUMED) {
        return json!("9999-12-31T23:59:59Z");
    }
    ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()).map_or(Value::Null, |t| json!(t.to_string()))
}

/// Describes the end of a pause, such as `until resumed`.
pub(crate) fn pause_end(until: TimestampMs) -> String {
    match timestamp(Some(until)) {
        Value::String(time) if !time.starts_with("9999") => format!("until {time}"),
        _ => "until resumed".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Shape = Shape {
        what: "a thing",
        columns: &[
            Column::new("name", "its name"),
            Column::new("config.size", "how large"),
            Column::wide("labels", "more"),
        ],
    };

    fn items() -> Vec<Value> {
        vec![
            json!({ "name": "a,b", "config": { "size": 7 }, "labels": { "x": "y" } }),
            json!({ "name": "long \"name\"", "config": {}, "labels": {} }),
        ]
    }

    #[test]
    fn an_empty_list_is_a_list() {
        assert_eq!(render(Output::Json, &SHAPE, &[], true).unwrap(), "[]\n");
        assert_eq!(render(Output::Yaml, &SHAPE, &[], true).unwrap(), "[]\n");
        assert_eq!(render(Output::Jsonl, &SHAPE, &[], true).unwrap(), "");
        assert_eq!(render(Output::Table, &SHAPE, &[], true).unwrap(), "NAME  CONFIG_SIZE\n");
    }

    #[test]
    fn one_item_is_not_a_list_unless_it_is_one_of_many() {
        let one = [json!({ "name": "a" })];
        assert!(render(Output::Json, &SHAPE, &one, false).unwrap().starts_with('{'));
        assert!(render(Output::Json, &SHAPE, &one, true).unwrap().starts_with('['));
    }

    #[test]
    fn columns_line_up_and_csv_quotes() {
        assert_eq!(
            render(Output::Wide, &SHAPE, &items(), true).unwrap(),
            "NAME         CONFIG_SIZE  LABELS\na,b          7            x=y\nlong \"name\"  -\n"
        );
        assert_eq!(
            render(Output::Csv, &SHAPE, &items(), true).unwrap(),
            "name,config.size,labels\n\"a,b\",7,x=y\n\"long \"\"name\"\"\",,\n"
        );
    }

    #[test]
    fn what_is_empty_is_told_from_a_dash_in_csv() {
        let items = [
            json!({ "name": "-", "config": { "size": "" }, "labels": [] }),
            json!({ "name": "", "config": { "size": null } }),
        ];
        assert_eq!(render(Output::Csv, &SHAPE, &items, true).unwrap(), "name,config.size,labels\n-,,\n,,\n");
        assert!(render(Output::Table, &SHAPE, &items, true).unwrap().ends_with("\n-     -\n-     -\n"));
    }

    #[test]
    fn help_prints_the_shape() {
        let text = render(Output::Help, &SHAPE, &[], true).unwrap();
        assert!(text.contains("a thing") && text.contains("config.size  how large"), "{text}");
    }
}
