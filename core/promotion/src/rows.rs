//! Compares the two values of one key, and merges some of their differences.
//!
//! This is a part of a promotion, which copies changes from a source environment to a target. The old value is the
//! target's, and the new one the source's. JSON objects are compared member by member, and each difference becomes a
//! row, which the user can promote or leave. Lists, other values and the rule of a feature flag are never divided.
//! [`apply_rows`] then applies the chosen rows to the target's text.
//!
//! A path is "selected" if `--only` includes it, and "excluded" if `--except` or a stored list names it, so that the
//! target keeps its own value. A sealed value is an encrypted one.
//!
//! The `budget` is a callback that can end the work, and gets the bytes that a step needs, often 0.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_documents::Value;
use cfgstore_flags::{FOLDER, is_stored_boolean_flag};
use cfgstore_paths::{edit, json, path, sealed};

use crate::Budget;
use crate::error::Error;
use crate::wording;

/// The names of the members that lead into a document. The whole key has none.
pub type MemberPath = Vec<String>;

/// The fields of a flag that refer to each other, and together decide who gets what.
pub(crate) const RULE_FIELDS: [&str; 3] = ["variants", "defaultVariant", "targeting"];

/// The reason why a difference is not promoted. The first field is its name in JSON output. The second completes a
/// sentence about the key, as in "it has a lease".
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SkipReason(pub &'static str, pub &'static str);

impl SkipReason {
    pub(crate) const KEPT: SkipReason = SkipReason("kept", "belongs to the target");
    pub(crate) const LEASED: SkipReason = SkipReason("leased", "has a lease");
    pub(crate) const SEALED: SkipReason = SkipReason("sealed", "is sealed; --secrets includes it");
    /// The target has its own value of a variable. This does not apply if the user names the variable.
    pub const VARIABLE: SkipReason = SkipReason(
        "variable",
        "is a variable of the target; --only with its name includes it",
    );
    /// The target's flag is off, and may have been killed.
    pub const FLAG_OFF: SkipReason = SkipReason(
        "flag_off",
        "stays off in the target, where the flag may have been killed; --only with this name includes it",
    );
    pub(crate) const UNDECLARED: SkipReason = SkipReason(
        "undeclared",
        "is a variable, and the target is no environment; `cfgctl env copy` makes it one",
    );
    pub(crate) const OWN_VARIABLE: SkipReason = SkipReason(
        "own_variable",
        "is only in the target; `cfgctl env unset` deletes it",
    );
    const SEALED_PART: SkipReason = SkipReason(
        "sealed_part",
        "has a sealed value inside, which cannot be decrypted",
    );
    const UNNAMED: SkipReason = SkipReason("unnamed", "has an empty name in its path");
}

/// One difference between the target's value and the source's. Some skipped rows have no values, such as those
/// of a key with a lease, or of an encrypted value.
pub struct DifferenceRow {
    /// The names of the members that lead to it. It is empty for the whole key.
    pub path: Vec<String>,
    /// The target's value.
    pub before: Option<Bytes>,
    /// The source's value.
    pub after: Option<Bytes>,
    /// Why it is not promoted.
    pub skipped: Option<SkipReason>,
    /// The fields of a feature flag's rule, if this row stands for that rule. They are promoted together. For any other
    /// row, this is empty.
    pub(crate) parts: Vec<DifferenceRow>,
}

impl DifferenceRow {
    /// Creates a row, and decides whether it is skipped. It `is_excluded` if the path belongs to the target.
    pub(crate) fn new(
        path: &[String],
        mut before: Option<Bytes>,
        mut after: Option<Bytes>,
        is_excluded: bool,
    ) -> DifferenceRow {
        // A ciphertext is bound to the name of its key, so one inside a document could not be decrypted in the target.
        let has_sealed_part = before.iter().chain(&after).any(|value| sealed::occurs_in(value));
        if has_sealed_part {
            // If one side is encrypted, the other side may be the same secret in plaintext. So neither is shown.
            before = None;
            after = None;
        }

        let skipped = if is_excluded {
            Some(SkipReason::KEPT)
        } else if has_sealed_part {
            Some(SkipReason::SEALED_PART)
        } else if path.iter().any(String::is_empty) {
            Some(SkipReason::UNNAMED)
        } else {
            None
        };
        DifferenceRow {
            path: path.to_vec(),
            before,
            after,
            skipped,
            parts: Vec::new(),
        }
    }

    /// Creates the only row of a key that is skipped as a whole. It has no values.
    pub(crate) fn for_skipped_key(reason: SkipReason) -> DifferenceRow {
        DifferenceRow {
            skipped: Some(reason),
            ..DifferenceRow::without_values(&[])
        }
    }

    /// Creates a row that only names a path.
    fn without_values(path: &[String]) -> DifferenceRow {
        let before = None;
        let after = None;
        let is_excluded = false;
        DifferenceRow::new(path, before, after, is_excluded)
    }

    /// Returns the key followed by the path, in dot notation.
    pub fn name(&self, key: &[u8]) -> Bytes {
        let dot = if self.path.is_empty() { "" } else { "." };
        [key, dot.as_bytes(), format_path(&self.path).as_bytes()]
            .concat()
            .into()
    }
}

/// Returns whether a key holds a feature flag. The rules of two flags must not be merged: the result may be invalid, or
/// reach an audience that neither had.
pub fn is_flag(key: &[u8], value: &[u8]) -> bool {
    let is_in_folder = key.windows(FOLDER.len()).any(|part| part == FOLDER.as_bytes());
    is_in_folder && (json::find(value, b"variants").is_some() || is_stored_boolean_flag(key, value))
}

/// Estimates the memory that a path takes.
pub fn path_size_bytes(path: &[String]) -> usize {
    path.iter().map(|name| size_of::<String>() + name.len()).sum()
}

/// Returns the path that a `name` from an option or a list selects in `key`, or `None` if it is about another key. Both
/// have their prefix. In the key `/a/db`, the name `/a/db.port` selects `["port"]`, and the names `/a/db`, `/a/` and
/// `/a/d*` select the empty path, which is the whole key.
pub fn path_selected_by(name: &[u8], key: &[u8]) -> Option<MemberPath> {
    let stem = name.strip_suffix(b"*").unwrap_or(name);
    // A dot in the name also matches a slash, because a program that reads a whole folder as one document sees the key
    // `a/b` at the path `a.b`.
    let bytes_match =
        |(in_name, in_key): (&u8, &u8)| in_name == in_key || (*in_name == b'.' && *in_key == b'/');
    if !stem.iter().zip(key).all(bytes_match) {
        return None;
    }

    // A name that is no longer than the key selects all of it, unless it ends in the middle of a segment.
    if let Some(rest_of_key) = key.get(stem.len()..) {
        let is_at_boundary =
            matches!(name, [.., b'*' | b'/']) || matches!(rest_of_key, [] | [b'/' | b'.', ..]);
        return is_at_boundary.then(MemberPath::new);
    }

    // The name is longer than the key, so it must go on with a dot and a path. A final `*` adds nothing to that path.
    let segments = path::segments(name[key.len()..].strip_prefix(b".")?);
    let mut path = MemberPath::from_iter(segments.map(|segment| String::from_utf8_lossy(&segment).into()));
    path.pop_if(|last| last == "*");
    Some(path)
}

/// Spells a path in dot notation.
fn format_path(path: &[String]) -> String {
    let escape = |name: &String| name.replace('\\', r"\\").replace('.', r"\.");
    Vec::from_iter(path.iter().map(escape)).join(".")
}

/// Parses a value. Returns `None` for an opaque one: text, binary data, and JSON with a repeated name.
pub fn parse_json(value: &[u8]) -> Option<Value> {
    json::parse(value)?;
    Value::of_stored(value).ok()
}

/// Returns the part of a document at the path of a [`DifferenceRow`].
pub fn value_at<'a>(document: Option<&'a Value>, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(document?, |parent, segment| match parent {
        Value::Object(members) => members
            .iter()
            .find(|(name, _)| name == segment)
            .map(|(_, member)| member),
        Value::Array(items) => items.get(path::index(segment.as_bytes())?),
        _ => None,
    })
}

/// The paths of one key that a promotion may touch. The empty path stands for the whole key.
pub struct KeyScope<'a> {
    pub key: &'a [u8],
    pub budget: Budget<'a>,
    /// The selected paths. A difference elsewhere gets no row.
    pub only: Vec<MemberPath>,
    /// The paths that belong to the target. A difference there gets a row that is skipped.
    pub excluded: Vec<MemberPath>,
}

impl KeyScope<'_> {
    fn selects_whole_key(&self) -> bool {
        self.only.iter().any(MemberPath::is_empty)
    }

    /// Returns whether some parts of the key may move without the others.
    pub fn divides_key(&self) -> bool {
        !self.selects_whole_key() || self.excluded.iter().any(|path| !path.is_empty())
    }

    pub fn excludes_whole_key(&self) -> bool {
        self.excluded.iter().any(MemberPath::is_empty)
    }

    /// Returns whether the user has named a path, or has excluded it or its key.
    pub fn decides(&self, path: &MemberPath) -> bool {
        let is_named = !path.is_empty() && self.only.contains(path);
        is_named || self.excludes_whole_key() || self.excluded.contains(path)
    }

    /// Returns the differences between the target's value and the source's.
    pub fn rows(&self, before: Option<&Bytes>, after: Option<&Bytes>) -> Result<Vec<DifferenceRow>, Error> {
        let old = before.and_then(|value| parse_json(value));
        let new = after.and_then(|value| parse_json(value));
        let has_opaque_value = (before.is_some() && old.is_none()) || (after.is_some() && new.is_none());
        if has_opaque_value {
            return self.opaque_rows(before, after, old.as_ref().or(new.as_ref()));
        }

        if before
            .into_iter()
            .chain(after)
            .any(|value| is_flag(self.key, value))
        {
            return self.flag_rows(old.as_ref(), new.as_ref());
        }
        self.member_rows(old.as_ref(), new.as_ref())
    }

    /// Compares two values as a whole, because at least one of them is no JSON. `document` is the other one, if it is
    /// JSON. Fails if the user has selected only a part of it.
    fn opaque_rows(
        &self,
        before: Option<&Bytes>,
        after: Option<&Bytes>,
        document: Option<&Value>,
    ) -> Result<Vec<DifferenceRow>, Error> {
        if !self.selects_whole_key() {
            if self.only.iter().any(|path| value_at(document, path).is_some()) {
                return Err(wording::indivisible_value(self.key));
            }
            return Ok(Vec::new());
        }
        if before == after {
            return Ok(Vec::new());
        }

        // A value that is no JSON cannot be searched for the excluded paths. So any excluded path keeps all of it.
        let is_excluded = !self.excluded.is_empty();
        Ok(vec![DifferenceRow::new(
            &[],
            before.cloned(),
            after.cloned(),
            is_excluded,
        )])
    }

    /// Returns the rows of a feature flag. Normally the whole flag is one row. If `--only` or an excluded path divides
    /// the flag, its [`RULE_FIELDS`] still form one row, and each other field has its own.
    fn flag_rows(&self, old: Option<&Value>, new: Option<&Value>) -> Result<Vec<DifferenceRow>, Error> {
        let field_rows = self.member_rows(old, new)?;
        // There is no difference, or already a single one for the whole key.
        if field_rows.iter().all(|row| row.path.is_empty()) {
            return Ok(field_rows);
        }
        let has_excluded =
            |rows: &[DifferenceRow]| rows.iter().any(|row| row.skipped == Some(SkipReason::KEPT));
        let whole_flag = |is_excluded| {
            Ok(vec![DifferenceRow::new(
                &[],
                to_json(old),
                to_json(new),
                is_excluded,
            )])
        };
        if self.selects_whole_key() && !has_excluded(&field_rows) {
            let is_excluded = false;
            return whole_flag(is_excluded);
        }

        // A flag that is created or deleted must not end up as a fragment, so its state moves with its rule.
        let is_one_sided = old.is_none() || new.is_none();
        let mut rule_fields = RULE_FIELDS.to_vec();
        if is_one_sided {
            rule_fields.push("state");
        }
        let (in_rule, mut rows): (Vec<_>, Vec<_>) = field_rows
            .into_iter()
            .partition(|row| rule_fields.contains(&&*row.path[0]));
        // Only other fields of an existing flag differ, so they can move one by one.
        if in_rule.is_empty() && old.is_some() {
            return Ok(rows);
        }
        // An excluded path could leave a fragment: a part of a new or deleted flag's rule, or a field of a deleted
        // flag. Then the whole flag stays as the target has it.
        let splits_rule = is_one_sided && has_excluded(&in_rule);
        let outlives_deletion = new.is_none() && has_excluded(&rows);
        if splits_rule || outlives_deletion {
            let is_excluded = true;
            return whole_flag(is_excluded);
        }

        if let Some(rule_row) = self.rule_row(old, new, &rule_fields, has_excluded(&in_rule))? {
            rows.insert(0, rule_row);
        }
        Ok(rows)
    }

    /// Returns one row for all `rule_fields` of a flag, if they differ. Fails if only some of their differences are
    /// selected.
    fn rule_row(
        &self,
        old: Option<&Value>,
        new: Option<&Value>,
        rule_fields: &[&str],
        is_excluded: bool,
    ) -> Result<Option<DifferenceRow>, Error> {
        let whole_rule = KeyScope {
            only: rule_fields.iter().map(|&name| vec![name.to_owned()]).collect(),
            excluded: Vec::new(),
            ..*self
        };
        let mut differences = whole_rule.member_rows(old, new)?;
        if differences.is_empty() {
            return Ok(None);
        }
        if !differences.iter().all(|row| is_covered(&row.path, &self.only)) {
            return Err(wording::indivisible_value(self.key));
        }

        // The row shows each side as an object with only the fields of the rule.
        let [before, after] = [old, new].map(|flag| {
            let members = divisible_members(Some(flag?))?.iter();
            let rule = members.filter(|(name, _)| rule_fields.contains(&name.as_str()));
            to_json(Some(&Value::Object(rule.cloned().collect())))
        });
        // Reduce the differences to the flag's top-level fields, such as `variants`. A deeper member may have an empty
        // name, which no path can express.
        differences.dedup_by(|one, other| one.path[0] == other.path[0]);
        let parts = differences
            .iter()
            .map(|row| DifferenceRow::without_values(&row.path[..1]));
        Ok(Some(DifferenceRow {
            parts: parts.collect(),
            ..DifferenceRow::new(&[], before, after, is_excluded)
        }))
    }

    /// Returns a row for each selected difference of two documents, without regard for flags.
    fn member_rows(&self, old: Option<&Value>, new: Option<&Value>) -> Result<Vec<DifferenceRow>, Error> {
        let mut rows = Vec::new();
        self.collect_rows(&mut MemberPath::new(), old, new, &mut rows)?;
        Ok(rows)
    }

    /// Adds the rows for the values at `path`, and descends into objects.
    fn collect_rows(
        &self,
        path: &mut MemberPath,
        old: Option<&Value>,
        new: Option<&Value>,
        rows: &mut Vec<DifferenceRow>,
    ) -> Result<(), Error> {
        if old == new {
            return Ok(());
        }
        (self.budget)(0)?;
        // A path that is not selected itself is visited only on the way to a selected difference below it.
        let is_selected = is_covered(path, &self.only);
        let excludes_part = self.differ_below(path, old, new, &self.excluded)?;
        if !is_selected && !self.differ_below(path, old, new, &self.only)? {
            return Ok(());
        }

        // An object that both sides have is compared member by member. One that only one side has is a single
        // difference, unless a part of it must stay behind, because it is not selected or is excluded.
        let divides = (old.is_some() && new.is_some()) || !is_selected || excludes_part;
        if divides
            && let (Some(old_members), Some(new_members)) = (divisible_members(old), divisible_members(new))
        {
            // A name that both objects have occurs twice in the loop. It is removed from the maps at its first visit,
            // so that the second finds nothing to compare.
            let [mut old_by_name, mut new_by_name] = [old_members, new_members]
                .map(|members| HashMap::<_, _>::from_iter(members.iter().map(|(name, value)| (name, value))));
            for (name, _) in old_members.iter().chain(new_members) {
                path.push(name.clone());
                self.collect_rows(path, old_by_name.remove(name), new_by_name.remove(name), rows)?;
                path.pop();
            }
            return Ok(());
        }

        // The selected path leads into a value that cannot be divided, such as a list.
        if !is_selected {
            return Err(wording::indivisible_value(self.key));
        }
        (self.budget)(size_of::<DifferenceRow>() + self.key.len() + path_size_bytes(path))?;
        let is_excluded = excludes_part || is_covered(path, &self.excluded);
        rows.push(DifferenceRow::new(path, to_json(old), to_json(new), is_excluded));
        Ok(())
    }

    /// Returns whether the values at `path` differ at one of those `candidates` that lie below it.
    fn differ_below(
        &self,
        path: &[String],
        old: Option<&Value>,
        new: Option<&Value>,
        candidates: &[MemberPath],
    ) -> Result<bool, Error> {
        let mut differ = false;
        for rest in candidates
            .iter()
            .filter_map(|candidate| candidate.strip_prefix(path))
        {
            (self.budget)(0)?;
            differ = differ || (!rest.is_empty() && value_at(old, rest) != value_at(new, rest));
        }
        Ok(differ)
    }
}

/// Returns whether a path is one of the `parents`, or lies below one.
fn is_covered(path: &[String], parents: &[MemberPath]) -> bool {
    parents.iter().any(|parent| path.starts_with(parent))
}

fn to_json(value: Option<&Value>) -> Option<Bytes> {
    value.map(|value| value.to_json().into())
}

/// Returns the members into which a value can be divided. A missing value counts as an empty object.
/// Lists are not divided: after an insertion, the same position means another item.
fn divisible_members(value: Option<&Value>) -> Option<&[(String, Value)]> {
    match value {
        None => Some(&[]),
        Some(object @ Value::Object(members)) if !object.is_sealed() => Some(members),
        Some(_) => None,
    }
}

/// Applies `rows` to the target's JSON text `old`, with the values from the source's text `new`. Returns `None` if the
/// rows delete the value. The formatting of everything else stays.
///
/// The values lie at `depth` in their documents. Each parent is read and written once, however many rows it has.
pub fn apply_rows(
    old: Option<&[u8]>,
    new: Option<&[u8]>,
    rows: &[&DifferenceRow],
    depth: usize,
    budget: Budget,
) -> Result<Option<Vec<u8>>, Error> {
    // A row that ends at this depth replaces the whole value.
    if rows.iter().any(|row| row.path.len() == depth) {
        return Ok(new.map(Vec::from));
    }
    // No edit should fail, because the rows come from these documents. If one does, its error is replaced, because it
    // could quote a name from a secret.
    let failed = |_| Error::Invalid("nothing is proposed: the values cannot be merged".to_owned());
    budget(old.map_or(0, <[u8]>::len))?;

    let mut merged = old.unwrap_or(b"{}").to_vec();
    let mut removed = Vec::new();
    for rows_of_member in rows.chunk_by(|one, next| one.path[depth] == next.path[depth]) {
        budget(0)?;
        let name = format_path(&rows_of_member[0].path[depth..=depth]);
        let [old_member, new_member] = [old, new].map(|value| json::find(value?, name.as_bytes()));
        match apply_rows(old_member, new_member, rows_of_member, depth + 1, budget)? {
            Some(value) => merged = edit::set(&merged, name.as_bytes(), &value).map_err(failed)?,
            None => removed.push(name),
        }
    }

    // Removals come last, because a new member takes its indentation from the one before it.
    for name in removed {
        budget(0)?;
        merged = edit::remove(&merged, name.as_bytes()).map_err(failed)?;
    }
    Ok(Some(merged))
}
