//! The variables of a script, such as `$N`. Responses add more.

use crate::fixture::Running;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Beyond this size of a text, its variables are not replaced.
const EXPANDED_MAX_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub fn new(running: &Running, bystander: SocketAddr) -> Self {
        let mut variables = Self::default();
        // In a name, it separates the topics and groups of a script from those of earlier ones.
        variables.set("N", running.inputs);
        variables.set("TOKEN", running.token.reveal());
        variables.set("URL", format!("http://{bystander}/"));
        variables.set("LONG", "x".repeat(249));
        variables.set("WIDE", "€".repeat(400));
        variables.set("HUGE", "x".repeat(i16::MAX as usize));
        variables.set("DEEP", "[".repeat(5000));
        variables
    }

    pub fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    pub fn expand(&self, text: &str) -> String {
        let mut pieces = text.split('$');
        let mut expanded = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (name, rest) = piece.split_at(piece.bytes().take_while(u8::is_ascii_uppercase).count());
            match self.0.get(name) {
                Some(value) if expanded.len() < EXPANDED_MAX_BYTES => expanded.extend([value.as_str(), rest]),
                _ => expanded.extend(["$", piece]),
            }
        }
        expanded
    }
}
