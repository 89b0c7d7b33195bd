//! Reads the ACLs for `flotilla access import`.

use super::checks;
use crate::args::path;
use crate::exit::Failed;
use flotilla_types::ResourcePattern;
use flotilla_types::access::{Acl, AclOperations, Effect};
use serde::Deserialize;
use std::fs::File;
use std::io::Read;

const FILE_MAX_BYTES: usize = 16 << 20;

/// A misspelled field must not drop a deny.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Item {
    principal: String,
    resource: ResourcePattern,
    #[serde(default)]
    operations: Vec<String>,
    #[serde(default)]
    denied: Vec<String>,
}

pub(super) fn read(file: &str) -> Result<Vec<Acl>, Failed> {
    let (name, acls) = if file == "-" {
        ("stdin", parse(std::io::stdin().lock()))
    } else {
        (file, parse(File::open(path(file)).map_err(|error| Failed::NotFound(format!("{file}: {error}")))?))
    };
    let acls = acls.map_err(|why| Failed::Input(format!("{name}: {why}; no changes were made")))?;
    acls.iter().try_for_each(|acl| checks::reject_token(&acl.principal))?;
    Ok(acls)
}

fn parse(input: impl Read) -> Result<Vec<Acl>, String> {
    let mut bytes = Vec::new();
    input.take(FILE_MAX_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() > FILE_MAX_BYTES {
        return Err(format!("is larger than the limit of {FILE_MAX_BYTES} bytes"));
    }
    let items: Vec<Item> = serde_json::from_str(&flotilla_types::text::decode(&bytes)?)
        .map_err(|error| format!("is not the output of `flotilla access list -o json`: {error}"))?;
    let mut acls = Vec::new();
    for Item { principal, resource, operations, denied } in items {
        if operations.is_empty() && denied.is_empty() {
            return Err(format!("an ACL for {resource} has neither `operations` nor `denied`"));
        }
        for (effect, names) in [(Effect::Allow, operations), (Effect::Deny, denied)] {
            if !names.is_empty() {
                let operations: AclOperations = names.join(",").parse()?;
                acls.push(Acl {
                    principal: principal.clone(),
                    resource: resource.clone(),
                    effect,
                    operations,
                });
            }
        }
    }
    Ok(acls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_editors_save_it() {
        let text =
            "[\n{\"principal\": \"billing\", \"resource\": \"topic:orders\", \"denied\": [\"read\"]}\n]\n";
        let expected = parse(text.as_bytes()).unwrap();
        for (variant, bytes) in crate::saved_files::saved_variants(text) {
            assert_eq!(parse(&bytes[..]).as_ref(), Ok(&expected), "{variant}");
        }
    }
}
