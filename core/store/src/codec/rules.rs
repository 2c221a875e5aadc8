//! Encodes and decodes callers, logged changes and [`RuleItem`]s. The parent module documents the formats.

use bytes::Bytes;

use super::auth::{put_auth_status, put_role, put_user};
use super::input::{DecodeError, DecodeReason, Input};
use super::node::{put_acl, put_session, put_tree_header};
use super::record::{RecordView, decode_record, encode_record};
use super::reveals::{put_account, put_gap};
use super::rule_kind::{RuleKind, snapshot_level};
use super::{FORMAT_VERSION, flags, put_bytes, put_i64, put_strings};
use crate::auth::AuthItem;
use crate::caller::Caller;
use crate::change_log::{LoggedChange, PruningProgress, Retention, StoreTime};
use crate::feature::FeatureLevel;
use crate::lineage::Ancestor;
use crate::reveals::{RevealAccount, RevealGap};
use crate::rules::{DeadLetter, NotificationRule, SchemaRule};
use crate::state::State;
use crate::tree::{Acl, Session, TreeHeader};

pub(super) fn put_caller(caller: &Caller, out: &mut Vec<u8>) {
    let texts = [
        &caller.user,
        &caller.client,
        &caller.address,
        &caller.comment,
        &caller.local_user,
    ];
    let others = [caller.auth_revision != 0, caller.roles.is_some(), caller.internal];
    out.push(flags(texts.map(Option::is_some)) | (flags(others) << texts.len()));
    for text in texts.into_iter().flatten() {
        put_bytes(out, text.as_bytes());
    }
    if caller.auth_revision != 0 {
        out.extend_from_slice(&caller.auth_revision.to_le_bytes());
    }
    if let Some(roles) = &caller.roles {
        put_strings(out, roles);
    }
}

pub(super) fn put_dead_letter(letter: &DeadLetter, out: &mut Vec<u8>) {
    out.extend_from_slice(&letter.id.to_le_bytes());
    for number in [letter.from_revision, letter.to_revision, letter.time_unix_ms] {
        put_i64(out, number);
    }
    put_bytes(out, letter.reason.as_bytes());
}

impl Input<'_> {
    pub(super) fn caller(&mut self) -> Result<Caller, DecodeError> {
        let mut caller = Caller::default();
        self.caller_into(&mut caller)?;
        Ok(caller)
    }

    /// Overwrites every field of `caller`, and reuses the memory of its strings.
    pub(super) fn caller_into(&mut self, caller: &mut Caller) -> Result<(), DecodeError> {
        let [
            user,
            client,
            address,
            comment,
            local_user,
            has_revision,
            has_roles,
            internal,
        ] = self.flags()?;
        let mut text = |is_given: bool, old: &mut Option<String>| {
            if !is_given {
                return Ok(None);
            }
            let mut text = old.take().unwrap_or_default();
            self.string_into(&mut text)?;
            Ok(Some(text))
        };
        *caller = Caller {
            user: text(user, &mut caller.user)?,
            client: text(client, &mut caller.client)?,
            address: text(address, &mut caller.address)?,
            comment: text(comment, &mut caller.comment)?,
            local_user: text(local_user, &mut caller.local_user)?,
            auth_revision: if has_revision { self.auth_revision()? } else { 0 },
            roles: has_roles.then(|| self.list(Input::string)).transpose()?,
            internal,
            is_anonymous: false,
        };
        Ok(())
    }

    fn auth_revision(&mut self) -> Result<u64, DecodeError> {
        let (offset, of) = (self.offset(), "auth revision");
        match self.u64()? {
            0 => self.fail(offset, DecodeReason::UnknownNumber { of, found: 0 }),
            revision => Ok(revision),
        }
    }

    pub(super) fn dead_letter(&mut self) -> Result<DeadLetter, DecodeError> {
        Ok(DeadLetter {
            id: self.u64()?,
            from_revision: self.i64()?,
            to_revision: self.i64()?,
            time_unix_ms: self.i64()?,
            reason: self.string()?,
        })
    }
}

/// A decoded change of the change log; its record still borrows from the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeView<'a> {
    /// The record.
    pub record: RecordView<'a>,
    /// The time of the change, in milliseconds since 1970.
    pub time_unix_ms: i64,
    /// The author and the reason.
    pub caller: Caller,
    /// Revision and sub-revision of the key's previous change, or zeros.
    pub previous: (i64, u32),
    /// Per-key change counter.
    pub ordinal: u32,
}

/// Appends a change of the change log to `out`.
pub fn encode_change(change: &LoggedChange, out: &mut Vec<u8>) {
    out.push(FORMAT_VERSION);
    put_i64(out, change.commit.time_unix_ms);
    put_i64(out, change.previous.0);
    out.extend_from_slice(&change.previous.1.to_le_bytes());
    out.extend_from_slice(&change.ordinal.to_le_bytes());
    put_caller(&change.commit.caller, out);
    encode_record(&change.record, out);
}

/// Decodes exactly one change of the change log.
///
/// # Errors
/// [`DecodeError`] if `input` is malformed or has trailing bytes.
pub fn decode_change(input: &[u8]) -> Result<ChangeView<'_>, DecodeError> {
    let mut fields = Input::new(input);
    fields.version()?;
    let time_unix_ms = fields.i64()?;
    let previous = (fields.i64()?, fields.u32()?);
    let ordinal = fields.u32()?;
    let caller = fields.caller()?;
    let offset = fields.offset();
    let record = decode_record(&input[offset..]).map_err(|error| DecodeError {
        offset: error.offset + offset,
        ..error
    })?;
    Ok(ChangeView {
        record,
        time_unix_ms,
        caller,
        previous,
        ordinal,
    })
}

/// A part of the state other than a record, lease, alarm, change or node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleItem {
    /// Counters of the change log and the schemas. A state loaded without them has no known history.
    Numbers {
        /// The pruning progress, without the lag.
        change_log: PruningProgress,
        /// [`State::schema_revision`].
        schema_revision: i64,
    },
    /// [`StoreTime::lag_ms`], unless it is 0.
    Lag(i64),
    /// A retention rule.
    Retention {
        /// Its prefix.
        prefix: Bytes,
        /// The rule.
        rule: Retention,
    },
    /// A schema.
    Schema {
        /// Its pattern.
        pattern: Bytes,
        /// The rule.
        rule: SchemaRule,
    },
    /// A notification rule.
    Notification {
        /// Its name.
        name: String,
        /// The rule and its delivery progress.
        rule: NotificationRule,
    },
    /// A store from which this one descends. Ancestors are listed oldest first.
    Ancestor(Ancestor),
    /// [`State::feature_level`], unless it is the lowest.
    FeatureLevel(FeatureLevel),
    /// The [owner](crate::Lease::owner) of a lease.
    LeaseOwner {
        /// The id of the lease.
        id: i64,
        /// The sorted roles.
        roles: Vec<String>,
    },
    /// A part of the users and roles.
    Auth(AuthItem),
    /// The settings of the tree, if there is one.
    Tree(TreeHeader),
    /// The [session](crate::Lease::session) of a lease. It is ignored if the lease does not exist.
    Session {
        /// The id of the lease.
        id: i64,
        /// The session.
        session: Session,
    },
    /// A node that a rollback may bring back. These items follow [`RuleItem::Tree`], oldest first.
    DeletedNode {
        /// Its path.
        path: Bytes,
        /// Its last ACL.
        acl: Acl,
    },
    /// The revisions and sub-revisions of the changes that a full change log evicts next.
    Evictions(Vec<(i64, u32)>),
    /// The name of a user, and its reveals.
    RevealAccount(String, RevealAccount),
    /// A gap in the record of reveals. Gaps are listed oldest first.
    RevealGap(RevealGap),
}

/// Returns a function that encodes an item from its kind and a writer of its fields, and passes it to `each`.
fn item_encoder<E>(
    state: &State,
    mut each: impl FnMut(&[u8]) -> Result<(), E>,
) -> impl FnMut(RuleKind, &WriteFields<'_>) -> Result<(), E> {
    let (mut out, level) = (Vec::new(), snapshot_level(state));
    move |kind, fill| {
        debug_assert!(kind.level() <= level, "{kind:?} in a snapshot of {level:?}");
        out.clear();
        out.extend_from_slice(&[FORMAT_VERSION, kind as u8]);
        fill(&mut out);
        each(&out)
    }
}

type WriteFields<'a> = dyn Fn(&mut Vec<u8>) + 'a;

/// Calls `each` with every encoded [`RuleItem`]. Equal states produce the same sequence.
///
/// # Errors
/// Stops at the first error from `each` and returns it.
pub fn encode_rules<E>(state: &State, mut each: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
    // Users change rarely. At the start they keep their position, so a checkpoint need not rewrite them.
    if state.feature_level() >= FeatureLevel::Users {
        let mut item = item_encoder(state, &mut each);
        let auth = state.auth();
        item(RuleKind::AuthStatus, &|out| put_auth_status(auth, out))?;
        for (name, user) in auth.users() {
            item(RuleKind::User, &|out| put_user(name, user, out))?;
        }
        for (name, role) in auth.roles() {
            item(RuleKind::Role, &|out| put_role(name, role, out))?;
        }
    }
    encode_rules_without_auth(state, &mut each)?;
    let selected = state.change_log.selected.positions();
    if !selected.is_empty() {
        item_encoder(state, each)(RuleKind::Evictions, &|out| {
            out.extend_from_slice(&(selected.len() as u32).to_le_bytes());
            for (revision, sub) in selected {
                put_i64(out, *revision);
                out.extend_from_slice(&sub.to_le_bytes());
            }
        })?;
    }
    Ok(())
}

/// Like [`encode_rules`], without [`RuleItem::Auth`]. A backup stores users and roles in etcd's format, and
/// must not contain the token secret. It has no [`RuleItem::Evictions`] either: a restored store selects anew.
///
/// # Errors
/// Stops at the first error from `each` and returns it.
pub fn encode_rules_without_auth<E>(
    state: &State,
    each: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut item = item_encoder(state, each);
    item(RuleKind::Numbers, &|out| {
        let numbers = state.change_log.numbers();
        put_i64(out, numbers.time.unix_ms);
        put_i64(out, numbers.swept.0);
        out.extend_from_slice(&numbers.swept.1.to_le_bytes());
        out.extend_from_slice(&numbers.surplus.to_le_bytes());
        put_i64(out, state.schema_revision());
    })?;
    let lag_ms = state.change_log.time.lag_ms;
    if lag_ms != 0 {
        item(RuleKind::Lag, &|out| put_i64(out, lag_ms))?;
    }
    for (prefix, rule) in state.retention() {
        item(RuleKind::Retention, &|out| {
            out.extend_from_slice(&rule.count.to_le_bytes());
            out.extend_from_slice(&rule.max_age_secs.to_le_bytes());
            put_i64(out, rule.floor_revision);
            put_bytes(out, prefix);
        })?;
    }
    for (pattern, rule) in state.schemas() {
        item(RuleKind::Schema, &|out| {
            out.push(flags([rule.sealed]));
            put_bytes(out, pattern);
            put_bytes(out, &rule.schema);
        })?;
    }
    for (name, rule) in state.notifications() {
        item(RuleKind::Notification, &|out| {
            put_bytes(out, name.as_bytes());
            put_bytes(out, &rule.rule);
            put_i64(out, rule.done_through_revision);
            out.extend_from_slice(&rule.next_dead_letter.to_le_bytes());
            out.extend_from_slice(&(rule.dead_letters.len() as u32).to_le_bytes());
            rule.dead_letters
                .iter()
                .for_each(|letter| put_dead_letter(letter, out));
        })?;
    }
    for ancestor in state.ancestors() {
        item(RuleKind::Ancestor, &|out| {
            out.extend_from_slice(&ancestor.cluster_id.to_le_bytes());
            put_i64(out, ancestor.revision);
            out.extend_from_slice(&ancestor.backup.to_le_bytes());
        })?;
    }
    if state.feature_level() > FeatureLevel::Keys {
        item(RuleKind::FeatureLevel, &|out| {
            out.push(state.feature_level() as u8)
        })?;
    }
    for (id, roles) in state
        .leases()
        .filter_map(|lease| Some((lease.id, lease.owner()?)))
    {
        item(RuleKind::LeaseOwner, &|out| {
            put_i64(out, id);
            put_strings(out, roles);
        })?;
    }
    if let Some(reveals) = state.reveals() {
        for gap in reveals.gaps() {
            item(RuleKind::RevealGap, &|out| put_gap(gap, out))?;
        }
        for (name, account) in reveals.accounts() {
            item(RuleKind::RevealAccount, &|out| put_account(name, account, out))?;
        }
    }
    if let Some(tree) = &state.tree {
        item(RuleKind::Tree, &|out| put_tree_header(&tree.header(), out))?;
        for (path, acl) in tree.deleted.iter() {
            item(RuleKind::DeletedNode, &|out| {
                put_bytes(out, path.as_bytes());
                put_acl(acl, out);
            })?;
        }
        for lease in state.leases() {
            if let Some(session) = lease.session() {
                item(RuleKind::Session, &|out| put_session(lease.id, session, out))?;
            }
        }
    }
    Ok(())
}

/// Decodes exactly one item.
///
/// # Errors
/// [`DecodeError`] if `input` is malformed or has trailing bytes.
pub fn decode_rule(input: &[u8]) -> Result<RuleItem, DecodeError> {
    let mut input = Input::new(input);
    input.version()?;
    let found = input.u8()?;
    let Some(kind) = RuleKind::from_number(found) else {
        let reason = DecodeReason::UnknownNumber { of: "rule", found };
        return input.fail(input.offset() - 1, reason);
    };
    let item = match kind {
        RuleKind::Numbers => RuleItem::Numbers {
            change_log: PruningProgress {
                time: StoreTime {
                    unix_ms: input.i64()?,
                    lag_ms: 0,
                },
                swept: (input.i64()?, input.u32()?),
                surplus: input.u64()?,
            },
            schema_revision: input.i64()?,
        },
        RuleKind::Lag => RuleItem::Lag(input.i64()?),
        RuleKind::Evictions => RuleItem::Evictions(input.list(|it| Ok((it.i64()?, it.u32()?)))?),
        RuleKind::Retention => {
            let rule = Retention {
                count: input.u32()?,
                max_age_secs: input.u64()?,
                floor_revision: input.i64()?,
            };
            let prefix = Bytes::copy_from_slice(input.bytes()?);
            RuleItem::Retention { prefix, rule }
        }
        RuleKind::Schema => {
            let [sealed] = input.flags()?;
            let pattern = Bytes::copy_from_slice(input.bytes()?);
            let schema = Bytes::copy_from_slice(input.bytes()?);
            let rule = SchemaRule { schema, sealed };
            RuleItem::Schema { pattern, rule }
        }
        RuleKind::Notification => {
            let name = input.string()?;
            let mut rule = NotificationRule {
                rule: Bytes::copy_from_slice(input.bytes()?),
                done_through_revision: input.i64()?,
                next_dead_letter: input.u64()?,
                dead_letters: Vec::new(),
            };
            for _ in 0..input.u32()? {
                rule.dead_letters.push(input.dead_letter()?);
            }
            RuleItem::Notification { name, rule }
        }
        RuleKind::Ancestor => RuleItem::Ancestor(Ancestor {
            cluster_id: input.u64()?,
            revision: input.i64()?,
            backup: input.u64()?,
        }),
        RuleKind::FeatureLevel => RuleItem::FeatureLevel(input.one_of("feature level", &FeatureLevel::ALL)?),
        RuleKind::LeaseOwner => RuleItem::LeaseOwner {
            id: input.i64()?,
            roles: input.list(Input::string)?,
        },
        RuleKind::Tree => RuleItem::Tree(input.tree_header()?),
        RuleKind::DeletedNode => RuleItem::DeletedNode {
            path: Bytes::copy_from_slice(input.bytes()?),
            acl: input.acl()?,
        },
        RuleKind::Session => RuleItem::Session {
            id: input.i64()?,
            session: input.session()?,
        },
        RuleKind::RevealAccount => RuleItem::RevealAccount(input.string()?, input.reveal_account()?),
        RuleKind::RevealGap => RuleItem::RevealGap(input.reveal_gap()?),
        RuleKind::AuthStatus => RuleItem::Auth(input.auth_status()?),
        RuleKind::User => RuleItem::Auth(input.user()?),
        RuleKind::Role => RuleItem::Auth(input.role()?),
    };
    input.end()?;
    Ok(item)
}
