//! Decides what each condition and each write of a name means for the keys.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_paths::name::{is_document, set_override};
use cfgstore_paths::{Layers, edit, json, path};
use cfgstore_proto::cfgstore::v1::name_condition::Kind as ConditionKind;
use cfgstore_proto::cfgstore::v1::name_write::Kind;
use cfgstore_proto::cfgstore::v1::{FalseCondition, NameCondition, NameWrite, WriteNamesRequest};
use cfgstore_seal::{is_envelope, is_managed};

use super::guards::Guards;
use super::resolve::{Field, Found, Resolved, Resolver};
use super::{Keys, Plan, Stored, wording};
use crate::data::keyspace::check_key;
use crate::data::txn::{MAX_COMPARISONS, Txn, checked_revision};
use crate::error::{Error, Result};

pub(super) fn make(request: &WriteNamesRequest, keys: &dyn Keys) -> Result<Plan> {
    let prefixes = request.layers.iter().map(|prefix| prefix.to_vec()).collect();
    let layers = Layers::new(prefixes, request.merge)?;
    let mut planner = Planner {
        resolver: Resolver::new(keys, &layers),
        allows_plaintext: request.allow_plaintext,
        guards: Guards::default(),
        edits: BTreeMap::new(),
        plan: Plan {
            txn: Txn::new(),
            member_guards: Vec::new(),
            false_conditions: Vec::new(),
            objection: None,
            is_unguarded: false,
            rewritten_key: None,
            removes_field: false,
        },
    };

    for (position, condition) in (0..).zip(&request.conditions) {
        if let Some(current_revision) = planner.add_condition(condition)? {
            planner.plan.false_conditions.push(FalseCondition {
                position,
                current_revision,
            });
        }
    }

    // A caller whose condition is false has expected other keys, so the conflict says more than a refusal would.
    match planner.add_writes(&request.writes) {
        Err(error) if planner.plan.false_conditions.is_empty() => Err(error),
        _ => Ok(planner.finish()),
    }
}

struct Planner<'a> {
    resolver: Resolver<'a>,
    allows_plaintext: bool,
    guards: Guards,
    /// The writes of fields, by the whole key of their document.
    edits: BTreeMap<Vec<u8>, Vec<FieldEdit<'a>>>,
    plan: Plan,
}

struct FieldEdit<'a> {
    field: Field<'a>,
    /// `None` removes the field.
    json: Option<Bytes>,
}

impl<'a> Planner<'a> {
    /// Adds a condition. If it is false, this returns the revision to report.
    fn add_condition(&mut self, condition: &'a NameCondition) -> Result<Option<i64>> {
        check_key(&condition.name)?;
        let kind = ConditionKind::try_from(condition.kind).map_err(|_| wording::unknown_kind())?;
        let wanted = match kind {
            ConditionKind::Exists => Txn::MUST_EXIST,
            _ => checked_revision(condition.revision)?,
        };
        if kind == ConditionKind::LockHeld {
            self.add(|txn| txn.if_held(&condition.name, wanted));
            let lock = self.resolver.keys.get(&condition.name);
            let may_read = self.resolver.keys.may_read(&condition.name);
            let is_held = may_read && lock.is_some_and(|lock| lock.create_revision == wanted);
            return Ok((!is_held).then_some(0));
        }

        let Resolved {
            first_layer, field, ..
        } = self.resolver.resolve_in_first_layer(&condition.name)?;
        let (exists, revision) = match (field, first_layer.found) {
            (Some(field), Some(document)) => {
                self.guards.essential.extend(first_layer.tried);
                (field.is_present, document.stored.mod_revision)
            }
            (_, found) => {
                // The store refuses this comparison if the caller may not read the key.
                let key = self.resolver.full_key(&condition.name);
                let stored = found
                    .filter(|found| found.path.is_none())
                    .map(|found| found.stored);
                if stored.is_none() {
                    let documents = first_layer.tried.into_iter().filter(|(tried, _)| *tried != key);
                    self.guards.essential.extend(documents);
                }
                self.add(|txn| txn.if_revision(key, wanted));
                (stored.is_some(), stored.map_or(0, |stored| stored.mod_revision))
            }
        };
        Ok(match wanted {
            0 => exists.then_some(revision),
            Txn::MUST_EXIST => (!exists).then_some(0),
            _ => (revision != wanted).then_some(revision),
        })
    }

    fn add_writes(&mut self, writes: &'a [NameWrite]) -> Result<()> {
        for write in writes {
            check_key(&write.name)?;
            let kind = Kind::try_from(write.kind).map_err(|_| wording::unknown_kind())?;
            let mut resolved = self.resolver.resolve(&write.name)?;
            self.guards
                .confirm_revisions(std::mem::take(&mut resolved.tried_later));
            match resolved.field.take() {
                Some(field) => {
                    self.guards.essential.extend(resolved.first_layer.tried);
                    self.write_field(kind, write, field)?;
                }
                None if matches!(kind, Kind::Set | Kind::Remove) => {
                    self.rewrite_key(kind, write, resolved)?
                }
                None => {
                    self.refuse_field_of_new_document(write, writes, &resolved)?;
                    self.write_key(kind, write, resolved)?;
                }
            }
        }

        for (key, edits) in std::mem::take(&mut self.edits) {
            if writes
                .iter()
                .any(|write| self.resolver.full_key(&write.name) == key)
            {
                return Err(wording::overlapping_writes(&key));
            }
            self.edit_document(key, edits)?;
        }
        Ok(())
    }

    /// Refuses a name that the same transaction turns into a field, by writing its document.
    fn refuse_field_of_new_document(
        &self,
        write: &NameWrite,
        writes: &[NameWrite],
        resolved: &Resolved<'_>,
    ) -> Result<()> {
        let exists = resolved
            .first_layer
            .found
            .is_some_and(|found| found.path.is_none());
        if exists {
            return Ok(());
        }
        for (key, path) in path::documents(&write.name) {
            let Some(document) = writes.iter().find(|other| other.name == key) else {
                continue;
            };
            self.resolver.count_search(&document.value, path)?;
            if is_document(&document.value) {
                return Err(wording::overlapping_writes(&self.resolver.full_key(key)));
            }
        }
        Ok(())
    }

    /// Plans a put, a deletion or a new time to live of a key.
    fn write_key(&mut self, kind: Kind, write: &NameWrite, resolved: Resolved<'a>) -> Result<()> {
        let key = self.resolver.full_key(&write.name);
        let search = resolved.first_layer;
        if path::parent(&write.name).is_some() {
            if search.has_skipped {
                self.plan.is_unguarded = true;
                if let Some(document) = self.resolver.document_with_field(&write.name)? {
                    self.object(wording::unreadable_document(&key, &document));
                }
            }

            let exists = search.found.is_some_and(|found| found.path.is_none());
            let documents = search.tried.into_iter().filter(|(tried, _)| *tried != key);
            if exists {
                self.guards.confirm_exists(&key);
            } else if matches!(kind, Kind::Put | Kind::PutBytes) {
                self.guards.of_new_keys.extend(documents);
            } else {
                self.guards.confirm_revisions(documents);
            }
        }

        let ttl = u64::try_from(write.ttl_secs).map_err(|_| wording::negative_ttl())?;
        let ttl = Duration::from_secs(ttl);
        let value = write.value.clone();
        if matches!(kind, Kind::Put | Kind::PutBytes) {
            self.keep_sealed(&key, &value);
        }
        self.add(|txn| match kind {
            Kind::Delete => txn.delete(key),
            Kind::Expire => txn.expire(&key, ttl),
            _ if ttl.is_zero() => txn.put_with_lease(key, value, write.lease),
            _ => txn.put_expiring(key, value, Some(ttl)),
        });
        Ok(())
    }

    /// Plans a `set` or a `remove` of a name that is no field. Both depend on the key as it is.
    fn rewrite_key(&mut self, kind: Kind, write: &NameWrite, resolved: Resolved<'a>) -> Result<()> {
        let key = self.resolver.full_key(&write.name);
        let search = resolved.first_layer;
        if search.tried.is_empty() {
            return Err(wording::unreadable_name(&key));
        }
        let may_create = path::parent(&write.name).is_none() || resolved.is_inherited_key;
        let lease = match search.found {
            Some(Found {
                path: None, stored, ..
            }) => stored.lease,
            _ if kind == Kind::Set && may_create => 0,
            None => return Err(wording::no_document(&key)),
            Some(Found {
                key,
                path: Some(path),
                stored,
            }) => {
                let key = self.resolver.full_key(key);
                return Err(wording::not_a_document(
                    &key,
                    path,
                    stored.value,
                    kind == Kind::Set,
                ));
            }
        };

        self.guards.essential.extend(search.tried);
        self.plan.rewritten_key.get_or_insert_with(|| key.clone());
        if kind == Kind::Remove {
            self.add(|txn| txn.delete(key));
            return Ok(());
        }
        if json::parse(&write.value).is_none() {
            return Err(wording::value_not_json(&key));
        }
        self.keep_sealed(&key, &write.value);
        self.add(|txn| txn.put_with_lease(key, write.value.clone(), lease));
        Ok(())
    }

    /// Objects if a plaintext value would replace an encrypted one.
    fn keep_sealed(&mut self, key: &[u8], value: &[u8]) {
        let keys = self.resolver.keys;
        if self.allows_plaintext || is_envelope(value) || keys.will_seal(key) {
            return;
        }
        let stored = keys.get(key);
        if stored.is_some_and(|stored| is_managed(stored.value)) {
            self.object(wording::plaintext_over_secret(key));
        } else if stored.is_some_and(|stored| stored.is_sealed) {
            self.object(wording::plaintext_over_sealed(key));
        } else if keys.may_read(key) {
            self.guards.confirm_plaintext(key, stored);
        } else {
            self.plan.is_unguarded = true;
        }
    }

    /// Checks a write of a field, and keeps it until all writes to its document are known.
    fn write_field(&mut self, kind: Kind, write: &NameWrite, field: Field<'a>) -> Result<()> {
        let name = self.resolver.full_key(&write.name);
        let key = self.resolver.full_key(field.key);
        if write.ttl_secs != 0 || write.lease != 0 || kind == Kind::Expire {
            return Err(wording::field_cannot_expire(&name, &key));
        }

        let json = match kind {
            Kind::PutBytes | Kind::Expire => return Err(wording::bytes_in_field(&name, &key)),
            Kind::Delete | Kind::Remove if field.is_present => None,
            Kind::Delete | Kind::Remove if field.is_inherited => {
                return Err(wording::deletion_of_inherited(
                    &name,
                    self.resolver.layers.merges(),
                ));
            }
            Kind::Delete => return Ok(()),
            Kind::Remove => return Err(wording::failed_edit(&key, field.path, &edit::EditError::Missing)),
            Kind::Put if !field.is_present && !field.is_inherited => {
                if field.own.is_some_and(|own| is_flag(own.value)) {
                    return Err(wording::unknown_field_of_flag(&name, &key));
                }
                return Err(wording::unclear_name(&name, &key));
            }
            Kind::Set if is_guessed_switch(&field, &write.value) => {
                return Err(wording::unknown_field_of_flag(&name, &key));
            }
            _ if field.own.is_none() && !self.resolver.layers.merges() => {
                return Err(wording::override_without_merge(&name, &key));
            }
            Kind::Put => Some(as_json(&write.value).ok_or_else(|| wording::bytes_in_field(&name, &key))?),
            Kind::Set => Some(write.value.clone()),
        };
        self.edits.entry(key).or_default().push(FieldEdit { field, json });
        Ok(())
    }

    /// Applies all writes of one document's fields, and plans the put of the result.
    fn edit_document(&mut self, key: Vec<u8>, mut edits: Vec<FieldEdit<'a>>) -> Result<()> {
        let mut paths: Vec<_> = edits.iter().map(|edit| unescaped(edit.field.path)).collect();
        paths.sort();
        if paths.windows(2).any(|pair| pair[1].starts_with(&pair[0])) {
            return Err(wording::overlapping_writes(&key));
        }

        // A removal moves the later items of its list. So removals come last, and begin with the highest position.
        edits.sort_by_cached_key(|edit| {
            let positions = path::segments(edit.field.path).map(|segment| path::index(&segment));
            edit.json
                .is_none()
                .then(|| std::cmp::Reverse(positions.collect::<Vec<_>>()))
        });

        let own = edits[0].field.own;
        let mut document = own.map_or(b"{}".to_vec(), |own| own.value.to_vec());
        for FieldEdit { field, json } in &edits {
            let is_sealed = own.iter().chain(&field.later).any(|stored| stored.is_sealed);
            if is_sealed && !self.resolver.keys.will_seal(&key) {
                return Err(wording::sealed_document(&key));
            }
            let edited = match json {
                None => edit::remove(&document, field.path),
                Some(json) if field.later.is_empty() => edit::set(&document, field.path, json),
                Some(json) => {
                    let is_new = own.is_none() && document == b"{}";
                    let merged = self.merge(&document, is_new, &field.later);
                    set_override(&document, &merged, field.path, json)
                }
            };
            document = edited.map_err(|error| wording::failed_edit(&key, field.path, &error))?;
            self.plan.removes_field |= json.is_none();
        }

        self.plan.rewritten_key.get_or_insert_with(|| key.clone());
        self.add(|txn| txn.put_with_lease(key, document, own.map_or(0, |own| own.lease)));
        Ok(())
    }

    /// Returns what readers get for a document of the first layer. One that `is_new` hides nothing yet.
    fn merge(&self, document: &[u8], is_new: bool, later: &[Stored<'_>]) -> Vec<u8> {
        let own = if is_new { None } else { Some(document) };
        let values = own.into_iter().chain(later.iter().map(|stored| stored.value));
        self.resolver
            .layers
            .combine(values)
            .unwrap_or_default()
            .into_owned()
    }

    fn add(&mut self, step: impl FnOnce(Txn) -> Txn) {
        self.plan.txn = step(std::mem::take(&mut self.plan.txn));
    }

    fn object(&mut self, objection: Error) {
        self.plan.objection.get_or_insert(objection);
    }

    fn finish(mut self) -> Plan {
        // Only a member can exceed the limit on comparisons. Elsewhere, a transaction that would do so relies on its
        // reads for the new keys, and is not refused.
        let mut guards = std::mem::take(&mut self.guards.essential);
        let mut of_new_keys = std::mem::take(&mut self.guards.of_new_keys);
        if self.plan.txn.compared_keys().count() + guards.len() + of_new_keys.len() <= MAX_COMPARISONS {
            guards.append(&mut of_new_keys);
        }
        self.guards.confirm_revisions(of_new_keys);
        for (key, revision) in guards {
            self.add(|txn| txn.if_revision(key, revision));
        }
        Plan {
            member_guards: self.guards.for_member,
            ..self.plan
        }
    }
}

/// Returns whether a write adds a boolean such as `enabled` to a flag, which has no such member and would ignore it.
fn is_guessed_switch(field: &Field, value: &[u8]) -> bool {
    !field.is_present
        && !field.path.contains(&b'.')
        && matches!(value, b"true" | b"false")
        && field.own.is_some_and(|own| is_flag(own.value))
}

fn is_flag(document: &[u8]) -> bool {
    [&b"state"[..], b"variants"]
        .iter()
        .all(|member| json::find(document, member).is_some())
}

/// Returns a put's value as JSON. Readers get text that is no JSON as a string, so a field gets that string.
pub(crate) fn as_json(value: &Bytes) -> Option<Bytes> {
    if json::parse(value).is_some() {
        return Some(value.clone());
    }
    let text = str::from_utf8(value).ok()?;
    Some(serde_json::Value::from(text).to_string().into())
}

/// Returns a path without its escapes, and with a dot after each segment. Two paths overlap if one begins with the other.
fn unescaped(path: &[u8]) -> Vec<u8> {
    path::segments(path)
        .flat_map(|segment| [&segment[..], b"."].concat())
        .collect()
}
