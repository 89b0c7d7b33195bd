//! Parses Protobuf text or descriptors, and links them with their imports.

use super::validate::Layouts;
use super::{FILE_NAME_TAG, Schema, common_types, precheck, print};
use crate::error::ParseError;
use crate::source::{Normalized, Source, unresolved};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::{FileDescriptorProto, SourceCodeInfo};

/// The file name of the schema itself.
pub(super) const ROOT_NAME: &str = "<schema>";
/// The field number of `FileDescriptorProto.dependency`.
const IMPORT_TAG: i32 = 3;

pub(crate) fn parse(sources: &[Source<'_>]) -> Result<(Schema, Normalized), ParseError> {
    let mut linker = Linker::run(sources)?;
    // A descriptor can express more than text can. Parsing its printed form applies the rules of the language to it.
    if linker.has_descriptor {
        let printed = linker.normalized;
        let texts: Vec<_> = sources
            .iter()
            .enumerate()
            .map(|(index, source)| Source { text: printed.get(&index).map_or("", String::as_str), ..*source })
            .collect();
        linker = Linker::run(&texts).map_err(|error| ParseError { position: None, ..error })?;
    }
    let file = linker.file(ROOT_NAME);
    Ok((Schema { layouts: Layouts::new(&file), file, pool_with_any: Default::default() }, linker.normalized))
}

#[derive(Default)]
struct Linker {
    pool: DescriptorPool,
    normalized: Normalized,
    /// The chain of imports that leads to the current file.
    importers: Vec<String>,
    has_descriptor: bool,
}

impl Linker {
    fn run(sources: &[Source<'_>]) -> Result<Self, ParseError> {
        let mut linker = Self::default();
        linker.load_source(sources, 0)?;
        Ok(linker)
    }

    fn load_source(&mut self, sources: &[Source<'_>], index: usize) -> Result<(), ParseError> {
        let source = sources[index];
        let text = print::file(&self.load(sources, source)?).map_err(|message| source.error(message))?;
        source.check_size("normalized schema", text.len())?;
        self.normalized.insert(index, text);
        Ok(())
    }

    fn load(&mut self, sources: &[Source<'_>], source: Source<'_>) -> Result<FileDescriptor, ParseError> {
        let name = source.name.unwrap_or(ROOT_NAME).to_owned();
        let (mut file, encoded) = read(source, &name)?;
        // With locations in the file, the pool would search all of them for each option and each error.
        let locations = file.source_code_info.take().filter(|_| encoded.is_none()).unwrap_or_default();
        let error = |path: &[i32], message: String| locate(source, &locations, path, message);
        precheck::descriptor(&file).map_err(|(path, message)| error(&path, message))?;

        self.importers.push(name.clone());
        for (position, import) in file.dependency.iter().enumerate() {
            let error = |message| error(&[IMPORT_TAG, position as i32], message);
            if self.importers.contains(import) {
                return Err(error(format!("import cycle: {} -> {import}", self.importers.join(" -> "))));
            } else if file.dependency[..position].contains(import) {
                return Err(error(format!("{import:?} is imported twice")));
            } else if let Some(well_known) = DescriptorPool::global().get_file_by_name(import) {
                self.add_well_known(&well_known).map_err(error)?;
            } else if self.pool.get_file_by_name(import).is_none() {
                if let Some(reference) = sources.iter().position(|source| source.name == Some(import)) {
                    self.load_source(sources, reference)?;
                } else {
                    let text = common_types::file(import).ok_or_else(|| error(unresolved(import)))?;
                    self.load(sources, Source::new(Some(import), &text))?;
                }
            }
        }
        self.importers.pop();

        self.has_descriptor |= encoded.is_some();
        let linked = match encoded {
            Some(bytes) => self.pool.decode_file_descriptor_proto(bytes.as_slice()),
            None => self.pool.add_file_descriptor_proto(file),
        };
        linked.map_err(|failure| error(failure.path().unwrap_or_default(), failure.to_string()))?;
        Ok(self.file(&name))
    }

    fn add_well_known(&mut self, file: &FileDescriptor) -> Result<(), String> {
        if self.pool.get_file_by_name(file.name()).is_some() {
            return Ok(());
        }
        file.dependencies().try_for_each(|import| self.add_well_known(&import))?;
        self.pool
            .add_file_descriptor_proto(file.file_descriptor_proto().clone())
            .map_err(|error| error.to_string())
    }

    fn file(&self, name: &str) -> FileDescriptor {
        self.pool.get_file_by_name(name).expect("the file was added to the pool")
    }
}

/// For a descriptor, also returns its bytes, because `FileDescriptorProto` drops custom options.
pub(super) fn read(
    source: Source<'_>,
    name: &str,
) -> Result<(FileDescriptorProto, Option<Vec<u8>>), ParseError> {
    // Every statement contains a semicolon or a brace, so valid text is not base64 unless it is only a comment.
    let compact: String = source.text.split_ascii_whitespace().collect();
    if let Ok(mut bytes) = BASE64_STANDARD.decode(compact)
        && let Ok(file) = FileDescriptorProto::decode(bytes.as_slice())
    {
        // Serializers may register every import. This one cannot be redefined, so it becomes an alias of the built-in file.
        if file.name() == "google/protobuf/descriptor.proto" {
            return read(
                Source { text: "import public 'google/protobuf/descriptor.proto';", ..source },
                name,
            );
        }
        precheck::encoded(&bytes).map_err(|message| source.error(message))?;
        // The last occurrence of a field wins.
        prost::encoding::string::encode(FILE_NAME_TAG, &name.to_owned(), &mut bytes);
        return Ok((file, Some(bytes)));
    }
    precheck::text(source.text).map_err(|(offset, message)| source.error_at(offset, message))?;
    let file = protox_parse::parse(name, source.text).map_err(|error| {
        let span = error.span().unwrap_or(source.text.len()..source.text.len());
        source.error_at(span.start, reword(error.to_string(), source.text.get(span).unwrap_or_default()))
    })?;
    Ok((file, None))
}

/// Replaces the parser's messages that do not name the cause or the limit.
fn reword(message: String, token: &str) -> String {
    if token == "edition" {
        precheck::EDITIONS.to_owned()
    } else if message == "invalid group name" && token.starts_with(['"', '\'']) {
        format!(
            "cannot import {token}: URLs and files are never fetched; use a relative name without \"..\", and add a reference"
        )
    } else if message.contains("maximum recursion limit") {
        "nested messages exceed the limit of 31 levels".to_owned()
    } else {
        message
    }
}

/// An error at the innermost element that contains `path`.
fn locate(source: Source<'_>, locations: &SourceCodeInfo, path: &[i32], message: String) -> ParseError {
    let enclosing = locations.location.iter().filter(|location| path.starts_with(&location.path));
    match enclosing.max_by_key(|location| location.path.len()).map(|location| &location.span[..]) {
        Some(&[line, column, ..]) => source.error_at(source.offset(line as usize, column as usize), message),
        _ => source.error(message),
    }
}
