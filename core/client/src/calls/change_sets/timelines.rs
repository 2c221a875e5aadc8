//! What the pending starts and ends would make of a write.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::change_sets_client::ChangeSetsClient;
pub use pb::timeline_step::{Kind as TimelineStepKind, Outcome as TimelineOutcome};
pub use pb::{Timeline, TimelineStep};

use crate::client::Client;
use crate::error::{ErrorKind, Result};
use crate::transport::call::{Call, send};

/// Stands for a secret. A sealed value is one field and differs after each write, so its content does not matter.
const SECRET: &[u8] = br#"{"$sealed":"v1.new.AA.AA"}"#;
/// With an older member, each change set costs a call.
const MAX_EXAMINED: usize = 20;

type Writes<'a> = BTreeMap<Bytes, &'a Option<Bytes>>;

impl Client {
    /// Returns the values over time of each written key that has a pending start or end. `None` deletes a key. Only
    /// those keys' values are sent, and none that is or will be sealed. The result has full keys and stored values.
    pub async fn timelines(&self, writes: &[(Bytes, Option<Bytes>)]) -> Result<Vec<Timeline>> {
        self.timelines_of(writes, false).await
    }

    /// Like [`Client::timelines`], for keys as they are. Repeating a write that has been made would look like a kill switch.
    pub async fn pending_steps(&self, keys: impl Iterator<Item = Bytes>) -> Result<Vec<Timeline>> {
        self.timelines_of(&Vec::from_iter(keys.map(|key| (key, None))), true)
            .await
    }

    async fn timelines_of(
        &self,
        writes: &[(Bytes, Option<Bytes>)],
        is_written: bool,
    ) -> Result<Vec<Timeline>> {
        let full = writes
            .iter()
            .map(|(key, value)| Ok((self.keyspace().key(key)?, value)));
        let writes: Writes<'_> = full.collect::<Result<_>>()?;
        let Some((first, last)) = writes.keys().next().zip(writes.keys().next_back()) else {
            return Ok(Vec::new());
        };
        let prefix = first.slice(..first.iter().zip(last).take_while(|(a, b)| a == b).count());
        let scheduled = match self.send_timelines(Vec::new(), prefix, false).await {
            Err(error) if error.kind == ErrorKind::Unsupported => return self.steps_only(&writes).await,
            found => found?,
        };
        let write = |key: &Bytes| {
            let is_plain = |value: &Bytes| {
                scheduled.sealed_keys.binary_search(key).is_err()
                    && self
                        .keyspace()
                        .seal(key, value.clone())
                        .is_ok_and(|stored| stored == value)
            };
            let proposed = (*writes.get(key)?)
                .clone()
                .map(|it| if is_plain(&it) { it } else { SECRET.into() });
            Some(pb::Difference {
                key: key.clone(),
                proposed,
                ..Default::default()
            })
        };
        match Vec::from_iter(scheduled.keys.iter().filter_map(write)) {
            writes if writes.is_empty() => Ok(Vec::new()),
            writes => Ok(self
                .send_timelines(writes, Bytes::new(), is_written)
                .await?
                .timelines),
        }
    }

    pub(super) async fn send_timelines(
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

    async fn steps_only(&self, writes: &Writes<'_>) -> Result<Vec<Timeline>> {
        let mut sets = self.scheduled_change_sets().await?;
        sets.retain(|set| {
            writes
                .range(set.prefix.clone()..)
                .next()
                .is_some_and(|it| it.0.starts_with(&set.prefix))
        });
        let mut steps = BTreeMap::<_, Vec<_>>::new();
        for set in sets.iter().take(MAX_EXAMINED).rev() {
            let (kind, at_unix_ms) = match &set.schedule {
                Some(it) => (TimelineStepKind::Start, it.at_unix_ms),
                None => (TimelineStepKind::End, set.period.unwrap_or_default().end_unix_ms),
            };
            let step = TimelineStep {
                kind: kind.into(),
                change_set: set.id,
                at_unix_ms,
                merges: set.period.is_some(),
                ..Default::default()
            };
            let keys = self
                .change_set(set.id)
                .await?
                .differences
                .into_iter()
                .map(|it| it.change.key);
            for key in keys.filter(|key| writes.contains_key(key)) {
                steps.entry(key).or_default().push(step.clone());
            }
        }
        let timeline = |(key, steps)| Timeline {
            key,
            steps,
            lacks_values: true,
            ..Default::default()
        };
        Ok(steps.into_iter().map(timeline).collect())
    }
}
