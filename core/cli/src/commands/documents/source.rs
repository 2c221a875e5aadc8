//! Reads and parses the files of `cfgctl apply`, from a directory, a single file or standard input. Each becomes the JSON
//! document for one key, except that an export from Consul holds many keys.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cfgstore_client::{Message, cause};
use cfgstore_documents::{Budget, Format, MAX_DOCUMENT_BYTES, Omissions, ParseError, Value};

use super::consul;
use super::directory::{self, DirectoryListing, SkippedFile};
use super::wording::{ApplyWarning, FileError, display_path};
use crate::failure::Failure;
use crate::input;
use crate::output::Output;
use crate::progress::Progress;

/// Maximum size of all files of a run, and of the values that they become.
const MAX_TOTAL_BYTES: usize = 256 << 20;

/// How files are parsed.
pub struct ParseOptions<'a> {
    /// Tells whether the value of a key is secret, so that the client will encrypt it. The key lacks the prefix.
    pub is_secret: &'a dyn Fn(&str) -> bool,
    /// Whether to take only the literal settings of a PHP file, instead of refusing its code.
    pub skips_code: bool,
}

impl ParseOptions<'_> {
    /// Parses the file for `key`. With --skip-code, it also returns the parts that were left out.
    fn parse(
        &self,
        key: &str,
        format: Format,
        bytes: &[u8],
        budget: &mut Budget,
    ) -> Result<(Value, Omissions), ParseError> {
        if !self.skips_code {
            return Ok((format.parse_within(bytes, budget)?, Omissions::default()));
        }
        let (value, mut omissions) = format.parse_skipping_code(bytes, budget)?;
        // The omissions are printed, and must not quote a secret's content.
        if (self.is_secret)(key) {
            omissions.paths.clear();
            for code in &mut omissions.code {
                "the details are hidden, because the value is a secret".clone_into(&mut code.reason);
            }
        }
        Ok((value, omissions))
    }

    /// Words a syntax error, and recommends --skip-code if that would help.
    fn describe_parse_error(&self, key: &str, format: Format, bytes: &[u8], error: &ParseError) -> Message {
        let message = input::describe_parse_error(error, bytes, (self.is_secret)(key));
        if !self.skips_code
            && format == Format::Php
            && format
                .parse_skipping_code(bytes, &mut Budget::default())
                .is_ok_and(|(_, omissions)| !omissions.code.is_empty())
        {
            let advice =
                "add --skip-code to import the literal settings of this file, and list the other lines";
            return cause!("{advice}\n    {message}");
        }
        message
    }
}

/// The documents that `apply` has read, and the files that it has skipped.
#[derive(Debug, Default)]
pub struct SourceFiles {
    /// The documents by their keys, without the prefix.
    pub documents: BTreeMap<String, FileDocument>,
    pub skipped: Vec<SkippedFile>,
    /// The parts of each file that `--skip-code` has left out.
    pub omissions: Vec<(PathBuf, Omissions)>,
    /// The keys that skipped files may stand for, and the folders that were not read, as prefixes of keys.
    skipped_keys: BTreeSet<String>,
    pub warnings: Vec<String>,
    /// Whether the source stands for everything below the prefix, so that other keys may be pruned.
    pub is_complete: bool,
    /// The full keys whose files have been removed since the last run. Only these keys may be pruned (deleted). `None`
    /// with --overwrite, when any key without a file may be pruned.
    pub removed: Option<BTreeSet<Bytes>>,
}

#[derive(Debug)]
pub struct FileDocument {
    pub file: PathBuf,
    /// The bytes to store: JSON text, or the content of a raw file. A parsed value would need many times the memory.
    pub value: Bytes,
    /// A warning to print if the value is written.
    pub warning: Option<String>,
    is_partial: bool,
}

/// Reads every document, or fails with the problems of all files.
pub fn read_source(path: &Path, options: &ParseOptions, output: &Output) -> Result<SourceFiles, Failure> {
    if path == Path::new("-") || !path.metadata().is_ok_and(|metadata| metadata.is_dir()) {
        return read_single_file(path, options);
    }
    let listing = {
        let _progress = Progress::spinner(output, "Listing files");
        directory::list_files(path)
    };
    let progress = Progress::items(output, "Reading files", Some(listing.files.len() as u64));
    read_listed_files(listing, options, MAX_TOTAL_BYTES, || progress.advance(1))
}

/// Reads the files of a directory, up to `max_bytes` in all, and calls `on_file` before each one.
fn read_listed_files(
    listing: DirectoryListing,
    options: &ParseOptions,
    max_bytes: usize,
    mut on_file: impl FnMut(),
) -> Result<SourceFiles, Failure> {
    let DirectoryListing {
        files,
        skipped,
        hidden_folders,
        mut problems,
    } = listing;
    let skipped_keys = skipped.iter().flat_map(|file| file.keys.clone());
    let mut source = SourceFiles {
        skipped_keys: skipped_keys.chain(hidden_folders).collect(),
        skipped,
        is_complete: true,
        ..SourceFiles::default()
    };

    let mut usage = ResourceUsage::default();
    for (key, (file, format)) in files {
        on_file();
        let added = source.add_file(key, &file, format, options, &mut usage);
        if usage.total_bytes > max_bytes {
            let reason = FileError::TotalTooLarge { max_bytes }.into();
            problems.push((file, reason));
            break;
        }
        if let Err(reason) = added {
            problems.push((file, reason));
        }
    }

    if problems.is_empty() {
        return Ok(source);
    }
    problems.sort_by_cached_key(|(file, reason)| (file.clone(), reason.to_string()));
    if let [(file, reason)] = &problems[..] {
        return Err(Failure::invalid(file_error(file, reason.clone())));
    }
    let lines = Vec::from_iter(
        problems
            .iter()
            .map(|(file, reason)| file_error(file, reason.clone()).to_string()),
    );
    Err(Failure::invalid(cause!(
        "nothing is written, because {} files have errors:\n{}",
        lines.len(),
        lines.join("\n")
    )))
}

/// The resources that all files of a run have used together.
#[derive(Default)]
struct ResourceUsage {
    parsing: Budget,
    /// Each file counts with its own size or that of its JSON, whichever is larger.
    total_bytes: usize,
}

impl SourceFiles {
    /// Returns whether the file of a key may have been skipped, or a folder above it. The key lacks the prefix.
    pub fn is_skipped(&self, name: &str) -> bool {
        let mut folders = name.match_indices('/').map(|(at, _)| &name[..=at]);
        self.skipped_keys.contains(name) || folders.any(|folder| self.skipped_keys.contains(folder))
    }

    /// Returns whether --skip-code has left out code in the file of a key. The key lacks the prefix.
    pub fn is_partial(&self, name: &str) -> bool {
        self.documents
            .get(name)
            .is_some_and(|document| document.is_partial)
    }

    /// Reads one file of a directory, or returns its problem. A file without a format is taken byte for byte.
    fn add_file(
        &mut self,
        key: String,
        file: &Path,
        format: Option<Format>,
        options: &ParseOptions,
        usage: &mut ResourceUsage,
    ) -> Result<(), Message> {
        let bytes = read_bytes(file)?;
        usage.total_bytes += bytes.len();
        let document = |value: Vec<u8>, warning| FileDocument {
            file: file.to_owned(),
            value: value.into(),
            warning,
            is_partial: false,
        };
        let Some(format) = format else {
            self.documents.insert(key, document(bytes, None));
            return Ok(());
        };

        let (value, omissions) = options
            .parse(&key, format, &bytes, &mut usage.parsing)
            .map_err(|error| options.describe_parse_error(&key, format, &bytes, &error))?;
        let json = value.to_json().into_bytes();
        usage.total_bytes += json.len().saturating_sub(bytes.len());

        let document = FileDocument {
            is_partial: !omissions.code.is_empty(),
            ..document(json, format.warning(&bytes, &value))
        };
        self.omissions.push((file.to_owned(), omissions));
        if consul::is_export(&value) {
            self.warnings
                .push(ApplyWarning::ConsulExportInDirectory { file }.to_string());
        }
        self.documents.insert(key, document);
        Ok(())
    }
}

/// Reads one file: the keys of an export from Consul, or one document.
fn read_single_file(path: &Path, options: &ParseOptions) -> Result<SourceFiles, Failure> {
    let invalid_file = |reason: Message| Failure::invalid(file_error(path, reason));
    let bytes = read_bytes(path).map_err(invalid_file)?;

    // A file whose name gives no key and no format may still be an export from Consul, which is JSON.
    let key_and_format = path
        .file_name()
        .and_then(|name| input::key_and_format_of_named_file(name.to_str()?));
    let (key, format) = key_and_format.unwrap_or(("", Format::Json));
    let mut source = SourceFiles::default();
    let parsed = options.parse(key, format, &bytes, &mut Budget::default());
    let parsed = parsed.map(|(value, omissions)| {
        source.omissions.push((path.to_owned(), omissions));
        value
    });

    let is_partial = source
        .omissions
        .iter()
        .any(|(_, omissions)| !omissions.code.is_empty());
    let document = |value: Bytes, warning| FileDocument {
        file: path.to_owned(),
        value,
        warning,
        is_partial,
    };
    // A raw file is taken byte for byte, whatever the parser has made of it.
    if let Some(key) = path
        .file_name()
        .and_then(|name| directory::raw_key(name.to_str()?))
    {
        source
            .documents
            .insert(key.to_owned(), document(bytes.into(), None));
        return Ok(source);
    }

    // `key_and_format` is `None` if the file's name gives no key, in which case only an export from Consul is accepted.
    match (parsed, key_and_format) {
        (Ok(Value::Array(entries)), _) if consul::are_export_entries(&entries) => {
            let export = consul::decode_export(entries).map_err(invalid_file)?;
            let values = export.values.into_iter();
            source
                .documents
                .extend(values.map(|(key, value)| (key, document(value, None))));
            source.warnings.extend(export.warning);
            source.is_complete = true;
        }
        (Ok(value), Some(_)) => {
            let warning = format.warning(&bytes, &value);
            source
                .documents
                .insert(key.to_owned(), document(value.to_json().into(), warning));
        }
        (Err(error), Some(_)) => {
            return Err(invalid_file(
                options.describe_parse_error(key, format, &bytes, &error),
            ));
        }
        (parsed, None) => {
            return Err(invalid_file(
                FileError::UnknownFormat {
                    parse_error: parsed.err(),
                }
                .into(),
            ));
        }
    }
    Ok(source)
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, Message> {
    input::read_file(path, MAX_DOCUMENT_BYTES).map_err(|error| Message::of_io(&error))
}

fn file_error(file: &Path, reason: Message) -> Message {
    Message::new(display_path(file)).because(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_all_files_is_limited() {
        let dir = tempfile::tempdir().unwrap();
        for (path, text) in [("b.json", "[1]"), ("c.json", "2"), ("d.txt", "none")] {
            std::fs::write(dir.path().join(path), text).unwrap();
        }
        let options = ParseOptions {
            is_secret: &|_| false,
            skips_code: false,
        };
        let read =
            |max_bytes| read_listed_files(directory::list_files(dir.path()), &options, max_bytes, || ());
        assert_eq!(read(4).unwrap().documents.keys().collect::<Vec<_>>(), ["b", "c"]);
        assert!(format!("{:?}", read(3).unwrap_err()).contains("c.json: the files have more than 3 bytes"));
    }
}
