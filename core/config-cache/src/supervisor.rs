//! The process that turns a builder's result into the outcome of a record. It runs no code of the application.

use std::cmp::Reverse;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use cfgstore_client::seal::Keyring;

use crate::builder::build;
use crate::error::{Error, Result};
use crate::folder::Folder;
use crate::job::Job;
use crate::record::{Name, Outcome, append};

const MAX_SUMMARY_CHARACTERS: usize = 400;
/// A shorter value is replaced only if it is a secret, because `1` or `file` would garble any message.
const MIN_HIDDEN_BYTES: usize = 12;

/// Does the job on standard input. After an error, the record has no outcome, and counts as interrupted.
pub fn supervise() -> io::Result<()> {
    let job: Job = serde_json::from_reader(io::stdin().lock())?;
    let record = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let folder = Folder(io::stderr().as_fd().try_clone_to_owned()?.into());
    // No request comes for a release that was deleted.
    folder.remove(|name| folder.read(name).is_some_and(|it| !it.header.is_of_use()));

    let mut output = Vec::new();
    let outcome = match build(&job, &mut output).and_then(|it| seal(&job, &it, &folder)) {
        Ok(sealed) => Outcome::Built(sealed),
        Err(error @ (Error::Failed(_) | Error::TimedOut(_) | Error::NoResult)) => {
            Outcome::Failed(error, summary(&output, &job))
        }
        Err(error) => Outcome::Failed(error, String::new()),
    };
    append(&record, &outcome).map_err(io::Error::other)?;

    if let (Outcome::Built(_), Some(own)) = (outcome, Name::parse(&job.record)) {
        folder.remove(|other| other.slot == own.slot && *other != own);
    }
    Ok(())
}

fn seal(job: &Job, configuration: &[u8], folder: &Folder) -> Result<String> {
    let keys = Keyring::from_line(&job.keys).ok_or(Error::NoKey)?;
    let sealed = keys
        .seal(job.record.as_bytes(), configuration)
        .map_err(|it| Error::System(it.to_string()))?;
    folder.make_room(sealed.len() as u64)?;
    Ok(String::from_utf8_lossy(&sealed).into())
}

/// An exception may quote a password, so names replace the values.
fn summary(output: &[u8], job: &Job) -> String {
    // The console indents each line of a value.
    let in_one_line = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let mut hidden = Vec::from_iter(
        job.variables
            .iter()
            .map(|(name, value)| (name, in_one_line(value))),
    );
    hidden.retain(|(name, value)| {
        value.len() >= MIN_HIDDEN_BYTES || job.secrets.contains(*name) && !value.is_empty()
    });
    hidden.sort_by_key(|(_, value)| Reverse(value.len()));

    let text = in_one_line(&String::from_utf8_lossy(output));
    let mut rest = text.chars();
    let mut summary = String::new();
    for _ in 0..MAX_SUMMARY_CHARACTERS {
        match hidden
            .iter()
            .find_map(|(name, value)| Some((name, rest.as_str().strip_prefix(value)?)))
        {
            Some((name, after)) => {
                summary += &format!("${{{name}}}");
                rest = after.chars();
            }
            None => summary.extend(rest.next()),
        }
    }
    summary
}
