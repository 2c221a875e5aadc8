//! Arguments of `apply` and `export`.

use std::path::PathBuf;

use cfgstore_documents::Format;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};

use super::Wait;

#[derive(Debug, Subcommand)]
pub enum DocumentsCommand {
    /// Import a directory of config files as keys, atomically
    ///
    /// Each .json, .yaml, .yml, .ini, .env, .php, .toml or .properties file is the value of one key:
    /// payment/limits.json sets payment/limits. Other files and hidden ones are skipped with a warning, except .env,
    /// which sets the key `env`. Only keys that differ are written, all in one revision.
    ///
    /// The store records what each file held, and the next run writes only what has changed in the files since. So
    /// edits in the store stay, field by field. If both have changed the same field in different ways, nothing is
    /// written, and the exit code is 4. A list and the rule of a flag each count as one field.
    ///
    /// Differences in white space and escaping are ignored. The order of fields matters, because PHP can see it.
    /// Numbers are stored as written, so `1.0` differs from `1`. PHP reads integers beyond 64 bits as floats. Numbers
    /// too large for a 64-bit float, such as `1e999`, are rejected.
    ///
    /// File extensions are case-insensitive. Hidden directories, and hidden files of other types, are ignored without a
    /// warning. Two files for the same key are an error, unless one is a TOML or properties file or has an upper-case
    /// extension; the other file then wins. A symlink to a file inside the directory is followed, as Kubernetes mounts
    /// require. Other symlinks are errors.
    ///
    /// A key with a TTL or lease becomes permanent if its file differs, with a warning. Without a keyring, encrypted
    /// secrets are written unchanged. With one, their plaintexts are compared, but never printed. Expanding aliases and
    /// variables may add up to 64 MiB across all files. A .cfgstore-raw file, which `export` writes for binary data, is
    /// stored byte for byte.
    ///
    /// Against etcd, the keys must fit in its --max-txn-ops, 128 by default, and no history, comment or file is
    /// recorded. A change of an existing key then needs --base or --overwrite.
    Apply(Apply),
    /// Export keys to a directory of files that `apply` can read
    ///
    /// Each key becomes one file. Nothing is written if a file would exceed 16 MiB, if two keys differ only in case, or
    /// if a key is not a valid file path. A valid path has no control character, and no part that is empty, begins with
    /// a dot or exceeds 255 bytes. The command follows no symlink inside the directory. With a keyring, it writes
    /// encrypted secrets in plaintext.
    ///
    /// Binary data goes to `KEY.cfgstore-raw`, and plain text is exported as a string.
    Export(Export),
}

#[derive(Debug, Args)]
pub struct Apply {
    /// Directory to read, one file, or the output of `consul kv export` (- for standard input)
    #[arg(short = 'f', long = "folder", visible_alias = "file", value_name = "DIR")]
    pub directory: PathBuf,
    /// Prefix to prepend to each key, for example /shop/; a / is appended if it ends in a letter or digit
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: String,
    /// Append no / to the prefix, although /shop/prod then also covers /shop/production/
    #[arg(long, requires = "prefix")]
    pub exact_prefix: bool,
    /// Delete the keys whose files have been removed from this directory
    ///
    /// Keys that people or other directories have created stay, unless you add --overwrite.
    ///
    /// A key is kept if a skipped file has its name, with or without extensions: db.json.txt keeps db. So are keys with
    /// a TTL or lease, keys under a hidden directory, and the `not_promoted` lists of `promote`. The prefix must not
    /// cover `/_cfgstore/`. If anything is deleted, all keys of the prefix count towards the members'
    /// --max-request-bytes.
    #[arg(long, requires = "prefix")]
    pub prune: bool,
    /// Make the keys equal to the files, whatever was edited in the store
    ///
    /// This also turns a killed flag on again. With --prune, it deletes every key under the prefix that has no file.
    /// Only this option allows a directory without files.
    #[arg(long, conflicts_with = "base")]
    pub overwrite: bool,
    /// The files as they were last applied; they take the place of the store's records
    #[arg(long, value_name = "DIR", conflicts_with = "skip_code")]
    pub base: Option<PathBuf>,
    /// Import the literal settings of PHP files that also contain code, and list the skipped lines
    ///
    /// A setting is left out if skipped code may change it: by an assignment, as an argument of a call, through a
    /// reference or with `global`. A list is left out unless all its items are known. After `include`, `require` or
    /// `eval`, all earlier variables and all later constants are left out. Functions from other files are assumed to
    /// change only their arguments. A file fails if no setting remains, if it has `goto` or returns a value
    /// conditionally, or if it has more than 1,000 skipped pieces of code or 200,000 tokens. Skipped code is not fully
    /// checked for syntax errors.
    ///
    /// If code is skipped, the key keeps the stored settings that the file does not supply. `unset` removes them.
    #[arg(long)]
    pub skip_code: bool,
    /// Only show the changes and the edits that stay; exit with 1 if there are changes, otherwise with 0
    #[arg(long, conflicts_with_all = ["wait", "propose"])]
    pub dry_run: bool,
    #[command(flatten)]
    pub intent: super::Intent,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Debug, Args)]
pub struct Export {
    /// Directory to write to; created if necessary
    #[arg(short = 'o', long = "output", value_name = "DIR")]
    pub directory: PathBuf,
    /// Export only keys with this prefix, and omit it from the file names; a / is appended if it ends in a letter or
    /// digit
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: String,
    /// File format
    ///
    /// JSON and PHP hold every document. `.env` and properties hold only objects of strings. INI holds only sections
    /// and flat arrays, and TOML only objects without null. Rarer values that a format cannot hold, such as integers
    /// beyond 64 bits, are refused with the reason.
    ///
    /// `PyYAML` can read the YAML, and so can Symfony Yaml up to a depth of 128. The TOML is version 1.0. phpdotenv,
    /// Symfony Dotenv and sh can read the `.env` files, but only phpdotenv accepts names with a dot.
    #[arg(long, value_parser = format(), default_value = "json")]
    pub format: Format,
    /// Export only the key `env` under the prefix, as the file .env
    ///
    /// -o may also name the file itself: .env, .env.NAME or NAME.env. A new file gets mode 0600. Numbers and booleans
    /// become text, and null an empty variable.
    #[arg(long, conflicts_with = "format")]
    pub dotenv: bool,
    /// Read at this revision [default: current]
    #[arg(long, visible_alias = "rev", value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: Option<i64>,
    /// Also export keys with a TTL or lease, except service instances; applying their files creates permanent keys
    #[arg(long)]
    pub include_leased: bool,
    /// Allow a non-empty directory; files with the same names are replaced
    ///
    /// The file of a deleted key is removed if the key's history has its value. If a file may belong to a deleted key,
    /// but the history does not show that, nothing is exported. Other files stay.
    ///
    /// A replaced file keeps its owner, group, mode and ACL. If you may not set its owner, it becomes yours. If you
    /// may not set its group, that group loses its access.
    #[arg(long)]
    pub force: bool,
}

/// How `put` reads its value.
#[derive(Debug, Clone, Copy)]
pub enum ValueFormat {
    Document(Format),
    Text,
    Raw,
}

fn name_of(format: Format) -> PossibleValue {
    PossibleValue::new(format.extension()).aliases((format == Format::Yaml).then_some("yml"))
}

/// Parses the name of a document's format.
pub fn format() -> impl TypedValueParser<Value = Format> {
    PossibleValuesParser::new(Format::ALL.map(name_of))
        .try_map(|name| Format::of_extension(&name).ok_or("unknown format"))
}

pub fn value_format() -> impl TypedValueParser<Value = ValueFormat> {
    let names = Format::ALL
        .map(name_of)
        .into_iter()
        .chain(["text", "raw"].map(PossibleValue::new));
    PossibleValuesParser::new(names).map(|name| match Format::of_extension(&name) {
        Some(format) => ValueFormat::Document(format),
        None if name == "text" => ValueFormat::Text,
        None => ValueFormat::Raw,
    })
}
