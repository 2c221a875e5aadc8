//! Asks how scheduled change sets will affect some keys, so that a writer can be warned before it collides with one.
//!
//! A change set is a proposed change of several keys. It can have a start and an end in the future, which are its
//! pending steps. A key's timeline has its value now, after a write, and after each such step.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::change_sets_client::ChangeSetsClient;
pub use pb::timeline_step::{Kind as TimelineStepKind, Outcome as TimelineOutcome};
pub use pb::{Timeline, TimelineStep};

use crate::client::Client;
use crate::error::Result;
use crate::transport::call::{Call, send};

/// This is sent in place of a secret. A sealed (encrypted) value counts as one field and differs after each write, so
/// its content does not matter for a timeline.
const SECRET_PLACEHOLDER: &[u8] = br#"{"$sealed":"v1.new.AA.AA"}"#;

/// The new value of each full key. `None` deletes the key.
type Writes<'a> = BTreeMap<Bytes, &'a Option<Bytes>>;

impl Client {
    /// Previews some writes: returns the timeline of each key in `writes` that has a pending start or end. A value of
    /// `None` stands for a deletion. Only those keys' values are sent, and none that is or will be sealed. The result
    /// has full keys and stored values.
    pub async fn timelines(&self, writes: &[(Bytes, Option<Bytes>)]) -> Result<Vec<Timeline>> {
        let is_written = false;
        self.fetch_timelines(writes, is_written).await
    }

    /// Like [`Client::timelines`], but for the keys' present values. Use it after a write has been made. A preview of
    /// the same write could mislead, because the server takes a write of a feature flag that is off for the use of its
    /// kill switch.
    pub async fn pending_steps(&self, keys: impl Iterator<Item = Bytes>) -> Result<Vec<Timeline>> {
        let without_values = Vec::from_iter(keys.map(|key| (key, None)));
        let is_written = true;
        self.fetch_timelines(&without_values, is_written).await
    }

    /// `is_written` asks for the timelines of the keys as they are, and ignores the values in `writes`.
    async fn fetch_timelines(
        &self,
        writes: &[(Bytes, Option<Bytes>)],
        is_written: bool,
    ) -> Result<Vec<Timeline>> {
        let with_full_keys = writes
            .iter()
            .map(|(key, value)| Ok((self.keyspace().key(key)?, value)));
        let writes: Writes<'_> = with_full_keys.collect::<Result<_>>()?;
        let Some((first, last)) = writes.keys().next().zip(writes.keys().next_back()) else {
            return Ok(Vec::new());
        };

        // The first call sends no values. It asks which keys below the common prefix have a pending step.
        // The keys are sorted, so the first and the last have the common prefix of all.
        let shared_bytes = first
            .iter()
            .zip(last)
            .take_while(|(left, right)| left == right)
            .count();
        let scheduled = self.scheduled_keys_below(first.slice(..shared_bytes)).await?;

        // The second call sends the writes of only those keys.
        let mut affected = Vec::new();
        for key in &scheduled.keys {
            let Some(&value) = writes.get(key) else { continue };
            affected.push(pb::Difference {
                key: key.clone(),
                proposed: value
                    .as_ref()
                    .map(|value| self.mask_if_secret(key, value, &scheduled.sealed_keys)),
                ..Default::default()
            });
        }
        if affected.is_empty() {
            return Ok(Vec::new());
        }
        let response = self.send_timelines(affected, Bytes::new(), is_written).await?;
        Ok(response.timelines)
    }

    /// Returns [`SECRET_PLACEHOLDER`] in place of a value whose key is among the sorted `sealed_keys`, or that this
    /// client would seal.
    fn mask_if_secret(&self, key: &Bytes, value: &Bytes, sealed_keys: &[Bytes]) -> Bytes {
        if sealed_keys.binary_search(key).is_ok() {
            return SECRET_PLACEHOLDER.into();
        }
        // Sealing leaves a value unchanged if the keyring does not cover its key. An error hides the value too.
        match self.keyspace().seal(key, value.clone()) {
            Ok(stored) if stored == *value => stored,
            _ => SECRET_PLACEHOLDER.into(),
        }
    }

    /// Asks which keys below `prefix` have a pending step. It sends no values.
    async fn scheduled_keys_below(&self, prefix: Bytes) -> Result<pb::TimelinesResponse> {
        let is_written = false;
        self.send_timelines(Vec::new(), prefix, is_written).await
    }

    async fn send_timelines(
        &self,
        writes: Vec<pb::Difference>,
        prefix: Bytes,
        is_written: bool,
    ) -> Result<pb::TimelinesResponse> {
        let request = pb::TimelinesRequest {
            writes,
            prefix,
            is_written,
        };
        let call = Call::read("reading the scheduled changes", b"");
        send!(self, call, ChangeSetsClient, timelines, request).await
    }
}
