//! The common end of `put`, `del`, `set` and `unset`, which write one name: a key, or a field such as `/shop/db.port`.

use std::process::ExitCode;

use cfgstore_client::paths::{Layers, path};
use cfgstore_client::{Client, Error, Txn, TxnOutcome};

use super::value::TypeSource;
use crate::arguments::Intent;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check::{WriteCheck, ok_unless_outage};
use crate::steps::proposal;

pub struct NamedWrite<'a> {
    pub client: &'a Client,
    pub name: &'a str,
    /// The write of the name, without its condition and comment.
    pub txn: Txn,
    /// The revision that the key must have, or the document of a field. With 0, the name must have no value.
    pub if_revision: Option<i64>,
    pub intent: &'a Intent,
    /// Whether plaintext may replace an encrypted value.
    pub is_plain: bool,
    /// Whether the write depends on the key as it is, even if the name has no dot.
    pub keeps_lease: bool,
    pub type_source: TypeSource,
}

impl<'a> NamedWrite<'a> {
    pub fn new(client: &'a Client, name: &'a str, txn: Txn, intent: &'a Intent) -> NamedWrite<'a> {
        NamedWrite {
            client,
            name,
            txn,
            if_revision: None,
            intent,
            is_plain: false,
            keeps_lease: false,
            type_source: TypeSource::Implied,
        }
    }

    /// Stores the write for review.
    pub async fn propose(&self, output: &mut Output) -> Result<ExitCode, Failure> {
        let on_keys = self.resolve().await?;
        proposal::propose(self.check(&on_keys)?, &on_keys, &self.intent.comment, output).await
    }

    /// Makes the write, and prints its warnings.
    pub async fn write(&self) -> Result<TxnOutcome, Error> {
        // The warnings compare whole keys, so they need the document as the write would leave it. A false condition
        // leaves nothing to check, so that the write reports its conflict.
        let needs_resolving =
            self.keeps_lease || self.if_revision.is_some() || path::parent(self.name.as_bytes()).is_some();
        if needs_resolving && self.intent.caution.strict {
            // --strict sends exactly the checked transaction. A write by name could edit a newer document.
            let on_keys = self.resolve().await?;
            let check = self.check(&on_keys)?;
            let mut outcome = check.write(self.client.txn(on_keys.clone())).await?;
            outcome.deleted |= on_keys.values().any(|(_, value, _)| value.is_some());
            return Ok(outcome);
        }
        let on_keys = if needs_resolving {
            // The write reports a refusal itself, and may need fewer permissions than this read.
            ok_unless_outage(self.resolve().await)?.unwrap_or_default()
        } else {
            self.txn.clone()
        };

        let layers = no_layers();
        let write = self.client.write_names(&layers, self.whole_txn());
        self.check(&on_keys)?.write(write).await
    }

    fn whole_txn(&self) -> Txn {
        let mut txn = self.txn.clone().comment(&self.intent.comment);
        if let Some(revision) = self.if_revision {
            txn = txn.if_revision(self.name, revision);
        }
        if self.is_plain {
            txn = txn.allow_plaintext();
        }
        txn
    }

    async fn resolve(&self) -> Result<Txn, Error> {
        // A proposal's comment is its description, which may be longer than a write's.
        let comment = if self.intent.proposes {
            ""
        } else {
            &self.intent.comment
        };
        self.client
            .resolve_names(&no_layers(), &self.whole_txn().comment(comment))
            .await
    }

    fn check(&self, on_keys: &Txn) -> Result<WriteCheck<'a>, Error> {
        let mut check =
            WriteCheck::of_txn(self.client, on_keys, self.intent.caution)?.with_argument(self.name);
        check.allows_plaintext = self.is_plain;
        check.changes_type = self.type_source == TypeSource::Chosen;
        for write in &mut check.writes {
            write.is_type_deliberate = self.type_source != TypeSource::Implied;
        }
        Ok(check)
    }
}

/// The names of `cfgctl` include their prefix.
fn no_layers() -> Layers {
    Layers::single(Vec::new())
}
