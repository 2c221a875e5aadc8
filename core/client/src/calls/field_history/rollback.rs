//! Restores one field, and leaves the rest of its document as it is now.
//!
//! The client edits the present document, and writes it back unless somebody has changed it meanwhile. The server sees
//! an ordinary put, to which the document's schema, permissions and protection apply.

use bytes::Bytes;
use cfgstore_paths::edit::{self, EditError};
use cfgstore_paths::name::is_document;
use cfgstore_paths::{Layers, json, path};
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_seal::is_envelope;

use super::field::FieldHistory;
use super::wording;
use crate::calls::apply::{Applied, Apply};
use crate::calls::conflicts::none_if_changed;
use crate::data::key_difference::KeyDifference;
use crate::data::kv::Range;
use crate::data::txn::Txn;
use crate::error::{Error, Result};

/// The write that restores a field.
#[derive(Debug, Clone)]
pub struct FieldRollback {
    /// Writes the whole document, on the condition that it is unchanged. It is empty if the field needs no change.
    pub txn: Txn,
    /// The change of the field, if any, and the revision at which the document was read.
    pub preview: Applied,
}

impl FieldHistory {
    /// Restores the field to its state at `revision`, as [`Client::rollback`](crate::Client::rollback) does for a key.
    /// If the document has been deleted, it is created with only this field.
    pub async fn rollback(&self, revision: i64, dry_run: bool, comment: &str) -> Result<Applied> {
        let attempt = || async move {
            let plan = self.plan_rollback(revision).await?;
            if dry_run {
                self.check_rollback(&plan).await?;
                return Ok(plan.preview);
            }
            if plan.txn.is_empty() {
                // There is no write that could report a lost lock.
                self.client.confirm_fence().await?;
                return Ok(plan.preview);
            }
            let written = self
                .client
                .commit("rollback", &self.name, plan.txn.comment(comment));
            Ok(Applied {
                revision: written.await?.revision,
                ..plan.preview
            })
        };
        self.client
            .retry_while_contended("rollback", &self.name, || async {
                none_if_changed(attempt().await)
            })
            .await
    }

    /// Fails if the rollback would create a document with only this field, which would hide that of a later layer.
    pub(super) async fn check_hides_no_layer(
        &self,
        layers: &Layers,
        prefix_len: usize,
        revision: i64,
    ) -> Result<()> {
        if self.current.is_some() || layers.merges() {
            return Ok(());
        }
        let document = &self.document[prefix_len..];
        for layer in &layers.prefixes()[1..] {
            let request = RangeRequest {
                key: [layer, document].concat().into(),
                count_only: true,
                ..RangeRequest::default()
            };
            if self.client.range_as_is(request).await?.count > 0
                && !self.plan_rollback(revision).await?.txn.is_empty()
            {
                let name = &self.name[prefix_len..];
                return Err(Error::invalid(wording::cannot_restore(
                    name,
                    document,
                    wording::WOULD_HIDE_LAYER,
                )));
            }
        }
        Ok(())
    }

    /// Asks the server whether it would accept the write.
    pub async fn check_rollback(&self, plan: &FieldRollback) -> Result<()> {
        let Some((key, Some(document), _)) = plan.txn.values().next() else {
            return Ok(());
        };
        let apply = Apply {
            entries: vec![(key.to_vec(), document.clone())],
            dry_run: true,
            ..Apply::default()
        };
        self.client.apply(&apply).await.map(drop)
    }

    /// Reads the present document, and returns the write that restores the field, without making it.
    pub async fn plan_rollback(&self, revision: i64) -> Result<FieldRollback> {
        let stored_then = self.stored_at(revision).await?;
        let mut present = self.client.as_stored().range(&Range::key(&self.document)).await?;
        let current = present.kvs.pop();
        let (mod_revision, lease) = current.as_ref().map_or((0, 0), |kv| (kv.mod_revision, kv.lease));
        // The history omits a key with a lease, so the field may well have existed.
        if stored_then.is_none() && lease != 0 {
            return Err(wording::no_history(&self.document));
        }

        let stored_now = current.map(|kv| kv.value);
        let then = stored_then.as_ref().map(|stored| self.open(stored)).transpose()?;
        let now = stored_now.as_ref().map(|stored| self.open(stored)).transpose()?;
        let [before, after] = [&now, &then].map(|document| self.find_in(document.as_ref()?));
        let difference = self.difference(before, after);
        let mut plan = FieldRollback {
            txn: Txn::new(),
            preview: Applied {
                revision: present.revision,
                changes: Vec::new(),
                unlisted: 0,
            },
        };
        if difference.is_none() {
            return Ok(plan);
        }

        let restored = self.restored_document(then.as_deref(), now.as_deref(), &difference)?;
        if stored_then
            .iter()
            .chain(&stored_now)
            .any(|stored| is_envelope(stored))
        {
            let keyspace = self.client.keyspace();
            if !is_envelope(&keyspace.seal(&keyspace.key(&self.document)?, restored.clone())?) {
                return Err(wording::would_decrypt(&self.document));
            }
        }

        let mut txn = Txn::new().if_revision(&self.document, mod_revision);
        for key in &self.longer_keys {
            if self.client.range(&Range::key(key).keys_only()).await?.count > 0 {
                return Err(wording::hidden_meanwhile(&self.name, key));
            }
            txn = txn.if_absent(key);
        }
        plan.txn = txn.put_with_lease(&self.document, restored, lease);
        plan.preview.changes.push(difference);
        Ok(plan)
    }

    /// Returns the document `now` with the field as the document `then` has it.
    fn restored_document(
        &self,
        then: Option<&[u8]>,
        now: Option<&[u8]>,
        field: &KeyDifference,
    ) -> Result<Bytes> {
        let refusal = |reason: &str| {
            let message = wording::cannot_restore(&self.name, &self.document, reason);
            Error::invalid(message)
        };
        if now.is_some_and(|now| !is_document(now)) {
            return Err(refusal(wording::NO_DOCUMENT));
        }
        let restored = match (&field.before, &field.after) {
            (Some(_), Some(value)) => edit::set(now.unwrap_or_default(), self.path(), value),
            (None, Some(_)) => put_back(then.unwrap_or_default(), now, self.path()),
            (_, None) => edit::remove(now.unwrap_or_default(), self.path()),
        };
        let restored = Bytes::from(restored.map_err(|_| refusal(wording::SHAPE_HAS_CHANGED))?);

        // After the removal of a list's item, the next one would take its name.
        if !self
            .difference(self.find_in(&restored), field.after.clone())
            .is_none()
        {
            return Err(refusal(wording::SHAPE_HAS_CHANGED));
        }
        Ok(restored)
    }
}

/// Adds a field to the document `now`, which lacks it, at the place that it has in `then`. A member whose name has dots
/// keeps that name, and missing objects and lists around the field are created as they were.
fn put_back(then: &[u8], now: Option<&[u8]>, path: &[u8]) -> std::result::Result<Vec<u8>, EditError> {
    let field = json::find(then, path).ok_or(EditError::Missing)?;
    let is_list = |value: &[u8]| value.trim_ascii_start().starts_with(b"[");
    let emptied = |container: &[u8]| if is_list(container) { b"[]" } else { b"{}" };

    let mut document = now.unwrap_or(emptied(then)).to_vec();
    let mut container = then;
    // The escaped path of `container`, with a dot at its end, and the segments of the next member's name so far.
    let mut parent_path = Vec::new();
    let mut member = Vec::new();
    for segment in path::segments(path) {
        for &byte in segment.iter() {
            if matches!(byte, b'.' | b'\\') {
                member.push(b'\\');
            }
            member.push(byte);
        }
        // The results of `find` are parts of `then`, so their addresses tell whether this member leads to the field.
        let child =
            json::find(container, &member).filter(|child| child.as_ptr_range().contains(&field.as_ptr()));
        let Some(child) = child else {
            member.extend(b"\\.");
            continue;
        };

        let child_path = [&parent_path[..], &member].concat();
        if json::find(&document, &child_path).is_none() {
            let value = if child == field { field } else { emptied(child) };
            let edited = edit::set(&document, &child_path, value)?;
            // An empty list becomes an object if it gets any other item than its first.
            let parent = match parent_path.strip_suffix(b".") {
                Some(parent_path) => json::find(&edited, parent_path).ok_or(EditError::Missing)?,
                None => &edited[..],
            };
            if is_list(container) && !is_list(parent) {
                return Err(EditError::Missing);
            }
            document = edited;
        }
        container = child;
        parent_path = [&child_path[..], b"."].concat();
        member.clear();
    }
    Ok(document)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_returns_to_its_old_place() {
        for (then, now, path, expected) in [
            (
                r#"{"a":{"b":1,"c":2}}"#,
                Some(r#"{"x":0}"#),
                "a.b",
                Some(r#"{"x":0,"a":{"b":1}}"#),
            ),
            (
                r#"{"ini":{"a.b":1}}"#,
                Some(r#"{"ini":{}}"#),
                "ini.a.b",
                Some(r#"{"ini":{"a.b":1}}"#),
            ),
            (
                r#"{"a":{"x":1},"a.b":{"c":2}}"#,
                None,
                "a.b.c",
                Some(r#"{"a.b":{"c":2}}"#),
            ),
            (r#"[{"a":1,"b":2}]"#, None, "0.a", Some(r#"[{"a":1}]"#)),
            (
                r#"{"ids":{"0":1}}"#,
                Some("{}"),
                "ids.0",
                Some(r#"{"ids":{"0":1}}"#),
            ),
            (
                r#"{"l":[1,2]}"#,
                Some(r#"{"l":[3]}"#),
                "l.1",
                Some(r#"{"l":[3,2]}"#),
            ),
            (r#"{"l":[1,2]}"#, Some("{}"), "l.1", None),
            (r#"{"a":{"b":1}}"#, Some(r#"{"a":1}"#), "a.b", None),
        ] {
            let restored = put_back(then.as_bytes(), now.map(str::as_bytes), path.as_bytes());
            assert_eq!(
                restored.ok().as_deref(),
                expected.map(str::as_bytes),
                "{path} of {then}"
            );
        }
    }
}
