//! How every writing command ends: it checks the write, asks or refuses, writes, and prints the warnings.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, Error, ErrorKind, KeyDifference, Range, Txn};
use cfgstore_proto::cfgstore::v1::IdentityResponse;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use cfgstore_write_warnings::{Edit, Facts, Kind, Store, Warning, Write, check};

use crate::clients::keyring_of;
use crate::failure::is_outage;
pub use crate::print::warnings as print;
use crate::question::{confirm_warning, is_typed_at_shell};

pub struct Check<'a> {
    pub client: &'a Client,
    pub writes: Vec<Write>,
    /// Any warning prevents the write.
    pub is_strict: bool,
    /// The warnings that the user of a terminal confirms. A released command must not gain one.
    pub asks_about: &'a [Kind],
    /// The server reports the schedules of a change set itself.
    pub is_change_set: bool,
    /// It is meant to change a scheduled key.
    pub is_amendment: bool,
    /// The temporary change sets whose values the writes copy, each with one such key.
    pub temporary: Vec<(i64, Bytes)>,
    pub edits: HashMap<Bytes, Vec<Edit>>,
}

impl<'a> Check<'a> {
    pub fn new(client: &'a Client, writes: Vec<Write>, is_strict: bool) -> Check<'a> {
        Check {
            client,
            writes,
            is_strict,
            asks_about: &[],
            is_change_set: false,
            is_amendment: false,
            temporary: Vec::new(),
            edits: HashMap::new(),
        }
    }

    /// Checks the writes of a transaction, sealed as the client will seal them.
    pub fn of_txn(client: &'a Client, txn: &Txn, is_strict: bool) -> Result<Check<'a>, Error> {
        let writes = txn.values().map(|(key, value, expires)| {
            let keyring = client.options().keyring.as_ref();
            let sealed = keyring
                .zip(value)
                .map(|(keyring, value)| keyring.seal(key, value));
            let value = sealed.transpose()?.flatten().map(Bytes::from).or(value.cloned());
            Ok(Write {
                expires,
                ..Write::new(key, value)
            })
        });
        Ok(Check::new(
            client,
            writes.collect::<Result<_, Error>>()?,
            is_strict,
        ))
    }

    /// Checks values that the server has, in its history or in a change set. They must not be decrypted.
    pub fn of_stored<'d>(
        client: &'a Client,
        changes: impl IntoIterator<Item = &'d KeyDifference>,
        is_strict: bool,
    ) -> Check<'a> {
        let write = |it: &KeyDifference| Write {
            is_from_store: true,
            base: it.before.clone(),
            ..Write::new(&it.key, it.after.clone())
        };
        Check::new(client, changes.into_iter().map(write).collect(), is_strict)
    }

    /// Notes the key or path that the user has named.
    pub fn named(mut self, argument: &str) -> Check<'a> {
        self.writes
            .iter_mut()
            .for_each(|it| it.argument = Some(argument.to_owned()));
        self
    }

    /// Runs `write`, unless the user declines or --strict refuses it.
    pub async fn write<T, E: From<Error>>(&self, write: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let warnings = match self.warnings(0).await {
            Err(error) if self.may_stop() => return Err(error.into()),
            warnings => warnings.unwrap_or_default(),
        };
        refuse_if(
            self.is_strict && warnings.iter().any(|it| it.kind.is_strict()),
            &warnings,
        )?;
        let has_question =
            warnings.iter().any(|it| self.asks_about.contains(&it.kind)) && is_typed_at_shell();
        if !has_question {
            // They would only distract from the cause of a failure.
            return write.await.inspect(|_| print(&warnings));
        }
        print(&warnings);
        confirm_warning("Write it?")?;
        write.await
    }

    /// Like [`Check::write`], for a write that must neither wait for a read nor fail with it, such as a script's put or
    /// a kill switch. Unless a warning could stop it, it is checked afterwards, against the revision before its own.
    pub async fn write_at_once(&self, write: impl Future<Output = Result<i64, Error>>) -> Result<i64, Error> {
        if self.may_stop() {
            return self.write(write).await;
        }
        let revision = write.await?;
        print(&self.warnings(revision - 1).await.unwrap_or_default());
        Ok(revision)
    }

    /// Returns whether a warning could prevent the write. Otherwise a failed check only costs the warnings.
    fn may_stop(&self) -> bool {
        self.is_strict || !self.asks_about.is_empty() && is_typed_at_shell()
    }

    /// Ends like [`Check::write`], for a dry run or a caller that asks its own question.
    pub async fn report(&self) -> Result<(), Error> {
        self.write(async { Ok(()) }).await
    }

    /// Compares the writes with the keys at a revision, or the present ones for 0. A refused read is no error.
    pub async fn warnings(&self, revision: i64) -> Result<Vec<Warning>, Error> {
        if self.writes.is_empty() {
            return Ok(Vec::new());
        }
        let timelines = async {
            if self.is_change_set && !self.is_strict || self.is_amendment {
                return Ok(None);
            }
            if revision != 0 {
                let keys = Vec::from_iter(self.writes.iter().map(|it| it.key.clone()));
                return unless_refused(self.client.pending_steps(keys.into_iter()).await);
            }
            let values = Vec::from_iter(self.writes.iter().map(|it| (it.key.clone(), it.value.clone())));
            unless_refused(self.client.as_stored().timelines(&values).await)
        };
        let (mut facts, timelines) = tokio::try_join!(Facts::read(self, &self.writes, revision), timelines)?;
        (facts.timelines, facts.edits) = (timelines.unwrap_or_default(), self.edits.clone());
        facts.is_change_set = self.is_change_set;
        facts.temporary = self.temporary.clone();
        // A rollback of plain values must not wait for a keyring that a program supplies.
        let needs_keyring = self
            .writes
            .iter()
            .any(|it| !it.is_from_store || it.value.as_deref().is_some_and(is_envelope))
            || !facts.timelines.is_empty();
        let keyring = needs_keyring.then(|| keyring_of(self.client)).flatten();
        Ok(check(&self.writes, &facts, keyring.as_deref()))
    }
}

impl Store for Check<'_> {
    type Error = Error;

    async fn range(&self, request: RangeRequest) -> Result<Option<RangeResponse>, Error> {
        use ErrorKind::{Corrupt, Exhausted, Internal};
        match self.client.range_as_is(request).await {
            // --strict must not take a failed read for a key that its user may only write.
            Err(error) if self.is_strict && matches!(error.kind, Corrupt | Exhausted | Internal) => {
                Err(error)
            }
            read => unless_refused(read),
        }
    }

    async fn identity(&self) -> Result<Option<IdentityResponse>, Error> {
        unless_refused(self.client.identity().await)
    }

    async fn schemas(&self) -> Result<Option<Vec<(String, Bytes)>>, Error> {
        let schemas = unless_refused(self.client.schemas().await)?;
        Ok(schemas.map(|all| all.into_iter().map(|it| (it.pattern, it.schema)).collect()))
    }
}

/// Returns the temporary change sets that ran at a revision, each with a key in the range that `is_copied`.
pub async fn temporary(
    client: &Client,
    keys: &Range,
    revision: i64,
    is_copied: impl Fn(&KeyDifference) -> bool,
) -> Vec<(i64, Bytes)> {
    let mut changes = temporary_changes(client, keys, Some(revision))
        .await
        .unwrap_or_default();
    changes.retain(|it| is_copied(&it.1));
    changes.dedup_by_key(|it| it.0);
    changes.into_iter().map(|(id, change)| (id, change.key)).collect()
}

/// Returns the changes of the temporary change sets that ran at a revision, or else await their end, each with its id.
pub async fn temporary_changes(
    client: &Client,
    keys: &Range,
    revision: Option<i64>,
) -> Result<Vec<(i64, KeyDifference)>, Error> {
    let running = unless_refused(
        client
            .change_sets_of(keys, &[], revision.or(Some(i64::MAX)))
            .await,
    )?;
    let mut changes = Vec::new();
    for set in running
        .iter()
        .flatten()
        .filter(|it| revision.is_some() || it.awaits_end)
    {
        let differences = client.change_set(set.id).await?.differences;
        changes.extend(differences.into_iter().map(|it| (set.id, it.change)));
    }
    Ok(changes)
}

/// Keeps only the error of an outage. A user may write what it cannot read, and a write explains its own refusal.
pub fn unless_refused<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if is_outage(&error) => Err(error),
        read => Ok(read.ok()),
    }
}

/// Applies --strict, also to the warnings about how a file was read.
pub fn refuse_if(is_strict: bool, warnings: &[impl std::fmt::Display]) -> Result<(), Error> {
    if !is_strict || warnings.is_empty() {
        return Ok(());
    }
    print(warnings);
    let cause = "nothing is written, because --strict accepts no warning";
    Err(Error::new(ErrorKind::InvalidArgument, cause))
}
