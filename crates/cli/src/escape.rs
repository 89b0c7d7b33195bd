//! Escaping of untrusted text, such as records, labels and error messages, for each kind of output.

pub(crate) use flotilla_export::yaml;
pub(crate) use flotilla_types::escape::{csv, json, printable, record_field};
pub(crate) use flotilla_types::shell;
pub(crate) use flotilla_types::text::is_unsafe;

#[cfg(test)]
mod tests;
