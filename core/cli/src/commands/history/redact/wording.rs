//! Says what `cfgctl redact` has destroyed, and where copies of the value may remain.

use cfgstore_common::join_abbreviated;
use cfgstore_join::pb::RedactResponse;

use crate::value::to_line;

pub const CHANGE_THE_SECRET: &str = "Change the password or token, because somebody may have read it.";

pub fn summarize(response: &RedactResponse, key: &str, dry_run: bool) -> String {
    let verb = if dry_run { "would redact" } else { "redacted" };
    let mut summary = format!(
        "{verb} {} old value{} of {}",
        response.values,
        plural(response.values),
        to_line(key.as_bytes())
    );
    if !response.change_sets.is_empty() {
        summary += &format!(
            ", and its values in {}",
            format_change_set_ids(&response.change_sets)
        );
    }
    summary
}

/// Describes each place that may still hold the value.
pub fn describe_remaining_copies(response: &RedactResponse, dry_run: bool, is_json: bool) -> Vec<String> {
    let mut copies = Vec::new();
    // JSON output has the number of kept secrets as a field of its own.
    if response.kept_secrets() > 0 && !is_json {
        copies.push(
            "its old encrypted values, for whoever may reveal the secret: destroy them with --secrets"
                .to_owned(),
        );
    }
    if response.is_plaintext {
        copies.push(
            "the current value, which is plaintext: if it has the secret, change it and redact again"
                .to_owned(),
        );
    }
    if !response.kept_change_sets.is_empty() {
        copies.push(format!(
            "{}, which a publication or an end still needs: finish or discard the key's change sets, and redact again",
            format_change_set_ids(&response.kept_change_sets)
        ));
    }

    let files = if response.files_replaced || dry_run {
        "the files of any member that is down, behind or short of disk space, until it recovers"
    } else {
        "each member's files, until it logs \"replaced the files that held redacted values\""
    };
    let elsewhere = [
        files,
        "earlier backups, seeds and exports, and hosts that are offline",
        "each host's shared memory, until its cfgstored restarts",
        "comments, notifications, other keys, and whatever has read the value",
    ];
    copies.extend(elsewhere.map(String::from));
    copies
}

fn format_change_set_ids(ids: &[i64]) -> String {
    format!(
        "change set{} {}",
        plural(ids.len() as u64),
        join_abbreviated(ids.iter().map(i64::to_string))
    )
}

fn plural(count: u64) -> &'static str {
    if count == 1 { "" } else { "s" }
}
