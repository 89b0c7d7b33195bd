//! Never built: Cargo requires a target in every package. See `Cargo.toml`.

fn main() {}
