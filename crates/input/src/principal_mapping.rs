//! Maps the subject of a client certificate to a principal, with the syntax of Kafka's `ssl.principal.mapping.rules`.

use flotilla_types::principal;
use regex::bytes::{Regex, RegexBuilder};
use std::str::FromStr;

const SYNTAX: &str =
    "expected DEFAULT or RULE:pattern/replacement/ with an optional L or U, separated by commas";

/// A list of rules, of which the first that matches applies. An empty list keeps every subject.
#[derive(Clone, Debug, Default)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug)]
struct Rule {
    /// `pattern`, anchored at both ends.
    whole: Regex,
    pattern: Regex,
    /// In the syntax of the `regex` crate.
    replacement: String,
    convert_case: fn(&str) -> String,
}

impl MappingRules {
    /// Fails if no rule matches, or if the result is not a valid principal.
    pub fn apply(&self, subject: &str) -> Result<String, String> {
        if self.0.is_empty() {
            return Ok(subject.to_owned());
        }
        let rule = self.0.iter().find(|rule| rule.whole.is_match(subject.as_bytes()));
        let name = rule.ok_or_else(|| format!("no rule matches {subject:?}"))?.replace(subject.as_bytes());
        principal::check(&name).map_err(|why| format!("for {subject:?}, the result {why}"))?;
        Ok(name)
    }
}

impl FromStr for MappingRules {
    type Err = String;

    fn from_str(mut text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|letter: char| letter == ',' || letter.is_whitespace());
            if text.is_empty() {
                return Ok(Self(rules));
            }
            let (rule, rest) = Rule::parse(text).map_err(|why| format!("rule {}: {why}", rules.len() + 1))?;
            rules.push(rule);
            text = rest;
        }
    }
}

impl Rule {
    /// Also returns the text after the rule.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let (first, rest) = text.split_once(',').unwrap_or((text, ""));
        if first.trim_end() == "DEFAULT" {
            return Ok((Self::new(".+", "$0", "")?, rest));
        }
        let (pattern, rest) = text.strip_prefix("RULE:").and_then(until_slash).ok_or(SYNTAX)?;
        let (replacement, rest) = until_slash(rest).ok_or(SYNTAX)?;
        let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
        Ok((Self::new(&pattern, &replacement, flag.trim_end())?, rest))
    }

    fn new(pattern: &str, replacement: &str, flag: &str) -> Result<Self, String> {
        let convert_case: fn(&str) -> String = match flag {
            "" => str::to_owned,
            "L" => str::to_ascii_lowercase,
            "U" => str::to_ascii_uppercase,
            _ => return Err(SYNTAX.to_owned()),
        };
        let (pattern, whole) = (compile(pattern)?, compile(&format!("^(?:{pattern})$"))?);
        Ok(Self { replacement: translate(replacement, &pattern)?, whole, pattern, convert_case })
    }

    /// Java's `replaceAll`, which also replaces an empty match directly after another match.
    fn replace(&self, subject: &[u8]) -> String {
        let (mut name, mut copied, mut next) = (Vec::new(), 0, 0);
        while next <= subject.len()
            && let Some(groups) = self.pattern.captures_at(subject, next)
        {
            let found = groups.get_match();
            name.extend_from_slice(&subject[copied..found.start()]);
            groups.expand(self.replacement.as_bytes(), &mut name);
            (copied, next) = (found.end(), found.end() + usize::from(found.is_empty()));
        }
        name.extend_from_slice(&subject[copied..]);
        (self.convert_case)(&String::from_utf8_lossy(&name))
    }
}

/// Splits at the first unescaped slash.
fn until_slash(text: &str) -> Option<(String, &str)> {
    let (mut part, mut letters) = (String::new(), text.chars());
    loop {
        match letters.next()? {
            '/' => return Some((part, letters.as_str())),
            '\\' => match letters.next()? {
                // Literals in Java, but word boundaries in the `regex` crate.
                bracket @ ('<' | '>') => part.push(bracket),
                escaped => part.extend(['\\', escaped]),
            },
            letter => part.push(letter),
        }
    }
}

fn compile(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(pattern).unicode(false).build().map_err(|error| {
        let text = error.to_string();
        let why = text.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
        format!("the pattern {pattern:?} is invalid: {why}")
    })
}

/// Converts a replacement from Java's syntax. Kafka keeps a reference to a missing group as text, which gives different
/// clients the same principal.
fn translate(replacement: &str, pattern: &Regex) -> Result<String, String> {
    let (mut translated, mut letters) = (String::new(), replacement.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '$' => {
                let (number, rest) = group(letters.as_str(), pattern).ok_or_else(|| {
                    format!("the replacement {replacement:?} refers to a group that the pattern lacks")
                })?;
                translated.push_str(&format!("${{{number}}}"));
                letters = rest.chars();
            }
            '\\' => match letters.next() {
                Some('$') => translated.push_str("$$"),
                escaped => translated.extend(escaped),
            },
            _ => translated.push(letter),
        }
    }
    Ok(translated)
}

/// Parses `{name}`, or the longest number that is a group.
fn group<'a>(text: &'a str, pattern: &Regex) -> Option<(usize, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        return Some((pattern.capture_names().position(|known| known == Some(name))?, rest));
    }
    (1..=text.bytes().take_while(u8::is_ascii_digit).count()).rev().find_map(|digits| {
        let number: usize = text[..digits].parse().ok()?;
        (number < pattern.captures_len()).then_some((number, &text[digits..]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in Kafka's documentation.
    const KAFKA: &str = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,
        RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,
        RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L,
        DEFAULT";

    fn map(rules: &str, subject: &str) -> Result<String, String> {
        rules.parse::<MappingRules>()?.apply(subject)
    }

    #[test]
    fn subjects_get_the_same_principals_as_in_kafka() {
        for (rules, subject, expected) in [
            (KAFKA, "CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "serviceuser"),
            (KAFKA, "CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "adminuser@admin"),
            (KAFKA, "O=Example,CN=Shop.1", "shop.1"),
            (KAFKA, "spiffe://example/shop", "spiffe://example/shop"),
            (r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/", r"CN=Doe\, Jo,O=b", r"Doe\, Jo"),
            (" ,RULE:CN=a/x/ ,, DEFAULT ,", "CN=ab", "CN=ab"),
            ("RULE:CN=(.*)/$1_x$12/U", "CN=a", "A_XA2"),
            (r"RULE:.*\/(?<app>\w+)/\$${app}\//", "spiffe://example/shop", "$shop/"),
            (r"RULE:CN=\\\<(.*)/$1/", r"CN=\<a", "a"),
            ("RULE:(.*)/$1@x/", "CN=a", "CN=a@x@x"),
            ("RULE:CN=(.*?)/$1-/", "CN=a", "-a"),
        ] {
            assert_eq!(map(rules, subject).as_deref(), Ok(expected), "{rules}");
        }
    }

    #[test]
    fn invalid_rules_and_results_are_refused() {
        for (rules, expected) in [
            ("default", "rule 1: expected DEFAULT"),
            ("DEFAULT,DEFAULT/L", "rule 2: expected DEFAULT"),
            ("RULE:(.*)/$1", "expected DEFAULT"),
            ("RULE:(.*)/$1/LU", "expected DEFAULT"),
            ("RULE:(.*)/$2/", "a group that the pattern lacks"),
            ("RULE:a)|(b/c/", "unopened group"),
            ("RULE:(?!a).*/b/", "look-around"),
            ("RULE:CN=a/a/", "no rule matches"),
            ("RULE:CN=(.*)/$1/L,DEFAULT", "is reserved"),
            ("RULE:.+/*/", "not a valid principal"),
            ("RULE:.+//", "not a valid principal"),
        ] {
            let error = map(rules, "CN=Administrator").unwrap_err();
            assert!(error.contains(expected), "{rules}: {error}");
        }
    }
}
