//! `/console/differences` reads two prefixes with the user's rights, so that the page gets only what it shows.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cfgstore_client::LiveKeyring;
use cfgstore_client::documents::Value as Document;
use cfgstore_client::seal::is_managed;
use cfgstore_common::namespace::RESERVED_PREFIX;
use cfgstore_common::{prefix_range_end, quoted_key};
use cfgstore_gateway::response;
use cfgstore_promotion::{Entry, Error, Key, Plan, Row, find, outer_keys};
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_write_warnings::{SealedParts, Store, hide_likely_secrets, mark, may_read};
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;
use tonic::body::Body;

use super::{Base64, MAX_BODY_BYTES, MAX_VALUE_BYTES, RUNNING, TOO_LARGE, budget, plan, prefixes};
use crate::calls::{invalid, off_thread, read_question};
use crate::counterparts::{Sealed, in_environments};
use crate::store::UserStore;

const MAX_KEYS: i64 = 20_000;

#[derive(Deserialize)]
struct Question {
    source: Base64,
    target: Base64,
    /// The keys to compare, without the prefix. By default, all are compared.
    #[serde(default)]
    named: Vec<Base64>,
    /// One more such key.
    only: Option<Base64>,
    /// Whether the rows keep their unencrypted secrets.
    #[serde(default)]
    reveals: bool,
    /// The ids of the rows to merge. Without it, the answer has the rows.
    selected: Option<HashSet<String>>,
}

struct Sides {
    source: Bytes,
    target: Bytes,
    stored: HashMap<Bytes, KeyValue>,
}

pub(crate) async fn differences(
    store: UserStore<'_>,
    body: &mut Body,
    keyring: Option<Arc<LiveKeyring>>,
) -> Result<Response<Body>, Status> {
    let permit = RUNNING.acquire().await;
    let question: Question = read_question(body).await?;
    let [source, target] = prefixes(question.source, question.target).map_err(invalid)?;
    let ((from, revision), (to, _)) = (read(&store, &source).await?, read(&store, &target).await?);
    let outer = read_outer(&store, &target).await?;
    let named = question.named.into_iter().chain(question.only);
    let named: HashSet<Bytes> = named.map(|Base64(name)| name).collect();
    // The work goes on if the browser disconnects, so it holds the permit.
    let (planned, sides, permit) = off_thread(move || {
        let both = [(&source, &from), (&target, &to)]
            .map(|(prefix, all)| (prefix.clone(), all.iter().map(entry).collect()));
        let keyring = keyring.and_then(|keyring| keyring.for_reading());
        let planned = plan(both, &outer, &named, keyring, &budget());
        let stored = from
            .into_iter()
            .chain(to)
            .map(|it| (it.key.clone(), it))
            .collect();
        (
            planned,
            Sides {
                source,
                target,
                stored,
            },
            permit,
        )
    })
    .await?;
    let mut plan = planned.map_err(invalid)?;
    plan.keys.retain(|key| !key.rows.is_empty());
    let keys = BTreeSet::from_iter(plan.keys.iter().flat_map(|it| sides.keys(it)));
    let sealed = match question.reveals || question.selected.is_some() {
        true => None,
        false => Some(in_environments(&store, keys).await?),
    };
    let text = off_thread(move || {
        let _permit = permit;
        let answer = match question.selected {
            Some(selected) => sides.writes(plan, selected),
            None => sides.rows(&plan, revision, sealed),
        };
        answer.map(|it| it.to_string()).map_err(invalid)
    });
    Ok(response::json(StatusCode::OK, text.await??))
}

async fn read(store: &UserStore<'_>, prefix: &Bytes) -> Result<(Vec<KeyValue>, i64), Status> {
    if RESERVED_PREFIX.starts_with(prefix) {
        return Err(invalid(
            "a prefix includes cfgstore's own keys; name the prefix of an application",
        ));
    }
    let request = RangeRequest {
        key: prefix.clone(),
        range_end: prefix_range_end(prefix),
        limit: MAX_KEYS,
        ..Default::default()
    };
    let Some(found) = store.range(request).await? else {
        return Err(Status::permission_denied(format!(
            "you may not read all of {}; try a longer prefix",
            quoted_key(prefix)
        )));
    };
    let mut sizes = found.kvs.iter().map(|it| it.key.len() + it.value.len());
    if found.more || sizes.clone().sum::<usize>() > MAX_BODY_BYTES || sizes.any(|it| it > MAX_VALUE_BYTES) {
        return Err(invalid(TOO_LARGE));
    }
    Ok((found.kvs, found.header.unwrap_or_default().revision))
}

async fn read_outer(store: &UserStore<'_>, target: &Bytes) -> Result<Vec<(Bytes, Option<Entry>)>, Status> {
    let identity = store.identity().await?;
    let reads = outer_keys(target).map(|key| RangeRequest {
        key: target.slice_ref(key),
        ..Default::default()
    });
    let keys = Vec::from_iter(
        reads
            .filter(|it| may_read(identity.as_ref(), it))
            .map(|it| it.key),
    );
    let stored = store.get_all(&keys).await?;
    Ok(keys
        .into_iter()
        .zip(stored.iter().map(|it| it.as_ref().map(entry)))
        .collect())
}

fn entry(kv: &KeyValue) -> Entry {
    Entry {
        key: kv.key.clone(),
        value: kv.value.clone(),
        revision: kv.mod_revision,
        is_leased: kv.lease != 0,
    }
}

impl Sides {
    fn name<'a>(&self, key: &'a Key) -> &'a [u8] {
        &key.key[self.target.len()..]
    }

    /// The target comes first.
    fn keys(&self, key: &Key) -> [Bytes; 2] {
        [key.key.clone(), [&self.source, self.name(key)].concat().into()]
    }

    fn both(&self, key: &Key) -> [Option<&KeyValue>; 2] {
        self.keys(key).map(|it| self.stored.get(&it))
    }

    /// It changes with either key, so that a selection never stands for values that nobody has seen.
    fn id(&self, key: &Key, row: &Row) -> String {
        let [old, new] = self.both(key).map(|it| it.map_or(0, |it| it.mod_revision));
        let name = BASE64_STANDARD.encode(row.name(self.name(key)));
        format!("{name} {} {old} {new}", row.path.len())
    }

    fn rows(&self, plan: &Plan, revision: i64, mut sealed: Option<Sealed>) -> Result<Value, Error> {
        let (mut rows, budget) = (Vec::new(), budget());
        for key in &plan.keys {
            let values = self.both(key).map(|it| it.map(|it| &it.value[..]));
            let of_secret = match (values.map(|it| it.is_some_and(is_managed)), values) {
                // Each environment has its own encryption key, so two secrets always differ.
                ([true, true], _) => continue,
                ([false, false], _) => "sealed",
                (_, [None, _]) => "missing_secret",
                (_, [_, None]) => "own_variable",
                _ => "variable",
            };
            let keys = self.keys(key);
            let masks = sealed.as_mut().map(|sealed| {
                [0, 1].map(|at| {
                    Mask::new(
                        &keys[at],
                        values[at],
                        values[0].filter(|_| at > 0),
                        sealed.remove(&keys[at]).unwrap_or_default(),
                    )
                })
            });
            for row in &key.rows {
                budget(key.key.len())?;
                let [before, after] = [(0, &row.before), (1, &row.after)].map(|(at, value)| {
                    let value = value.as_ref()?;
                    let old = row.before.as_deref().filter(|_| at > 0);
                    let hidden = masks.as_ref().and_then(|it| it[at].apply(&row.path, value, old));
                    Some(Base64(hidden.map_or(value.clone(), |it| it.to_json().into())))
                });
                rows.push(json!({
                    "id": self.id(key, row),
                    "key": Base64(key.key.clone()),
                    "name": Base64(row.name(self.name(key))),
                    "before": before,
                    "after": after,
                    "skipped": row.skipped.map(|it| if it.0 == "sealed" { of_secret } else { it.0 }),
                }));
            }
        }
        let [source, target] = [&self.source, &self.target].map(|it| Base64(it.clone()));
        let (revision, warnings) = (revision.to_string(), &plan.warnings);
        Ok(
            json!({ "source": source, "target": target, "revision": revision, "rows": rows, "warnings": warnings }),
        )
    }

    fn writes(&self, mut plan: Plan, mut selected: HashSet<String>) -> Result<Value, Error> {
        for key in &mut plan.keys {
            let mut rows = std::mem::take(&mut key.rows);
            rows.retain(|row| row.skipped.is_none() && selected.remove(&self.id(key, row)));
            key.rows = rows;
        }
        if !selected.is_empty() {
            return Err(Error::Invalid(
                "a selected value has just changed; check it, and select it again".to_owned(),
            ));
        }
        let (mut writes, budget) = (Vec::new(), budget());
        for key in plan.changed() {
            writes.push(json!({
                "key": Base64(key.key.clone()),
                "value": key.merged(&budget)?.map(|it| Base64(it.into())),
                "base": self.stored.get(&key.key).map(|it| Base64(it.value.clone())),
                "revision": key.revision.to_string(),
            }));
        }
        let lists = Vec::from_iter(
            plan.lists
                .into_iter()
                .map(|(key, revision)| (Base64(key), revision.to_string())),
        );
        Ok(json!({ "writes": writes, "lists": lists }))
    }
}

/// A field is masked within its document, because the names around it tell whether it is a secret.
struct Mask<'a> {
    key: &'a [u8],
    sealed: SealedParts,
    document: Option<Document>,
}

impl<'a> Mask<'a> {
    fn new(key: &'a [u8], value: Option<&[u8]>, old: Option<&[u8]>, sealed: SealedParts) -> Mask<'a> {
        let document = value.and_then(|it| hide_likely_secrets(key, it, old, &sealed));
        Mask {
            key,
            sealed,
            document,
        }
    }

    fn apply(&self, path: &[String], part: &[u8], old: Option<&[u8]>) -> Option<Document> {
        let document = self.document.as_ref()?;
        match path {
            // Such a row may have only some fields of a flag.
            [] => hide_likely_secrets(self.key, part, old, &self.sealed),
            _ => Some(find(Some(document), path).cloned().unwrap_or_else(|| mark(false))),
        }
    }
}
