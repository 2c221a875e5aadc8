//! Compares all keys of the two sides, and merges the differences.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_seal::is_envelope;

use crate::Budget;
use crate::error::{Error, shown};
use crate::names::{self, Name, Origin};
use crate::rows::{self, Path, Reason, Row, Scope};
use crate::sides::{Entry, Side};

/// Each path costs a pass over its document.
const MAX_PATHS_PER_KEY: usize = 2_000;

/// What to compare.
pub struct Request<'a> {
    /// The environment with the new values.
    pub source: &'a Side,
    /// The environment that would get them.
    pub target: &'a Side,
    /// The [`outer_keys`](crate::outer_keys) that the user may read, each with its entry if it exists.
    pub outer: &'a [(Bytes, Option<Entry>)],
    /// The keys, folders and paths to compare, without the prefix. An empty list selects everything.
    pub only: &'a [String],
    /// Names that count as if they were in the target's list.
    pub except: &'a [String],
    /// Whether secrets are decrypted and compared, instead of skipped.
    pub secrets: bool,
    /// Ends the comparison with its error.
    pub budget: Budget<'a>,
}

/// The result of a comparison.
#[derive(Default)]
pub struct Plan {
    /// The keys of both sides, in ascending order.
    pub keys: Vec<Key>,
    /// The keys that hold a list or could get one, and the revisions that they must still have at the proposal.
    pub lists: Vec<(Bytes, i64)>,
    /// Likely mistakes that do not stop a promotion.
    pub warnings: Vec<String>,
}

/// A key that at least one side has.
pub struct Key {
    /// The name in the target.
    pub key: Bytes,
    /// Neither its values nor its paths may be shown.
    pub is_secret: bool,
    /// The differences. A caller may remove or skip some, but must keep their order.
    pub rows: Vec<Row>,
    /// That of the target's key, or 0 if there is none.
    pub revision: i64,
    is_covered: bool,
    before: Option<Bytes>,
    after: Option<Bytes>,
}

impl Plan {
    /// Compares the two sides.
    pub fn new(request: &Request) -> Result<Plan, Error> {
        let Request { source, target, .. } = *request;
        if source.entries.iter().all(|kv| kv.is_leased || source.is_list(kv)) {
            return Err(Error::Invalid(format!(
                "the source {:?} has no permanent keys; check the prefix",
                shown(&source.prefix)
            )));
        }
        let mut plan = Plan::default();
        let mut names = names::collect(request, &mut plan)?;
        let mut pairs = BTreeMap::<_, [Option<&Entry>; 2]>::new();
        for (at, side) in [target, source].into_iter().enumerate() {
            for kv in &side.entries {
                pairs.entry(side.name(kv)).or_default()[at] = Some(kv);
            }
        }
        for (name, [old, new]) in pairs {
            if !old.is_some_and(|kv| target.is_list(kv)) && !new.is_some_and(|kv| source.is_list(kv)) {
                (request.budget)(size_of::<Key>() + target.prefix.len())?;
                let key = [&target.prefix, name].concat().into();
                plan.keys
                    .push(Key::compare(request, key, [old, new], &mut names)?);
            }
        }
        names::report_unknown(&names, &target.prefix, &mut plan.warnings)?;
        if target.entries.is_empty() {
            plan.warnings
                .push(format!("the target {:?} has no keys", shown(&target.prefix)));
        }
        Ok(plan)
    }

    /// Returns the keys with a difference that is not skipped.
    pub fn changed(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(|key| key.taken().next().is_some())
    }
}

impl Key {
    fn compare(
        request: &Request,
        key: Bytes,
        [old, new]: [Option<&Entry>; 2],
        names: &mut [Name],
    ) -> Result<Key, Error> {
        let mut scope = Scope {
            key: &key,
            budget: request.budget,
            only: Vec::from_iter(request.only.is_empty().then(Path::new)),
            kept: Vec::new(),
        };
        let mut named = Vec::new();
        for name in names {
            let Some(path) = rows::path_in(&name.text, &key) else {
                continue;
            };
            (request.budget)(rows::size_bytes(&path))?;
            match name.origin {
                Origin::Only => scope.only.push(path.clone()),
                // The keys are in order, so the shorter key that holds the path has been seen.
                _ if old.is_none() && name.is_held => scope.kept.push(Path::new()),
                _ => scope.kept.push(path.clone()),
            }
            named.push((name, path));
        }
        let stored = || old.into_iter().chain(new);
        let is_covered = request.target.seals(&key);
        let is_secret = stored().any(|kv| is_envelope(&kv.value)) || is_covered;
        let is_variable = request.target.variable(&key).is_some();
        let is_named = named
            .iter()
            .any(|(name, _)| name.origin == Origin::Only && name.text == key);
        let skipped = match () {
            () if !is_variable && new.is_some_and(|kv| request.source.variable(&kv.key).is_some()) => {
                Some(Reason::UNDECLARED)
            }
            () if is_variable && new.is_none() => Some(Reason::OWN_VARIABLE),
            () if stored().any(|kv| kv.is_leased) => Some(Reason::LEASED),
            () if is_secret && scope.kept.iter().any(Path::is_empty) => Some(Reason::KEPT),
            () => (is_secret && !request.secrets).then_some(Reason::SEALED),
        };
        let [mut before, mut after] = [old, new].map(|kv| kv.map(|kv| kv.value.clone()));
        let opens = is_secret && skipped.is_none() && !scope.only.is_empty();
        if opens {
            before = old.map(|kv| request.target.open(kv)).transpose()?;
            after = new.map(|kv| request.source.open(kv)).transpose()?;
        }
        if !named.is_empty() {
            let documents = [&before, &after].map(|value| value.as_deref().map(rows::document));
            let is_unopened = is_secret && !opens;
            for (name, path) in named {
                (request.budget)(0)?;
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
                parts: Vec::new(),
            }],
            // Most variables differ on purpose, such as the database's name.
            None if is_variable => {
                let mut row = rows::row(
                    &[],
                    before.clone(),
                    after.clone(),
                    scope.kept.iter().any(Path::is_empty),
                );
                row.skipped = row
                    .skipped
                    .or((old.is_some() && !is_named).then_some(Reason::VARIABLE));
                vec![row]
            }
            None => scope.rows(before.as_ref(), after.as_ref())?,
        };
        Ok(Key {
            revision: old.map_or(0, |kv| kv.revision),
            key,
            is_secret,
            rows,
            is_covered: is_covered || is_variable,
            before,
            after,
        })
    }

    fn taken(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(|row| row.skipped.is_none())
    }

    /// Returns the new value in plaintext, or `None` to delete the key. It takes the rows that are not skipped.
    pub fn merged(&self, budget: Budget) -> Result<Option<Vec<u8>>, Error> {
        let rows = self.taken().flat_map(|row| match &row.parts[..] {
            [] => std::slice::from_ref(row),
            parts => parts,
        });
        let (rows, key) = (Vec::from_iter(rows), shown(&self.key));
        if rows.len() > MAX_PATHS_PER_KEY {
            return Err(Error::Invalid(format!(
                "nothing is proposed: more than {MAX_PATHS_PER_KEY} paths of {key} differ; promote them in parts with \
                 --only, or replace the key with `cfgctl cp --force --propose`"
            )));
        }
        match rows::merge(self.before.as_deref(), self.after.as_deref(), &rows, 0, budget)? {
            Some(_) if self.is_secret && !self.is_covered => Err(Error::Plaintext(key)),
            merged => Ok(merged),
        }
    }
}
