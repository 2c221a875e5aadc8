//! The last step of every writing command: it checks the write, asks or refuses, writes, and prints the warnings.
//!
//! The crate `cfgstore_write_warnings` finds likely mistakes by comparing the new values with the store. This module
//! gives it the reads that it needs, and decides what a warning does. Advice is only printed. A warning that predicts
//! harm needs a yes from a terminal, or --yes. With --strict, every warning prevents the write.

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Apply, Client, Error, ErrorKind, KeyDifference, Range, Timeline, Txn, cause};
use cfgstore_common::quoted_key;
use cfgstore_proto::cfgstore::v1::IdentityResponse;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use cfgstore_write_warnings::{
    PlannedWrite, StoreBeforeWrite, Verdict, Warning, WarningKind, WriterStore, check,
};

use crate::arguments::Caution;
use crate::clients::loaded_keyring;
use crate::failure::is_outage;
pub use crate::print::warnings as print;
use crate::question::require_insistence;
use crate::stderr;
use crate::value::to_line;

const LATEST_REVISION: i64 = 0;

/// The writes of one command, and how their warnings are treated.
pub struct WriteCheck<'a> {
    pub client: &'a Client,
    pub writes: Vec<PlannedWrite>,
    pub caution: Caution,
    /// Whether nothing is going to be written, so that nothing needs a confirmation.
    pub is_dry_run: bool,
    /// Whether the user has named a new type with --type, which then deserves no warning.
    pub changes_type: bool,
    /// Whether the writes are proposed for review, as a change set. The server then reports the keys' scheduled changes
    /// itself.
    pub is_change_set: bool,
    /// Whether the writes are meant to change a scheduled key, so that its schedule deserves no warning.
    pub is_amendment: bool,
    /// Whether plaintext may replace an encrypted value, because the user or the author of a change set has asked for
    /// it.
    pub allows_plaintext: bool,
    /// The ids of the temporary change sets whose values the writes copy, each with one such key.
    pub temporary: Vec<(i64, Bytes)>,
}

/// Explains the failure of a read that precedes the write of `key`. The user knows nothing of that read.
pub fn before_write_of(key: &[u8], error: Error) -> Error {
    error
        .naming_outage()
        .with_hint(&format!("nothing was written to {}", quoted_key(key)))
}

impl<'a> WriteCheck<'a> {
    pub fn new(client: &'a Client, writes: Vec<PlannedWrite>, caution: Caution) -> WriteCheck<'a> {
        WriteCheck {
            client,
            writes,
            caution,
            is_dry_run: false,
            changes_type: false,
            is_change_set: false,
            is_amendment: false,
            allows_plaintext: false,
            temporary: Vec::new(),
        }
    }

    /// Checks the writes of a transaction, encrypted as the client will encrypt them.
    pub fn of_txn(client: &'a Client, txn: &Txn, caution: Caution) -> Result<WriteCheck<'a>, Error> {
        let writes = txn.values().map(|(key, value, expires)| {
            let keyring = client.options().keyring.as_ref();
            let sealed = match (keyring, value) {
                (Some(keyring), Some(value)) => keyring.seal(key, value)?,
                _ => None,
            };
            let value = sealed.map(Bytes::from).or(value.cloned());
            Ok(PlannedWrite {
                expires,
                ..PlannedWrite::new(key, value)
            })
        });
        Ok(WriteCheck::new(
            client,
            writes.collect::<Result<_, Error>>()?,
            caution,
        ))
    }

    /// Checks values that come from the server's history or from a change set. The caller must pass them as they are
    /// stored, without decrypting them.
    pub fn of_stored<'d>(
        client: &'a Client,
        changes: impl IntoIterator<Item = &'d KeyDifference>,
        caution: Caution,
    ) -> WriteCheck<'a> {
        let write = |change: &KeyDifference| PlannedWrite {
            is_from_store: true,
            base: change.before.clone(),
            ..PlannedWrite::new(&change.key, change.after.clone())
        };
        WriteCheck::new(client, changes.into_iter().map(write).collect(), caution)
    }

    /// Records the key or path that the user has named. A warning quotes no other value than that.
    pub fn with_argument(mut self, argument: &str) -> WriteCheck<'a> {
        for write in &mut self.writes {
            write.argument = Some(argument.to_owned());
        }
        self
    }

    /// Records that earlier values return.
    pub fn undoing(mut self) -> WriteCheck<'a> {
        for write in &mut self.writes {
            write.is_undo = true;
        }
        self
    }

    /// Runs `write`, unless it would replace an encrypted value with plaintext, a warning predicts harm and the user
    /// does not insist, or --strict refuses it.
    pub async fn write<T, E: From<Error>>(&self, write: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let checked = self.warnings(LATEST_REVISION).await;
        let warnings = checked.map_err(|error| match &self.writes[..] {
            [only] => before_write_of(&only.key, error),
            _ => error.with_hint("nothing was written"),
        })?;
        if let Some(warning) = warnings
            .iter()
            .find(|warning| warning.kind == WarningKind::Unsealed)
        {
            return Err(plaintext_refusal(&warning.key).into());
        }
        refuse_warnings_if_strict(self.caution.strict, &warnings)?;

        let predicts_harm = warnings
            .iter()
            .any(|warning| warning.kind.verdict() == Verdict::Refuse);
        let needs_yes = predicts_harm && !self.caution.yes;
        if needs_yes && !self.is_dry_run {
            self.refuse_if_impossible().await?;
            print(&warnings);
            require_insistence()?;
            return write.await;
        }

        // The warnings follow only a successful write, because they would distract from the cause of a failure.
        let written = write.await?;
        print(&warnings);
        if needs_yes {
            stderr::hint("without --dry-run, this needs a confirmation or --yes");
        }
        Ok(written)
    }

    /// Fails if a protection rule or a schema refuses the writes, so that nobody is asked to insist in vain.
    async fn refuse_if_impossible(&self) -> Result<(), Error> {
        if self.is_change_set {
            return Ok(());
        }
        let keys = Vec::from_iter(self.writes.iter().map(|write| &write.key[..]));
        refuse_if_protected(self.client, &keys).await?;

        let puts = self
            .writes
            .iter()
            .filter_map(|write| Some((write.key.to_vec(), write.value.clone()?)));
        let trial = Apply {
            entries: puts.collect(),
            dry_run: true,
            ..Apply::default()
        };
        match self.client.as_stored().apply(&trial).await {
            Err(error) if error.kind == ErrorKind::SchemaViolation => Err(error),
            _ => Ok(()),
        }
    }

    /// Writes first and checks afterwards, against the revision before the write. So the switching off of a feature
    /// flag neither waits for the check's reads, nor fails with them, nor asks anything.
    ///
    /// With --strict, the check still comes first. `write` yields the revision that it has created.
    pub async fn write_then_check(
        &self,
        write: impl Future<Output = Result<i64, Error>>,
    ) -> Result<i64, Error> {
        if self.caution.strict {
            return self.write(write).await;
        }
        let revision = write.await?;
        print(&self.warnings(revision - 1).await.unwrap_or_default());
        Ok(revision)
    }

    /// Checks and warns like [`WriteCheck::write`], but writes nothing. It is for a dry run, or a caller that writes
    /// later.
    pub async fn check_without_writing(&self) -> Result<(), Error> {
        self.write(async { Ok(()) }).await
    }

    /// Compares the writes with the keys at a revision, or the present ones for 0. A refused read is no error.
    pub async fn warnings(&self, revision: i64) -> Result<Vec<Warning>, Error> {
        if self.writes.is_empty() {
            return Ok(Vec::new());
        }

        let (mut store, timelines) = tokio::try_join!(
            StoreBeforeWrite::read(self, &self.writes, revision),
            self.read_timelines(revision)
        )?;
        store.timelines = timelines.unwrap_or_default();
        store.is_change_set = self.is_change_set;
        store.temporary = self.temporary.clone();

        // The keyring is loaded only if needed, because that may run an external program. A rollback of unencrypted
        // values must not wait for it.
        let may_be_secret =
            |write: &PlannedWrite| !write.is_from_store || write.value.as_deref().is_some_and(is_envelope);
        let needs_keyring = self.writes.iter().any(may_be_secret) || !store.timelines.is_empty();
        let keyring = if needs_keyring {
            loaded_keyring(self.client)
        } else {
            None
        };
        let mut warnings = check(&self.writes, &store, keyring.as_deref());
        if self.allows_plaintext {
            warnings.retain(|warning| warning.kind != WarningKind::Unsealed);
        }
        if self.changes_type {
            use WarningKind::{DeliberateType, IntegerToFloat, UnquotedVariable};
            warnings.retain(|warning| {
                !matches!(warning.kind, DeliberateType | IntegerToFloat | UnquotedVariable)
            });
        }
        Ok(warnings)
    }

    /// Asks the server how scheduled change sets will change the written keys later.
    async fn read_timelines(&self, revision: i64) -> Result<Option<Vec<Timeline>>, Error> {
        // A proposal gets its timelines in the server's response, so only --strict needs them beforehand. An amendment
        // is meant to change scheduled keys, and needs none.
        if (self.is_change_set && !self.caution.strict) || self.is_amendment {
            return Ok(None);
        }

        let is_already_written = revision != LATEST_REVISION;
        if is_already_written {
            let keys = Vec::from_iter(self.writes.iter().map(|write| write.key.clone()));
            return ok_unless_outage(self.client.pending_steps(keys.into_iter()).await);
        }
        let values = Vec::from_iter(
            self.writes
                .iter()
                .map(|write| (write.key.clone(), write.value.clone())),
        );
        ok_unless_outage(self.client.as_stored().timelines(&values).await)
    }
}

impl WriterStore for WriteCheck<'_> {
    type Error = Error;

    async fn range(&self, request: RangeRequest) -> Result<Option<RangeResponse>, Error> {
        use ErrorKind::{Corrupt, Exhausted, Internal};
        match self.client.range_as_is(request).await {
            // A forbidden read is skipped. But a fault of the server must not let an unchecked write through, unless
            // the user insists on it anyway.
            Err(error)
                if (self.caution.strict || !self.caution.yes)
                    && matches!(error.kind, Corrupt | Exhausted | Internal) =>
            {
                Err(error)
            }
            read => ok_unless_outage(read),
        }
    }

    async fn identity(&self) -> Result<Option<IdentityResponse>, Error> {
        ok_unless_outage(self.client.identity().await)
    }

    async fn schemas(&self) -> Result<Option<Vec<(String, Bytes)>>, Error> {
        let schemas = ok_unless_outage(self.client.schemas().await)?;
        Ok(schemas.map(|all| {
            all.into_iter()
                .map(|stored| (stored.pattern, stored.schema))
                .collect()
        }))
    }
}

/// Returns the ids of the temporary change sets that ran at a revision, each with one of its keys that `is_copied`.
/// A temporary change set restores the old values at its end, which a copy of its values would outlast.
pub async fn find_temporary_sets(
    client: &Client,
    keys: &Range,
    revision: i64,
    is_copied: impl Fn(&KeyDifference) -> bool,
) -> Vec<(i64, Bytes)> {
    let mut changes = list_temporary_changes(client, keys, Some(revision))
        .await
        .unwrap_or_default();
    changes.retain(|(_, change)| is_copied(change));
    changes.dedup_by_key(|(id, _)| *id);
    changes.into_iter().map(|(id, change)| (id, change.key)).collect()
}

/// Returns the changes of the temporary change sets that ran at a revision, each with the id of its set. Without a
/// revision, it takes the sets that still await their end.
pub async fn list_temporary_changes(
    client: &Client,
    keys: &Range,
    revision: Option<i64>,
) -> Result<Vec<(i64, KeyDifference)>, Error> {
    let any_state = &[];
    let running_at = revision.unwrap_or(i64::MAX);
    let running = ok_unless_outage(client.change_sets_of(keys, any_state, Some(running_at)).await)?;
    let mut changes = Vec::new();
    for set in running.iter().flatten() {
        if revision.is_none() && !set.awaits_end {
            continue;
        }
        let differences = client.change_set(set.id).await?.differences;
        changes.extend(differences.into_iter().map(|proposed| (set.id, proposed.change)));
    }
    Ok(changes)
}

/// Turns every failure of a read into `None`, except an outage. Users may be allowed to write keys that they cannot
/// read, and a forbidden write reports its own error.
pub fn ok_unless_outage<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if is_outage(&error) => Err(error),
        read => Ok(read.ok()),
    }
}

/// Fails if one of the keys changes only through a change set.
pub async fn refuse_if_protected(client: &Client, keys: &[&[u8]]) -> Result<(), Error> {
    let rules = ok_unless_outage(client.protection().await)?.unwrap_or_default();
    match rules
        .iter()
        .find(|rule| keys.iter().any(|key| key.starts_with(&rule.prefix)))
    {
        Some(rule) => {
            let cause = cause!(
                "protected: the keys below {} change only through a change set",
                to_line(&rule.prefix)
            );
            Err(Error::new(ErrorKind::Protected, cause))
        }
        None => Ok(()),
    }
}

/// Prints warnings that only advise, before a write. With --strict, it fails if there are any.
pub fn advise(caution: Caution, warnings: &[impl std::fmt::Display]) -> Result<(), Error> {
    refuse_warnings_if_strict(caution.strict, warnings)?;
    print(warnings);
    Ok(())
}

/// Prints warnings that predict harm, before a write. It fails if there are any, unless the user insists.
pub fn object(caution: Caution, warnings: &[impl std::fmt::Display]) -> Result<(), Error> {
    advise(caution, warnings)?;
    if warnings.is_empty() || caution.yes {
        return Ok(());
    }
    require_insistence()
}

/// Returns the error of a write that would replace the encrypted value of `key` with plaintext.
pub fn plaintext_refusal(key: &[u8]) -> Error {
    let message = cause!("nothing is written, because this would replace the encrypted value of {} with plaintext", to_line(key))
        .hint("use a --keyring whose patterns cover that key; to decrypt it for good, use `cfgctl put --plain`, or delete it first");
    Error::new(ErrorKind::Sealed, message)
}

/// Prints the warnings and fails, if --strict was given and there are any. They may also be about how a file was read.
pub fn refuse_warnings_if_strict(is_strict: bool, warnings: &[impl std::fmt::Display]) -> Result<(), Error> {
    if !is_strict || warnings.is_empty() {
        return Ok(());
    }
    print(warnings);
    let cause = "nothing is written, because --strict accepts no warning";
    Err(Error::new(ErrorKind::InvalidArgument, cause))
}
