//! Compiles `.proto` files that are in memory, and reads descriptor sets.

use prost::Message as _;
use prost_reflect::prost_types::FileDescriptorSet;
use prost_reflect::{DescriptorPool, FileDescriptor};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use crate::api::Files;
use crate::error::DEPTH_MAX;

const DESCRIPTOR_ENDINGS: [&str; 5] = ["desc", "binpb", "pb", "protoset", "dsc"];

fn ending(name: &str) -> &str {
    name.rsplit_once('.').unwrap_or_default().1
}

pub(crate) fn is_protobuf_file(name: &str) -> bool {
    ending(name) == "proto" || DESCRIPTOR_ENDINGS.contains(&ending(name))
}

/// The file `name` with its imports. Of a descriptor set, it is the last file, because that imports the others.
pub(crate) fn compile(name: &str, files: &Files) -> Result<FileDescriptor, String> {
    if DESCRIPTOR_ENDINGS.contains(&ending(name)) {
        return of_descriptor_set(&files[name]);
    }
    let mut compiler = Compiler::with_file_resolver(Imports(files.clone()));
    // Only the debug form of an error has its line.
    compiler
        .open_file(name)
        .map_err(|error| format!("{error:?}"))?;
    let file = compiler.descriptor_pool().get_file_by_name(name);
    file.ok_or_else(|| "its name is not that of a file".to_owned())
}

fn of_descriptor_set(text: &str) -> Result<FileDescriptor, String> {
    // kubectl stores a binary file as text if it happens to be UTF-8.
    let bytes = base64_simd::STANDARD.decode_to_vec(text);
    let set = FileDescriptorSet::decode(bytes.as_deref().unwrap_or(text.as_bytes()));
    let set = set.map_err(|error| format!("it is no descriptor set: {error}"))?;
    if set
        .file
        .iter()
        .any(|file| !matches!(file.syntax(), "" | "proto2" | "proto3"))
    {
        return Err("only proto2 and proto3 are supported, and no editions".to_owned());
    }
    let last = set.file.last().map(|file| file.name().to_owned());
    // This pool has the well-known types.
    let mut pool = DescriptorPool::global();
    pool.add_file_descriptor_set(set)
        .map_err(|error| format!("{error}: create the set with --include_imports"))?;
    let file = last.and_then(|name| pool.get_file_by_name(&name));
    file.ok_or_else(|| "the descriptor set is empty".to_owned())
}

/// The key of a `ConfigMap` cannot have a slash, so `shop/item.proto` may be `shop_item.proto` or `item.proto`.
struct Imports(Files);

impl FileResolver for Imports {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        if let Ok(well_known) = GoogleFileResolver::new().open_file(name) {
            return Ok(well_known);
        }
        let keys = [
            name,
            &name.replace('/', "_"),
            name.rsplit('/').next().unwrap_or(name),
        ];
        let text = keys.into_iter().find_map(|key| self.0.get(key));
        let text = text.ok_or_else(|| Error::file_not_found(name))?;
        if is_too_deep(text) {
            return Err(Error::new(format!(
                "{name} has more than {DEPTH_MAX} levels"
            )));
        }
        File::from_source(name, text.trim_start_matches('\u{feff}'))
    }
}

/// The parser recurses without a limit. Braces in comments and strings must not hide those of the definitions.
fn is_too_deep(mut text: &str) -> bool {
    let mut depth = 0_usize;
    while let Some(at) = text.find(['{', '}', '/', '"', '\'']) {
        let (mark, rest) = text[at..].split_at(1);
        let after = |end: &str| {
            rest.get(1..)
                .and_then(|it| it.split_once(end))
                .unwrap_or_default()
                .1
        };
        text = rest;
        match mark {
            "{" => depth += 1,
            "}" => depth = depth.saturating_sub(1),
            "/" if rest.starts_with('/') => text = after("\n"),
            "/" if rest.starts_with('*') => text = after("*/"),
            "/" => {}
            quote => {
                let mut is_escaped = false;
                let is_end = |letter| {
                    let is_end = !is_escaped && (quote.starts_with(letter) || letter == '\n');
                    is_escaped = !is_escaped && letter == '\\';
                    is_end
                };
                text = rest.split_once(is_end).unwrap_or_default().1;
            }
        }
        if depth > DEPTH_MAX {
            return true;
        }
    }
    false
}
