//! `cfgctl locks`: lists the holders and waiters of locks.

use cfgstore_client::{Client, ListedLock, LockCaller, LockKind, LockMode};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::Output;
use crate::time::utc;
use crate::value::{to_line, to_text};

const HEADINGS: [&str; 8] = ["NAME", "KIND", "STATE", "HOST", "PID", "CLIENT", "SINCE", "LEASE"];

pub async fn run(client: &Client, prefix: &str, output: &mut Output) -> Result<(), Failure> {
    let locks = client.locks(prefix.as_bytes()).await?;
    if output.is_json() {
        let locks = Vec::from_iter(locks.iter().map(lock_json));
        return Ok(output.json(&json!({ "locks": locks }))?);
    }
    if locks.is_empty() {
        return Ok(output.line("no lock is held")?);
    }

    let mut rows = vec![HEADINGS.map(str::to_owned)];
    for lock in &locks {
        rows.extend(lock.holders.iter().map(|holder| table_row(lock, holder, "holds")));
        rows.extend(lock.waiters.iter().map(|waiter| table_row(lock, waiter, "waits")));
    }
    Ok(output.table("", rows)?)
}

/// Returns the cells for one holder or waiter. For a read-write lock, the kind is the caller's mode.
fn table_row(lock: &ListedLock, caller: &LockCaller, state: &str) -> [String; 8] {
    let kind = caller.mode.map_or(kind_name(lock.kind), mode_name);
    let [host, pid, client, since] = match &caller.process {
        Some(process) => [
            or_dash(&process.host),
            process.pid.to_string(),
            or_dash(&process.client),
            utc(process.since_unix_ms),
        ],
        None => ["unknown", "-", "-", "-"].map(str::to_owned),
    };
    let name = to_line(&lock.name);
    [
        name,
        kind.to_owned(),
        state.to_owned(),
        host,
        pid,
        client,
        since,
        format_lease_id(caller),
    ]
}

fn lock_json(lock: &ListedLock) -> Value {
    let (name, encoding) = to_text(&lock.name);
    let mut json = json!({
        "name": name,
        "kind": kind_name(lock.kind),
        "holders": Vec::from_iter(lock.holders.iter().map(caller_json)),
        "waiters": Vec::from_iter(lock.waiters.iter().map(caller_json)),
    });
    if encoding != "text" {
        json["name_encoding"] = encoding.into();
    }
    json
}

fn caller_json(caller: &LockCaller) -> Value {
    let process = caller.process.as_ref();
    json!({
        "mode": caller.mode.map(mode_name),
        "host": process.map(|process| &process.host),
        "pid": process.map(|process| process.pid),
        "client": process.map(|process| &process.client),
        "since": process.map(|process| utc(process.since_unix_ms)),
        "token": caller.token,
        "lease": format_lease_id(caller),
    })
}

fn kind_name(kind: LockKind) -> &'static str {
    match kind {
        LockKind::Exclusive => "lock",
        LockKind::ReadWrite => "rwlock",
        LockKind::Semaphore => "semaphore",
    }
}

fn mode_name(mode: LockMode) -> &'static str {
    match mode {
        LockMode::Read => "read",
        LockMode::Write => "write",
    }
}

/// Formats the id of the caller's lease in hexadecimal, as `cfgctl lease` takes it. The caller's claim to the lock ends
/// when that lease expires.
fn format_lease_id(caller: &LockCaller) -> String {
    format!("{:016x}", caller.lease)
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
