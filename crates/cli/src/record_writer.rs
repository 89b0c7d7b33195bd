//! Prints records for `consume`, `tail` and `queue receive`, and defines their formatting options.

use crate::exit::Failed;
use crate::format::Format;
use crate::json::to_json;
use crate::output::Output;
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
    /// Output format. json and jsonl print one JSON object per record, and table prints text as set by --format. The
    /// other formats are not supported for records
    #[arg(long, value_enum, ignore_case = true, default_value_t, value_name = "FORMAT")]
    output: Output,
}

const META: &str = "%t %p %o %d{rfc3339} %k %h %V\\n";

/// Formats records as JSON lines or with a format string.
#[derive(Debug)]
pub(crate) enum Writer {
    Json,
    Format(Format),
}

impl Printing {
    /// A writer that ends each record with a newline, unless `--format` is set.
    pub(crate) fn writer(&self) -> Result<Writer, Failed> {
        self.writer_with("\\n")
    }

    /// Like [`Printing::writer`], with `end` as the record terminator.
    pub(crate) fn writer_with(&self, end: &str) -> Result<Writer, Failed> {
        match self.output {
            Output::Json | Output::Jsonl => return Ok(Writer::Json),
            Output::Table => {}
            _ => {
                return Err(Failed::Usage(
                    "--output supports only json and jsonl for records; use --format for other layouts"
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
        Format::parse(&format).map(Writer::Format).map_err(Failed::Usage)
    }
}

impl Writer {
    /// Appends a record to `out`.
    pub(crate) fn write(&self, record: &ConsumedRecord, out: &mut Vec<u8>) {
        match self {
            Self::Format(format) => format.print(record, out),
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
