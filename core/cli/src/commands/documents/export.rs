//! `cfgctl export` writes the keys below a prefix to files, which `cfgctl apply` can read again. With --dotenv, it
//! writes only the key `env`, as a `.env` file.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use cfgstore_client::environment::{Name, without_variables};
use cfgstore_client::services::Instance;
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, Message, Range, cause};
use cfgstore_documents::{Format, MAX_DOCUMENT_BYTES, Value};
use cfgstore_site::application::check_export_folder;
use serde_json::json;

use super::directory::RAW_EXTENSION;
use super::leftovers;
use super::names::Names;
use super::wording::{ExportError, ExportWarning, display_path};
use crate::arguments::Export;
use crate::failure::Failure;
use crate::input::{is_json, key_and_format_of_named_file};
use crate::output::Output;
use crate::prefixes::{is_promotion_list, with_trailing_slash};
use crate::print::leased;
use crate::progress::Progress;
use crate::steps::check::ok_unless_outage;
use crate::steps::hints;
use crate::steps::sealed::require_decrypted;
use crate::value::to_line;

struct ExportedFile {
    /// The path below the destination directory.
    path: String,
    content: Vec<u8>,
}

/// Makes a prefix that ends in a letter or digit a folder. Fails if a key has that very name, which no file can have.
pub async fn make_prefix_a_folder(client: &Client, arguments: &mut Export) -> Result<(), Failure> {
    let folder = with_trailing_slash(&arguments.prefix);
    if folder != arguments.prefix && !arguments.dotenv {
        let key = Range::key(&arguments.prefix).revision(arguments.revision.unwrap_or(0));
        let found = ok_unless_outage(client.range(&key.keys_only()).await)?;
        if found.is_some_and(|found| !found.kvs.is_empty()) {
            let message = cause!("key {:?} can't be exported", arguments.prefix);
            return Err(Failure::invalid(message.because(ExportError::KeyIsPrefix)));
        }
    }
    arguments.prefix = folder;
    Ok(())
}

pub async fn run(client: &Client, arguments: &Export, output: &mut Output) -> Result<ExitCode, Failure> {
    let (dir, dotenv_name) = resolve_destination(arguments)?;
    check_export_folder(dir).map_err(|error| write_error(dir, &error))?;
    let dotenv_key = arguments
        .dotenv
        .then(|| format!("{}env", with_trailing_slash(&arguments.prefix)));
    let range = dotenv_key
        .as_ref()
        .map_or_else(|| Range::prefix(&arguments.prefix), Range::key);
    // Revision 0 is the newest one.
    let range = range.revision(arguments.revision.unwrap_or(0));
    let progress = Progress::spinner(output, "Reading the store");
    let mut response = client.range(&range).await?;
    drop(progress);

    let keys = HashSet::from_iter(response.kvs.iter().map(|kv| kv.key.clone()));
    if keys.is_empty() && dotenv_key.is_none() && !arguments.prefix.is_empty() {
        if !output.is_json() {
            hints::suggest_for_empty_prefix(client, &arguments.prefix).await;
        }
        let cause = cause!(
            "nothing is exported, because no key has the prefix {:?}",
            arguments.prefix
        );
        return Err(Error::new(ErrorKind::NotFound, cause).into());
    }

    skip_variables(&mut response.kvs, output);
    skip_leased(&mut response.kvs, arguments.include_leased, output);
    if let Some(key) = &dotenv_key {
        // The key must exist, and must be decrypted, because an application cannot use the encrypted form.
        require_decrypted(response.kvs.first().ok_or_else(|| Failure::not_found(key))?)?;
        warn_of_other_dotenvs(client, &arguments.prefix, key, output).await;
    }
    skip_promotion_lists(&mut response.kvs, output);

    // All keys are converted first, so that an invalid one fails the export before any file is written.
    let files = convert_to_files(&response.kvs, arguments, dotenv_name, output)?;
    let mut leftovers = Vec::new();
    if arguments.force && !arguments.dotenv {
        leftovers = leftovers::find(client, dir, &arguments.prefix, &keys).await?;
    }
    warn_of_plain_text(&response.kvs, output);

    cfgstore_os::create_dirs(dir, 0o777).map_err(|error| write_error(dir, &error))?;

    // Files are private (mode 0600) if they may hold secrets. With a keyring, any file may have a decrypted value. A
    // new `.env` file is private too, because such a file usually has passwords.
    let has_keyring = client.options().keyring.is_some();
    let is_private = has_keyring || (arguments.dotenv && !dir.join(dotenv_name).exists());
    write_files(dir, &files, if is_private { 0o600 } else { 0o666 }, output)?;
    for file in &leftovers {
        fs::remove_file(file).map_err(|error| write_error(file, &error))?;
        let reason = match arguments.revision {
            Some(revision) if revision > 0 => format!("its key did not exist at revision {revision}"),
            _ => "its key is gone".to_owned(),
        };
        output.warn(&format!("deleted {}, because {reason}", display_path(file)));
    }
    if has_keyring && !files.is_empty() && !arguments.dotenv && !output.is_json() {
        output.warn(&ExportWarning::SecretsInPlaintext.to_string());
    }

    let revision = arguments.revision.unwrap_or(response.revision);
    let text = format!(
        "{} files in {} at revision {revision}",
        files.len(),
        dir.display()
    );
    output.print(text, json!({ "files": files.len(), "revision": revision }))?;
    Ok(ExitCode::SUCCESS)
}

/// Drops the variables of environments, which have their own command.
fn skip_variables(kvs: &mut Vec<KeyValue>, output: &mut Output) {
    let mut is_ordinary = without_variables();
    for kv in kvs.extract_if(.., |kv| !is_ordinary(&kv.key, &kv.value)) {
        // An environment has exactly one key with an empty variable name, which declares it. Matching that key gives
        // one warning for each environment.
        if let Some((environment, [])) = Name::of_key(&kv.key) {
            output.warn(&ExportWarning::SkippedEnvironment { environment }.to_string());
        }
    }
}

/// Drops the keys with a lease, which would never expire if they were applied again. --include-leased keeps them, except
/// for the instances of services, which would outlive their hosts.
fn skip_leased(kvs: &mut Vec<KeyValue>, include_leased: bool, output: &mut Output) {
    let is_omitted = |kv: &mut KeyValue| {
        kv.lease != 0 && (!include_leased || Instance::read(&kv.key, &kv.value).is_some())
    };
    let omitted = Vec::from_iter(kvs.extract_if(.., is_omitted));
    let what = if include_leased {
        "service instances are not exported"
    } else {
        "without --include-leased, keys with a lease are not exported"
    };
    leased::warn_of_leased_keys(what, &omitted, output);
}

/// Drops the promotion lists, which are cfgstore's own bookkeeping. `cfgctl promote` copies keys from one prefix to
/// another, and such a list names the exceptions.
fn skip_promotion_lists(kvs: &mut Vec<KeyValue>, output: &mut Output) {
    for list in kvs.extract_if(.., |kv| is_promotion_list(&kv.key, &kv.value)) {
        let key = to_line(&list.key);
        output.warn(&ExportWarning::SkippedPromotionList { key }.to_string());
    }
}

/// Warns of further keys named `env` below the prefix, whose variables the `.env` file will lack.
async fn warn_of_other_dotenvs(client: &Client, prefix: &str, exported_key: &str, output: &mut Output) {
    let Ok(below) = client
        .range(&Range::prefix(with_trailing_slash(prefix)).keys_only())
        .await
    else {
        return;
    };
    for kv in &below.kvs {
        if kv.key.ends_with(b"/env") && kv.key != exported_key {
            output.warn(&ExportWarning::OtherDotenvKey { key: &kv.key }.to_string());
        }
    }
}

/// Warns if a value is text but not JSON, because it does not survive an export and an apply unchanged.
fn warn_of_plain_text(kvs: &[KeyValue], output: &mut Output) {
    let is_text = |kv: &&KeyValue| str::from_utf8(&kv.value).is_ok() && !is_json(&kv.value);
    if !output.is_json()
        && let Some(kv) = kvs.iter().find(is_text)
    {
        output.warn(&ExportWarning::PlainText { key: &kv.key }.to_string());
    }
}

/// Returns the name and the content of each key's file. A value that is not UTF-8 becomes a raw file.
fn convert_to_files(
    kvs: &[KeyValue],
    arguments: &Export,
    dotenv_name: &str,
    output: &Output,
) -> Result<Vec<ExportedFile>, Failure> {
    let progress = Progress::items(output, "Converting", Some(kvs.len() as u64));
    let format = if arguments.dotenv {
        Format::Env
    } else {
        arguments.format
    };
    let mut names = Names::default();
    let mut files = Vec::new();
    for kv in kvs {
        let export_error = |what: Message| {
            Failure::invalid(cause!("key {:?} can't be exported", to_line(&kv.key)).because(what))
        };
        let is_binary = !arguments.dotenv && str::from_utf8(&kv.value).is_err();

        // The file's name comes from the part of the key after the prefix.
        let path = match &kv.key[arguments.prefix.len()..] {
            _ if arguments.dotenv => Ok(dotenv_name.to_owned()),
            [] => Err(ExportError::KeyIsPrefix.into()),
            [b'/', ..] => Err(ExportError::PrefixLacksSlash {
                prefix: &arguments.prefix,
            }
            .into()),
            rest if is_binary => names.file_of(rest, RAW_EXTENSION),
            rest => names.file_of(rest, format.extension()),
        };
        let path = path.map_err(export_error)?;

        let content = match Value::of_stored(&kv.value) {
            _ if is_binary && kv.value.len() <= MAX_DOCUMENT_BYTES => kv.value.to_vec(),
            Ok(value) if arguments.dotenv => format_document(&stringify_scalars(value), format)
                .map_err(export_error)?
                .into_bytes(),
            Ok(value) => format_document(&value, format)
                .map_err(export_error)?
                .into_bytes(),
            Err(error) => return Err(export_error(Message::ending_in(&error, error.hint()))),
        };
        files.push(ExportedFile { path, content });
        progress.advance(1);
    }
    Ok(files)
}

/// Writes the files into `dir`. Replacing a private file can change its owner, which gets a warning.
fn write_files(dir: &Path, files: &[ExportedFile], mode: u32, output: &mut Output) -> Result<(), Failure> {
    let progress = Progress::items(output, "Writing files", Some(files.len() as u64));
    let paths = files.iter().map(|file| {
        create_parents(dir, &file.path).map_err(|error| write_error(&dir.join(&file.path), &error))
    });
    let paths = paths.collect::<Result<Vec<_>, _>>()?;
    let old_owners = Vec::from_iter(paths.iter().map(|path| private_owner(path)));

    let contents = paths
        .iter()
        .zip(files)
        .map(|(path, file)| (path.as_path(), &file.content[..], mode));
    cfgstore_os::write_files(contents.inspect(|_| progress.advance(1)))
        .map_err(|(path, error)| write_error(path, &error))?;
    drop(progress);

    for (path, old_owner) in paths.iter().zip(old_owners) {
        if let Some((user, group)) = old_owner
            && private_owner(path) != old_owner
        {
            output.warn(&ExportWarning::OwnerChanged { path, user, group }.to_string());
        }
    }
    Ok(())
}

/// Prints a value as a file that is small enough for `apply`. Indentation can multiply the size.
fn format_document(value: &Value, format: Format) -> Result<String, Message> {
    let mut text = format
        .print(value)
        .map_err(|error| Message::ending_in(&error, error.hint))?;
    if text.len() > MAX_DOCUMENT_BYTES && format == Format::Json {
        text = value.to_json();
    }
    if text.len() <= MAX_DOCUMENT_BYTES {
        return Ok(text);
    }
    Err(ExportError::TooLarge { format }.into())
}

/// Turns null, booleans and numbers into the strings that PHP gets for them as environment variables.
fn stringify_scalars(mut document: Value) -> Value {
    if let Value::Object(members) = &mut document {
        for (_, member) in members {
            match member {
                Value::Null => *member = Value::String(String::new()),
                Value::Bool(_) | Value::Number(_) => *member = Value::String(member.to_json()),
                _ => {}
            }
        }
    }
    document
}

/// Returns the directory to write to, and the file name for `--dotenv`.
fn resolve_destination(arguments: &Export) -> Result<(&Path, &str), Failure> {
    let path = arguments.directory.as_path();
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    let names_file = arguments.dotenv
        && !path.is_dir()
        && matches!(key_and_format_of_named_file(name), Some((_, Format::Env)));
    if !names_file {
        check_dir_is_empty(path, arguments.force)?;
        return Ok((path, ".env"));
    }

    if path.exists() && !arguments.force {
        return Err(write_error(path, &io::Error::other("it exists; add --force")));
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    Ok((parent.unwrap_or(Path::new(".")), name))
}

/// Fails if the directory has files, unless `force` is set.
fn check_dir_is_empty(dir: &Path, force: bool) -> Result<(), Failure> {
    let is_empty = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => return Err(write_error(dir, &error)),
        Ok(mut entries) => entries.next().is_none(),
    };
    if is_empty || force {
        return Ok(());
    }
    Err(Failure::invalid(
        cause!("{} is not empty", dir.display()).hint_after(
            ": ",
            "choose a new directory, or use --force to replace files in it",
        ),
    ))
}

/// Creates a file's directories, and returns its full path. Links are not followed, so nothing outside `root` is modified.
fn create_parents(root: &Path, path: &str) -> io::Result<PathBuf> {
    for (end, _) in path.match_indices('/') {
        let dir = root.join(&path[..end]);
        match fs::symlink_metadata(&dir) {
            Ok(metadata) if metadata.is_dir() => {}
            Ok(_) => return Err(io::Error::other(format!("{} is not a directory", dir.display()))),
            Err(_) => cfgstore_os::create_dirs(&dir, 0o777)?,
        }
    }
    Ok(root.join(path))
}

/// Returns the user and group of a file that is not world-readable.
fn private_owner(path: &Path) -> Option<(u32, u32)> {
    let file = fs::metadata(path).ok()?;
    (file.mode() & 0o004 == 0).then(|| (file.uid(), file.gid()))
}

fn write_error(path: &Path, error: &io::Error) -> Failure {
    Failure::invalid(cause!("cannot write {}: {error}", path.display()))
}
