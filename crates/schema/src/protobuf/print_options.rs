//! Prints Protobuf options and constants. Unlike the library's text format, the output has a stable order.

use prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

/// Each option as `name = value`.
pub(super) fn options(options: &DynamicMessage) -> Result<Vec<String>, String> {
    assignments(options, ['(', ')'], " =")
}

pub(super) fn constant(value: &Value, kind: &Kind) -> Result<String, String> {
    Ok(match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(text) => quote(text),
        Value::Bytes(bytes) => quote(bytes),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|enumeration| enumeration.get_value(*number));
            known.map_or_else(|| number.to_string(), |value| value.name().to_owned())
        }
        Value::Message(message) => format!("{{ {} }}", assignments(message, ['[', ']'], ":")?.join(", ")),
        Value::List(_) | Value::Map(_) => return Err("a repeated field cannot have a default".to_owned()),
    })
}

pub(super) fn quote(bytes: impl AsRef<[u8]>) -> String {
    let escape = |&byte: &u8| match byte {
        b'"' | b'\\' => format!("\\{}", char::from(byte)),
        b' '..=b'~' => char::from(byte).to_string(),
        _ => format!("\\{byte:03o}"),
    };
    format!("\"{}\"", bytes.as_ref().iter().map(escape).collect::<String>())
}

fn assignments(
    message: &DynamicMessage,
    [open, close]: [char; 2],
    operator: &str,
) -> Result<Vec<String>, String> {
    if let Some(unknown) = message.unknown_fields().next() {
        return Err(format!(
            "option {} of {} is unknown; import the file that defines it",
            unknown.number(),
            message.descriptor().full_name()
        ));
    }
    // A name in parentheses is relative to its scope unless it starts with a dot.
    let root = if open == '(' { "." } else { "" };
    let fields = message.fields().map(|(field, value)| match field.kind() {
        Kind::Message(group) if field.is_group() => (group.name().to_owned(), field.kind(), value),
        kind => (field.name().to_owned(), kind, value),
    });
    let extensions = message
        .extensions()
        .map(|(field, value)| (format!("{open}{root}{}{close}", field.full_name()), field.kind(), value));
    let mut printed = Vec::new();
    for (name, kind, value) in fields.chain(extensions) {
        printed
            .extend(elements(value, &kind)?.into_iter().map(|element| format!("{name}{operator} {element}")));
    }
    Ok(printed)
}

fn elements(value: &Value, kind: &Kind) -> Result<Vec<String>, String> {
    match (value, kind) {
        (Value::List(items), _) => items.iter().map(|item| constant(item, kind)).collect(),
        (Value::Map(map), Kind::Message(entry)) => {
            let mut entries: Vec<_> = map.iter().collect();
            entries.sort_by_key(|&(key, _)| key);
            let kind = &entry.map_entry_value_field().kind();
            entries
                .into_iter()
                .map(|(key, value)| {
                    Ok(format!(
                        "{{ key: {}, value: {} }}",
                        constant(&key.clone().into(), kind)?,
                        constant(value, kind)?
                    ))
                })
                .collect()
        }
        _ => Ok(vec![constant(value, kind)?]),
    }
}
