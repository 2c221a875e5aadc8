//! Change notifications for webhooks, Slack, e-mail and DogStatsD.
//!
//! An operator configures a [`Rule`]. A [`Message`] contains the changes of one revision that match it.
//! [`Sender`] makes one delivery attempt, and [`Schedule`] orders and retries the attempts.
//!
//! There is no queue. The caller reads pending changes from the change log and records each rule's progress
//! in the replicated state. A leader change therefore loses no notification, and an unreachable target uses
//! no memory.
//!
//! A rule refers to secrets by [`SecretRef`], which the sending member resolves. Errors never contain a
//! secret or the path of a target's URL. Rules cannot run commands; hooks that do are configured on each
//! host's own command line. [`AllowedTargets`] limits where a member connects.

mod allowed;
mod dogstatsd;
mod email;
mod event;
mod failure;
mod http;
mod message;
mod network;
mod redact;
mod rule;
mod schedule;
mod secret;
mod send;
mod slack;
mod smtp;
mod step;
mod text;
mod time;
mod validate;
mod webhook;

pub use allowed::{AllowedTargets, InvalidEntry, TargetNotAllowed};
pub use dogstatsd::{Dogstatsd, DogstatsdAddress, Dropped};
pub use event::{Event, EventKind};
pub use failure::Failure;
pub use message::{Author, Change, MAX_CHANGES, Message};
pub use redact::RedactedValue;
pub use rule::{Email, Kind, Rule, Slack, Target, Webhook};
pub use schedule::{DeadLetter, Found, Policy, Progress, Schedule, Step};
pub use secret::{ENV_PREFIX, SecretRef, Secrets};
pub use send::Sender;
pub use text::one_line;
pub use time::rfc3339;
pub use validate::{InvalidRule, MAX_NAME_BYTES, MAX_RECIPIENTS, MAX_RULE_BYTES};
pub use webhook::{DELIVERY_HEADER, MAX_BODY_BYTES, SIGNATURE_HEADER, signature};
