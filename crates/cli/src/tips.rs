//! Corrects clap's tips. It suggests any similar word, such as `finished` for `failed`, whose meaning may be the opposite.

use clap::error::{ContextKind, ContextValue, ErrorKind};

const ATTEMPTS: &str =
    "use --max-attempts of `flotilla queue create` or `update`, which includes the first attempt";

/// A command, words from other systems that it does not accept, and what to use instead.
const TIPS: &[(&str, &[&str], &str)] = &[
    ("queue jobs", &["failed", "error"], "a failed job is retrying or dead; use --state retrying,dead"),
    ("queue jobs", &["completed", "done", "succeeded"], "use --state finished"),
    ("queue jobs", &["active", "acquired", "leased"], "use --state running"),
    ("queue jobs", &["available", "pending", "ready"], "use --state waiting"),
    ("queue jobs", &["scheduled"], "use --state delayed"),
    ("queue", &["--max-retries", "--retries", "--attempts"], ATTEMPTS),
    ("queue", &["--visibility-timeout"], "use --lease"),
    ("queue", &["add", "enqueue", "produce", "publish", "push"], "use `flotilla queue send`"),
    ("queue", &["consume", "work", "worker"], "use `flotilla queue receive`"),
    ("queue", &["clear", "drain", "empty"], "use `flotilla queue purge`"),
    ("", &["--ttl"], "use --expire-after for jobs, and --retention for topics"),
    ("", &["job", "jobs"], "use `flotilla queue jobs`"),
    ("", &["cron"], "use `flotilla schedule`"),
    ("", &["health", "status"], "use `flotilla cluster health`"),
];

const PRODUCE: &str = "values are read from stdin, as in `echo hello | flotilla produce TOPIC`; `flotilla queue send` \
    takes them as arguments";

/// Replaces the suggestion for a known word, and removes one that is not a correction of a typo. `words` is the command
/// line.
pub(crate) fn corrected(mut error: clap::Error, words: &[String]) -> clap::Error {
    let (invalid, suggested) = match error.kind() {
        ErrorKind::InvalidValue => (ContextKind::InvalidValue, ContextKind::SuggestedValue),
        ErrorKind::UnknownArgument => (ContextKind::InvalidArg, ContextKind::SuggestedArg),
        ErrorKind::InvalidSubcommand => (ContextKind::InvalidSubcommand, ContextKind::SuggestedSubcommand),
        _ => return error,
    };
    let Some(ContextValue::String(word)) = error.get(invalid) else { return error };
    let word = word.to_lowercase();
    let tip = tip(error.kind(), &word, words);
    let mut similar = match error.remove(suggested) {
        Some(ContextValue::String(one)) => vec![one],
        Some(ContextValue::Strings(all)) => all,
        _ => Vec::new(),
    };
    let had_suggestion = !similar.is_empty();
    similar.retain(|candidate| tip.is_none() && is_typo(&word, candidate));
    if !similar.is_empty() {
        error.insert(suggested, ContextValue::Strings(similar));
    } else if had_suggestion && suggested == ContextKind::SuggestedArg {
        // The usage line contains the suggestion.
        error.remove(ContextKind::Usage);
    }
    if let Some(tip) = tip {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn tip(kind: ErrorKind, word: &str, words: &[String]) -> Option<&'static str> {
    let is_in = |command: &str| command.split_whitespace().all(|part| words.iter().any(|word| word == part));
    if kind == ErrorKind::UnknownArgument && !word.starts_with('-') {
        return (is_in("produce") && !is_in("bench")).then_some(PRODUCE);
    }
    TIPS.iter().find(|(command, known, _)| known.contains(&word) && is_in(command)).map(|(.., tip)| *tip)
}

/// Whether one word is a part of the other, or they differ in at most a third of their letters.
fn is_typo(word: &str, candidate: &str) -> bool {
    let [word, candidate] = [word, candidate].map(|text| text.trim_start_matches('-'));
    let distance = strsim::osa_distance(word, candidate);
    candidate.contains(word) || word.starts_with(candidate) || distance <= (word.len() / 3).max(1)
}

#[cfg(test)]
mod tests {
    use crate::help::parse;

    #[test]
    fn a_tip_corrects_a_typo_or_names_the_equivalent() {
        for (line, expected) in [
            ("queue jobs q --state failed", Some("--state retrying,dead")),
            ("queue jobs q --state runing", Some("'running'")),
            ("queue create q --max-retries 3", Some("--max-attempts")),
            ("queue create q --max-atempts 3", Some("'--max-attempts'")),
            ("queue create q --max-workers 3", None),
            ("queue enqueue q", Some("queue send")),
            ("produce t hello", Some("stdin")),
            ("topics list", Some("'topic'")),
            ("topic lsit", Some("'list'")),
            ("trail", Some("'tail'")),
            ("table", None),
        ] {
            let error = parse(format!("flotilla {line}").split(' ')).unwrap_err().to_string();
            let tips: Vec<&str> = error.lines().filter(|line| line.contains("tip:")).collect();
            match expected {
                Some(text) => assert!(matches!(tips[..], [tip] if tip.contains(text)), "{line}: {error}"),
                None => assert!(tips.is_empty(), "{line}: {error}"),
            }
        }
    }
}
