//! The audit log: one structured line for each login, refusal and administrative call.
//!
//! The lines go to the process's log with the target `audit`. Each kind of event has its own rate limit, so a
//! flood of refusals cannot displace the record of an administrative call.
//!
//! `user`, `local_user` and `address` name the caller. For a failed login, `user` is the name that was tried, and the
//! repetitions of a wrong password count as refusals. `object` is what an administrative call changes, or the keys of a
//! refused get, put, delete, watch or lock. A call without valid credentials is refused before its keys are read.

use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_store::Caller;
use cfgstore_vocabulary::etcd;
use tokio::time::Instant;
use tonic::Status;

use crate::metrics::{Collector, Samples, catalog};

/// Maximum length of a field that a client controls.
const MAX_FIELD_CHARS: usize = 512;
/// The same for what a permitted call has changed or revealed. It stays below the 48 KiB of a line in the journal.
const MAX_OBJECT_CHARS: usize = 32 << 10;

/// The kinds of audited events.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// A password was checked.
    Login,
    /// A call was refused or ended because of its credentials, its permissions or a login limit.
    Refusal,
    /// A call that requires the root role was admitted.
    Admin,
}

impl Event {
    pub(crate) const ALL: [Event; 3] = [Event::Login, Event::Refusal, Event::Admin];

    /// Returns the name in the log and in labels.
    pub fn name(self) -> &'static str {
        match self {
            Event::Login => "login",
            Event::Refusal => "refusal",
            Event::Admin => "admin",
        }
    }

    fn max_lines_per_second(self) -> u32 {
        match self {
            Event::Refusal => 100,
            Event::Login | Event::Admin => 1_000,
        }
    }
}

/// The audit log of one member or agent.
#[derive(Debug, Default)]
pub struct AuditLog([Mutex<Counts>; Event::ALL.len()]);

/// The counts of one kind of event.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// The number of events since the start.
    pub total: u64,
    /// Number of events that got no line because of the rate limit.
    pub(crate) omitted: u64,
    omitted_since_line: u64,
    second_ends: Option<Instant>,
    lines_in_second: u32,
}

impl AuditLog {
    /// Records that `caller` made `call`. `object` names what the call refers to and must contain no secret.
    pub fn record(&self, event: Event, caller: &Caller, call: &str, object: &str, error: Option<&Status>) {
        let Some(omitted) = self.count(event) else { return };
        let is_done = matches!(event, Event::Admin) && error.is_none();
        let object = if is_done {
            cut(object, MAX_OBJECT_CHARS)
        } else {
            shortened(object)
        };
        // Both log formats quote and escape string fields, so a client cannot forge a line.
        tracing::info!(
            target: "audit",
            event = event.name(),
            user = caller.user.as_deref().map(shortened),
            local_user = caller.local_user.as_deref(),
            address = caller.address.as_deref(),
            client = caller.client.as_deref(),
            call = shortened(call),
            object = (!object.is_empty()).then_some(object),
            result = error.map_or("ok", result),
            omitted_before = (omitted > 0).then_some(omitted),
        );
    }

    /// Returns the counts of one kind of event.
    pub fn counts(&self, event: Event) -> Counts {
        *self.0[event as usize].lock().ignore_poison()
    }

    /// Counts an event. If it gets a line, returns the number of events omitted since the previous line.
    fn count(&self, event: Event) -> Option<u64> {
        let (mut counts, now) = (self.0[event as usize].lock().ignore_poison(), Instant::now());
        counts.total += 1;
        if counts.second_ends.is_none_or(|end| end <= now) {
            counts.second_ends = Some(now + Duration::from_secs(1));
            counts.lines_in_second = 0;
        }
        if counts.lines_in_second == event.max_lines_per_second() {
            counts.omitted += 1;
            counts.omitted_since_line += 1;
            return None;
        }
        counts.lines_in_second += 1;
        Some(std::mem::take(&mut counts.omitted_since_line))
    }
}

/// Describes an error. Only etcd's messages are constant; others may quote a value or a secret URL.
fn result(error: &Status) -> &str {
    etcd::without_origin(error.message()).unwrap_or(error.code().description())
}

fn shortened(text: &str) -> &str {
    cut(text, MAX_FIELD_CHARS)
}

fn cut(text: &str, max_chars: usize) -> &str {
    text.char_indices()
        .nth(max_chars)
        .map_or(text, |(end, _)| &text[..end])
}

impl Collector for AuditLog {
    fn collect(&self, samples: &mut Samples) {
        for event in Event::ALL {
            let counts = self.counts(event);
            samples.add(&catalog::AUDIT_EVENTS, &[event.name()], counts.total);
            samples.add(&catalog::AUDIT_OMITTED, &[event.name()], counts.omitted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_is_counted_and_displaces_no_other_event() {
        let log = AuditLog::default();
        assert_eq!((0..5_000).filter_map(|_| log.count(Event::Refusal)).count(), 100);
        assert_eq!(log.count(Event::Admin), Some(0));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(log.count(Event::Refusal), Some(4_900));
        assert_eq!(log.count(Event::Refusal), Some(0));
        let counts = log.counts(Event::Refusal);
        assert_eq!((counts.total, counts.omitted), (5_002, 4_900));
    }
}
