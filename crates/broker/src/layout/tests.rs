//! Plans on layouts that are built by hand.
