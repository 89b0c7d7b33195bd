//! Routing patterns, with the semantics of an AMQP topic exchange.

use crate::error::Syntax;

/// The header that contains a record's routing key.
pub const ROUTING_KEY: &str = "routing-key";
/// Maximum size of a routing pattern, as in AMQP.
pub const ROUTE_MAX_BYTES: usize = 255;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pattern {
    pub text: String,
    words: Vec<Word>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Word {
    Literal(Vec<u8>),
    /// `*`
    One,
    /// `#`
    Any,
}

impl Pattern {
    /// AMQP reads a misplaced wildcard as a literal. It is rejected here, because the pattern would match nothing, and a
    /// group would skip all of its records.
    pub fn new(text: &str) -> Result<Self, Syntax> {
        if text.is_empty() {
            return Err(Syntax::new(0, "the pattern is empty; `#` matches every record"));
        }
        if text.len() > ROUTE_MAX_BYTES {
            let message =
                format!("the pattern has {} bytes, limit {ROUTE_MAX_BYTES}; use wildcards", text.len());
            return Err(Syntax::new(ROUTE_MAX_BYTES, message));
        }
        let (mut words, mut at) = (Vec::new(), 0);
        for word in text.split('.') {
            words.push(match (word, word.find(['*', '#'])) {
                ("*", _) => Word::One,
                ("#", _) => Word::Any,
                (">" | "+", _) => {
                    let message = format!("`{word}` is not a wildcard; use `*` for one word or `#` for any number");
                    return Err(Syntax::new(at, message));
                }
                (_, Some(wildcard)) => {
                    let message = format!(
                        "a wildcard must be a whole word between dots, unlike in {word:?}; to match part of a word, use \
                         headers[\"{ROUTING_KEY}\"] with startsWith or matches"
                    );
                    return Err(Syntax::new(at + wildcard, message));
                }
                (_, None) => Word::Literal(word.into()),
            });
            at += word.len() + 1;
        }
        Ok(Self { text: text.to_owned(), words })
    }

    /// Whether matching may read a part of the key more than once.
    pub fn backtracks(&self) -> bool {
        self.words.iter().rev().skip(1).any(|word| *word == Word::Any)
    }

    /// After a mismatch, only the most recent `#` takes another word. Earlier ones never need to, so the cost is at most
    /// the product of the two lengths.
    pub fn matches(&self, routing_key: &[u8]) -> bool {
        // The empty key has no words. `None` is the end of the key.
        let mut key = (!routing_key.is_empty()).then_some(routing_key);
        let mut pattern = &self.words[..];
        let mut retry = None;
        while let Some(remaining) = key {
            let (word, after) = split_word(remaining);
            (pattern, key) = match pattern {
                [Word::Any] => return true,
                [Word::Any, rest @ ..] => {
                    retry = Some((pattern, after));
                    (rest, key)
                }
                [Word::One, rest @ ..] => (rest, after),
                [Word::Literal(literal), rest @ ..] if literal == word => (rest, after),
                _ => match retry {
                    Some(position) => position,
                    None => return false,
                },
            };
        }
        pattern.iter().all(|word| *word == Word::Any)
    }
}

fn split_word(key: &[u8]) -> (&[u8], Option<&[u8]>) {
    match key.iter().position(|byte| *byte == b'.') {
        Some(dot) => (&key[..dot], Some(&key[dot + 1..])),
        None => (key, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The definition of a match, which takes exponential time.
    fn by_definition(pattern: &[&str], key: &[&str]) -> bool {
        match (pattern, key) {
            (["#", rest @ ..], _) => (0..=key.len()).any(|taken| by_definition(rest, &key[taken..])),
            ([word, rest @ ..], [first, others @ ..]) => {
                (*word == "*" || word == first) && by_definition(rest, others)
            }
            _ => pattern.is_empty() && key.is_empty(),
        }
    }

    /// All sequences of up to five words.
    fn sequences(words: &[&'static str]) -> Vec<Vec<&'static str>> {
        let mut all = vec![Vec::new()];
        let mut next = 0;
        while all[next].len() < 5 {
            let prefix = all[next].clone();
            all.extend(words.iter().map(|word| [&prefix[..], &[*word]].concat()));
            next += 1;
        }
        all
    }

    #[test]
    fn every_short_pattern_matches_as_defined() {
        let mut keys = sequences(&["a", "ab", ""]);
        keys.retain(|key| key != &[""]);
        for words in sequences(&["a", "ab", "*", "#"]).iter().skip(1) {
            let pattern = Pattern::new(&words.join(".")).unwrap();
            for key in &keys {
                assert_eq!(
                    pattern.matches(key.join(".").as_bytes()),
                    by_definition(words, key),
                    "{words:?} {key:?}"
                );
            }
        }
    }

    #[test]
    fn repeated_wildcards_are_not_exponential() {
        let key = "a.".repeat(10_000);
        for prefix in ["#.".repeat(120), "#.a.".repeat(60), "#.*.".repeat(60)] {
            let pattern = Pattern::new(&format!("{prefix}x")).unwrap();
            assert!(!pattern.matches(format!("{key}y").as_bytes()));
            assert!(pattern.matches(format!("{key}x").as_bytes()));
        }
    }
}
