//! Splits a filter into tokens on demand, so that the first error in the text is the one that is reported.

use crate::error::{Syntax, excerpt};
use crate::expression::Literal;
use flotilla_types::text::lookalike_hint;

/// Longer symbols precede their prefixes.
const SYMBOLS: [&str; 15] = ["&&", "||", "==", "!=", "<=", ">=", "<", ">", "!", "(", ")", "[", "]", ",", "."];

#[derive(Debug, PartialEq)]
pub(crate) enum Token<'a> {
    Name(&'a str),
    Symbol(&'static str),
    Literal(Literal),
    /// The reason why the text is not a token.
    Invalid(String),
    End,
}

pub(crate) struct Lexer<'a> {
    source: &'a str,
    rest: &'a str,
}

impl<'a> Lexer<'a> {
    pub fn new(source: &'a str) -> Self {
        // Editors may add a byte order mark to a filter that is kept in a file.
        Self { source, rest: source.strip_prefix('\u{feff}').unwrap_or(source) }
    }

    /// Returns the next token and its byte offset.
    pub fn next_token(&mut self) -> (usize, Token<'a>) {
        self.rest = self.rest.trim_ascii_start();
        let at = self.at();
        self.token().map_or_else(|error| (error.at, Token::Invalid(error.message)), |token| (at, token))
    }

    fn at(&self) -> usize {
        self.source.len() - self.rest.len()
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|c| !accepts(c)).unwrap_or(self.rest.len()))
    }

    fn take_char(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.take(c.len_utf8());
        Some(c)
    }

    fn token(&mut self) -> Result<Token<'a>, Syntax> {
        if let Some(symbol) = SYMBOLS.into_iter().find(|symbol| self.rest.starts_with(symbol)) {
            self.take(symbol.len());
            return Ok(Token::Symbol(symbol));
        }
        match self.rest.as_bytes() {
            [] => Ok(Token::End),
            [b'"' | b'\'', ..] | [b'r' | b'b', b'"' | b'\'', ..] => self.string().map(Token::Literal),
            [b'0'..=b'9', ..] | [b'-', b'0'..=b'9', ..] => self.number().map(Token::Literal),
            [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..] => {
                Ok(Token::Name(self.take_while(|c| c.is_ascii_alphanumeric() || c == '_')))
            }
            _ => {
                let c = self.rest.chars().next().unwrap_or_default();
                let hint = match c {
                    '=' | '&' | '|' => format!("; use `{c}{c}`"),
                    '-' => "; write a header name with a hyphen as headers[\"my-name\"]".to_owned(),
                    '*' | '#' => "; write a routing pattern as route(\"eu.#\")".to_owned(),
                    _ => lookalike_hint(&c.to_string()),
                };
                Err(Syntax::new(self.at(), format!("unexpected character {c:?}{hint}")))
            }
        }
    }

    fn number(&mut self) -> Result<Literal, Syntax> {
        let at = self.at();
        let text = self.take_while(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '+'));
        let number = if text.contains(['.', 'e', 'E']) {
            text.parse().ok().filter(|number: &f64| number.is_finite()).map(Literal::Double)
        } else {
            text.parse().ok().map(Literal::Int)
        };
        number.ok_or_else(|| {
            let message = format!(
                "`{}` is not a decimal number that fits in 64 bits; text needs quotes",
                excerpt(text)
            );
            Syntax::new(at, message)
        })
    }

    /// The prefix `r` disables escapes. With the prefix `b`, `\xNN` is a byte instead of a code point.
    fn string(&mut self) -> Result<Literal, Syntax> {
        let start = self.at();
        let prefix = self.take_while(|c| c.is_ascii_alphabetic());
        let quote = self.take_char();
        let mut bytes = Vec::new();
        loop {
            let at = self.at();
            let c = match self.take_char() {
                None | Some('\n' | '\r') => {
                    return Err(Syntax::new(start, "the string has no closing quote"));
                }
                closing if closing == quote => return Ok(Literal::Text(bytes)),
                Some('\\') if prefix != "r" => {
                    let is_byte = prefix == "b" && self.rest.starts_with('x');
                    let c = self.escape().ok_or_else(|| {
                        Syntax::new(at, r#"invalid escape sequence; write a backslash as \\, or use a raw string: r"\d+""#)
                    })?;
                    if is_byte {
                        bytes.push(c as u8);
                        continue;
                    }
                    c
                }
                Some(c) => c,
            };
            bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    fn escape(&mut self) -> Option<char> {
        match self.take_char()? {
            c @ ('\\' | '"' | '\'') => Some(c),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'x' => self.code_point(2),
            'u' => self.code_point(4),
            'U' => self.code_point(8),
            _ => None,
        }
    }

    fn code_point(&mut self, digits: usize) -> Option<char> {
        char::from_u32((0..digits).try_fold(0, |code, _| Some(code * 16 + self.take_char()?.to_digit(16)?))?)
    }
}
