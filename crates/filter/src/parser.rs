//! A recursive descent parser that also checks types and limits.
//!
//! ```text
//! or      = and {"||" and}
//! and     = unary {"&&" unary}
//! unary   = "!" unary | "(" or ")" | term
//! term    = "true" | "false" | "route(" strings ")" | "has(" field ")" | field "." method "(" string ")"
//!         | operand operator literal | literal operator operand | operand "in" "[" literals "]" | string "in" "headers"
//! operand = field | "int(" field ")" | "double(" field ")" | "timestamp"
//! field   = "key" | "headers[" string "]" | "headers." name
//! literal = string | number | "timestamp(" string ")"
//! ```

use crate::error::{Syntax, excerpt};
use crate::expression::{Expression, Field, Literal, Method, Operand, Operator};
use crate::lexer::{Lexer, Token};
use crate::route::Pattern;
use regex::bytes::{Regex, RegexBuilder};

/// Each routing pattern counts as a term. A list is part of one term.
const TERMS_MAX: usize = 64;
/// Levels of parentheses and `!`.
const DEPTH_MAX: u32 = 32;
/// Each fetch compiles its regular expressions, so their number and compiled size are limited.
const REGEXES_MAX: usize = 8;
const REGEX_MAX_BYTES: usize = 32 << 10;
const REGEX_CACHE_BYTES: usize = 256 << 10;

type Result<T> = std::result::Result<T, Syntax>;

pub(crate) fn parse(source: &str) -> Result<Expression> {
    let mut lexer = Lexer::new(source);
    let (at, token) = lexer.next_token();
    let mut parser = Parser { lexer, at, token, terms: 0, regexes: 0 };
    let expression = parser.or(0)?;
    if parser.token == Token::End {
        Ok(expression)
    } else {
        Err(parser.expected("`&&`, `||` or the end of the filter"))
    }
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    /// The byte offset of `token`.
    at: usize,
    /// The next token.
    token: Token<'a>,
    terms: usize,
    regexes: usize,
}

/// The left side of a comparison.
enum Side {
    Operand(Operand),
    Literal(Literal),
}

impl<'a> Parser<'a> {
    fn or(&mut self, depth: u32) -> Result<Expression> {
        let mut operands = vec![self.and(depth)?];
        while self.accept("||") {
            operands.push(self.and(depth)?);
        }
        Ok(if operands.len() == 1 { operands.remove(0) } else { Expression::Or(operands) })
    }

    fn and(&mut self, depth: u32) -> Result<Expression> {
        let mut operands = vec![self.unary(depth, false)?];
        while self.accept("&&") {
            operands.push(self.unary(depth, false)?);
        }
        Ok(if operands.len() == 1 { operands.remove(0) } else { Expression::And(operands) })
    }

    fn unary(&mut self, depth: u32, is_negated: bool) -> Result<Expression> {
        let at = self.at;
        if depth == DEPTH_MAX && matches!(self.token, Token::Symbol("!" | "(")) {
            return Err(Syntax::new(
                at,
                format!("nested more than {DEPTH_MAX} levels deep; remove parentheses or `!`"),
            ));
        }
        if self.accept("!") {
            return Ok(Expression::Not(Box::new(self.unary(depth + 1, true)?)));
        }
        if self.token == Token::Symbol("(") {
            return self.parenthesized(|parser| parser.or(depth + 1));
        }
        let starts_with_literal = matches!(self.token, Token::Literal(_));
        let term = self.term()?;
        // In CEL, `!a == b` negates only `a`.
        if is_negated && (starts_with_literal || matches!(term, Expression::Compare(..) | Expression::In(..)))
        {
            return Err(Syntax::new(at, "a comparison after `!` needs parentheses"));
        }
        Ok(term)
    }

    fn term(&mut self) -> Result<Expression> {
        if self.accept("route") {
            let mut patterns = self.list("(", ")", Self::pattern)?;
            patterns.sort();
            patterns.dedup();
            return Ok(Expression::Route(patterns));
        }
        self.count_term()?;
        if let Token::Name(name @ ("true" | "false")) = self.token {
            self.advance();
            return Ok(Expression::Constant(name == "true"));
        }
        if self.accept("has") {
            return self.parenthesized(Self::field).map(Expression::Has);
        }
        let at = self.at;
        match self.side()? {
            Side::Operand(Operand::Text(field)) if self.accept(".") => {
                Ok(Expression::Call(field, self.method()?))
            }
            Side::Operand(operand) if self.accept("in") => {
                let mut literals = self.list("[", "]", |parser| parser.literal_for(&operand))?;
                literals.sort_by(|a, b| a.value().compare(b.value()));
                literals.dedup();
                Ok(Expression::In(operand, literals))
            }
            Side::Operand(operand) => {
                let (operator, literal) = (self.operator()?, self.literal_for(&operand)?);
                Ok(Expression::Compare(operand, operator, literal))
            }
            Side::Literal(Literal::Text(name)) if self.accept("in") => {
                self.expect("headers")?;
                Ok(Expression::Has(Field::Header(utf8(at, name)?)))
            }
            Side::Literal(literal) => {
                let (operator, operand) = (self.operator()?, self.operand()?);
                let literal = check_type(at, &operand, literal)?;
                Ok(Expression::Compare(operand, operator.swapped(), literal))
            }
        }
    }

    fn count_term(&mut self) -> Result<()> {
        self.terms += 1;
        if self.terms > TERMS_MAX {
            let message =
                format!("more than {TERMS_MAX} terms; combine them with `in [...]` or with wildcards");
            return Err(Syntax::new(self.at, message));
        }
        Ok(())
    }

    fn pattern(&mut self) -> Result<Pattern> {
        self.count_term()?;
        let at = self.at;
        Pattern::new(&self.text()?).map_err(|error| Syntax { at, ..error })
    }

    fn side(&mut self) -> Result<Side> {
        if matches!(self.token, Token::Literal(_)) {
            return self.literal().map(Side::Literal);
        }
        match self.operand()? {
            Operand::Timestamp if self.token == Token::Symbol("(") => {
                self.parenthesized(Self::time).map(Side::Literal)
            }
            operand => Ok(Side::Operand(operand)),
        }
    }

    fn operand(&mut self) -> Result<Operand> {
        if self.accept("timestamp") {
            Ok(Operand::Timestamp)
        } else if self.accept("int") {
            self.parenthesized(Self::field).map(Operand::Int)
        } else if self.accept("double") {
            self.parenthesized(Self::field).map(Operand::Double)
        } else if matches!(self.token, Token::Name("key" | "headers" | "value")) {
            self.field().map(Operand::Text)
        } else {
            Err(self.expected(
                "a condition on `key`, `headers[\"NAME\"]` or `timestamp`, or `route(\"PATTERN\")`",
            ))
        }
    }

    fn field(&mut self) -> Result<Field> {
        if self.token == Token::Name("value") {
            return Err(Syntax::new(self.at, "a filter cannot read the value; copy the field to a header"));
        }
        if self.accept("key") {
            return Ok(Field::Key);
        }
        if !self.accept("headers") {
            return Err(self.expected("`key` or `headers[\"NAME\"]`"));
        }
        if self.accept(".") {
            let Token::Name(name) = self.token else { return Err(self.expected("a header name")) };
            self.advance();
            return Ok(Field::Header(name.to_owned()));
        }
        self.expect("[")?;
        let name = self.text()?;
        self.expect("]")?;
        Ok(Field::Header(name))
    }

    fn method(&mut self) -> Result<Method> {
        if self.accept("startsWith") {
            self.parenthesized(Self::bytes).map(Method::StartsWith)
        } else if self.accept("endsWith") {
            self.parenthesized(Self::bytes).map(Method::EndsWith)
        } else if self.accept("contains") {
            self.parenthesized(Self::bytes).map(Method::Contains)
        } else if self.accept("matches") {
            self.parenthesized(Self::regex).map(Method::Matches)
        } else {
            Err(self.expected("`startsWith`, `endsWith`, `contains` or `matches`"))
        }
    }

    fn regex(&mut self) -> Result<Regex> {
        let at = self.at;
        self.regexes += 1;
        if self.regexes > REGEXES_MAX {
            return Err(Syntax::new(
                at,
                format!("more than {REGEXES_MAX} regular expressions; combine them with `|`"),
            ));
        }
        let mut builder = RegexBuilder::new(&self.text()?);
        builder
            .unicode(false)
            .nest_limit(DEPTH_MAX)
            .size_limit(REGEX_MAX_BYTES)
            .dfa_size_limit(REGEX_CACHE_BYTES);
        builder.build().map_err(|error| {
            let reason = match error {
                // The earlier lines repeat the pattern.
                regex::Error::Syntax(text) => text.rsplit("error: ").next().unwrap_or_default().to_owned(),
                _ => {
                    format!("it compiles to more than {REGEX_MAX_BYTES} bytes; use smaller repetition counts")
                }
            };
            Syntax::new(at, format!("invalid regular expression: {reason}"))
        })
    }

    fn operator(&mut self) -> Result<Operator> {
        let operator = Operator::ALL.into_iter().find(|operator| self.accept(operator.symbol()));
        operator.ok_or_else(|| self.expected("`==`, `!=`, `<`, `<=`, `>`, `>=` or `in`"))
    }

    fn literal_for(&mut self, operand: &Operand) -> Result<Literal> {
        check_type(self.at, operand, self.literal()?)
    }

    fn literal(&mut self) -> Result<Literal> {
        if self.accept("timestamp") {
            return self.parenthesized(Self::time);
        }
        match self.advance() {
            (_, Token::Literal(literal)) => Ok(literal),
            (at, other) => Err(unexpected(at, &other, "a quoted string or a number")),
        }
    }

    fn time(&mut self) -> Result<Literal> {
        let (at, text) = (self.at, self.text()?);
        let time =
            text.parse::<jiff::Timestamp>().ok().filter(|time| time.subsec_nanosecond() % 1_000_000 == 0);
        time.map(Literal::Time).ok_or_else(|| {
            let expected = "an RFC 3339 time in whole milliseconds, such as \"2026-01-31T12:00:00Z\"";
            Syntax::new(at, format!("expected {expected}, found {:?}", excerpt(&text)))
        })
    }

    fn text(&mut self) -> Result<String> {
        utf8(self.at, self.bytes()?)
    }

    fn bytes(&mut self) -> Result<Vec<u8>> {
        match self.advance() {
            (_, Token::Literal(Literal::Text(bytes))) => Ok(bytes),
            (at, other) => Err(unexpected(at, &other, "a quoted string")),
        }
    }

    fn parenthesized<T>(&mut self, content: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let content = content(self)?;
        self.expect(")")?;
        Ok(content)
    }

    /// One or more items. A comma may follow the last.
    fn list<T>(&mut self, open: &str, close: &str, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect(open)?;
        let mut items = Vec::new();
        loop {
            items.push(item(self)?);
            let has_comma = self.accept(",");
            if self.accept(close) {
                return Ok(items);
            }
            if !has_comma {
                return Err(self.expected(&format!("`,` or `{close}`")));
            }
        }
    }

    fn advance(&mut self) -> (usize, Token<'a>) {
        let (at, token) = self.lexer.next_token();
        (std::mem::replace(&mut self.at, at), std::mem::replace(&mut self.token, token))
    }

    /// Consumes the next token if it is this name or symbol.
    fn accept(&mut self, text: &str) -> bool {
        let is_next = matches!(self.token, Token::Name(next) | Token::Symbol(next) if next == text);
        if is_next {
            self.advance();
        }
        is_next
    }

    fn expect(&mut self, text: &str) -> Result<()> {
        if self.accept(text) { Ok(()) } else { Err(self.expected(&format!("`{text}`"))) }
    }

    fn expected(&self, expected: &str) -> Syntax {
        unexpected(self.at, &self.token, expected)
    }
}

fn unexpected(at: usize, token: &Token<'_>, expected: &str) -> Syntax {
    let found = match token {
        Token::Name(text) | Token::Symbol(text) => format!("`{}`", excerpt(text)),
        Token::Literal(literal) => excerpt(&literal.to_string()),
        Token::Invalid(reason) => return Syntax::new(at, reason),
        Token::End => "the end of the filter".to_owned(),
    };
    Syntax::new(at, format!("expected {expected}, found {found}"))
}

fn utf8(at: usize, bytes: Vec<u8>) -> Result<String> {
    String::from_utf8(bytes).map_err(|_| Syntax::new(at, "expected a string, found bytes that are not UTF-8"))
}

fn check_type(at: usize, operand: &Operand, literal: Literal) -> Result<Literal> {
    let remedy = match (operand, &literal) {
        (Operand::Text(_), Literal::Text(_))
        | (Operand::Int(_), Literal::Int(_))
        | (Operand::Double(_), Literal::Double(_))
        | (Operand::Timestamp, Literal::Int(_) | Literal::Time(_)) => return Ok(literal),
        (Operand::Double(_), Literal::Int(number)) => return Ok(Literal::Double(*number as f64)),
        (Operand::Text(_), _) => "use a quoted string, or convert the field with int(...) or double(...)",
        (Operand::Int(_), _) => "use an integer, or convert the field with double(...)",
        (Operand::Double(_), _) => "use a number",
        (Operand::Timestamp, _) => "use Unix milliseconds or timestamp(\"2026-01-31T12:00:00Z\")",
    };
    let (operand, literal) = (excerpt(&operand.to_string()), excerpt(&literal.to_string()));
    Err(Syntax::new(at, format!("cannot compare {operand} with {literal}; {remedy}")))
}
