//! The *supervisor*: the process that a web server's worker starts to have Laravel's configuration cached in the
//! background.
//!
//! It runs the application's `config:cache` as a child, encrypts the result, and appends it to the build's *record*, a
//! file in `/dev/shm`. It runs no code of the application itself.

use std::cmp::Reverse;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use cfgstore_client::seal::Keyring;

use crate::builder::run_builder;
use crate::error::{Error, Result};
use crate::folder::RecordFolder;
use crate::job::BuildJob;
use crate::record::{BuildOutcome, RecordName, append_line};

const MAX_SUMMARY_CHARACTERS: usize = 400;
/// A value of at least this length is redacted from the output of a failed build. A shorter one is redacted only if it
/// is a secret, because replacing `1` or `file` would garble any message.
const MIN_REDACTED_BYTES: usize = 12;

/// Runs the `BuildJob` on the standard input. If this returns an error, the record has no outcome, and its build
/// counts as interrupted.
pub fn run_supervisor() -> io::Result<()> {
    // The worker has passed the open record as the standard output, and the locked folder as the standard error.
    let job: BuildJob = serde_json::from_reader(io::stdin().lock())?;
    let record = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let folder = RecordFolder(io::stderr().as_fd().try_clone_to_owned()?.into());

    // Remove the records whose application has changed or gone. No request comes for a directory that a deployment has
    // deleted, so nobody else would remove its records.
    folder.remove_records(|name| {
        folder
            .read_record(name)
            .is_some_and(|other| !other.header.is_usable())
    });

    let mut output = Vec::new();
    let sealed = run_builder(&job, &mut output)
        .and_then(|configuration| encrypt_configuration(&job, &configuration, &folder));
    let outcome = match sealed {
        Ok(sealed) => BuildOutcome::Built(sealed),
        Err(error @ (Error::Failed(_) | Error::TimedOut(_) | Error::NoResult)) => {
            BuildOutcome::Failed(error, summarize_output(&output, &job))
        }
        Err(error) => BuildOutcome::Failed(error, String::new()),
    };
    append_line(&record, &outcome).map_err(io::Error::other)?;

    // A good build replaces the earlier ones in its *slot*, which are those for the same application and pool.
    if matches!(outcome, BuildOutcome::Built(_))
        && let Some(this_record) = RecordName::parse(&job.record)
    {
        folder.remove_records(|other| other.slot == this_record.slot && *other != this_record);
    }
    Ok(())
}

/// Encrypts a configuration, and makes room for it in the folder.
fn encrypt_configuration(job: &BuildJob, configuration: &[u8], folder: &RecordFolder) -> Result<String> {
    let keys = Keyring::from_line(&job.keys).ok_or(Error::NoKey)?;
    let sealed = keys
        .seal(job.record.as_bytes(), configuration)
        .map_err(|error| Error::System(error.to_string()))?;
    folder.make_room(sealed.len() as u64)?;
    Ok(String::from_utf8_lossy(&sealed).into())
}

/// Returns the start of a failed builder's output in one line. An exception may quote a password, so `${NAME}` replaces
/// the value of each variable.
fn summarize_output(output: &[u8], job: &BuildJob) -> String {
    // The console indents each line of a multi-line value. So the white space in both the values and the output is
    // reduced to single spaces before they are compared.
    let collapse_whitespace = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let mut to_redact = Vec::from_iter(
        job.variables
            .iter()
            .map(|(name, value)| (name, collapse_whitespace(value))),
    );
    to_redact.retain(|(name, value)| {
        value.len() >= MIN_REDACTED_BYTES || (job.secrets.contains(*name) && !value.is_empty())
    });
    // The longest value comes first, because another one may be its beginning.
    to_redact.sort_by_key(|(_, value)| Reverse(value.len()));

    let text = collapse_whitespace(&String::from_utf8_lossy(output));
    let mut rest = text.chars();
    let mut summary = String::new();
    // Each round copies one character, or replaces one whole value.
    for _ in 0..MAX_SUMMARY_CHARACTERS {
        let value_here = to_redact
            .iter()
            .find_map(|(name, value)| Some((name, rest.as_str().strip_prefix(value)?)));
        match value_here {
            Some((name, after_value)) => {
                summary += &format!("${{{name}}}");
                rest = after_value.chars();
            }
            None => summary.extend(rest.next()),
        }
    }
    summary
}
