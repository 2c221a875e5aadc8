//! The PHP enum and data classes that appear in the properties of a `Cfgstore\ChangeSet` (a proposal to change several
//! keys), and their conversion from the Rust client's types.
//!
//! `data_class!` declares a PHP class with one readonly property for each field.

use bytes::Bytes;
use cfgstore_client::{self as client, NotificationKind};
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::php_enum;
use ext_php_rs::types::Zval;

use crate::api::diff::DifferenceType;
use crate::api::exceptions::SealedError;
use crate::engine::class::data_class;
use crate::engine::convert::{ToPhp, Type, plain};
use crate::engine::json::Stored;

#[php_enum]
#[php(name = "Cfgstore\\ChangeSetState")]
#[derive(Clone, Copy)]
pub enum ChangeSetState {
    #[php(value = "open")]
    Open,
    #[php(value = "published")]
    Published,
    #[php(value = "rejected")]
    Rejected,
    #[php(value = "discarded")]
    Discarded,
    #[php(value = "releasing")]
    Releasing,
    #[php(value = "withdrawn")]
    Withdrawn,
}

impl ToPhp for client::ChangeSetState {
    const TYPE: Type = Type::class(ChangeSetState::CLASS_NAME);

    fn to_php(&self) -> Zval {
        plain(match self {
            Self::Open => ChangeSetState::Open,
            Self::Published => ChangeSetState::Published,
            Self::Rejected => ChangeSetState::Rejected,
            Self::Discarded => ChangeSetState::Discarded,
            Self::Releasing => ChangeSetState::Releasing,
            Self::Withdrawn => ChangeSetState::Withdrawn,
        })
    }
}

data_class! {
    // `base` is the value when the change set was proposed, and `current` is the value now.
    /// The three values of one key.
    pub struct ProposedChange {
        r#type: DifferenceType,
        key: Bytes,
        base: Stored,
        current: Stored,
        proposed: Stored,
        conflict: bool,
        error: Option<SealedError>,
    }
}

data_class! {
    /// An approval, a step of a release, or the step that closed a change set.
    pub struct Review {
        r#type: NotificationKind,
        author: String,
        verified: bool,
        time: f64,
        comment: String,
    }
}

data_class! {
    /// A rule that a change set must satisfy.
    pub struct Requirement {
        prefix: Bytes,
        approvals: u64,
        role: String,
        approved_by: Vec<String>,
        require_release: bool,
        compare_responses: bool,
    }
}

impl From<client::ProposedChange> for ProposedChange {
    fn from(proposed: client::ProposedChange) -> ProposedChange {
        let client::ProposedChange {
            change,
            conflict,
            current,
        } = proposed;
        // A change with a secret that cannot be decrypted has no readable values.
        let value = |bytes: Option<Bytes>| match change.unopened {
            Some(_) => Stored::Unreadable,
            None => bytes.into(),
        };
        ProposedChange {
            r#type: DifferenceType::of(&change.before, &change.after),
            key: change.key,
            base: value(change.before),
            current: value(current),
            proposed: value(change.after),
            conflict,
            error: change.unopened.map(SealedError),
        }
    }
}

impl From<client::Review> for Review {
    fn from(review: client::Review) -> Review {
        Review {
            r#type: review.kind,
            author: review.author.name().to_owned(),
            verified: !review.author.user.is_empty(),
            time: review.time_unix_ms as f64 / 1000.0,
            comment: review.comment,
        }
    }
}

impl From<client::Requirement> for Requirement {
    fn from(client::Requirement { rule, approved_by }: client::Requirement) -> Requirement {
        Requirement {
            prefix: rule.prefix,
            approvals: rule.approvals.into(),
            role: rule.role,
            approved_by,
            require_release: rule.require_release,
            compare_responses: rule.compare_responses,
        }
    }
}
