//! Resolves the paths in a crate's code to the files that define them.

use crate::repository::Repository;
use crate::tokens::{is_test_file, tokens};
use std::collections::{BTreeMap, BTreeSet};

/// The longest chain of imports that is followed. Glob imports can form loops.
const MAX_DEPTH: usize = 8;

/// The segments of a path. The path of the crate's root module is empty.
pub type Path<'a> = Vec<&'a str>;

/// What a path refers to.
pub enum Target<'a> {
    /// This module.
    Module(Path<'a>),
    /// An item that this module defines.
    Item(Path<'a>),
    /// Something outside of the crate.
    External,
}

/// The modules of a crate, one per file, without tests.
pub struct Modules<'a>(BTreeMap<Path<'a>, Module<'a>>);

#[derive(Default)]
struct Module<'a> {
    /// Imports and re-exports with their local names; `*` for a glob.
    imports: Vec<(&'a str, Path<'a>)>,
    defined: BTreeSet<&'a str>,
    /// The paths in code and in private imports. `mod` declarations and re-exports are not uses.
    uses: Vec<Path<'a>>,
}

impl<'a> Modules<'a> {
    /// Parses the crate whose sources are in the directory `source`.
    pub fn parse(repository: &'a Repository, source: &str) -> Self {
        let prefix = format!("{source}/");
        let has_library = repository.text(&format!("{prefix}lib.rs")).is_some();
        let mut modules: BTreeMap<Path<'a>, Module<'a>> = BTreeMap::new();
        for (file, text) in repository.sources() {
            let Some(file) = file.strip_prefix(prefix.as_str()) else { continue };
            if is_test_file(file) || (has_library && file == "main.rs") {
                continue;
            }
            let mut path: Path<'a> = file.trim_end_matches(".rs").split('/').collect();
            if matches!(path.as_slice(), ["lib" | "main"] | [.., "mod"]) {
                path.pop();
            }
            for length in 0..path.len() {
                modules.entry(path[..length].to_vec()).or_default();
            }
            modules.insert(path, Module::parse(&tokens(text)));
        }
        Self(modules)
    }

    /// Each use of a path: the module that contains it, and its target.
    pub fn uses(&self) -> Vec<(Path<'a>, Target<'a>)> {
        let mut found = Vec::new();
        for (user, module) in &self.0 {
            found.extend(module.uses.iter().map(|path| (user.clone(), self.resolve(user, path, 0))));
        }
        found
    }

    fn resolve(&self, from: &[&'a str], path: &[&'a str], depth: usize) -> Target<'a> {
        let mut module = from.to_vec();
        for (index, name) in path.iter().copied().enumerate() {
            match name {
                "crate" => module.clear(),
                "super" => module.truncate(module.len().saturating_sub(1)),
                "self" | "*" => {}
                _ => match self.lookup(&module, name, depth) {
                    Some(Target::Module(next)) => module = next,
                    Some(target) => return target,
                    // For example, an item that a macro defines.
                    None if index > 0 => return Target::Item(module),
                    None => return Target::External,
                },
            }
        }
        Target::Module(module)
    }

    /// Finds a name in the scope of a module.
    fn lookup(&self, path: &[&'a str], name: &'a str, depth: usize) -> Option<Target<'a>> {
        let mut child = path.to_vec();
        child.push(name);
        if self.0.contains_key(&child) {
            return Some(Target::Module(child));
        }
        let module = self.0.get(path).filter(|_| depth < MAX_DEPTH)?;
        let import = module.imports.iter().find(|(alias, source)| *alias == name && source[0] != name);
        if let Some((_, source)) = import {
            return Some(self.resolve(path, source, depth + 1));
        }
        if module.defined.contains(name) {
            return Some(Target::Item(path.to_vec()));
        }
        module.imports.iter().filter(|(alias, _)| *alias == "*").find_map(|(_, glob)| {
            match self.resolve(path, glob, depth + 3) {
                Target::Module(source) => self.lookup(&source, name, depth + 3),
                _ => None,
            }
        })
    }
}

impl<'a> Module<'a> {
    fn parse(tokens: &[&'a str]) -> Self {
        let token = |at: usize| tokens.get(at).copied().unwrap_or_default();
        let is_name = |at: usize| token(at).starts_with(|c: char| c.is_alphabetic() || c == '_');
        let (mut module, mut at) = (Self::default(), 0_usize);
        while at < tokens.len() {
            let (first, previous) = (tokens[at], at.checked_sub(1).map_or("", token));
            if first == "use" && token(at + 1) != "<" {
                let mut imports = Vec::new();
                at = parse_use_tree(tokens, at + 1, &[], &mut imports);
                if !matches!(previous, "pub" | ")") {
                    module.uses.extend(imports.iter().map(|(_, path)| path.clone()));
                }
                module.imports.extend(imports);
                continue;
            }
            let mut path = vec![first];
            let starts_path = is_name(at) && !matches!(previous, "." | "::" | "mod");
            at += 1;
            while starts_path && token(at) == "::" && is_name(at + 1) {
                path.push(token(at + 1));
                at += 2;
            }
            // Other single names are local variables or fields.
            let is_item = path.len() > 1 || first.starts_with(char::is_uppercase) || token(at) == "(";
            if matches!(previous, "struct" | "enum" | "trait" | "type" | "fn" | "const" | "static") {
                module.defined.insert(first);
            } else if starts_path && is_item {
                module.uses.push(path);
            }
        }
        module
    }
}

/// Appends the leaves of the use tree at `at` to `imports`, and returns the position after the tree.
fn parse_use_tree<'a>(
    tokens: &[&'a str],
    mut at: usize,
    prefix: &[&'a str],
    imports: &mut Vec<(&'a str, Path<'a>)>,
) -> usize {
    let token = |at: usize| tokens.get(at).copied().unwrap_or(";");
    let (mut path, mut alias) = (prefix.to_vec(), None);
    loop {
        match token(at) {
            "," | "}" | ";" => break,
            "{" => {
                at += 1;
                while !matches!(token(at), "}" | ";") {
                    at = parse_use_tree(tokens, at, &path, imports);
                    at += usize::from(token(at) == ",");
                }
                return at + 1;
            }
            "as" => {
                at += 1;
                alias = Some(token(at));
            }
            "::" => {}
            "self" if !path.is_empty() => {}
            segment => path.push(segment),
        }
        at += 1;
    }
    if let Some(last) = path.last().copied() {
        imports.push((alias.unwrap_or(last), path));
    }
    at
}
