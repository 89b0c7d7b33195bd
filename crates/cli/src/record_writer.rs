//! Prints records for `consume`, `tail`, `queue receive` and `dead-letter list`, and defines their formatting options.

use crate::csv::CsvWriter;
use crate::exit::Failed;
use crate::format::Format;
use crate::json::to_json;
use crate::output::Output;
use crate::warnings::warn;
use clap::Args;
use flotilla_client::ConsumedRecord;
use std::io::Write;

/// How records are printed.
#[derive(Debug, Args)]
pub struct Printing {
    /// Format string for each record, such as '%k %v\n'; see `flotilla consume --help` for the placeholders
    #[arg(short = 'f', long, value_name = "FORMAT", allow_hyphen_values = true, conflicts_with_all = ["print_key", "print_offset", "print_partition", "print_timestamp", "print_headers"])]
    format: Option<String>,
    /// Print the partition before each value
    #[arg(long)]
    print_partition: bool,
    /// Print the offset before each value
    #[arg(long)]
    print_offset: bool,
    /// Print the producer timestamp before each value
    #[arg(long)]
    print_timestamp: bool,
    /// Print the headers before each value
    #[arg(long)]
    print_headers: bool,
    /// Print the key before each value
    #[arg(long)]
    print_key: bool,
    /// Print the metadata, key and headers of each record, but not its value
    #[arg(long)]
    meta_only: bool,
    /// Output format. json and jsonl print one JSON object per record, csv prints one row per record, and table
    /// prints text as set by --format. The other formats are not supported for records
    #[arg(long, value_enum, ignore_case = true, default_value_t, value_name = "FORMAT")]
    output: Output,
}

const META: &str = "%t %p %o %d{rfc3339} %k %h %V\\n";

/// Formats records as JSON lines, as CSV or with a format string.
#[derive(Debug)]
pub(crate) enum Writer {
    Json,
    Csv(CsvWriter),
    Format(Format),
}

impl Printing {
    /// A writer that ends each record with a newline, unless `--format` is set.
    pub(crate) fn writer(&self) -> Result<Writer, Failed> {
        self.writer_with("\\n")
    }

    /// Like [`Printing::writer`], with `end` as the record terminator. Without one, each record is a separate document.
    pub(crate) fn writer_with(&self, end: &str) -> Result<Writer, Failed> {
        if let Some(warning) = self.ignored_options() {
            warn(warning);
        }
        match self.output {
            Output::Json | Output::Jsonl => return Ok(Writer::Json),
            Output::Csv => return Ok(Writer::Csv(CsvWriter::new(end.is_empty()))),
            Output::Table => {}
            _ => {
                return Err(Failed::Usage(
                    "--output supports only json, jsonl and csv for records; use --format for other layouts"
                        .to_owned(),
                ));
            }
        }
        let mut placeholders = String::new();
        for (is_set, placeholder) in [
            (self.print_partition, "%p\\t"),
            (self.print_offset, "%o\\t"),
            (self.print_timestamp, "%d\\t"),
            (self.print_headers, "%h\\t"),
            (self.print_key, "%k\\t"),
        ] {
            placeholders.push_str(if is_set { placeholder } else { "" });
        }
        let format = match &self.format {
            Some(format) => format.clone(),
            None if self.meta_only => META.to_owned(),
            None => placeholders + "%v" + end,
        };
        Writer::parse(&format, end.is_empty())
    }

    /// A warning if one option overrides others.
    fn ignored_options(&self) -> Option<&'static str> {
        let prints_fields = self.print_partition
            || self.print_offset
            || self.print_timestamp
            || self.print_headers
            || self.print_key;
        if matches!(self.output, Output::Json | Output::Jsonl | Output::Csv) {
            (self.format.is_some() || self.meta_only || prints_fields).then_some(
                "--output prints every field, so --format, --meta-only and --print-* have no effect",
            )
        } else if self.meta_only && self.format.is_some() {
            Some("--meta-only has no effect with --format")
        } else {
            (self.meta_only && prints_fields).then_some("--print-* options have no effect with --meta-only")
        }
    }
}

impl Writer {
    /// Parses a format string, or one of the format names that `flotilla produce --format` accepts.
    pub(crate) fn parse(format: &str, separate_documents: bool) -> Result<Self, Failed> {
        match format.to_ascii_lowercase().as_str() {
            "json" | "jsonl" => Ok(Self::Json),
            "csv" => Ok(Self::Csv(CsvWriter::new(separate_documents))),
            _ => Format::parse(format).map(Self::Format).map_err(Failed::Usage),
        }
    }

    /// Appends a record to `out`.
    pub(crate) fn write(&self, record: &ConsumedRecord, out: &mut Vec<u8>) {
        match self {
            Self::Format(format) => format.print(record, out),
            Self::Csv(csv) => csv.write(record, out),
            Self::Json => {
                let _ = writeln!(out, "{}", to_json(record));
            }
        }
    }
}

/// Writes formatted records to stdout and flushes it.
pub(crate) fn print(out: &[u8]) -> std::io::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(out)?;
    stdout.flush()
}

#[cfg(test)]
mod tests;
