//! Finds probable mistakes that the parser must accept, because stored filters may contain them.

use crate::expression::{Expression, Literal, Operand};
use flotilla_types::position::unix_ms;

pub(crate) fn of(expression: &Expression) -> Vec<String> {
    match expression {
        Expression::Not(inner) => of(inner),
        Expression::And(operands) | Expression::Or(operands) => operands.iter().flat_map(of).collect(),
        Expression::Compare(Operand::Timestamp, _, literal) => wrong_unit(literal).into_iter().collect(),
        Expression::In(Operand::Timestamp, literals) => literals.iter().filter_map(wrong_unit).collect(),
        Expression::Route(patterns) => {
            let lists = patterns.iter().filter(|pattern| pattern.text.contains([',', ' ', '\'', '"']));
            let describe = |text| {
                format!(
                    "route {text:?} is one pattern, including its commas, spaces and quotes; pass several separately, or \
                     compare headers[\"routing-key\"] to match these characters"
                )
            };
            lists.map(|pattern| describe(&pattern.text)).collect()
        }
        _ => Vec::new(),
    }
}

fn wrong_unit(literal: &Literal) -> Option<String> {
    let Literal::Int(number) = literal else { return None };
    let remedy = unix_ms(&number.to_string()).err()?;
    let time = jiff::Timestamp::from_millisecond(*number)
        .map_or_else(|_| "a time after the year 9999".to_owned(), |time| time.to_string());
    Some(format!("the timestamp is compared with {time}, because {remedy}"))
}
