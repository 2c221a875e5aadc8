//! Writes by name, where a name is a key or a field such as `database.port`.
//!
//! The member resolves the names and writes in one call. The client makes [the same plan](crate::data::names) itself
//! if its keyring must decrypt or encrypt a document, for a proposal, and at a server that lacks the call. It then reads
//! the keys, and commits a transaction that fails if they have changed.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::iter::once;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_paths::{Layers, path};
use cfgstore_proto::cfgstore::v1::name_write::Kind;
use cfgstore_proto::cfgstore::v1::names_client::NamesClient;
use cfgstore_proto::cfgstore::v1::{WriteNamesRequest, WriteNamesResponse};
use cfgstore_proto::{ErrorCode, etcdserverpb as pb};
use cfgstore_seal::is_envelope;
use futures_util::{StreamExt, stream};

use crate::calls::expiring::check_expiring_count;
use crate::client::Client;
use crate::data::comment::Comment;
use crate::data::keyspace::Keyspace;
use crate::data::kv::{KeyValue, revision};
use crate::data::names::{Keys, Plan, Stored, as_json};
use crate::data::txn::{Txn, TxnOutcome};
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, send};
use crate::violations::Violations;

const MAX_CONCURRENT_READS: usize = 16;

impl Client {
    /// Commits a transaction whose conditions and writes have names in the first of `layers`. The layers are whole
    /// prefixes, and the first begins with the client's own.
    ///
    /// A name is a field if no key has that name and a document exists for it. The call refuses to create a key that
    /// would hide a field, and to replace an encrypted value with plaintext. Otherwise it is like [`Client::txn`].
    pub async fn write_names(&self, layers: &Layers, txn: Txn) -> Result<TxnOutcome> {
        let named = NamedTxn::new(self, layers, &txn)?;
        self.retry_while_contended(named.operation, &named.about, || self.try_write_names(&named))
            .await
    }

    /// Reads what [`Client::write_names`] would do now, and returns that as a transaction on keys, for
    /// [`Client::propose`] or [`Client::txn`]. It conflicts once a document that it rests on has changed.
    pub async fn resolve_names(&self, layers: &Layers, txn: &Txn) -> Result<Txn> {
        let named = NamedTxn::new(self, layers, txn)?;
        let plan = self.plan_names(&named).await?;
        Ok(named.txn_on_keys(plan.txn))
    }

    /// Like [`Client::expire`] for a name, which must not be a field.
    pub async fn expire_name(
        &self,
        layers: &Layers,
        name: &[u8],
        ttl: Duration,
        if_revision: Option<i64>,
    ) -> Result<i64> {
        let key = self.key_of_name(layers, name);
        let expired = self.expire(&key, ttl, if_revision).await;
        self.refuse_field(layers, name, expired).await
    }

    /// Like [`Client::ttl`] for a name, which must not be a field.
    pub async fn ttl_of_name(&self, layers: &Layers, name: &[u8]) -> Result<Option<Duration>> {
        let ttl = self.ttl(&self.key_of_name(layers, name)).await;
        self.refuse_field(layers, name, ttl).await
    }

    /// Like [`Client::check_value`] for a name. For a field, it checks the document with that value.
    pub async fn check_value_of_name(
        &self,
        layers: &Layers,
        name: &[u8],
        value: Bytes,
    ) -> Result<Violations> {
        if path::parent(name).is_some() {
            let set = Txn::new()
                .set(name, as_json(&value).unwrap_or_default())
                .allow_plaintext();
            match self.resolve_names(layers, &set).await {
                Ok(txn) => {
                    if let Some((key, Some(value), _)) = txn.values().next() {
                        return self.check_value(key, value.clone()).await;
                    }
                }
                // No document exists for the name, so a put would write a key.
                Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::InvalidArgument) => {}
                Err(error) => return Err(error),
            }
        }
        self.check_value(self.key_of_name(layers, name), value).await
    }

    /// Passes on the result of a call for a key, unless the key is missing because the name is a field.
    async fn refuse_field<T>(&self, layers: &Layers, name: &[u8], result: Result<T>) -> Result<T> {
        let is_missing = |error: &Error| matches!(error.kind, ErrorKind::NotFound | ErrorKind::Conflict);
        if result.as_ref().is_err_and(is_missing) && path::parent(name).is_some() {
            let expiry = Txn::new().expire(name, Duration::from_secs(1));
            self.resolve_names(layers, &expiry).await?;
        }
        result
    }

    /// Returns the key that has this name in the first layer, without the client's prefix.
    fn key_of_name(&self, layers: &Layers, name: &[u8]) -> Vec<u8> {
        self.keyspace()
            .strip([&layers.prefixes()[0], name].concat().into())
            .to_vec()
    }

    /// Makes one attempt. Returns `None` if a concurrent write has prevented it.
    async fn try_write_names(&self, named: &NamedTxn<'_>) -> Result<Option<TxnOutcome>> {
        if self.may_have_names_call() && !named.needs_keyring() {
            match self.write_names_at_member(named).await {
                Err(error) if error.kind == ErrorKind::Unsupported => self.note_missing_names_call(),
                Err(error) if error.code == Some(ErrorCode::Contention) => return Ok(None),
                outcome => return outcome.map(Some),
            }
        }
        // The box keeps the future of the usual write small.
        Box::pin(self.write_names_at_client(named)).await
    }

    async fn write_names_at_member(&self, named: &NamedTxn<'_>) -> Result<TxnOutcome> {
        let mut request = named.request.clone();
        request.fence = self.fence_for_member().await?;
        for write in &mut request.writes {
            if matches!(write.kind(), Kind::Put | Kind::PutBytes | Kind::Set) {
                let key = named.keyspace.key(&write.name)?;
                write.value = named.keyspace.seal(&key, std::mem::take(&mut write.value))?;
            }
        }

        // An expiring key may be a lock. During an election or an outage, a read waits or fails cleanly, whereas a failed
        // write would leave it unknown whether the lock was taken.
        if named.txn.expiring().next().is_some() {
            let mut check = request.clone();
            (check.check_only, check.allow_plaintext) = (true, true);
            for write in check.writes.iter_mut().filter(|write| write.ttl_secs != 0) {
                write.value.clear();
            }
            let call = Call::read(named.operation, &named.about);
            let checked = send!(self, call, NamesClient, write, check).await;
            named.check_conditions(&checked.map_err(Error::naming_outage)?)?;
        }

        let call = Call::new(named.operation, &named.about, named.txn.writes());
        let comment = Comment::new(named.txn.reason())?;
        let response = send!(self, call, NamesClient, write, request, comment).await?;
        named.check_conditions(&response)?;
        self.record_cluster_id(response.header.as_ref());
        Ok(TxnOutcome {
            revision: revision(response.header),
            deleted: response.deleted,
        })
    }

    async fn write_names_at_client(&self, named: &NamedTxn<'_>) -> Result<Option<TxnOutcome>> {
        let plan = self.plan_names(named).await?;
        let removes_field = plan.removes_field;
        let txn = named.txn_on_keys(plan.txn);
        match self.commit(named.operation, &named.about, txn).await {
            // If the caller's own condition has become false, the next plan says so.
            Err(error) if !error.conflicts.is_empty() => Ok(None),
            Err(error) => Err(error),
            Ok(outcome) => Ok(Some(TxnOutcome {
                deleted: outcome.deleted || removes_field,
                ..outcome
            })),
        }
    }

    /// Reads the keys that a plan asks for, until it asks for no further one.
    async fn plan_names(&self, named: &NamedTxn<'_>) -> Result<Plan> {
        let mut keys = ReadKeys {
            keyspace: &named.keyspace,
            known: HashMap::new(),
            wanted: RefCell::default(),
        };
        loop {
            let plan = Plan::new(&named.request, &keys);
            let wanted = keys.wanted.take();
            if wanted.is_empty() {
                return named.checked(plan?, &keys);
            }

            let mut reads = stream::iter(wanted)
                .map(|key| self.read_for_plan(named, key))
                .buffer_unordered(MAX_CONCURRENT_READS);
            while let Some(read) = reads.next().await {
                let (key, known) = read?;
                keys.known.insert(key, known);
            }
        }
    }

    async fn read_for_plan(&self, named: &NamedTxn<'_>, key: Vec<u8>) -> Result<(Vec<u8>, Known)> {
        let request = pb::RangeRequest {
            key: key.clone().into(),
            ..pb::RangeRequest::default()
        };
        let call = Call::read(named.operation, &named.about);
        let read = self.read_range(call, request).await;
        if let Ok(response) = &read {
            self.check_fenced_store(response.header.as_ref())?;
        }
        let known = match read {
            Ok(mut response) => match response.kvs.pop() {
                Some(stored) => Known::Present {
                    is_sealed: is_envelope(&stored.value),
                    kv: KeyValue::from_wire(stored, &named.keyspace),
                },
                None => Known::Absent,
            },
            Err(error) if error.kind == ErrorKind::Denied => Known::Unreadable(Box::new(error)),
            Err(error) => return Err(error),
        };
        Ok((key, known))
    }
}

/// A caller's transaction, in the forms that its attempts need.
struct NamedTxn<'a> {
    txn: &'a Txn,
    /// Its values are not sealed yet.
    request: WriteNamesRequest,
    /// The key space of the first layer.
    keyspace: Keyspace,
    /// The client's own key space, to which the keys of results and errors are relative.
    client_keyspace: &'a Keyspace,
    /// Errors call it "`operation` of `about`".
    operation: &'static str,
    about: Vec<u8>,
}

impl<'a> NamedTxn<'a> {
    fn new(client: &'a Client, layers: &Layers, txn: &'a Txn) -> Result<NamedTxn<'a>> {
        check_expiring_count(txn)?;
        let keyspace = client.keyspace().of_layers(&layers.prefixes()[..1]);
        let request = txn.to_names(layers, &keyspace)?;
        let (operation, about) = match &request.writes[..] {
            [only]
                if request
                    .conditions
                    .iter()
                    .all(|condition| condition.name == only.name) =>
            {
                let operation = match only.kind() {
                    Kind::Put | Kind::PutBytes => "put",
                    Kind::Set => "set",
                    Kind::Delete => "delete",
                    Kind::Remove => "remove",
                    Kind::Expire => "expire",
                };
                (operation, client.key_of_name(layers, &only.name))
            }
            _ => ("transaction", Vec::new()),
        };
        Ok(NamedTxn {
            txn,
            request,
            keyspace,
            client_keyspace: client.keyspace(),
            operation,
            about,
        })
    }

    /// Returns whether the keyring has a say in a dotted name. No member may see such a value.
    fn needs_keyring(&self) -> bool {
        let conditions = self.request.conditions.iter().map(|condition| &condition.name);
        for name in conditions.chain(self.request.writes.iter().map(|write| &write.name)) {
            if path::parent(name).is_none() {
                continue;
            }
            for key in once(&name[..]).chain(path::documents(name).map(|(key, _)| key)) {
                for layer in &self.request.layers {
                    if self.keyspace.seals_any_part_of(&[layer, key].concat()) {
                        return true;
                    }
                }
            }
        }
        false
    }

    fn check_conditions(&self, response: &WriteNamesResponse) -> Result<()> {
        let first_layer = self.client_keyspace.strip(self.request.layers[0].clone());
        self.txn
            .check_named_conditions(&first_layer, &response.false_conditions)
    }

    /// Returns a plan of the client's, unless something stands against it.
    fn checked(&self, plan: Plan, keys: &ReadKeys<'_>) -> Result<Plan> {
        // A key that could not be read counts as absent, which proves nothing about a condition.
        for key in plan.txn.compared_keys() {
            if let Some(Known::Unreadable(denial)) = keys.known.get(key) {
                return Err(Error::clone(denial));
            }
        }
        let first_layer = self.client_keyspace.strip(self.request.layers[0].clone());
        self.txn
            .check_named_conditions(&first_layer, &plan.false_conditions)?;
        match plan.objection {
            Some(objection) => Err(objection),
            None => Ok(plan),
        }
    }

    fn txn_on_keys(&self, planned: Txn) -> Txn {
        planned
            .relative_to(self.client_keyspace)
            .comment(self.txn.reason())
    }
}

enum Known {
    Present { kv: KeyValue, is_sealed: bool },
    Absent,
    Unreadable(Box<Error>),
}

/// The keys that the client has read for a plan. Any other key counts as absent, and is noted as wanted.
struct ReadKeys<'a> {
    keyspace: &'a Keyspace,
    known: HashMap<Vec<u8>, Known>,
    wanted: RefCell<BTreeSet<Vec<u8>>>,
}

impl Keys for ReadKeys<'_> {
    fn get(&self, key: &[u8]) -> Option<Stored<'_>> {
        let Some(known) = self.known.get(key) else {
            self.wanted.borrow_mut().insert(key.to_vec());
            return None;
        };
        let Known::Present { kv, is_sealed } = known else {
            return None;
        };
        Some(Stored {
            value: &kv.value,
            is_sealed: *is_sealed,
            unopened: kv.unopened.as_deref(),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            lease: kv.lease,
        })
    }

    fn may_read(&self, key: &[u8]) -> bool {
        !matches!(self.known.get(key), Some(Known::Unreadable(_)))
    }

    fn will_seal(&self, key: &[u8]) -> bool {
        // If the keyring cannot be read, sealing fails later with the reason.
        self.keyspace.seals(key).unwrap_or(true)
    }
}
