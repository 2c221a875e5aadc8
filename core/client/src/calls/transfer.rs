//! Copies and moves keys in one revision.
//!
//! The client reads both sides and sends one transaction, so schemas, permissions and history see ordinary writes, a
//! sealed (encrypted) value is decrypted only in the client, and etcd works too.

mod wording;

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_common::namespace::RESERVED_PREFIX;
use cfgstore_environment::{Declaration, Problem};
use cfgstore_paths::prefix::Subtree;
use cfgstore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::etcdserverpb::response_op::Response;
use cfgstore_proto::{etcdserverpb as pb, mvccpb};
use cfgstore_seal::is_envelope;

use self::wording::TransferError;
use crate::calls::apply::Apply;
use crate::client::Client;
use crate::data::comment::Comment;
use crate::data::keyspace::{Span, printable};
use crate::data::kv::{Range, revision};
use crate::data::txn::Txn;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, send};

/// The default of `--max-txn-ops`. With nested transactions, the server adds up the longest list of conditions or
/// operations at each level, and applies the limit to that sum.
const MAX_TXN_OPS: usize = 128;
/// A large transfer nests its writes in transactions of this length. Three levels of them stay within [`MAX_TXN_OPS`].
const NESTED_TXN_OPS: usize = 40;
const MAX_KEYS: usize = NESTED_TXN_OPS.pow(3);
/// The number of entries that every version of the server accepts in one call of [`Client::apply`], which
/// `check_schemas` uses.
const MAX_APPLY_ENTRIES: usize = 10_000;

/// A request for [`Client::transfer`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transfer {
    /// The key to read.
    pub source: Vec<u8>,
    /// The key to write.
    pub target: Vec<u8>,
    /// Whether both are prefixes. One that ends in a letter or digit means a [`Subtree`].
    pub is_prefix: bool,
    /// Whether the source is deleted.
    pub moves: bool,
    /// Whether existing keys may be replaced.
    pub replaces: bool,
    /// If true, the call only reports what it would change, or why it would fail.
    pub dry_run: bool,
    /// See [`PutOptions::comment`](crate::PutOptions::comment).
    pub comment: String,
}

impl Transfer {
    /// Returns the transfer without the key of a subtree, and the transfer of that key.
    fn split(&self) -> (Transfer, Option<Transfer>) {
        if !self.is_prefix {
            return (self.clone(), None);
        }
        let folder =
            |prefix: &[u8]| Subtree::of_prefix(prefix).map_or_else(|| prefix.to_vec(), Subtree::folder);
        let folders = Transfer {
            source: folder(&self.source),
            target: folder(&self.target),
            ..self.clone()
        };
        let key = Subtree::of_prefix(&self.source).map(|_| Transfer {
            target: self.target.strip_suffix(b"/").unwrap_or(&self.target).to_vec(),
            is_prefix: false,
            ..self.clone()
        });
        (folders, key)
    }
}

/// A key that was copied or moved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransferredKey {
    /// The old name, without the client's prefix.
    pub source: Bytes,
    /// The new name, without the client's prefix.
    pub target: Bytes,
    /// Whether the target existed.
    pub replaced: bool,
    /// The source's lease, which the target has too, or 0 for none.
    pub lease: i64,
}

/// Result of [`Client::transfer`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transferred {
    /// The new revision, or the current one if nothing was written.
    pub revision: i64,
    /// The keys, in order. There are none if the source does not exist.
    pub keys: Vec<TransferredKey>,
}

/// The keys that a transfer has read, and the puts that it would send. The three lists have one item for each key, in
/// the same order.
#[derive(Default)]
struct TransferPlan {
    /// The revision at which both sides were read.
    read_at: i64,
    sources: Vec<mvccpb::KeyValue>,
    keys: Vec<TransferredKey>,
    puts: Vec<pb::PutRequest>,
    /// The revisions of the targets that exist.
    existing: HashMap<Bytes, i64>,
    /// The ranges that were read, each as its source and its target.
    spans: Vec<(Span, Span)>,
}

impl Client {
    /// Copies or moves a key, or up to 64,000 keys with a prefix, in one request and one revision.
    ///
    /// Fails with [`ErrorKind::Conflict`] if a target exists and may not be replaced, or if another client changes
    /// either side meanwhile. Beyond 126 keys, a source key that is deleted meanwhile is left out instead.
    /// It also fails if either side was written after the revision `since`.
    pub async fn transfer(&self, transfer: &Transfer, since: i64) -> Result<Transferred> {
        let comment = Comment::new(&transfer.comment)?;
        let TransferPlan {
            read_at,
            sources,
            mut keys,
            puts,
            spans,
            ..
        } = self.plan_transfer(transfer).await?;
        if keys.is_empty() {
            let revision = read_at;
            return Ok(Transferred { revision, keys });
        }

        // The transaction demands that no key on either side was written after the revision `newest`. A dry run sends
        // the real transaction with -1, which makes that condition fail. Nothing is then written, but the server still
        // checks the size and the permissions.
        let newest = if transfer.dry_run { -1 } else { read_at.min(since) };
        let both_sides = spans.iter().flat_map(|(from, to)| [from, to]);
        let unchanged = both_sides.map(|span| unchanged_since(span, newest)).collect();
        let mut request = build_txn_request(&sources, &puts, unchanged);
        if transfer.moves {
            for (from, _) in spans {
                let delete = Request::RequestDeleteRange(pb::DeleteRangeRequest {
                    key: from.key,
                    range_end: from.range_end,
                    prev_kv: false,
                });
                request.success.push(request_op(delete));
            }
        }

        let call = Call::new(
            if transfer.moves { "move" } else { "copy" },
            &transfer.source,
            !transfer.dry_run,
        );
        let response = send!(self, call, KvClient, txn, request, comment).await;
        let response = response.map_err(|error| explain_size_limits(error, &puts))?;
        self.record_cluster_id(response.header.as_ref());

        if transfer.dry_run {
            self.check_schemas(&keys, &puts).await?;
        } else if response.succeeded {
            // In a large transfer, the put of a key is skipped if its source has been deleted meanwhile.
            let mut written = Vec::new();
            collect_written(&response, &mut written);
            let mut written = written.into_iter();
            keys.retain(|_| written.next() != Some(false));
        } else {
            return Err(Error::new(ErrorKind::Conflict, TransferError::ConcurrentChange));
        }
        let revision = revision(response.header);
        Ok(Transferred { revision, keys })
    }

    /// Returns the writes of [`Client::transfer`] for [`Client::propose`]. There are none if the source does not exist.
    pub async fn transfer_txn(&self, transfer: &Transfer) -> Result<Txn> {
        let plan = self.plan_transfer(transfer).await?;
        let mut txn = Txn::new();
        for ((key, source), put) in plan.keys.iter().zip(plan.sources).zip(plan.puts) {
            txn = txn
                .if_revision(&key.source, source.mod_revision)
                .if_revision(&key.target, plan.existing.get(&put.key).copied().unwrap_or(0))
                .put_with_lease(&key.target, put.value, put.lease);
            if transfer.moves {
                txn = txn.delete(&key.source);
            }
        }
        Ok(txn)
    }

    /// Reads both sides, and prepares the puts.
    async fn plan_transfer(&self, transfer: &Transfer) -> Result<TransferPlan> {
        let (main, key) = transfer.split();
        let main = self.plan_one_range(&main).await?;
        let Some(key) = key else {
            return Ok(main);
        };
        // A user who has just the folder can copy it.
        match self.range(&Range::key(&key.source).keys_only()).await {
            Ok(found) if found.count > 0 => {}
            Err(error) if error.kind != ErrorKind::Denied => return Err(error),
            _ => return Ok(main),
        }

        let mut plan = self.plan_one_range(&key).await?;
        plan.read_at = main.read_at;
        plan.sources.extend(main.sources);
        plan.keys.extend(main.keys);
        plan.puts.extend(main.puts);
        plan.existing.extend(main.existing);
        plan.spans.extend(main.spans);
        Ok(plan)
    }

    /// Plans the transfer of one key or one literal prefix, whose two sides it reads at one revision.
    async fn plan_one_range(&self, transfer: &Transfer) -> Result<TransferPlan> {
        let (from, to) = self.source_and_target_spans(transfer)?;
        let mut sources = range_request(&from);
        sources.limit = MAX_KEYS as i64;
        let sources = self.range_as_is(sources).await?;
        if sources.more {
            return Err(Error::new(
                ErrorKind::TooLarge,
                TransferError::TooManyKeys {
                    count: sources.count,
                    limit: MAX_KEYS,
                },
            ));
        }
        let read_at = revision(sources.header);
        let sources = sources.kvs;
        if sources.is_empty() {
            return Ok(TransferPlan {
                read_at,
                ..TransferPlan::default()
            });
        }

        let mut targets = range_request(&to);
        targets.revision = read_at;
        targets.keys_only = true;
        let targets = self.range_as_is(targets).await?.kvs;
        let existing: HashMap<Bytes, i64> = targets.into_iter().map(|kv| (kv.key, kv.mod_revision)).collect();

        let mut keys = Vec::new();
        let mut puts = Vec::new();
        for kv in &sources {
            let target = Bytes::from([&transfer.target, &kv.key[from.key.len()..]].concat());
            let key = self.keyspace().key(&target)?;
            keys.push(TransferredKey {
                source: self.keyspace().strip(kv.key.clone()),
                target,
                replaced: existing.contains_key(&key),
                lease: kv.lease,
            });
            puts.push(pb::PutRequest {
                value: self.reseal_for_target(kv, &key)?,
                key,
                lease: kv.lease,
                ..Default::default()
            });
        }

        if !transfer.replaces {
            check_targets_absent(&keys)?;
        }
        Ok(TransferPlan {
            read_at,
            sources,
            keys,
            puts,
            existing,
            spans: vec![(from, to)],
        })
    }

    /// Returns the full ranges of the source and the target. Fails if they overlap, or include reserved keys.
    fn source_and_target_spans(&self, transfer: &Transfer) -> Result<(Span, Span)> {
        let span = |name: &[u8]| {
            let range = if transfer.is_prefix {
                Range::prefix(name)
            } else {
                Range::key(name)
            };
            let span = range.span(self.keyspace())?;
            if span.hides_reserved || span.key.starts_with(RESERVED_PREFIX) {
                return Err(Error::invalid(TransferError::IncludesReservedKeys { name }));
            }
            Ok(span)
        };

        let Transfer { source, target, .. } = transfer;
        let spans = (span(source)?, span(target)?);
        if source == target {
            return Err(Error::invalid(TransferError::SourceIsTarget { source }));
        }
        if transfer.is_prefix && (source.starts_with(target) || target.starts_with(source)) {
            return Err(Error::invalid(TransferError::PrefixesOverlap { source, target }));
        }
        Ok(spans)
    }

    /// Returns the value to write at `target`. A seal is bound to the name of its key, so a sealed value is opened and
    /// sealed again. The declaration of an environment and a secret that the server manages cannot be copied.
    fn reseal_for_target(&self, source: &mvccpb::KeyValue, target: &[u8]) -> Result<Bytes> {
        if Declaration::is_entry(&source.key, &source.value) {
            return Err(Problem::Declaration
                .of(&String::from_utf8_lossy(&source.key))
                .into());
        }
        if cfgstore_seal::is_managed(&source.value) {
            return Err(Error::managed_secret(&source.key));
        }

        let (plain, unopened) = self.keyspace().open(&source.key, source.value.clone());
        if let Some(error) = unopened {
            return Err(*error);
        }
        let value = self.keyspace().seal(target, plain)?;
        // Refuse two cases. Without a keyring, the value was not decrypted, and its seal fits only the old name. With a
        // keyring that does not cover the target, the secret would be stored as plain text.
        if is_envelope(&source.value) && (self.options().keyring.is_none() || !is_envelope(&value)) {
            return Err(Error::new(
                ErrorKind::Sealed,
                TransferError::CannotReseal {
                    source: &source.key,
                    target,
                },
            ));
        }
        Ok(value)
    }

    /// Checks the values of a dry run against the schemas of their targets. This needs calls of its own, because a
    /// transaction reports violations only for the puts that it executes.
    async fn check_schemas(&self, keys: &[TransferredKey], puts: &[pb::PutRequest]) -> Result<()> {
        for (keys, puts) in keys.chunks(MAX_APPLY_ENTRIES).zip(puts.chunks(MAX_APPLY_ENTRIES)) {
            let entries = keys.iter().zip(puts);
            let apply = Apply {
                entries: entries
                    .map(|(key, put)| (key.target.to_vec(), put.value.clone()))
                    .collect(),
                dry_run: true,
                ..Apply::default()
            };
            // A server without this call, such as etcd, has no schemas to check.
            match self.apply(&apply).await {
                Err(error) if error.kind != ErrorKind::Unsupported => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

fn range_request(span: &Span) -> pb::RangeRequest {
    pb::RangeRequest {
        key: span.key.clone(),
        range_end: span.range_end.clone(),
        ..Default::default()
    }
}

/// Fails if any target exists.
fn check_targets_absent(keys: &[TransferredKey]) -> Result<()> {
    let mut existing = keys.iter().filter(|key| key.replaced);
    let Some(first) = existing.next().map(|key| printable(&key.target)) else {
        return Ok(());
    };
    let message = match existing.count() {
        0 => TransferError::TargetExists { first },
        more => TransferError::TargetsExist { first, more },
    };
    Err(Error::new(ErrorKind::Conflict, message))
}

/// If a request was too large, this explains which limits apply.
fn explain_size_limits(error: Error, puts: &[pb::PutRequest]) -> Error {
    if error.kind != ErrorKind::TooLarge {
        return error;
    }
    let bytes: usize = puts.iter().map(|put| put.key.len() + put.value.len()).sum();
    let message = format!(
        "nothing is written: {} keys of {bytes} bytes do not fit in one request",
        puts.len()
    );
    let hint = format!(
        "use several longer prefixes, or raise the members' --max-request-bytes (default 1.5 MiB) or \
         --max-txn-ops (default {MAX_TXN_OPS}): {error}"
    );
    error.with_message(cause!("{message}").hint(hint))
}

/// Returns the transaction that writes `puts`.
///
/// The conditions `unchanged` say that neither side has a newer key. They cannot notice a deletion, so each source key
/// needs a condition of its own. If all conditions fit in one list, the transaction is flat, and a deletion makes it
/// fail.
///
/// Otherwise each put is wrapped in a transaction with the condition of its source, and these are bundled in groups of
/// [`NESTED_TXN_OPS`], level by level. A source that was deleted meanwhile then only skips its own put.
fn build_txn_request(
    sources: &[mvccpb::KeyValue],
    puts: &[pb::PutRequest],
    unchanged: Vec<pb::Compare>,
) -> pb::TxnRequest {
    let exists = sources
        .iter()
        .map(|kv| compare(&kv.key, CompareResult::Equal, kv.mod_revision));
    let puts = puts
        .iter()
        .map(|put| request_op(Request::RequestPut(put.clone())));
    let txn = |compare, success| pb::TxnRequest {
        compare,
        success,
        failure: Vec::new(),
    };
    if unchanged.len() + sources.len() <= MAX_TXN_OPS {
        return txn(unchanged.into_iter().chain(exists).collect(), puts.collect());
    }

    let nested = |compare, success| request_op(Request::RequestTxn(txn(compare, success)));
    let mut level: Vec<_> = exists
        .zip(puts)
        .map(|(exists, put)| nested(vec![exists], vec![put]))
        .collect();
    while level.len() > NESTED_TXN_OPS {
        level = level
            .chunks(NESTED_TXN_OPS)
            .map(|group| nested(Vec::new(), group.to_vec()))
            .collect();
    }
    txn(unchanged, level)
}

/// Adds for each put of a transaction from [`build_txn_request`] whether it was executed.
fn collect_written(response: &pb::TxnResponse, written: &mut Vec<bool>) {
    for operation in &response.responses {
        match &operation.response {
            Some(Response::ResponsePut(_)) => written.push(true),
            Some(Response::ResponseTxn(nested)) if nested.succeeded => collect_written(nested, written),
            Some(Response::ResponseTxn(_)) => written.push(false),
            _ => {}
        }
    }
}

fn request_op(request: Request) -> pb::RequestOp {
    pb::RequestOp {
        request: Some(request),
    }
}

/// Returns the condition that no key in a span was written after a revision.
fn unchanged_since(span: &Span, revision: i64) -> pb::Compare {
    pb::Compare {
        range_end: span.range_end.clone(),
        ..compare(&span.key, CompareResult::Less, revision + 1)
    }
}

fn compare(key: &Bytes, result: CompareResult, revision: i64) -> pb::Compare {
    pb::Compare {
        result: result.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    }
}
