//! Prints records for `consume`, `tail`, `queue receive` and `dead-letter list`, and defines their formatting options.

use crate::csv::CsvWriter;
use crate::escape;
use crate::exit::Failed;
use crate::format::Format;
use crate::json::to_json;
use crate::output::Output;
use crate::schema::decoder::{DecodeOptions, Decoder};
use crate::warnings::warn;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use flotilla_client::{Admin, ConsumedRecord};
use flotilla_export::json::{DECODED_KEY, append_decoded};
use serde_json::Value;
use std::io::{IsTerminal, Write};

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
    /// prints text as set by --format
    #[arg(long, value_parser = record_output(), ignore_case = true, default_value = "table", value_name = "FORMAT")]
    output: Output,
    #[command(flatten)]
    decoding: DecodeOptions,
}

/// Parses the output formats that apply to records.
fn record_output() -> impl TypedValueParser<Value = Output> {
    PossibleValuesParser::new(["table", "json", "jsonl", "csv"]).try_map(|name| Output::from_str(&name, true))
}

const META: &str = "%t %p %o %d{rfc3339} %k %h %V\\n";

/// Formats records as JSON lines, as CSV or with a format string.
#[derive(Debug)]
pub(crate) struct Writer {
    layout: Layout,
    destination: Destination,
    decoder: Decoder,
}

#[derive(Debug)]
enum Layout {
    Json,
    Csv(CsvWriter),
    Format(Format),
}

/// Where records are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// Unsafe characters in fields are escaped.
    Terminal,
    /// A pipe or a file, which gets the exact bytes.
    Pipe,
    /// The stdin of a job. Each record is a separate document without a terminator.
    Job,
}

impl Destination {
    pub(crate) fn stdout() -> Self {
        if std::io::stdout().is_terminal() { Self::Terminal } else { Self::Pipe }
    }
}

impl Printing {
    /// A writer for stdout that ends each record with a newline, unless `--format` is set.
    pub(crate) fn writer(&self) -> Result<Writer, Failed> {
        self.writer_to(Destination::stdout())
    }

    pub(crate) fn writer_to(&self, destination: Destination) -> Result<Writer, Failed> {
        if let Some(warning) = self.ignored_options() {
            warn(warning);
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
            _ if self.output.is_json() => "json".to_owned(),
            _ if self.output == Output::Csv => "csv".to_owned(),
            Some(format) => format.clone(),
            None if self.meta_only => META.to_owned(),
            None if destination == Destination::Job => placeholders + "%v",
            None => placeholders + "%v\\n",
        };
        Ok(Writer::parse(&format, destination)?.with_decoder(Decoder::new(self.decoding)))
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
    pub(crate) fn parse(format: &str, destination: Destination) -> Result<Self, Failed> {
        let layout = match format.to_ascii_lowercase().as_str() {
            "json" | "jsonl" => Layout::Json,
            "csv" => Layout::Csv(CsvWriter::new(destination == Destination::Job)),
            _ => Layout::Format(Format::parse(format).map_err(Failed::Usage)?),
        };
        Ok(Self { layout, destination, decoder: Decoder::default() })
    }

    pub(crate) fn with_decoder(self, decoder: Decoder) -> Self {
        Self { decoder, ..self }
    }

    /// Fetches a record's schema, if the output needs it. It must precede [`Self::write`].
    pub(crate) async fn prepare(&self, admin: &Admin, record: &ConsumedRecord) -> Result<(), Failed> {
        match &self.layout {
            Layout::Format(format) => {
                if format.has_text_key() {
                    self.decoder.prepare_key(admin, record).await?;
                }
                if format.has_text_value() {
                    self.decoder.prepare(admin, record).await?;
                }
                Ok(())
            }
            Layout::Json => {
                self.decoder.prepare_key(admin, record).await?;
                self.decoder.prepare(admin, record).await
            }
            Layout::Csv(_) => self.decoder.prepare(admin, record).await,
        }
    }

    /// The first of these placeholders that the format string contains.
    pub(crate) fn uses(&self, letters: &[char]) -> Option<char> {
        match &self.layout {
            Layout::Format(format) => format.uses(letters),
            Layout::Json | Layout::Csv(_) => None,
        }
    }

    /// Appends a record to `out`.
    pub(crate) fn write(&self, record: &ConsumedRecord, out: &mut Vec<u8>) {
        self.write_with(record, &[], out);
    }

    /// Like [`Self::write`], with fields that are added or replaced in JSON output.
    pub(crate) fn write_with(&self, record: &ConsumedRecord, fields: &[(&str, Value)], out: &mut Vec<u8>) {
        let is_terminal = self.destination == Destination::Terminal;
        match &self.layout {
            Layout::Format(format) => {
                let json = if format.has_text_value() { self.decoder.decode(record) } else { None };
                let mut decoded =
                    json.map(|json| ConsumedRecord { value: Some(json.into()), ..record.clone() });
                if let Some(key) = format.has_text_key().then(|| self.decoder.decode_key(record)).flatten() {
                    decoded.get_or_insert_with(|| record.clone()).key = Some(key.into());
                }
                let print = if is_terminal { Format::print_escaped } else { Format::print };
                print(format, decoded.as_ref().unwrap_or(record), out);
            }
            Layout::Csv(csv) => csv.write(record, self.decoder.decode(record).as_deref(), out),
            Layout::Json => {
                let mut line = to_json(record);
                for (name, value) in fields {
                    line[*name] = value.clone();
                }
                if let Some(key) = self.decoder.decode_key_to_value(record) {
                    line[DECODED_KEY] = key;
                }
                let mut line = line.to_string();
                if let Some(json) = self.decoder.decode(record)
                    && !append_decoded(&mut line, &json)
                {
                    self.decoder
                        .report(record, "the line would be too long for `flotilla produce`; use --format");
                }
                let _ = if is_terminal {
                    writeln!(out, "{}", escape::json(&line))
                } else {
                    writeln!(out, "{line}")
                };
            }
        }
    }
}

#[cfg(test)]
mod tests;
