//! Matches patterns with lookahead or lookbehind in linear time. The library's engine for them backtracks, and its limit
//! does not bound the time: `^((?=.*z).)*$` is quadratic without a single backtracking step.
//!
//! One pass over the text finds all positions at which an assertion holds, backwards for a lookahead. Inner assertions
//! run first, so each later pass only reads their results.

use jsonschema::json::{JsonText, JsonTextNode, Node};
use jsonschema::{Keyword, ValidationError};
use regex_syntax::ast::{self, ErrorKind};
use regex_syntax::hir::{Capture, Class, Hir, HirKind, Look};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Replaces `pattern` in the documents for the validator.
pub(super) const KEYWORD: &str = "patternWithLookaround";
const ASSERTIONS_MAX: usize = 32;
/// The elements of a pattern after expanding its repetitions, and the ranges of their character classes.
const SIZE_MAX: usize = 20_000;
/// The parser refuses assertions, so each becomes a group with a name such as `__look.behind.not.3`.
const GROUP_PREFIX: &str = "__look.";
const MATCH: usize = 0;

#[derive(Clone)]
pub(super) struct Matcher(Arc<Program>);

#[derive(Default)]
struct Program {
    pattern: String,
    states: Vec<State>,
    /// The assertions, followed by the whole pattern.
    passes: Vec<Pass>,
    /// The pass of each group that is an assertion.
    groups: BTreeMap<u32, usize>,
    size: usize,
}

/// The last field is the next state.
enum State {
    Match,
    Split(Vec<usize>),
    /// Sorted, inclusive ranges.
    Character(Vec<(char, char)>, usize),
    Anchor(Look, usize),
    /// A pass, and the result that it must have at this position.
    Assertion(usize, bool, usize),
}

struct Pass {
    start: usize,
    is_backward: bool,
}

impl Matcher {
    /// `None` for a valid pattern without assertions. An error continues the sentence "the pattern …".
    pub fn new(pattern: &str) -> Result<Option<Self>, String> {
        let translated = jsonschema_regex::to_rust_regex(pattern);
        let mut text = translated.as_deref().unwrap_or(pattern).to_owned();
        let mut count = 0;
        while let Err(error) = ast::parse::Parser::new().parse(&text) {
            match error.kind() {
                ErrorKind::UnsupportedLookAround if count < ASSERTIONS_MAX => count += 1,
                ErrorKind::UnsupportedLookAround => {
                    return Err(format!(
                        "exceeds the limit of {ASSERTIONS_MAX} assertions; split it with allOf"
                    ));
                }
                // The translation turns a backreference into a conditional group.
                kind if *kind == ErrorKind::UnsupportedBackreference || text.contains("(?(") => {
                    return Err(
                        "has a backreference, which is not supported; list the alternatives".to_owned()
                    );
                }
                kind => return Err(format!("is invalid: {kind}")),
            }
            let span = error.span().start.offset..error.span().end.offset;
            let side = if text[span.clone()].contains('<') { "behind" } else { "ahead" };
            let sign = if text[span.clone()].contains('!') { "not" } else { "is" };
            text.replace_range(span, &format!("(?<{GROUP_PREFIX}{side}.{sign}.{count}>"));
        }
        let hir = regex_syntax::parse(&text).ok().filter(|_| translated.is_ok());
        let hir = hir.ok_or("is invalid: it has a class or an escape that ECMA-262 does not define")?;
        if count == 0 {
            return Ok(None);
        }
        let mut program =
            Program { pattern: pattern.to_owned(), states: vec![State::Match], ..Program::default() };
        program.add_pass(&hir, false)?;
        Ok(Some(Self(Arc::new(program))))
    }

    pub fn is_match(&self, text: &str) -> bool {
        let (mut results, mut visited_at) = (Vec::new(), vec![usize::MAX; self.0.states.len()]);
        for pass in &self.0.passes {
            results.push(self.0.run(pass, text, &results, &mut visited_at));
        }
        results.last().is_some_and(|ends| ends.iter().any(|&bits| bits != 0))
    }
}

impl<'i> Keyword<'i, JsonText> for Matcher {
    fn validate(&self, instance: JsonTextNode<'i>) -> Result<(), ValidationError<'i>> {
        let error = || ValidationError::custom(format!("value does not match \"{}\"", self.0.pattern));
        self.is_valid(instance).then_some(()).ok_or_else(error)
    }

    fn is_valid(&self, instance: JsonTextNode<'i>) -> bool {
        instance.as_string().is_none_or(|text| self.is_match(&text))
    }
}

impl Program {
    fn add_pass(&mut self, hir: &Hir, is_backward: bool) -> Result<usize, String> {
        let start = self.compile(hir, MATCH, is_backward)?;
        self.passes.push(Pass { start, is_backward });
        Ok(self.passes.len() - 1)
    }

    /// Returns the state that matches `hir` and continues with `next`.
    fn compile(&mut self, hir: &Hir, mut next: usize, is_backward: bool) -> Result<usize, String> {
        self.size += 1;
        if self.size > SIZE_MAX {
            return Err(format!(
                "exceeds the limit of {SIZE_MAX} elements for a pattern with lookaround; use maxLength instead of a large repetition"
            ));
        }
        match hir.kind() {
            HirKind::Empty => {}
            HirKind::Literal(literal) => {
                let characters: Vec<_> = String::from_utf8_lossy(&literal.0).chars().collect();
                for &c in last_to_first(&characters, is_backward) {
                    next = self.add_class(vec![(c, c)], next);
                }
            }
            HirKind::Class(Class::Unicode(class)) => {
                next = self.add_class(class.iter().map(|range| (range.start(), range.end())).collect(), next);
            }
            HirKind::Class(Class::Bytes(class)) => {
                let ranges = class.iter().map(|range| (range.start().into(), range.end().into()));
                next = self.add_class(ranges.collect(), next);
            }
            HirKind::Look(look) if holds(*look, b"", 0).is_some() => {
                next = self.add(State::Anchor(*look, next));
            }
            HirKind::Look(_) => {
                return Err("has an anchor that ECMA-262 does not define; use ^, $ or \\b".to_owned());
            }
            HirKind::Capture(Capture { index, name: Some(name), sub }) if name.starts_with(GROUP_PREFIX) => {
                let pass = match self.groups.get(index) {
                    Some(&pass) => pass,
                    None => self.add_pass(sub, name.contains("ahead"))?,
                };
                self.groups.insert(*index, pass);
                next = self.add(State::Assertion(pass, !name.contains("not"), next));
            }
            HirKind::Capture(group) => next = self.compile(&group.sub, next, is_backward)?,
            HirKind::Concat(parts) => {
                for part in last_to_first(parts, is_backward) {
                    next = self.compile(part, next, is_backward)?;
                }
            }
            HirKind::Alternation(branches) => {
                let starts = branches.iter().map(|branch| self.compile(branch, next, is_backward));
                let split = State::Split(starts.collect::<Result<_, _>>()?);
                next = self.add(split);
            }
            HirKind::Repetition(repetition) => {
                let exit = next;
                for _ in 0..repetition.max.map_or(1, |max| max - repetition.min) {
                    let split = self.add(State::Match);
                    let after = if repetition.max.is_some() { next } else { split };
                    self.states[split] =
                        State::Split(vec![self.compile(&repetition.sub, after, is_backward)?, exit]);
                    next = split;
                }
                for _ in 0..repetition.min {
                    next = self.compile(&repetition.sub, next, is_backward)?;
                }
            }
        }
        Ok(next)
    }

    fn add_class(&mut self, ranges: Vec<(char, char)>, next: usize) -> usize {
        self.size += ranges.len();
        self.add(State::Character(ranges, next))
    }

    fn add(&mut self, state: State) -> usize {
        self.states.push(state);
        self.states.len() - 1
    }

    /// A bit for each byte offset, which is set if a match ends there. A match may start anywhere.
    fn run(&self, pass: &Pass, text: &str, results: &[Vec<u64>], visited_at: &mut [usize]) -> Vec<u64> {
        let mut ends = vec![0; text.len() / 64 + 1];
        // The passes share no other state.
        visited_at[MATCH] = usize::MAX;
        let (mut pending, mut following, mut characters) = (Vec::new(), Vec::new(), text.chars());
        let mut at = if pass.is_backward { text.len() } else { 0 };
        loop {
            let character = if pass.is_backward { characters.next_back() } else { characters.next() };
            pending.push(pass.start);
            while let Some(id) = pending.pop() {
                match &self.states[id] {
                    _ if std::mem::replace(&mut visited_at[id], at) == at => {}
                    State::Match => ends[at / 64] |= 1 << (at % 64),
                    State::Split(starts) => pending.extend(starts),
                    State::Character(ranges, next) => {
                        following.extend(character.filter(|&c| contains(ranges, c)).map(|_| *next));
                    }
                    State::Anchor(look, next) => {
                        pending.extend((holds(*look, text.as_bytes(), at) == Some(true)).then_some(next));
                    }
                    State::Assertion(inner, wanted, next) => {
                        let is_found = (results[*inner][at / 64] >> (at % 64)) & 1 == 1;
                        pending.extend((is_found == *wanted).then_some(next));
                    }
                }
            }
            let Some(character) = character else { return ends };
            at = if pass.is_backward { at - character.len_utf8() } else { at + character.len_utf8() };
            std::mem::swap(&mut pending, &mut following);
        }
    }
}

/// Starts with the item that a pass reads last.
fn last_to_first<T>(items: &[T], is_backward: bool) -> impl Iterator<Item = &T> {
    (0..items.len()).map(move |index| &items[if is_backward { index } else { items.len() - 1 - index }])
}

fn contains(ranges: &[(char, char)], c: char) -> bool {
    ranges.get(ranges.partition_point(|&(_, end)| end < c)).is_some_and(|&(start, _)| start <= c)
}

/// `None` for an anchor that ECMA-262 does not have. Its words consist of ASCII characters.
fn holds(look: Look, text: &[u8], at: usize) -> Option<bool> {
    let is_word = |at: usize| text.get(at).is_some_and(|&byte| byte.is_ascii_alphanumeric() || byte == b'_');
    Some(match look {
        Look::Start => at == 0,
        Look::End => at == text.len(),
        Look::WordAscii | Look::WordUnicode => is_word(at.wrapping_sub(1)) != is_word(at),
        Look::WordAsciiNegate | Look::WordUnicodeNegate => is_word(at.wrapping_sub(1)) == is_word(at),
        _ => return None,
    })
}
