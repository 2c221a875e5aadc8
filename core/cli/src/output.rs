//! Text and JSON output.

use std::io::{self, IsTerminal, StdoutLock, Write};

use cfgstore_client::{Change, ChangeKind, Error, KeyValue, RangeResult, Status};
use cfgstore_common::{printable, printable_lines};
use cfgstore_proto::cfgstore::v1::{KeyUsage, ListRetentionResponse};
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::failure::Failure;
use crate::stderr;
use crate::value::{to_json, to_line, to_text};

/// A longer cell shifts the rest of its own row only.
const MAX_COLUMN_WIDTH: usize = 60;

/// Standard output in text or JSON mode. A failed write stops the command.
pub struct Output {
    json: bool,
    out: StdoutLock<'static>,
}

#[derive(Serialize)]
struct JsonValue {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_encoding: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encoding: Option<&'static str>,
    revision: i64,
    create_revision: i64,
    version: i64,
    lease: i64,
    /// Set if a sealed value could not be decrypted. `value` is then the stored envelope.
    #[serde(skip_serializing_if = "Option::is_none")]
    unopened: Option<String>,
}

#[derive(Serialize)]
struct JsonRange {
    revision: i64,
    count: i64,
    more: bool,
    keys: Vec<JsonValue>,
}

#[derive(Serialize)]
struct JsonChange {
    change: &'static str,
    #[serde(flatten)]
    value: JsonValue,
}

#[derive(Serialize)]
struct JsonStatus<'a> {
    endpoint: &'a str,
    version: &'a str,
    member_id: String,
    leader_id: String,
    revision: i64,
    term: u64,
    db_size_bytes: i64,
    warnings: Vec<&'a String>,
    alarms: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    agent: Option<JsonAgent<'a>>,
    #[serde(flatten)]
    usage: serde_json::Map<String, serde_json::Value>,
}

#[derive(Serialize)]
struct JsonAgent<'a> {
    version: &'a str,
    pid: u32,
    data_dir: String,
    mirror_dir: String,
    mirror_generation: u64,
    mirror_revision: i64,
}

impl Output {
    pub fn new(json: bool) -> Output {
        Output {
            json,
            out: io::stdout().lock(),
        }
    }

    pub fn is_json(&self) -> bool {
        self.json
    }

    /// Prints one key. Text mode prints only the value, which is raw unless it goes to a terminal.
    pub fn value(&mut self, kv: &KeyValue, keys_only: bool) -> io::Result<()> {
        if self.json {
            return self.json(&json_value(kv, !keys_only));
        }
        let bytes = if keys_only { &kv.key } else { &kv.value };
        if !self.out.is_terminal() {
            self.out.write_all(bytes)?;
            return self.end_line();
        }
        match std::str::from_utf8(bytes) {
            Ok(text) => self.line(&text.replace("\r\n", "\n")),
            Err(_) => self.line(&to_line(bytes)),
        }
    }

    pub fn range(&mut self, found: &RangeResult, keys_only: bool) -> io::Result<()> {
        if self.json {
            let keys = found.kvs.iter().map(|kv| json_value(kv, !keys_only)).collect();
            let range = JsonRange {
                revision: found.revision,
                count: found.count,
                more: found.more,
                keys,
            };
            return self.json(&range);
        }
        for kv in &found.kvs {
            if keys_only {
                writeln!(self.out, "{}", to_line(&kv.key))?;
            } else {
                writeln!(self.out, "{}\t{}", to_line(&kv.key), to_line(&kv.value))?;
                self.warn_if_error(kv.unopened.as_deref());
            }
        }
        self.out.flush()
    }

    pub fn written(&mut self, revision: i64) -> io::Result<()> {
        if self.json {
            writeln!(self.out, "{{\"revision\":{revision}}}")?;
        } else {
            writeln!(self.out, "revision {revision}")?;
        }
        self.out.flush()
    }

    pub fn change(&mut self, change: &Change) -> io::Result<()> {
        let name = match change.kind {
            ChangeKind::Put => "put",
            ChangeKind::Delete => "delete",
        };
        if self.json {
            let kv = KeyValue {
                key: change.key.clone(),
                value: change.value.clone(),
                unopened: change.unopened.clone(),
                create_revision: change.create_revision,
                mod_revision: change.revision,
                version: change.version,
                lease: change.lease,
            };
            let value = json_value(&kv, change.kind == ChangeKind::Put);
            return self.json(&JsonChange { change: name, value });
        }
        write!(self.out, "{} {name} {}", change.revision, to_line(&change.key))?;
        if change.kind == ChangeKind::Put {
            write!(self.out, " {}", to_line(&change.value))?;
            self.warn_if_error(change.unopened.as_deref());
        }
        self.end_line()
    }

    pub fn lock(&mut self, key: &[u8], token: i64) -> io::Result<()> {
        let key = to_text(key).0;
        if self.json {
            return self.json(&serde_json::json!({ "key": key, "token": token }));
        }
        writeln!(self.out, "held: token {token}")?;
        self.out.flush()
    }

    pub fn status(&mut self, status: &Status, history: Option<ListRetentionResponse>) -> io::Result<()> {
        let mut usage = Vec::new();
        if let Some((history_bytes, Some(it))) = history.map(|it| (it.size_bytes, it.usage)) {
            usage.push(("history", "history", history_bytes, it.history));
            usage.push((
                "old_revisions",
                "old revs",
                it.old_revisions_bytes,
                it.old_revisions,
            ));
        }
        let agent = status.agent.as_ref();
        if self.json {
            let key = |it: &KeyUsage| json!({"key": to_line(&it.key), "size_bytes": it.size_bytes});
            let usage = usage.into_iter().map(|(name, _, bytes, keys)| {
                let keys = Vec::from_iter(keys.iter().map(key));
                (name.into(), json!({"size_bytes": bytes, "largest_keys": keys}))
            });
            return self.json(&JsonStatus {
                usage: usage.collect(),
                endpoint: &status.endpoint,
                version: &status.version,
                member_id: format!("{:x}", status.member_id),
                leader_id: format!("{:x}", status.leader_id),
                revision: status.revision,
                term: status.term,
                db_size_bytes: status.db_size_bytes,
                warnings: status.warnings.iter().map(|warning| &warning.message).collect(),
                alarms: status.alarms.iter().map(|alarm| alarm.kind).collect(),
                agent: agent.map(|agent| JsonAgent {
                    version: &agent.version,
                    pid: agent.pid,
                    data_dir: agent.data_dir.display().to_string(),
                    mirror_dir: agent.mirror_dir.display().to_string(),
                    mirror_generation: agent.mirror_generation,
                    mirror_revision: agent.mirror_revision,
                }),
            });
        }
        let leader = match status.leader_id {
            0 => "unknown: writes fail".to_owned(),
            leader if leader == status.member_id => "this member".to_owned(),
            leader => format!("member {leader:x}"),
        };
        writeln!(self.out, "endpoint   {}", status.endpoint)?;
        writeln!(
            self.out,
            "member     {:x}, API of etcd {}",
            status.member_id, status.version
        )?;
        writeln!(self.out, "leader     {leader} (term {})", status.term)?;
        writeln!(self.out, "revision   {}", status.revision)?;
        writeln!(self.out, "data       {} bytes", status.db_size_bytes)?;
        for (_, label, bytes, keys) in usage {
            writeln!(self.out, "{label:11}{}", human_bytes(bytes))?;
            for KeyUsage { key, size_bytes } in keys {
                writeln!(self.out, "{:>22}  {}", human_bytes(size_bytes), to_line(&key))?;
            }
        }
        for alarm in &status.alarms {
            let (kind, member, remedy) = (alarm.kind, alarm.member_id, alarm.remedy());
            writeln!(
                self.out,
                "alarm      {kind} on member {member:x} stops writes: {remedy}"
            )?;
        }
        for warning in &status.warnings {
            writeln!(self.out, "warning    {}", printable(&warning.message))?;
        }
        if let Some(agent) = agent {
            writeln!(
                self.out,
                "agent      cfgstored {}, process {}",
                agent.version, agent.pid
            )?;
            writeln!(self.out, "data_dir   {}", agent.data_dir.display())?;
            writeln!(
                self.out,
                "mirror     {} (generation {}, revision {})",
                agent.mirror_dir.display(),
                agent.mirror_generation,
                agent.mirror_revision
            )?;
        }
        self.out.flush()
    }

    /// Prints a non-fatal error to stderr.
    pub fn warn(&mut self, message: &str) {
        let _ = self.out.flush();
        stderr::with_progress_hidden(|| eprintln!("cfgctl: {}", printable_lines(message)));
    }

    fn warn_if_error(&mut self, error: Option<&Error>) {
        if let Some(error) = error {
            self.warn(&error.message);
        }
    }

    /// Prints text and a line end. Control characters are escaped, except line feeds and tabs.
    pub fn line(&mut self, text: &str) -> io::Result<()> {
        self.styled_line(&printable_lines(text))
    }

    /// Prints a line with colour codes. The caller has escaped the text between them.
    pub fn styled_line(&mut self, text: &str) -> io::Result<()> {
        self.out.write_all(text.as_bytes())?;
        self.end_line()
    }

    /// Prints `json` in JSON mode, and `text` otherwise.
    pub fn print(&mut self, text: String, json: serde_json::Value) -> Result<(), Failure> {
        if self.json {
            self.json(&json)?;
        } else {
            self.line(&text)?;
        }
        Ok(())
    }

    /// Prints aligned columns, with control characters escaped.
    pub fn table<R: IntoIterator<Item = String>>(
        &mut self,
        indent: &str,
        rows: impl IntoIterator<Item = R>,
    ) -> io::Result<()> {
        let escaped = |row: R| Vec::from_iter(row.into_iter().map(|cell| printable(&cell).into_owned()));
        let rows = Vec::from_iter(rows.into_iter().map(escaped));
        let widths = Vec::from_iter((0..rows.iter().map(Vec::len).max().unwrap_or(0)).map(|column| {
            let lengths = rows
                .iter()
                .filter_map(|row| Some(row.get(column)?.chars().count()));
            lengths.max().unwrap_or(0).min(MAX_COLUMN_WIDTH)
        }));
        for row in &rows {
            let cells = Vec::from_iter(
                row.iter()
                    .zip(&widths)
                    .map(|(cell, width)| format!("{cell:width$}")),
            );
            self.line(format!("{indent}{}", cells.join("  ")).trim_end())?;
        }
        Ok(())
    }

    /// Prints one line of JSON.
    pub fn json(&mut self, value: &impl Serialize) -> io::Result<()> {
        // JSON itself escapes only the control characters below U+0020.
        self.line(&serde_json::to_string(value)?)
    }

    /// Flushes after each line, so that consumers of a watch see changes immediately.
    fn end_line(&mut self) -> io::Result<()> {
        self.out.write_all(b"\n")?;
        self.out.flush()
    }
}

fn json_value(kv: &KeyValue, with_value: bool) -> JsonValue {
    let (key, key_encoding) = to_text(&kv.key);
    let (value, encoding) = match with_value.then(|| to_json(&kv.value)) {
        Some((value, encoding)) => (Some(value), encoding),
        None => (None, None),
    };
    JsonValue {
        key: key.into_owned(),
        key_encoding: (key_encoding != "text").then_some(key_encoding),
        value,
        encoding,
        revision: kv.mod_revision,
        create_revision: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
        unopened: kv.unopened.as_ref().map(|error| error.message.clone()),
    }
}

/// Formats a size like etcdctl: in powers of 1000, with one decimal below 10.
pub fn human_bytes(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let (mut size, mut unit) = (bytes as f64, 0);
    while size >= 1000.0 && unit + 1 < UNITS.len() {
        size /= 1000.0;
        unit += 1;
    }
    let size = (size * 10.0).round() / 10.0;
    if size < 10.0 {
        format!("{size:.1} {}", UNITS[unit])
    } else {
        format!("{size:.0} {}", UNITS[unit])
    }
}

#[cfg(test)]
mod tests {
    use super::human_bytes;

    #[test]
    fn sizes_are_those_of_etcdctl() {
        for (bytes, expected) in [
            (0, "0 B"),
            (9, "9 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (20_480, "20 kB"),
            (1_617_920, "1.6 MB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(human_bytes(bytes), expected);
        }
    }
}
