//! The warnings and errors of `cfgctl apply` and `cfgctl export`.

use std::fmt;
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Name;
use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_common::{join_abbreviated, printable};
use cfgstore_documents::{Format, MAX_DOCUMENT_BYTES, ParseError};

use crate::failure::Failure;
use crate::output::human_bytes;
use crate::value::{quoted, to_line};

/// The extensions of the files that `apply` parses.
pub const EXTENSIONS: &str = ".json, .yaml, .yml, .ini, .env, .php, .toml or .properties";

/// Formats a file name for one line of a message.
pub fn display_path(file: &Path) -> String {
    printable(&file.to_string_lossy()).into_owned()
}

/// A warning of `cfgctl apply`. A key or file that is given as text is already escaped for printing.
pub enum ApplyWarning<'a> {
    StillPlaintext {
        key: String,
    },
    /// A partial PHP file leaves some stored settings as they are.
    KeepsSettings {
        key: &'a str,
        file: String,
        count: usize,
    },
    /// A file such as `.env.local` lacks some stored variables.
    RemovesVariables {
        key: &'a str,
        file: String,
        count: usize,
    },
    ConsulExportInDirectory {
        file: &'a Path,
    },
}

impl fmt::Display for ApplyWarning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ApplyWarning::StillPlaintext { key } => write!(
                f,
                "warning: {key} is still stored in plaintext; encrypt it with `cfgctl keys reseal` \
                 and this keyring"
            ),
            ApplyWarning::KeepsSettings { key, file, count } => write!(
                f,
                "{key} keeps {count} of its settings that {file} does not supply; `cfgctl unset` \
                 removes one"
            ),
            ApplyWarning::RemovesVariables { key, file, count } => write!(
                f,
                "{file} replaces all of {key}, and removes {count} of its variables; to change only \
                 some, use `cfgctl set`"
            ),
            ApplyWarning::ConsulExportInDirectory { file } => write!(
                f,
                "{} looks like the output of `consul kv export`, but is read as one document; for \
                 its keys, name the file itself after -f",
                display_path(file)
            ),
        }
    }
}

/// Why `cfgctl apply` writes nothing.
pub enum ApplyError<'a> {
    PruneOfSingleFile,
    EmptyDirectory {
        directory: &'a Path,
    },
    DotenvOfEnvironment {
        file: &'a Path,
        environment: Name,
    },
    BaseNotApplied {
        prefix: &'a str,
    },
    /// A file changes a field that the temporary change set `id` has written.
    TemporaryFieldChanged {
        key: &'a str,
        id: i64,
    },
    MergeConflicts(Conflicts),
    /// Every key that has a file was deleted in the store.
    AllKeysDeleted {
        keys: &'a [String],
    },
    TooLargeForEtcd {
        key_count: usize,
        error: Error,
    },
}

impl From<ApplyError<'_>> for Failure {
    fn from(refusal: ApplyError<'_>) -> Failure {
        match refusal {
            ApplyError::PruneOfSingleFile => Failure::invalid(
                "--prune needs a directory, because it would delete every key but that of this one \
                 file"
                    .to_owned(),
            ),
            ApplyError::EmptyDirectory { directory } => Failure::invalid(
                cause!(
                    "nothing is written, because {} has no file to apply",
                    display_path(directory)
                )
                .hint("check the path; to delete all keys with the prefix, use --prune --overwrite"),
            ),
            ApplyError::DotenvOfEnvironment { file, environment } => {
                let cause = cause!(
                    "nothing is written, because {} would become an ordinary key, and change no variable of the \
                     environment {environment}",
                    display_path(file)
                );
                Failure::invalid(cause.hint(format!(
                    "run `cfgctl env import {environment} {}`, and keep that file out of what you apply",
                    quoted(display_path(file))
                )))
            }
            ApplyError::BaseNotApplied { prefix } => {
                let cause = cause!(
                    "nothing is written: no key has the prefix {prefix:?}, so the base was not applied \
                     there"
                );
                Failure::invalid(cause.hint("check the prefix, or leave out --base for a first import"))
            }
            ApplyError::TemporaryFieldChanged { key, id } => {
                let cause = cause!(
                    "nothing is written, because the files change a field of {} that change set {id} has \
                     set for a while",
                    printable(key)
                );
                let hint =
                    format!("apply again after its end, or end it now with `cfgctl change revert {id}`");
                Error::new(ErrorKind::Conflict, cause.hint(&hint)).into()
            }
            ApplyError::MergeConflicts(conflicts) => conflicts.into(),
            ApplyError::AllKeysDeleted { keys } => {
                let cause = cause!(
                    "nothing is written, because the keys of all files were deleted in the store: {}",
                    list_names(keys, false)
                );
                let hint = "if they were moved, correct --prefix; --overwrite creates them again";
                Error::new(ErrorKind::Conflict, cause.hint(hint)).into()
            }
            ApplyError::TooLargeForEtcd { key_count, error } => {
                let reason = format!(
                    "nothing is written: {key_count} keys differ, more than this etcd accepts in one \
                     revision (--max-txn-ops, --max-request-bytes)"
                );
                Failure::from(error).explained(&reason)
            }
        }
    }
}

/// The keys and fields that a merge cannot decide.
#[derive(Default)]
pub struct Conflicts {
    /// Both the files and the store have changed these.
    pub changed_twice: Vec<String>,
    /// These differ, and the earlier content of their files is unknown, so only one side may have changed.
    pub without_base: Vec<String>,
    /// These keys have no file, and may have had one in this directory.
    pub without_owner: Vec<String>,
}

impl Conflicts {
    pub fn is_empty(&self) -> bool {
        self.changed_twice.is_empty() && self.without_base.is_empty() && self.without_owner.is_empty()
    }
}

impl From<Conflicts> for Failure {
    fn from(conflicts: Conflicts) -> Failure {
        let kinds = [
            (
                conflicts.changed_twice,
                "both the files and the store have changed",
                "Make the file and the store agree there.",
            ),
            (
                conflicts.without_base,
                "it is unknown what was last applied, and either the files or the store may have changed",
                "Name the files that were last applied with --base, or make the file and the store agree.",
            ),
            (
                conflicts.without_owner,
                "it is unknown whether this directory had the files of",
                "To prune those keys, name the directory that had their files with --base, or delete them. To keep \
                 them, apply once without --prune.",
            ),
        ];
        let (mut reasons, mut remedies) = (Vec::new(), Vec::new());
        for (names, reason, remedy) in kinds.iter().filter(|(names, ..)| !names.is_empty()) {
            reasons.push(format!("{reason} {}", list_names(names, true)));
            remedies.push(*remedy);
        }
        let cause = cause!("nothing is written, because {}", reasons.join("; and "));
        let hint = format!(
            "`cfgctl history KEY` names the author. {} --overwrite replaces all edits in the store",
            remedies.join(" ")
        );
        Failure::from(Error::new(ErrorKind::Conflict, cause)).with_hint(hint)
    }
}

/// Says how many keys and fields stay different from their files.
pub fn edits_stay(count: usize) -> String {
    match count {
        1 => "1 edit in the store stays".to_owned(),
        _ => format!("{count} edits in the store stay"),
    }
}

/// Says that --prune would delete `deleted` keys, and that no stored key has a file.
pub fn deletes_all_keys(prefix: &str, deleted: usize, directory: &Path) -> Message {
    cause!(
        "--prune deletes {deleted} keys with the prefix {prefix:?}, and {} has no file for any key there",
        display_path(directory)
    )
    .hint("add --yes to confirm")
}

/// Why a file or a directory cannot be applied.
pub enum FileError<'a> {
    TotalTooLarge { max_bytes: usize },
    UnknownFormat { parse_error: Option<ParseError> },
    LinkLeavesDirectory,
    LinkToDirectory,
    SpecialFile,
    DuplicateKey { key: &'a str, other: &'a Path },
}

impl From<FileError<'_>> for Message {
    fn from(error: FileError<'_>) -> Message {
        match error {
            FileError::TotalTooLarge { max_bytes } => {
                cause!("the files have more than {max_bytes} bytes").hint("apply one subfolder at a time")
            }
            FileError::UnknownFormat { parse_error } => cause!(
                "neither a directory, nor a file that ends in {}, nor the output of `consul kv export`{}",
                EXTENSIONS,
                parse_error
                    .as_ref()
                    .map(|error| format!(" ({error})"))
                    .unwrap_or_default()
            )
            .hint("for one key, use `cfgctl put KEY @FILE --format FORMAT`"),
            FileError::LinkLeavesDirectory => {
                cause!("the link leads out of the directory, or is broken")
            }
            FileError::LinkToDirectory => {
                cause!("a link to a directory is not followed").hint("copy the directory")
            }
            FileError::SpecialFile => cause!("neither a file nor a directory"),
            FileError::DuplicateKey { key, other } => {
                cause!("{} also maps to the key {key:?}", display_path(other)).hint("keep one of them")
            }
        }
    }
}

/// The most bytes that an entry adds to a request besides its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 24;

/// Explains a refusal by size with the limit, the remedies and the largest file.
pub fn request_too_large(
    request: &cfgstore_client::Apply,
    largest_file: Option<(usize, &Path)>,
    error: Error,
) -> Failure {
    let sizes = request
        .entries
        .iter()
        .map(|(key, value)| key.len() + value.len() + ENTRY_OVERHEAD_BYTES);
    let bytes: usize = sizes.sum();
    let mut reason = format!(
        "nothing is written: {} keys with {} do not fit into one request",
        request.entries.len(),
        human_bytes(bytes as u64)
    );

    if let Some((size, file)) = largest_file {
        reason += &format!(
            ", the largest from {} with {}",
            display_path(file),
            human_bytes(size as u64)
        );
    }

    reason += "; ";
    if error.kind == ErrorKind::TooLarge {
        // Suggest a limit with a margin of one half, because sealing makes a value a third longer. It is rounded up
        // to whole MiB, and is at most 256 MiB.
        let enough = (bytes + bytes / 2).next_multiple_of(1 << 20).min(256 << 20);
        reason +=
            &format!("start the members, or the embedded store, with --max-request-bytes {enough}, or ");
    }
    reason += "apply one subfolder at a time";
    if request.prune.is_some() {
        reason += ", or leave out --prune, which also sends the unchanged keys";
    }
    Failure::from(error).explained(&format!("{reason}. The server says"))
}

/// Joins the names of keys and fields. Unless it `lists_all`, it abbreviates a long list.
pub fn list_names(names: &[String], lists_all: bool) -> String {
    let list = if lists_all {
        names.join(", ")
    } else {
        join_abbreviated(names.to_vec())
    };
    printable(&list).into_owned()
}

/// Refuses an export into a directory whose `files` may be those of deleted keys.
pub fn unknown_leftovers(files: &[PathBuf]) -> Failure {
    let files = join_abbreviated(files.iter().map(|file| display_path(file)));
    let cause = cause!(
        "nothing is exported, because applying the directory could bring deleted keys back, and the history does \
         not show that an export wrote their files: {files}"
    );
    Failure::invalid(cause.hint("delete or move these files, or choose a new directory"))
}

/// A warning of `cfgctl export`.
pub enum ExportWarning<'a> {
    SecretsInPlaintext,
    SkippedEnvironment {
        environment: Name,
    },
    SkippedPromotionList {
        key: String,
    },
    /// A further key `env` exists below the prefix.
    OtherDotenvKey {
        key: &'a [u8],
    },
    /// The value is not JSON, and gets quotes in its file.
    PlainText {
        key: &'a [u8],
    },
    OwnerChanged {
        path: &'a Path,
        user: u32,
        group: u32,
    },
}

impl fmt::Display for ExportWarning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExportWarning::SecretsInPlaintext => f.write_str(
                "note: the files have the keyring's secrets in plaintext; without a keyring, they \
                 stay encrypted",
            ),
            ExportWarning::SkippedEnvironment { environment } => write!(
                f,
                "skipped the variables of {environment}, which `cfgctl env export {environment}` \
                 prints"
            ),
            ExportWarning::SkippedPromotionList { key } => {
                write!(f, "skipped {key}, the list of what is not promoted")
            }
            ExportWarning::OtherDotenvKey { key } => write!(
                f,
                "warning: the file lacks the variables in {}; export that key too, or move both to \
                 `cfgctl env`",
                to_line(key)
            ),
            ExportWarning::PlainText { key } => write!(
                f,
                "warning: plain text, such as that of {}, is exported as a string; applied to a new \
                 key, it gets JSON's quotes, which clients that read bytes will see",
                to_line(key)
            ),
            ExportWarning::OwnerChanged { path, user, group } => write!(
                f,
                "warning: {} no longer belongs to {user}:{group}; check that its readers still have \
                 access",
                path.display()
            ),
        }
    }
}

/// Why a key cannot be exported.
pub enum ExportError<'a> {
    KeyIsPrefix,
    PrefixLacksSlash { prefix: &'a str },
    TooLarge { format: Format },
}

impl From<ExportError<'_>> for Message {
    fn from(error: ExportError<'_>) -> Message {
        match error {
            ExportError::KeyIsPrefix => {
                cause!("it is the prefix itself").hint("`cfgctl get KEY --format FORMAT` prints one key")
            }
            ExportError::PrefixLacksSlash { prefix } => {
                cause!("write --prefix {}", quoted(format!("{prefix}/")))
            }
            ExportError::TooLarge { format } => {
                let remedy = match format {
                    Format::Json => "save it with `cfgctl get KEY`",
                    _ => "use --format json",
                };
                cause!("its file would have more than {MAX_DOCUMENT_BYTES} bytes, the most that apply reads")
                    .hint(remedy)
            }
        }
    }
}
