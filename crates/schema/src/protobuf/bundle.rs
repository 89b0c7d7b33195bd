//! Prints a Protobuf schema and the imported types that it uses as one file.
//!
//! A file has one package, so the types of each other package are nested in a message that is named after it.

use super::parse::{ROOT_NAME, parse, read};
use super::print::{Comments, Merge, Printer};
use super::print_options::quote;
use crate::error::ParseError;
use crate::source::Source;
use prost_reflect::{DescriptorPool, FileDescriptor, Kind, MessageDescriptor, Syntax};
use std::collections::{BTreeMap, BTreeSet};

/// Marks the default type of values for the tools of AsyncAPI.
const ROOT_MARKER: &str = "@RootNode";

/// Returns the text and the version of its syntax.
pub(crate) fn bundle(sources: &[Source<'_>]) -> Result<(String, u8), ParseError> {
    let root = parse(sources)?.0.file;
    let Used { imports, mut packages, has_proto2 } = Used::by(&root);
    let (syntax, version) = if has_proto2 { (Syntax::Proto2, 2) } else { (Syntax::Proto3, 3) };
    let own = packages.remove(root.package_name()).unwrap_or_default();
    let mut merge = Merge { scopes: BTreeMap::new(), comments: comments(sources, &root) };
    let mut wrappers = BTreeMap::new();
    for (package, types) in &packages {
        let mut name = if package.is_empty() { "imported".to_owned() } else { package.replace('.', "_") };
        while wrappers.contains_key(&name)
            || name == "google"
            || own.iter().any(|(_, kind)| declares(kind, &name))
        {
            name.push('_');
        }
        let scope = format!("{}.{name}", root.package_name()).trim_start_matches('.').to_owned();
        merge.scopes.extend(types.iter().map(|(file, _)| (file.clone(), scope.clone())));
        wrappers.insert(name, types);
    }

    let mut printer = Printer::new(syntax, root.package_name(), Some(merge));
    imports.iter().for_each(|name| printer.line(format!("import {};", quote(name))));
    let error = |message: String| sources[0].error(message);
    print_types(&mut printer, &own).map_err(error)?;
    for (name, types) in wrappers {
        printer.block(format!("message {name}"), |printer| print_types(printer, types)).map_err(error)?;
    }
    Ok((printer.text, version))
}

#[derive(Default)]
struct Used {
    /// The files of well-known types.
    imports: BTreeSet<String>,
    /// The top-level types of each package, with their file names. The schema's own types are first.
    packages: BTreeMap<String, Vec<(String, Kind)>>,
    has_proto2: bool,
}

impl Used {
    fn by(root: &FileDescriptor) -> Self {
        let (mut used, mut seen) = (Self::default(), BTreeSet::new());
        let mut pending: Vec<_> =
            root.messages().map(Kind::Message).chain(root.enums().map(Kind::Enum)).collect();
        while !pending.is_empty() {
            for (file, kind) in std::mem::take(&mut pending).into_iter().filter_map(top_level) {
                if DescriptorPool::global().get_file_by_name(file.name()).is_some() {
                    used.imports.insert(file.name().to_owned());
                } else if seen.insert(super::type_name(&kind).to_owned()) {
                    pending.extend(kind.as_message().into_iter().flat_map(field_types));
                    used.has_proto2 |= file.syntax() == Syntax::Proto2;
                    used.packages
                        .entry(file.package_name().to_owned())
                        .or_default()
                        .push((file.name().to_owned(), kind));
                }
            }
        }
        used
    }
}

/// The outermost declaration that contains a type. `None` for scalars.
fn top_level(kind: Kind) -> Option<(FileDescriptor, Kind)> {
    let (file, parent) = match &kind {
        Kind::Message(message) => (message.parent_file(), message.parent_message()),
        Kind::Enum(enumeration) => (enumeration.parent_file(), enumeration.parent_message()),
        _ => return None,
    };
    let outermost = std::iter::successors(parent, MessageDescriptor::parent_message).last();
    Some((file, outermost.map_or(kind, Kind::Message)))
}

fn field_types(message: &MessageDescriptor) -> Vec<Kind> {
    let nested = message.child_messages().flat_map(|child| field_types(&child));
    message.fields().map(|field| field.kind()).chain(nested).collect()
}

/// The values of an enum are in the same scope as the enum.
fn declares(kind: &Kind, name: &str) -> bool {
    super::type_name(kind).rsplit('.').next() == Some(name)
        || kind.as_enum().is_some_and(|enumeration| enumeration.get_value_by_name(name).is_some())
}

fn print_types(printer: &mut Printer, types: &[(String, Kind)]) -> Result<(), String> {
    types.iter().try_for_each(|(_, kind)| match kind {
        Kind::Message(message) => printer.message(message),
        Kind::Enum(enumeration) => printer.enumeration(enumeration),
        _ => Ok(()),
    })
}

fn comments(sources: &[Source<'_>], root: &FileDescriptor) -> Comments {
    let mut comments = Comments::new();
    for &source in sources {
        let name = source.name.unwrap_or(ROOT_NAME);
        let info = read(source, name).ok().and_then(|(file, _)| file.source_code_info);
        for location in info.unwrap_or_default().location {
            if let Some(text) = location.leading_comments.or(location.trailing_comments) {
                comments.insert((name.to_owned(), location.path), text.replace(ROOT_MARKER, ""));
            }
        }
    }
    if let Some(first) = root.messages().next() {
        let text = comments.entry((ROOT_NAME.to_owned(), first.path().to_vec())).or_default();
        *text = format!("{}\n{ROOT_MARKER}", text.trim_end());
    }
    comments
}
