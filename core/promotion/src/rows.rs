//! The rules for one key: where its two values differ, and what taking some of the differences gives.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_documents::Value;
use cfgstore_flags::FOLDER;
use cfgstore_paths::{edit, json, path, sealed};

use crate::Budget;
use crate::error::{Error, shown};

/// The names of the members that lead into a document. The whole key has none.
pub type Path = Vec<String>;

/// The fields of a flag that refer to each other, and together decide who gets what.
pub(crate) const RULE_FIELDS: [&str; 3] = ["variants", "defaultVariant", "targeting"];

/// Why a difference is not promoted: its name in JSON, and the text that follows "it" in a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Reason(pub &'static str, pub &'static str);

impl Reason {
    pub(crate) const KEPT: Reason = Reason("kept", "belongs to the target");
    pub(crate) const LEASED: Reason = Reason("leased", "has a lease");
    pub(crate) const SEALED: Reason = Reason("sealed", "is sealed; --secrets includes it");
    /// Naming the variable lifts this one.
    pub const VARIABLE: Reason = Reason(
        "variable",
        "is a variable of the target; --only with its name includes it",
    );
    pub(crate) const UNDECLARED: Reason = Reason(
        "undeclared",
        "is a variable, and the target is no environment; `cfgctl env copy` makes it one",
    );
    pub(crate) const OWN_VARIABLE: Reason = Reason(
        "own_variable",
        "is only in the target; `cfgctl env unset` deletes it",
    );
    const SEALED_PART: Reason = Reason(
        "sealed_part",
        "has a sealed value inside, which cannot be decrypted",
    );
    const UNNAMED: Reason = Reason("unnamed", "has an empty name in its path");
}

/// A difference. It has no values if a lease or a seal is the reason to skip it.
pub struct Row {
    /// The names of the members that lead to it. It is empty for the whole key.
    pub path: Vec<String>,
    /// The target's value.
    pub before: Option<Bytes>,
    /// The source's value.
    pub after: Option<Bytes>,
    /// Why it is not promoted.
    pub skipped: Option<Reason>,
    /// If there are any, the row stands for only these fields of a flag, which move together.
    pub(crate) parts: Vec<Row>,
}

impl Row {
    /// Returns the key followed by the path, in dot notation.
    pub fn name(&self, key: &[u8]) -> Bytes {
        let dot = if self.path.is_empty() { "" } else { "." };
        [key, dot.as_bytes(), path_text(&self.path).as_bytes()]
            .concat()
            .into()
    }
}

/// Returns whether a key holds a feature flag. The rules of two flags must not be merged: the result may be invalid, or
/// reach an audience that neither had.
pub fn is_flag(key: &[u8], value: &[u8]) -> bool {
    key.windows(FOLDER.len()).any(|it| it == FOLDER.as_bytes()) && json::find(value, b"variants").is_some()
}

pub fn size_bytes(path: &[String]) -> usize {
    path.iter().map(|name| size_of::<String>() + name.len()).sum()
}

/// Returns what `name` selects in `key`. Both have their prefix.
pub fn path_in(name: &[u8], key: &[u8]) -> Option<Path> {
    let start = name.strip_suffix(b"*").unwrap_or(name);
    // Readers take the key `a.b` for a path in `a`, and a tree has `a/b` there too.
    if !(start.iter().zip(key)).all(|pair| pair.0 == pair.1 || pair == (&b'.', &b'/')) {
        return None;
    }
    if let Some(rest) = key.get(start.len()..) {
        return (matches!(name, [.., b'*' | b'/']) || matches!(rest, [] | [b'/' | b'.', ..])).then(Path::new);
    }
    let segments = path::segments(name[key.len()..].strip_prefix(b".")?);
    let mut path = Path::from_iter(segments.map(|it| String::from_utf8_lossy(&it).into()));
    path.pop_if(|last| last == "*");
    Some(path)
}

fn path_text(path: &[String]) -> String {
    let escape = |name: &String| name.replace('\\', r"\\").replace('.', r"\.");
    Vec::from_iter(path.iter().map(escape)).join(".")
}

/// Returns `None` for text, binary data, and JSON with a repeated name.
pub fn document(value: &[u8]) -> Option<Value> {
    json::parse(value).and_then(|_| Value::of_stored(value).ok())
}

/// Returns the part of a document at the path of a [`Row`].
pub fn find<'a>(document: Option<&'a Value>, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(document?, |value, name| match value {
        Value::Object(members) => members.iter().find(|it| it.0 == *name).map(|it| &it.1),
        Value::Array(items) => items.get(path::index(name.as_bytes())?),
        _ => None,
    })
}

/// The paths of one key that are selected, and those that belong to the target.
pub struct Scope<'a> {
    pub key: &'a [u8],
    pub budget: Budget<'a>,
    pub only: Vec<Path>,
    pub kept: Vec<Path>,
}

impl Scope<'_> {
    pub fn rows(&self, before: Option<&Bytes>, after: Option<&Bytes>) -> Result<Vec<Row>, Error> {
        let mut rows = Vec::new();
        let [old, new] = [before, after].map(|value| value.map(|value| document(value)));
        let is_opaque = matches!(old, Some(None)) || matches!(new, Some(None));
        let (old, new) = (old.flatten(), new.flatten());
        if !is_opaque && before.into_iter().chain(after).any(|it| is_flag(self.key, it)) {
            rows = self.flag_rows(old.as_ref(), new.as_ref())?;
        } else if !is_opaque {
            self.walk(&mut Path::new(), old.as_ref(), new.as_ref(), &mut rows)?;
        } else if self.only.iter().any(Path::is_empty) {
            // Nobody can tell whether such a value has a path that is kept.
            let is_kept = !self.kept.is_empty();
            rows.extend((before != after).then(|| row(&[], before.cloned(), after.cloned(), is_kept)));
        } else if (self.only.iter()).any(|path| find(old.as_ref().or(new.as_ref()), path).is_some()) {
            return Err(self.indivisible());
        }
        Ok(rows)
    }

    /// A flag moves whole, unless a name divides it. Its `RULE_FIELDS` are then still one row.
    fn flag_rows(&self, old: Option<&Value>, new: Option<&Value>) -> Result<Vec<Row>, Error> {
        let mut fields = Vec::new();
        self.walk(&mut Path::new(), old, new, &mut fields)?;
        if fields.iter().all(|it| it.path.is_empty()) {
            return Ok(fields);
        }
        let has_kept = |rows: &[Row]| rows.iter().any(|it| it.skipped == Some(Reason::KEPT));
        let whole = |is_kept| Ok(vec![row(&[], text(old), text(new), is_kept)]);
        if self.only.iter().any(Path::is_empty) && !has_kept(&fields) {
            return whole(false);
        }
        // A flag that is created or deleted must not end up as a fragment.
        let is_one_sided = old.is_none() || new.is_none();
        let names = Vec::from_iter(RULE_FIELDS.into_iter().chain(is_one_sided.then_some("state")));
        let (rule, mut rows): (Vec<_>, Vec<_>) =
            fields.into_iter().partition(|it| names.contains(&&*it.path[0]));
        if rule.is_empty() && old.is_some() {
            return Ok(rows);
        } else if is_one_sided && has_kept(&rule) || new.is_none() && has_kept(&rows) {
            return whole(true);
        }
        let all = Scope {
            only: names.iter().map(|&name| vec![name.to_owned()]).collect(),
            kept: Vec::new(),
            ..*self
        };
        let mut parts = Vec::new();
        all.walk(&mut Path::new(), old, new, &mut parts)?;
        if !parts
            .iter()
            .all(|part| self.only.iter().any(|it| part.path.starts_with(it)))
        {
            return Err(self.indivisible());
        }
        let [before, after] = [old, new].map(|flag| {
            let members = members(Some(flag?))?.iter().filter(|it| names.contains(&&*it.0));
            text(Some(&Value::Object(members.cloned().collect())))
        });
        // Whole fields, because a member with an empty name has no path.
        parts.dedup_by(|a, b| a.path[0] == b.path[0]);
        let parts = Vec::from_iter(parts.iter().map(|it| row(&it.path[..1], None, None, false)));
        if !parts.is_empty() {
            rows.insert(
                0,
                Row {
                    parts,
                    ..row(&[], before, after, has_kept(&rule))
                },
            );
        }
        Ok(rows)
    }

    fn indivisible(&self) -> Error {
        Error::Invalid(format!(
            "--only names a part of a value in {} that is promoted whole, because it is a flag's rule (variants, \
             defaultVariant and targeting), a new flag, or not an object on both sides; name the whole list, flag or value",
            shown(self.key)
        ))
    }

    fn walk(
        &self,
        path: &mut Path,
        old: Option<&Value>,
        new: Option<&Value>,
        rows: &mut Vec<Row>,
    ) -> Result<(), Error> {
        if old == new {
            return Ok(());
        }
        (self.budget)(0)?;
        let covers = |paths: &[Path]| paths.iter().any(|it| path.starts_with(it));
        let differs_inside = |paths: &[Path]| {
            let mut inside = paths.iter().filter_map(|it| it.strip_prefix(&path[..]));
            inside.try_fold(false, |differs, rest| {
                (self.budget)(0).map(|()| differs || !rest.is_empty() && find(old, rest) != find(new, rest))
            })
        };
        let (is_selected, keeps_part) = (covers(&self.only), differs_inside(&self.kept)?);
        if !is_selected && !differs_inside(&self.only)? {
            return Ok(());
        }
        // An object that only one side has is one difference, unless a part of it must stay behind.
        let divides = old.is_some() && new.is_some() || !is_selected || keeps_part;
        let Some((old_members, new_members)) = members(old).zip(members(new)).filter(|_| divides) else {
            if !is_selected {
                return Err(self.indivisible());
            }
            (self.budget)(size_of::<Row>() + self.key.len() + size_bytes(path))?;
            rows.push(row(path, text(old), text(new), keeps_part || covers(&self.kept)));
            return Ok(());
        };
        let [mut olds, mut news] = [old_members, new_members]
            .map(|members| HashMap::<_, _>::from_iter(members.iter().map(|(name, value)| (name, value))));
        for (name, _) in old_members.iter().chain(new_members) {
            path.push(name.clone());
            self.walk(path, olds.remove(name), news.remove(name), rows)?;
            path.pop();
        }
        Ok(())
    }
}

fn text(value: Option<&Value>) -> Option<Bytes> {
    value.map(|value| value.to_json().into())
}

/// Lists are not divided: after an insertion, the same position means another item.
fn members(value: Option<&Value>) -> Option<&[(String, Value)]> {
    match value {
        None => Some(&[]),
        Some(object @ Value::Object(members)) if !object.is_sealed() => Some(members),
        Some(_) => None,
    }
}

pub(crate) fn row(path: &[String], before: Option<Bytes>, after: Option<Bytes>, is_kept: bool) -> Row {
    // A seal is bound to the name of a key, so a copy of one inside a document could not be opened.
    let is_secret = before.iter().chain(&after).any(|it| sealed::occurs_in(it));
    let skipped = match () {
        () if is_kept => Some(Reason::KEPT),
        () if is_secret => Some(Reason::SEALED_PART),
        () => path.iter().any(String::is_empty).then_some(Reason::UNNAMED),
    };
    Row {
        path: path.to_vec(),
        // The plaintext opposite a seal may be the same secret.
        before: before.filter(|_| !is_secret),
        after: after.filter(|_| !is_secret),
        skipped,
        parts: Vec::new(),
    }
}

/// Returns the target's value with these rows of the source's. Every other byte stays.
///
/// The values lie at `depth` in their documents. Each parent is read and written once, however many rows it has.
pub fn merge(
    old: Option<&[u8]>,
    new: Option<&[u8]>,
    rows: &[&Row],
    depth: usize,
    budget: Budget,
) -> Result<Option<Vec<u8>>, Error> {
    if rows.iter().any(|row| row.path.len() == depth) {
        return Ok(new.map(Vec::from));
    }
    // The rows come from these documents, so no edit fails. Its error could quote a name in a secret.
    let failed = |_| Error::Invalid("nothing is proposed: the values cannot be merged".to_owned());
    budget(old.map_or(0, <[u8]>::len))?;
    let (mut merged, mut removed) = (old.unwrap_or(b"{}").to_vec(), Vec::new());
    for rows in rows.chunk_by(|a, b| a.path[depth] == b.path[depth]) {
        budget(0)?;
        let name = path_text(&rows[0].path[depth..=depth]);
        let [old, new] = [old, new].map(|value| json::find(value?, name.as_bytes()));
        match merge(old, new, rows, depth + 1, budget)? {
            Some(value) => merged = edit::set(&merged, name.as_bytes(), &value).map_err(failed)?,
            None => removed.push(name),
        }
    }
    // These come last, because a new member takes its indentation from the one before it.
    for name in removed {
        budget(0)?;
        merged = edit::remove(&merged, name.as_bytes()).map_err(failed)?;
    }
    Ok(Some(merged))
}
