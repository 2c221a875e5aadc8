//! Runs the command of a hook or of a health check once.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use cfgstore_client::join_token;
use cfgstore_client::{Change, ChangeKind};
use cfgstore_notify::{ENV_PREFIX, RedactedValue};
use cfgstore_process::Child;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};

use super::{Hook, temporary};
use crate::sys;

/// Maximum number of bytes logged from each of stdout and stderr. The rest is read and discarded.
const MAX_OUTPUT_BYTES: u64 = 64 * 1024;

/// A status carries this much of what a failed command has printed.
const MAX_ERROR_BYTES: usize = 300;

/// How long to wait for remaining output after the command has exited.
const LAST_OUTPUT: Duration = Duration::from_millis(500);

/// The input of one run.
pub(super) struct Run<'a> {
    pub hook: &'a Hook,
    /// The JSON that [`input`] produced.
    pub input: &'a [u8],
    pub changes: usize,
    /// Whether changes may have been missed.
    pub missed: bool,
    /// The last revision that this run covers.
    pub revision: i64,
}

/// Kills the command's process group on drop.
struct Group(Option<u32>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            sys::kill_process_group(id);
        }
    }
}

fn prepare(words: &[String]) -> Command {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).process_group(0);
    // Hide the secrets of notification rules from the command.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with(ENV_PREFIX) {
            command.env_remove(name);
        }
    }
    command
        .env_remove(join_token::VARIABLE)
        .env_remove(join_token::FILE_VARIABLE);
    temporary::set_temp_dir(&mut command);
    sys::restore_open_files_limit(&mut command);
    command
}

/// Runs a command without input and output. Its children end with it, and dropping the future kills them all.
pub(crate) fn run_silently(words: &[String]) -> impl Future<Output = io::Result<ExitStatus>> + Send + use<> {
    let mut command = prepare(words);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    async move {
        let mut child = Child::spawn(&mut command)?;
        let _group = Group(child.id());
        child.wait().await
    }
}

/// Like [`run_silently`], but a failure is described with the end of the command's standard error.
pub(crate) async fn run_for_error(words: &[String], limit: Duration) -> Result<(), String> {
    let mut command = prepare(words);
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let mut child = Child::spawn(command.stderr(Stdio::piped())).map_err(|error| error.to_string())?;
    let (_group, mut stderr, mut end) = (Group(child.id()), child.stderr.take(), Vec::new());
    let mut read = async || {
        while let Some(stderr) = &mut stderr
            && let Ok(1..) = stderr.read_buf(&mut end).await
        {
            end.drain(..end.len().saturating_sub(MAX_ERROR_BYTES));
        }
        std::future::pending().await
    };
    let ended = async {
        tokio::select! { status = child.wait() => status, never = read() => never }
    };
    let cause = match tokio::time::timeout(limit, ended).await {
        Ok(Ok(status)) if status.success() => return Ok(()),
        Ok(status) => status.map_or_else(|error| error.to_string(), |it| it.to_string()),
        Err(_) => format!("killed after {limit:?}"),
    };
    let _ = tokio::time::timeout(LAST_OUTPUT, read()).await;
    let text = Vec::from_iter(String::from_utf8_lossy(&end).split_whitespace()).join(" ");
    Err(if text.is_empty() {
        cause
    } else {
        format!("{cause}: {text}")
    })
}

/// Runs the command and waits for it to exit. The error describes the failure.
pub(super) async fn run(invocation: &Run<'_>) -> Result<(), String> {
    let hook = invocation.hook;
    let mut command = prepare(&hook.command);
    command
        .env("CFGSTORE_PREFIX", &hook.prefix)
        .env("CFGSTORE_REVISION", invocation.revision.to_string())
        .env("CFGSTORE_CHANGES", invocation.changes.to_string())
        .env("CFGSTORE_MISSED", if invocation.missed { "1" } else { "0" })
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let name = &hook.command[0];
    let mut child =
        Child::spawn(&mut command).map_err(|error| format!("{name} cannot be started: {error}"))?;
    let mut group = Group(child.id());
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let write = async move {
        if let Some(mut stdin) = stdin {
            // The command is not required to read its input.
            let _ = stdin.write_all(invocation.input).await;
        }
    };
    let ended = async {
        let outputs = async { tokio::join!(write, log(hook, stdout), log(hook, stderr)) };
        tokio::pin!(outputs);
        tokio::select! {
            biased;
            _ = &mut outputs => child.wait().await,
            status = child.wait() => {
                // The output is already in the pipes. Do not wait for a background process that keeps them
                // open.
                let _ = tokio::time::timeout(LAST_OUTPUT, &mut outputs).await;
                status
            }
        }
    };
    let status = tokio::time::timeout(hook.timeout, ended).await;
    match status {
        Ok(Ok(status)) => {
            group.0 = None;
            succeeded(name, status)
        }
        Ok(Err(error)) => Err(format!("{name} cannot be waited for: {error}")),
        Err(_) => Err(format!("{name} was killed after {:?}", hook.timeout)),
    }
}

fn succeeded(name: &str, status: ExitStatus) -> Result<(), String> {
    match status.success() {
        true => Ok(()),
        false => Err(format!("{name} ended with {status}")),
    }
}

/// Logs lines as they come.
async fn log<R: AsyncRead + Unpin>(hook: &Hook, output: Option<R>) {
    let Some(output) = output else {
        return;
    };
    let mut reader = BufReader::new(output.take(MAX_OUTPUT_BYTES));
    let mut line = Vec::new();
    while let Ok(1..) = reader.read_until(b'\n', &mut line).await {
        let text = String::from_utf8_lossy(&line);
        tracing::info!(target: "cfgstore_server::hooks::command", prefix = %hook.prefix, "on-change: {}", text.trim_end().escape_debug());
        line.clear();
    }
    let _ = tokio::io::copy(reader.into_inner().get_mut(), &mut tokio::io::sink()).await;
}

/// The JSON document on the command's standard input.
#[derive(Serialize)]
struct Input<'a> {
    format: u8,
    prefix: &'a str,
    revision: i64,
    missed: bool,
    changes: Vec<JsonChange<'a>>,
}

/// The JSON form of a change. Values are copied verbatim.
struct JsonChange<'a>(&'a Change);

impl Serialize for JsonChange<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let change = self.0;
        let mut members = serializer.serialize_map(None)?;
        let kind = match change.kind {
            ChangeKind::Put => "put",
            ChangeKind::Delete => "delete",
        };
        members.serialize_entry("kind", kind)?;
        match std::str::from_utf8(&change.key) {
            Ok(key) => members.serialize_entry("key", key)?,
            Err(_) => members.serialize_entry("key_base64", &RedactedValue::base64(&change.key))?,
        }
        members.serialize_entry("revision", &change.revision)?;
        members.serialize_entry("version", &change.version)?;
        let mut add_value = |name: &str, value: &[u8]| match RedactedValue::of(value) {
            RedactedValue::Json(raw) => members.serialize_entry(name, &raw),
            RedactedValue::Base64(text) => members.serialize_entry(&format!("{name}_base64"), &text),
        };
        if change.kind == ChangeKind::Put {
            add_value("value", &change.value)?;
        }
        if let Some(previous) = &change.previous {
            add_value("previous_value", &previous.value)?;
        }
        members.end()
    }
}

/// Serializes the command's input. This runs on another thread, because one revision can have many changes.
pub(super) async fn input(hook: &Hook, changes: Vec<Change>, missed: bool, revision: i64) -> Vec<u8> {
    let prefix = hook.prefix.clone();
    let write = move || {
        let input = Input {
            format: 1,
            prefix: &prefix,
            revision,
            missed,
            changes: changes.iter().map(JsonChange).collect(),
        };
        serde_json::to_vec(&input).expect("all map keys are strings, and writing to a Vec cannot fail")
    };
    // The task fails only when the runtime shuts down.
    tokio::task::spawn_blocking(write).await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;

    use super::*;

    #[tokio::test]
    async fn a_command_receives_values_verbatim() {
        let hook = Hook::parse("a/=true", Duration::from_secs(1)).unwrap();
        let change = Change {
            layer: 0,
            kind: ChangeKind::Put,
            key: Bytes::from_static(b"a/b"),
            value: Bytes::from_static(b"[1.0, 123456789012345678901234567890]"),
            unopened: None,
            previous: None,
            revision: 7,
            version: 1,
            create_revision: 7,
            lease: 0,
        };
        let input = input(&hook, vec![change], false, 7).await;
        let expected = r#"{"format":1,"prefix":"a/","revision":7,"missed":false,"changes":[{"kind":"put","key":"a/b","revision":7,"version":1,"value":[1.0, 123456789012345678901234567890]}]}"#;
        assert_eq!(String::from_utf8(input).unwrap(), expected);
    }
}
