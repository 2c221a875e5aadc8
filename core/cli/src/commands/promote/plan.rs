//! Compares all keys of the two sides, and turns the differences into a transaction.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Error, ErrorKind, KeyValue, Txn};

use super::names::{Name, Origin};
use super::rows::{self, Path, Row, Scope};
use super::sides::Sides;
use crate::arguments::Environments;
use crate::failure::Failure;
use crate::value::to_line;

/// Each path costs a pass over its document.
const MAX_PATHS_PER_KEY: usize = 2_000;

/// The keys of both sides, in order.
pub struct Plan<'a> {
    pub keys: Vec<Key>,
    pub sides: &'a Sides,
}

pub struct Key {
    /// The name in the target.
    pub key: Bytes,
    /// Neither its values nor its paths may be shown.
    pub is_secret: bool,
    pub rows: Vec<Row>,
    /// That of the target's key, or 0 if there is none.
    pub revision: i64,
    before: Option<Bytes>,
    after: Option<Bytes>,
}

impl<'a> Plan<'a> {
    pub fn new(arguments: &Environments, sides: &'a Sides, names: &mut [Name]) -> Result<Plan<'a>, Failure> {
        let Sides { source, target } = sides;
        let mut pairs = BTreeMap::<_, [Option<&KeyValue>; 2]>::new();
        for (at, side) in [target, source].into_iter().enumerate() {
            for kv in &side.found.kvs {
                pairs.entry(side.name(kv)).or_default()[at] = Some(kv);
            }
        }
        let mut keys = Vec::new();
        for (name, [old, new]) in pairs {
            if !old.is_some_and(|kv| target.is_list(kv)) && !new.is_some_and(|kv| source.is_list(kv)) {
                let key = [target.prefix.as_bytes(), name].concat().into();
                keys.push(Key::compare(arguments, sides, key, [old, new], names)?);
            }
        }
        Ok(Plan { keys, sides })
    }

    pub fn changed(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(|key| key.taken().next().is_some())
    }

    /// Adds the writes, each on the condition that its key is still as it was read.
    pub fn txn(&self, mut txn: Txn) -> Result<Txn, Failure> {
        for key in self.changed() {
            txn = txn.if_revision(&key.key, key.revision);
            txn = match key.merged()? {
                None => txn.delete(&key.key),
                Some(_) if key.is_secret && !self.sides.target.seals(&key.key) => {
                    let message = format!(
                        "nothing is proposed: key {} would hold a secret as plaintext; add a pattern for it to the keyring",
                        to_line(&key.key)
                    );
                    return Err(Error::new(ErrorKind::Sealed, message).into());
                }
                Some(value) => txn.put(&key.key, value),
            };
        }
        Ok(txn)
    }
}

impl Key {
    fn compare(
        arguments: &Environments,
        sides: &Sides,
        key: Bytes,
        [old, new]: [Option<&KeyValue>; 2],
        names: &mut [Name],
    ) -> Result<Key, Failure> {
        let mut scope = Scope {
            only: Vec::from_iter(arguments.only.is_empty().then(Path::new)),
            kept: Vec::new(),
        };
        let mut named = Vec::new();
        for name in names {
            let Some(path) = rows::path_in(&name.text, &key) else {
                continue;
            };
            match name.origin {
                Origin::Only => scope.only.push(path.clone()),
                // The keys are in order, so the shorter key that holds the path has been seen.
                _ if old.is_none() && name.is_held => scope.kept.push(Path::new()),
                _ => scope.kept.push(path.clone()),
            }
            named.push((name, path));
        }
        let stored = || old.into_iter().chain(new);
        let is_secret = stored().any(|kv| is_envelope(&kv.value)) || sides.target.seals(&key);
        let skipped = match () {
            () if stored().any(|kv| kv.lease != 0) => Some(rows::LEASED),
            () if is_secret && scope.kept.iter().any(Path::is_empty) => Some(rows::KEPT),
            () => (is_secret && !arguments.secrets).then_some(rows::SEALED),
        };
        let [mut before, mut after] = [old, new].map(|kv| kv.map(|kv| kv.value.clone()));
        let opens = is_secret && skipped.is_none() && !scope.only.is_empty();
        if opens {
            before = old.map(|kv| sides.target.open(kv)).transpose()?;
            after = new.map(|kv| sides.source.open(kv)).transpose()?;
        }
        if !named.is_empty() {
            let documents = [&before, &after].map(|value| value.as_deref().map(rows::document));
            let is_unopened = is_secret && !opens;
            for (name, path) in named {
                let [in_old, in_new] = documents
                    .each_ref()
                    .map(|it| rows::find(it.iter().flatten().next(), &path).is_some());
                let skips_text = name.origin != Origin::Only && documents.contains(&Some(None));
                name.is_found |= path.is_empty() || is_unopened || in_old || in_new || skips_text;
                name.is_held |= !path.is_empty() && (in_old || is_unopened && old.is_some());
            }
        }
        let rows = match skipped {
            _ if before == after || scope.only.is_empty() => Vec::new(),
            Some(_) => vec![Row {
                path: Path::new(),
                before: None,
                after: None,
                skipped,
            }],
            None => scope.rows(before.as_ref(), after.as_ref()).map_err(|_| {
                Failure::invalid(format!(
                    "--only names a part of a value in {} that is promoted whole, because it is not an object on \
                     both sides; name the whole list or value",
                    to_line(&key)
                ))
            })?,
        };
        Ok(Key {
            revision: old.map_or(0, |kv| kv.mod_revision),
            key,
            is_secret,
            rows,
            before,
            after,
        })
    }

    pub fn taken(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(|row| row.skipped.is_none())
    }

    fn merged(&self) -> Result<Option<Vec<u8>>, Failure> {
        let (rows, key) = (Vec::from_iter(self.taken()), to_line(&self.key));
        if rows.len() > MAX_PATHS_PER_KEY {
            return Err(Failure::invalid(format!(
                "nothing is proposed: more than {MAX_PATHS_PER_KEY} paths of {key} differ; promote them in parts with \
                 --only, or replace the key with `cfgctl cp --force --propose`"
            )));
        }
        // The rows come from these documents, so no edit fails. Its error could quote a name in a secret.
        rows::merge(self.before.as_deref(), self.after.as_deref(), &rows, 0)
            .map_err(|_| Failure::new(&format!("nothing is proposed: cannot merge the values of {key}")))
    }
}
