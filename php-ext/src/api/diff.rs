//! Differences between two revisions.

use bytes::Bytes;
use cfgstore_client::documents::{Value, diff};
use cfgstore_client::{KeyDifference, on_spare_stack};
use cfgstore_local::Writes;
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::php_enum;
use ext_php_rs::types::Zval;

use super::exceptions::SealedError;
use super::session::{Session, check_revision};
use crate::engine::class::data_class;
use crate::engine::convert::{ToPhp, Type, plain};
use crate::engine::json::Stored;
use crate::failure::{Result, invalid};

#[php_enum]
#[php(name = "Cfgstore\\DifferenceType")]
#[derive(Clone, Copy)]
pub enum DifferenceType {
    #[php(value = "added")]
    Added,
    #[php(value = "changed")]
    Changed,
    #[php(value = "deleted")]
    Deleted,
}

impl DifferenceType {
    pub fn of(before: &Option<Bytes>, after: &Option<Bytes>) -> DifferenceType {
        match (before, after) {
            (None, _) => DifferenceType::Added,
            (_, Some(_)) => DifferenceType::Changed,
            (_, None) => DifferenceType::Deleted,
        }
    }
}

impl ToPhp for DifferenceType {
    const TYPE: Type = Type::class(Self::CLASS_NAME);

    fn to_php(&self) -> Zval {
        plain(*self)
    }
}

data_class! {
    /// A difference at one path of a document. The empty path is the whole value.
    pub struct Difference {
        r#type: DifferenceType,
        key: Bytes,
        path: String,
        before: Stored,
        after: Stored,
        error: Option<SealedError>,
    }
}

impl Difference {
    fn new(key: Bytes, path: String, before: Option<Bytes>, after: Option<Bytes>) -> Difference {
        Difference {
            r#type: DifferenceType::of(&before, &after),
            key,
            path,
            before: before.into(),
            after: after.into(),
            error: None,
        }
    }
}

pub fn between(
    session: &Session,
    key: &[u8],
    is_prefix: bool,
    from: i64,
    to: Option<i64>,
) -> Result<Vec<Difference>> {
    if let Some(to @ ..1) = to {
        return Err(invalid(format!(
            "to is {to}; expected a revision, or null for now"
        )));
    }
    let from = check_revision(from)?;
    let range = session.range(key, is_prefix)?;
    let prefix_len = session.scope.prefix().len();
    let found = session.run(async |client| client.diff_by_name(prefix_len, &range, from, to).await)?;
    Ok(of_keys(session, found.keys))
}

pub fn of_rollback(session: &Session, key: &[u8], is_prefix: bool, revision: i64) -> Result<Vec<Difference>> {
    let revision = check_revision(revision)?;
    let range = session.range(key, is_prefix)?;
    let layers = session.layers();
    let preview =
        session.run(async |client| client.rollback_by_name(layers, &range, revision, true, "").await)?;
    Ok(of_keys(session, preview.changes))
}

fn of_keys(session: &Session, keys: Vec<KeyDifference>) -> Vec<Difference> {
    keys.into_iter()
        .flat_map(|changed| on_spare_stack(|| of_key(session.relative(&changed.key), changed)))
        .collect()
}

/// Returns at least one difference.
fn of_key(key: Bytes, changed: KeyDifference) -> Vec<Difference> {
    if let Some(error) = changed.unopened {
        return vec![Difference {
            before: Stored::Unreadable,
            after: Stored::Unreadable,
            error: Some(SealedError(error)),
            ..Difference::new(key, String::new(), changed.before, changed.after)
        }];
    }
    let json = |value: Option<&Value>| value.map(|value| value.to_json().into());
    let mut differences: Vec<_> = changed
        .documents()
        .iter()
        .flat_map(|(before, after)| diff(before, after))
        .map(|found| Difference::new(key.clone(), found.path, json(found.before), json(found.after)))
        .collect();
    // Equal documents with different formatting count too, because a rollback changes them.
    if differences.is_empty() {
        differences.push(Difference::new(key, String::new(), changed.before, changed.after));
    }
    differences
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(before: Option<&'static str>, after: Option<&'static str>) -> Vec<String> {
        let changed = KeyDifference {
            key: "k".into(),
            before: before.map(Into::into),
            after: after.map(Into::into),
            unopened: None,
        };
        let text = |value: &Stored| match value {
            Stored::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            _ => "-".to_owned(),
        };
        of_key("k".into(), changed)
            .iter()
            .map(|found| format!("{}: {} {}", found.path, text(&found.before), text(&found.after)))
            .collect()
    }

    #[test]
    fn a_key_differs_at_paths_or_as_a_whole() {
        let paths = describe(
            Some(r#"{"a": 1, "b": {"c": 2}}"#),
            Some(r#"{"b": {"c": 3}, "d": 4}"#),
        );
        assert_eq!(paths, ["a: 1 -", "b.c: 2 3", "d: - 4"]);
        assert_eq!(describe(None, Some("[1]")), [": - [1]"]);
        assert_eq!(describe(Some("1"), None), [": 1 -"]);
        assert_eq!(describe(Some("[1, 2]"), Some("[1,2]")), [": [1, 2] [1,2]"]);
    }
}
