//! Log lines as text or JSON on standard error, without control characters, with the trace that they belong to;
//! how much is said can be changed while the process runs.

use super::json::JsonLines;
use super::rate_limit::RateLimited;
use super::text::TextFields;
use crate::config::{Log, LogFormat};
use crate::output::{self, LogWriter};
use std::fmt;
use tracing::Subscriber;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::util::SubscriberInitExt;

/// The levels there are, the quietest first.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Parts of the consensus library whose warnings and errors the node says itself, or gives to its caller as an answer: that
/// a peer does not answer, that a shard has stopped. They come once for each shard and try, also when all is in order.
/// Its storage, its state machine and its progress, which tell of data, are not among them.
const ECHOES: [&str; 7] = [
    "openraft::core::heartbeat=off",
    "openraft::core::raft_core=error",
    "openraft::core::sm::handle=off",
    "openraft::engine::handler::replication_handler=error",
    "openraft::proposer=error",
    "openraft::raft=off",
    "openraft::replication=error",
];

/// Reads a filter such as `info,flotilla_raft=debug`.
pub fn filter(level: &str) -> Result<EnvFilter, String> {
    // The library takes any other word for a part of the program, and is silent about the rest.
    let is_target = |word: &str| word.contains(['=', '_', ':', '[']) || word == "openraft";
    let words: Vec<&str> = level.split(',').map(str::trim).filter(|word| !word.is_empty()).collect();
    if let Some(odd) = words.iter().find(|word| !is_level(word) && !is_target(word)) {
        // Callers name the whole value.
        let odd = if words.len() > 1 { format!(", not {odd:?}") } else { String::new() };
        return Err(format!(
            "one of {}, or per-target levels such as info,flotilla_raft=debug{odd}",
            LEVELS.join(", ")
        ));
    }
    EnvFilter::builder()
        .parse(words.join(",") + &of_library(&words))
        .map_err(|error| format!("a level, or per-target levels such as info,flotilla_raft=debug ({error})"))
}

fn is_level(word: &str) -> bool {
    LEVELS.iter().any(|known| known.eq_ignore_ascii_case(word))
}

/// What is added to a filter for the consensus library. It tells of every step of every shard at `info`, so it has that
/// level only where it is named; and [`ECHOES`] are heard only above `warn`, or where one of its parts is named.
fn of_library(words: &[&str]) -> String {
    let is_in_parts = |word: &&str| word.starts_with("openraft") && !word.starts_with("openraft=");
    if words.iter().any(is_in_parts) {
        return String::new();
    }
    let named = words.iter().rev().find_map(|word| word.strip_prefix("openraft="));
    let level = match (named, words.iter().rev().find(|word| is_level(word))) {
        (Some(named), _) => named,
        (None, Some(all)) if all.eq_ignore_ascii_case("info") => "warn",
        (None, Some(all)) => *all,
        (None, None) => return String::new(),
    };
    if !["error", "warn"].iter().any(|quiet| quiet.eq_ignore_ascii_case(level)) {
        return String::new();
    }
    // Reading the log for a replica is about data again.
    format!(",openraft={level},{},openraft::replication::stream_state={level}", ECHOES.join(","))
}

/// Changes what is logged while the process runs.
pub struct Levels(Box<dyn Fn(EnvFilter) -> Result<(), String> + Send + Sync>);

impl fmt::Debug for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Levels").finish_non_exhaustive()
    }
}

impl Levels {
    /// From here on as `level` says; as before, where that cannot be read.
    pub fn set(&self, level: &str) -> Result<(), String> {
        (self.0)(filter(level)?)
    }
}

/// Starts logging. Once per process; `Err` where the filter cannot be read.
pub fn start(log: &Log) -> Result<Levels, String> {
    let filter = filter(&log.level)?;
    // A second start, in tests that share a process, keeps the first.
    let (subscriber, levels) = subscriber(filter, log.format, LogWriter(tracing::Level::INFO));
    subscriber.try_init().ok();
    output::set_drop_notice(match log.format {
        LogFormat::Text => |lines: u64| drop_notice(LogFormat::Text, lines),
        LogFormat::Json => |lines: u64| drop_notice(LogFormat::Json, lines),
    });
    Ok(levels)
}

/// The line that marks a gap in the log. It is not an event, so that no filter, rate limit or full buffer can hide it.
fn drop_notice(format: LogFormat, lines: u64) -> String {
    let (mut time, target, message) = (String::new(), module_path!(), "log lines dropped");
    SystemTime.format_time(&mut Writer::new(&mut time)).ok();
    match format {
        LogFormat::Text => format!("{time}  WARN {target}: {message} lines={lines}\n"),
        LogFormat::Json => {
            let line = serde_json::json!({
                "level": "WARN", "lines": lines, "message": message, "target": target, "timestamp": time
            });
            format!("{line}\n")
        }
    }
}

fn subscriber<W>(
    filter: EnvFilter,
    format: LogFormat,
    writer: W,
) -> (Box<dyn Subscriber + Send + Sync>, Levels)
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let builder = tracing_subscriber::fmt().with_writer(writer).with_ansi(false).with_env_filter(filter);
    match format {
        LogFormat::Text => {
            let lines = RateLimited::new(tracing_subscriber::fmt::format(), format);
            let builder = builder.fmt_fields(TextFields).event_format(lines).with_filter_reloading();
            let handle = builder.reload_handle();
            let set = move |filter| handle.reload(filter).map_err(|error| error.to_string());
            (Box::new(builder.finish()), Levels(Box::new(set)))
        }
        LogFormat::Json => {
            let builder = builder.event_format(RateLimited::new(JsonLines, format)).with_filter_reloading();
            let handle = builder.reload_handle();
            let set = move |filter| handle.reload(filter).map_err(|error| error.to_string());
            (Box::new(builder.finish()), Levels(Box::new(set)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::escape;
    use parking_lot::Mutex;
    use std::sync::Arc;

    #[derive(Clone, Default)]
    struct Kept(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for Kept {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn said(format: LogFormat, work: impl FnOnce(&Levels)) -> String {
        said_at("info", format, work)
    }

    fn said_at(level: &str, format: LogFormat, work: impl FnOnce(&Levels)) -> String {
        let kept = Kept::default();
        let writer = kept.clone();
        let (subscriber, levels) = subscriber(filter(level).unwrap(), format, move || writer.clone());
        tracing::subscriber::with_default(subscriber, || work(&levels));
        let bytes = kept.0.lock().clone();
        String::from_utf8(bytes).unwrap()
    }

    fn logged(format: LogFormat) -> String {
        said(format, |_| {
            let evil = "x\n1970-01-01 INFO forged \u{1b}[31m\u{202e}";
            tracing::warn!(client = evil, shown = %evil, bytes = 7u64, ok = true, "refused {evil}");
            tracing::debug!("not at this level");
        })
    }

    #[test]
    fn levels_change_while_the_process_runs() {
        for format in [LogFormat::Text, LogFormat::Json] {
            let text = said(format, |levels| {
                tracing::debug!("before");
                levels.set("debug").unwrap();
                tracing::debug!("between");
                assert!(levels.set("loud=and=clear").is_err(), "what cannot be read changes nothing");
                tracing::debug!("still");
                levels.set("error").unwrap();
                tracing::warn!("after");
            });
            let lines: Vec<&str> = text.lines().collect();
            assert_eq!(lines.len(), 2, "{text}");
            assert!(lines[0].contains("between") && lines[1].contains("still"), "{text}");
        }
    }

    /// What the consensus library says when a node is told to stop, when a peer is away, and when a disk fails.
    #[test]
    fn the_consensus_library_repeats_nothing_that_the_node_says_itself() {
        let told = |level: &str| -> Vec<String> {
            let text = said_at(level, LogFormat::Text, |_| {
                tracing::error!(target: "openraft::raft::raft_inner", "stopped");
                tracing::error!(target: "openraft::core::heartbeat::worker", "stopped");
                tracing::warn!(target: "openraft::core::heartbeat::worker", "away");
                tracing::warn!(target: "openraft::replication", "away");
                tracing::error!(target: "openraft::storage::callback", "data");
                tracing::error!(target: "openraft::core::raft_core", "data");
                tracing::warn!(target: "openraft::replication::stream_state", "data");
                tracing::info!(target: "openraft::engine::engine_impl", "step");
            });
            text.lines().filter_map(|line| line.split_once(": ")).map(|(_, what)| what.to_owned()).collect()
        };
        let counts = |told: Vec<String>| {
            ["stopped", "away", "data", "step"].map(|what| told.iter().filter(|told| *told == what).count())
        };
        for level in ["info,openraft=warn", "info", "INFO", "warn", "debug, openraft=WARN"] {
            assert_eq!(counts(told(level)), [0, 0, 3, 0], "{level}");
        }
        assert_eq!(counts(told("error")), [0, 0, 2, 0]);
        assert_eq!(counts(told("off")), [0; 4]);
        assert_eq!(counts(told("info,openraft=off")), [0; 4]);
        // On demand everything is there.
        for level in ["info,openraft=info", "debug", "trace"] {
            assert_eq!(counts(told(level)), [2, 2, 3, 1], "{level}");
        }
        assert_eq!(counts(told("warn,openraft::raft=error")), [2, 2, 3, 0]);
    }

    #[test]
    fn the_same_warning_again_and_again_is_not_written_each_time() {
        for format in [LogFormat::Text, LogFormat::Json] {
            let text = said(format, |_| {
                for number in 0..100 {
                    tracing::warn!(node = 2, "refused");
                    tracing::info!("counted");
                    tracing::warn!(number, "another each time");
                }
            });
            let count = |what| text.lines().filter(|line| line.contains(what)).count();
            assert_eq!(
                [count("refused"), count("counted"), count("another each time")],
                [5, 100, 100],
                "{text}"
            );
        }
    }

    #[tokio::test]
    async fn what_is_said_for_a_traced_call_names_its_trace_and_span() {
        use flotilla_broker::{Traced, traced};
        use flotilla_types::trace::{Begun, Origin, SpanId, SpanIds, TraceContext, TraceId};
        let context = TraceContext {
            trace: TraceId::new(0xabc).unwrap(),
            span: SpanId::new(0xdef).unwrap(),
            sampled: true,
        };
        let begun = Begun { place: SpanIds { context, parent: None }, origin: Origin::Parent };
        for format in [LogFormat::Text, LogFormat::Json] {
            let kept = Kept::default();
            let writer = kept.clone();
            let (subscriber, _) = subscriber(filter("info").unwrap(), format, move || writer.clone());
            let _quiet = tracing::subscriber::set_default(subscriber);
            traced(Some(Traced::new(begun)), async { tracing::info!("within") }).await;
            traced(None, async { tracing::info!("without") }).await;
            let text = String::from_utf8(kept.0.lock().clone()).unwrap();
            let (within, without) = text.split_once('\n').unwrap();
            for id in ["00000000000000000000000000000abc", "0000000000000def"] {
                assert!(within.contains(id) && !without.contains(id), "{text}");
            }
        }
    }

    #[test]
    fn a_client_cannot_forge_log_lines() {
        for format in [LogFormat::Text, LogFormat::Json] {
            let text = logged(format);
            assert_eq!(text.lines().count(), 1, "{text}");
            assert!(!text.trim_end().contains(|c: char| c.is_control()), "{text:?}");
            assert!(text.contains("forged"), "{text}");
        }
        for format in [LogFormat::Text, LogFormat::Json] {
            assert!(!logged(format).contains('\u{202e}'));
        }
        let json: serde_json::Value = serde_json::from_str(&logged(LogFormat::Json)).unwrap();
        assert_eq!(json["level"], "WARN");
        assert_eq!((json["bytes"].as_u64(), json["ok"].as_bool()), (Some(7), Some(true)));
        assert!(json["client"].as_str().unwrap().ends_with("\u{1b}[31m\u{202e}"), "{json}");
        assert!(json["message"].as_str().unwrap().starts_with("refused x\n1970"), "{json}");
        assert!(json["timestamp"].as_str().unwrap().ends_with('Z'), "{json}");
    }

    #[test]
    fn no_value_or_message_can_forge_a_field() {
        // The text, its quoted form, and whether a displayed value and a message need that form.
        for (text, quoted, quotes_value, quotes_message) in [
            ("topic:orders", r#""topic:orders""#, false, false),
            ("", r#""""#, true, false),
            ("a b", r#""a b""#, true, false),
            ("a\u{a0}b", "\"a\u{a0}b\"", true, false),
            ("a}:", r#""a}:""#, true, false),
            ("a\\", r#""a\\""#, true, false),
            ("CN=a", r#""CN=a""#, true, true),
            ("x result=ok call=none", r#""x result=ok call=none""#, true, true),
            ("\"", r#""\"""#, true, true),
            (r#"\" result="ok"#, r#""\\\" result=\"ok""#, true, true),
            ("a\r\nINFO b", r#""a\r\nINFO b""#, true, true),
            ("\x1b\x7f\u{85}\u{9b}", r#""\u001b\u007f\u0085\u009b""#, true, true),
            ("\u{61c}\u{2028}\u{2029}\u{202e}", r#""\u061c\u2028\u2029\u202e""#, true, true),
        ] {
            let log =
                |_: &Levels| tracing::info!(target: "test", string = text, shown = %text, n = 1, "{text}");
            let value = if quotes_value { quoted } else { text };
            let message = if quotes_message { format!("message={quoted}") } else { text.to_owned() };
            let line = said(LogFormat::Text, log);
            let (_, fields) = line.split_once(" INFO test: ").unwrap();
            assert_eq!(fields, format!("{message} string={quoted} shown={value} n=1\n"));

            let line = said(LogFormat::Json, log);
            let json: serde_json::Value = serde_json::from_str(&line).unwrap();
            for field in ["message", "string", "shown"] {
                assert_eq!(json[field], text);
                assert!(line.contains(&format!("\"{field}\":{quoted}")), "{line}");
            }
        }
    }

    #[test]
    fn escapes_are_bounded() {
        assert_eq!(escape("a\nb", 10), "a\\u{a}b");
        assert_eq!(escape(&"y".repeat(100), 3), "yyy");
    }
}
