//! Tests that cover every request between nodes.

mod wire;
