//! The messages of `env/reveals.rs`.

use std::fmt;

use cfgstore_join::pb;

use crate::time::utc;

/// A sentence about the completeness of the record of reveals.
pub enum LogNote {
    BeganAt { since: String },
    NotBegun,
}

impl fmt::Display for LogNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogNote::BeganAt { since } => write!(
                f,
                "The record began at {since}. Only the members' audit logs have earlier reveals."
            ),
            LogNote::NotBegun => f.write_str(
                "The record has not begun, or was lost with the restore of an earlier backup. \
                 See the members' audit logs.",
            ),
        }
    }
}

pub fn describe_gap(gap: &pb::RevealGap) -> String {
    let from = utc(gap.from_unix_ms);
    let until = utc(gap.until_unix_ms);
    match gap.cause.as_str() {
        "dropped" => format!(
            "{} reveals by {} from {from} to {until} gave way to later ones",
            gap.count, gap.user
        ),
        "unwritten" => format!(
            "the member {} may have failed to record reveals from {from} to {until}; see its \
             audit log",
            gap.member
        ),
        "restored" => format!("the store was restored, and lacks any reveal between {from} and that restore"),
        _ => format!("the record was full, and lacks some reveals from {from} to {until}"),
    }
}
