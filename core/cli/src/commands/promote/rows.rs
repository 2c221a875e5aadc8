//! The rules for one key: where its two values differ, and what taking some of the differences gives.
//!
//! The console has the same rules in `screens/compare/rows.ts`. `tests/environments/cases.json` tests both.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::paths::edit::{self, EditError};
use cfgstore_client::paths::{json, path};
use cfgstore_documents::Value;

/// The names of the members that lead into a document. The whole key has none.
pub type Path = Vec<String>;

/// Why a difference is not promoted: its name in JSON, and its text.
pub type Reason = (&'static str, &'static str);
pub const KEPT: Reason = ("kept", "belongs to the target");
pub const LEASED: Reason = ("leased", "has a lease");
pub const SEALED: Reason = ("sealed", "is sealed; --secrets includes it");
pub const NOT_PRUNED: Reason = ("not_pruned", "is only in the target; --prune deletes it");
pub const EXISTS: Reason = ("exists", "exists, and --missing only adds");
const SEALED_PART: Reason = ("sealed_part", "has a sealed value inside, which cannot be opened");
const UNNAMED: Reason = ("unnamed", "has an empty name in its path");

/// A difference. `before` is the target's value, and `after` the source's.
pub struct Row {
    pub path: Path,
    pub before: Option<Bytes>,
    pub after: Option<Bytes>,
    pub skipped: Option<Reason>,
}

/// `--only` names a part of a value that is promoted whole.
pub struct Indivisible;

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

pub fn path_text(path: &[String]) -> String {
    let escape = |name: &String| name.replace('\\', r"\\").replace('.', r"\.");
    Vec::from_iter(path.iter().map(escape)).join(".")
}

/// Returns `None` for text, binary data, and JSON with a repeated name.
pub fn document(value: &[u8]) -> Option<Value> {
    json::parse(value).and_then(|_| Value::of_stored(value).ok())
}

pub fn find<'a>(document: Option<&'a Value>, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(document?, |value, name| match value {
        Value::Object(members) => members.iter().find(|it| it.0 == *name).map(|it| &it.1),
        Value::Array(items) => items.get(path::index(name.as_bytes())?),
        _ => None,
    })
}

/// The paths of one key that are selected, and those that belong to the target.
pub struct Scope {
    pub only: Vec<Path>,
    pub kept: Vec<Path>,
}

impl Scope {
    pub fn rows(&self, before: Option<&Bytes>, after: Option<&Bytes>) -> Result<Vec<Row>, Indivisible> {
        let mut rows = Vec::new();
        let [old, new] = [before, after].map(|value| value.map(|value| document(value)));
        let is_opaque = matches!(old, Some(None)) || matches!(new, Some(None));
        let (old, new) = (old.flatten(), new.flatten());
        if !is_opaque {
            self.walk(&mut Path::new(), old.as_ref(), new.as_ref(), &mut rows)?;
        } else if self.only.iter().any(Path::is_empty) {
            // Nobody can tell whether such a value has a path that is kept.
            let is_kept = !self.kept.is_empty();
            rows.extend((before != after).then(|| row(&[], before.cloned(), after.cloned(), is_kept)));
        } else if (self.only.iter()).any(|path| find(old.as_ref().or(new.as_ref()), path).is_some()) {
            return Err(Indivisible);
        }
        Ok(rows)
    }

    fn walk(
        &self,
        path: &mut Path,
        old: Option<&Value>,
        new: Option<&Value>,
        rows: &mut Vec<Row>,
    ) -> Result<(), Indivisible> {
        if old == new {
            return Ok(());
        }
        let covers = |paths: &[Path]| paths.iter().any(|it| path.starts_with(it));
        let differs_inside = |paths: &[Path]| {
            let mut inside = paths.iter().filter_map(|it| it.strip_prefix(&path[..]));
            inside.any(|rest| !rest.is_empty() && find(old, rest) != find(new, rest))
        };
        let (is_selected, keeps_part) = (covers(&self.only), differs_inside(&self.kept));
        if !is_selected && !differs_inside(&self.only) {
            return Ok(());
        }
        // An object that only one side has is one difference, unless a part of it must stay behind.
        let divides = old.is_some() && new.is_some() || !is_selected || keeps_part;
        let Some((old_members, new_members)) = members(old).zip(members(new)).filter(|_| divides) else {
            if !is_selected {
                return Err(Indivisible);
            }
            let text = |value: Option<&Value>| value.map(|value| value.to_json().into());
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

/// Lists are not divided: after an insertion, the same position means another item.
fn members(value: Option<&Value>) -> Option<&[(String, Value)]> {
    match value {
        None => Some(&[]),
        Some(object @ Value::Object(members)) if !object.is_sealed() => Some(members),
        Some(_) => None,
    }
}

fn row(path: &[String], before: Option<Bytes>, after: Option<Bytes>, is_kept: bool) -> Row {
    // A seal is bound to the name of a key, so a copy of one inside a document could not be opened.
    let has_seal = |value: &Bytes| String::from_utf8_lossy(value).contains(r#"{"$sealed":"v"#);
    let skipped = match () {
        () if is_kept => Some(KEPT),
        () if before.iter().chain(&after).any(has_seal) => Some(SEALED_PART),
        () => path.iter().any(String::is_empty).then_some(UNNAMED),
    };
    Row {
        path: path.to_vec(),
        before,
        after,
        skipped,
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
) -> Result<Option<Vec<u8>>, EditError> {
    if rows.iter().any(|row| row.path.len() == depth) {
        return Ok(new.map(Vec::from));
    }
    let (mut merged, mut removed) = (old.unwrap_or(b"{}").to_vec(), Vec::new());
    for rows in rows.chunk_by(|a, b| a.path[depth] == b.path[depth]) {
        let name = path_text(&rows[0].path[depth..=depth]);
        let [old, new] = [old, new].map(|value| json::find(value?, name.as_bytes()));
        match merge(old, new, rows, depth + 1)? {
            Some(value) => merged = edit::set(&merged, name.as_bytes(), &value)?,
            None => removed.push(name),
        }
    }
    // These come last, because a new member takes its indentation from the one before it.
    for name in removed {
        merged = edit::remove(&merged, name.as_bytes())?;
    }
    Ok(Some(merged))
}
