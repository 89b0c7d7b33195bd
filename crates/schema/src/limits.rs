//! Limits on schemas and values.

/// Size of one definition, and of its normalized form.
pub const SCHEMA_MAX_BYTES: usize = 256 << 10;
/// Size of a definition together with all of its references.
pub const TOTAL_MAX_BYTES: usize = 2 << 20;
/// Direct and indirect references of one schema.
pub const REFERENCES_MAX: usize = 100;
/// Nesting depth of a definition or a value.
pub const DEPTH_MAX: usize = 64;
/// Length of a fully qualified name or a URI, which is copied for each name in its scope.
pub const NAME_MAX_BYTES: usize = 1024;
/// Breaking changes that one check reports.
pub const CHANGES_MAX: usize = 100;
/// Warnings about one definition.
pub const WARNINGS_MAX: usize = 10;
/// Size of a value after conversion to JSON.
pub const JSON_MAX_BYTES: usize = 64 << 20;
/// Digits of a decimal. The time to convert one grows with their square.
pub const DECIMAL_DIGITS_MAX: usize = 1000;
