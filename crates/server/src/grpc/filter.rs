//! Converts the `Filter` message, whose fields must all match, to one expression.

use flotilla_filter::{Error, Filter};
use flotilla_proto::v1;
use std::collections::BTreeMap;

/// Returns `None` for a missing or empty message.
pub(super) fn from_wire(wire: Option<v1::Filter>) -> Result<Option<Filter>, Error> {
    let Some(v1::Filter { keys, header_equals, expression }) = wire else { return Ok(None) };
    // A fixed order makes equal messages equal filters.
    let headers: BTreeMap<_, _> = header_equals.iter().collect();
    let keys = (!keys.is_empty()).then(|| Filter::keys(&keys));
    let headers = headers.into_iter().map(|(name, value)| Filter::header_equals(name, value));
    let expression = (!expression.is_empty()).then(|| Filter::parse(&expression));
    let mut parts = keys.into_iter().chain(headers).chain(expression);
    let Some(first) = parts.next() else { return Ok(None) };
    parts.try_fold(first?, |all, part| all.and(&part?)).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_fields_must_match() {
        assert_eq!(from_wire(Some(v1::Filter::default())), Ok(None));
        let wire = v1::Filter {
            keys: vec!["k".into()],
            header_equals: [("b", "2"), ("a", "1")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            expression: "route('x') || route('y')".to_owned(),
        };
        assert_eq!(
            from_wire(Some(wire.clone())).unwrap().unwrap().as_str(),
            r#"key in ["k"] && headers["a"] == "1" && headers["b"] == "2" && (route("x") || route("y"))"#
        );
        let unbalanced = v1::Filter { expression: "true) || (true".to_owned(), ..wire };
        assert_eq!(from_wire(Some(unbalanced)).unwrap_err().column(), 5);
    }
}
