//! Tracks sent records until they are acknowledged, in bounded memory even within a transaction.

use super::summary::Summary;
use crate::exit::Failed;
use crate::stdout;
use flotilla_client::{Delivered, Delivery, Error};
use flotilla_types::Reason;
use flotilla_types::trace::TraceId;
use futures::FutureExt;
use std::collections::VecDeque;
use std::io::{self, BufWriter, ErrorKind, Read, Seek, Write};
use tempfile::SpooledTempFile;

/// Maximum number of records in flight.
const IN_FLIGHT_MAX: usize = 200_000;
/// Output that waits for a commit moves to a temporary file at this size.
const SPOOL_MAX_BYTES: usize = 8 << 20;
const PRINT_BYTES: u64 = 64 << 10;

/// The position of a record in the input. Both fields count from 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub number: u64,
    pub line: usize,
}

/// The line that is printed for each stored record.
pub(super) enum Line {
    /// The partition and the offset, separated by a tab.
    Columns,
    /// The address in this topic.
    Address(String),
}

struct InFlight {
    origin: Origin,
    bytes: usize,
    delivery: Delivery,
}

pub(super) struct Deliveries {
    in_flight: VecDeque<InFlight>,
    /// Includes the records of the open transaction.
    acknowledged: Summary,
    /// The summary at the last commit. `None` without transactions.
    committed: Option<Summary>,
    /// The lines of `--print-deliveries` that have not been printed yet.
    output: Option<BufWriter<SpooledTempFile>>,
    line: Line,
    prints_traces: bool,
    last_trace: Option<TraceId>,
    has_reported_failure: bool,
    /// Whether every record of the input was sent.
    pub is_input_sent: bool,
}

impl Deliveries {
    pub fn new(line: Option<Line>, prints_traces: bool) -> Self {
        Self {
            in_flight: VecDeque::new(),
            acknowledged: Summary::default(),
            committed: None,
            output: line.is_some().then(|| BufWriter::new(SpooledTempFile::new(SPOOL_MAX_BYTES))),
            line: line.unwrap_or(Line::Columns),
            prints_traces,
            last_trace: None,
            has_reported_failure: false,
            is_input_sent: false,
        }
    }

    /// From now on, records are counted and printed only by [`Self::commit`].
    pub fn use_transactions(&mut self) {
        self.acknowledged.transactions = Some(0);
        self.committed = Some(self.acknowledged.clone());
    }

    /// The records that consumers can read.
    pub fn stored(&self) -> &Summary {
        self.committed.as_ref().unwrap_or(&self.acknowledged)
    }

    pub fn push(&mut self, origin: Origin, bytes: usize, delivery: Delivery) {
        self.in_flight.push_back(InFlight { origin, bytes, delivery });
    }

    /// Waits until the oldest record has an outcome, or forever if none is in flight. Cancel safe.
    pub async fn ready(&self) {
        match self.in_flight.front() {
            Some(oldest) => drop(oldest.delivery.clone().await),
            None => std::future::pending().await,
        }
    }

    /// Processes the outcomes that are available, in input order, and stops after a failure.
    pub fn settle_ready(&mut self) -> Result<(), Failed> {
        let mut result = Ok(());
        while result.is_ok()
            && let Some(oldest) = self.in_flight.front_mut()
            && let Some(outcome) = (&mut oldest.delivery).now_or_never()
        {
            let (origin, bytes) = (oldest.origin, oldest.bytes);
            self.in_flight.pop_front();
            result = match outcome {
                Ok(delivered) => self.count(bytes, &delivered),
                Err(error) if is_abort(&error) => Err(self.rejected(origin, error)),
                Err(error) => Err(self.fail(origin, error)),
            };
        }
        if self.committed.is_none() { result.and(self.print()) } else { result }
    }

    /// Like [`Self::settle_ready`], but waits while too many records are in flight.
    pub async fn settle_excess(&mut self) -> Result<(), Failed> {
        self.settle_ready()?;
        while self.in_flight.len() > IN_FLIGHT_MAX {
            self.ready().await;
            self.settle_ready()?;
        }
        Ok(())
    }

    /// Waits for every outcome, and returns the first failure.
    pub async fn settle_all(&mut self) -> Result<(), Failed> {
        let mut result = Ok(());
        while !self.in_flight.is_empty() {
            self.ready().await;
            result = result.and(self.settle_ready());
        }
        result
    }

    /// Counts and prints the records of a transaction that was committed.
    pub async fn commit(&mut self) -> Result<(), Failed> {
        let settled = self.settle_all().await;
        self.acknowledged.transactions = self.acknowledged.transactions.map(|count| count + 1);
        self.committed = Some(self.acknowledged.clone());
        settled.and(self.print())
    }

    /// Reports a record that could not be sent. In a transaction, the cause may be the failure of another record.
    pub fn rejected(&mut self, origin: Origin, error: Error) -> Failed {
        let failure = |record: &InFlight| {
            let error = record.delivery.clone().now_or_never()?.err()?;
            (!is_abort(&error)).then_some((record.origin, error))
        };
        let cause = self.committed.as_ref().and_then(|_| self.in_flight.iter().find_map(failure));
        let (origin, error) = cause.unwrap_or((origin, error));
        self.fail(origin, error)
    }

    /// If a transaction failed because of a schema check, reports the line of the first invalid record.
    pub fn report_invalid(&mut self) {
        let invalid = self.in_flight.iter().find_map(|record| {
            let error = record.delivery.clone().now_or_never()?.err()?;
            (error.is_schema_refusal() && !error.is_outcome_unknown()).then_some((record.origin, error))
        });
        if let Some((origin, error)) = invalid {
            drop(self.fail(origin, error));
        }
    }

    fn fail(&mut self, Origin { number, line }: Origin, error: Error) -> Failed {
        if !std::mem::replace(&mut self.has_reported_failure, true) {
            eprintln!("record {number} failed (line {line} of the input)");
        }
        error.into()
    }

    fn count(&mut self, bytes: usize, delivered: &Delivered) -> Result<(), Failed> {
        self.acknowledged.count(bytes, delivered);
        let Delivered { partition, offset, trace, .. } = *delivered;
        if let Some(trace) = trace.filter(|trace| self.prints_traces && self.last_trace != Some(*trace)) {
            self.last_trace = Some(trace);
            eprintln!("trace {trace}: partition {partition} from offset {offset}");
        }
        let Some(output) = &mut self.output else { return Ok(()) };
        match &self.line {
            Line::Columns => writeln!(output, "{partition}\t{offset}"),
            Line::Address(topic) => writeln!(output, "{topic}/{partition}@{offset}"),
        }
        .map_err(spool_error)
    }

    /// After an error, nothing more is printed.
    fn print(&mut self) -> Result<(), Failed> {
        let Some(mut output) = self.output.take() else { return Ok(()) };
        match drain(&mut output) {
            Ok(()) => self.output = Some(output),
            Err(Failed::Io(error)) if !self.is_input_sent => {
                return Err(Failed::Other(format!("{error}; the rest of the input was not produced")));
            }
            Err(Failed::Io(error)) if error.kind() == ErrorKind::BrokenPipe => {}
            Err(failed) => return Err(failed),
        }
        Ok(())
    }
}

fn is_abort(error: &Error) -> bool {
    error.reason() == Some(Reason::TransactionAbortable)
}

/// Moves the content of `output` to stdout.
fn drain(output: &mut BufWriter<SpooledTempFile>) -> Result<(), Failed> {
    output.rewind().map_err(spool_error)?;
    let mut spool = std::mem::replace(output.get_mut(), SpooledTempFile::new(SPOOL_MAX_BYTES));
    let mut chunk = Vec::new();
    while (&mut spool).take(PRINT_BYTES).read_to_end(&mut chunk).map_err(spool_error)? > 0 {
        stdout::print_records(&chunk)?;
        chunk.clear();
    }
    Ok(())
}

fn spool_error(error: io::Error) -> Failed {
    Failed::Other(format!(
        "cannot buffer the output of --print-deliveries in a temporary file: {error}; set TMPDIR, or use --commit-every"
    ))
}
