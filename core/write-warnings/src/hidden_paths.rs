//! Keys that have the name of a path in another key. Readers look a name up as a key first.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::paths::json;
use cfgstore_client::seal::Keyring;

use crate::change::{Write, plaintext};
use crate::facts::{Facts, documents};
use crate::warning::{Kind, Warning, shown};

pub(crate) fn check(writes: &[Write], facts: &Facts, keyring: Option<&Keyring>) -> Vec<Warning> {
    let mut values = BTreeMap::from_iter(facts.stored.iter().map(|(key, kv)| (key, Some(&kv.value))));
    values.extend(writes.iter().map(|it| (&it.key, it.value.as_ref())));
    let written = BTreeSet::from_iter(writes.iter().map(|it| &it.key));
    let warning = |key: &bytes::Bytes| {
        let (document, value, path) = documents(key).find_map(|(document, path)| {
            let document = key.slice_ref(document);
            let value = (*values.get(&document)?)?;
            Some((document, value, path))
        })?;
        let is_new = written.contains(key);
        if !is_new && !written.contains(&document) {
            return None;
        }
        let has_path = plaintext(&document, value, keyring).map(|value| json::find(&value, path).is_some());
        let [name, outer, path] = [key, &document, path].map(shown);
        let has = match has_path {
            Some(true) if !is_new => {
                let cause =
                    format!("the key {name} hides the value at {path} in {outer} from readers of that path");
                return Some(Warning::new(Kind::HiddenPath, &document, cause).with_hint("delete that key"));
            }
            _ if !is_new => return None,
            Some(true) => "also has",
            None => "is sealed, and may have",
            _ if facts
                .schemas
                .iter()
                .any(|(it, _)| it.matches(&document) && !it.matches(key)) =>
            {
                "may get"
            }
            _ => return None,
        };
        let cause = format!(
            "the key {outer} {has} a value at {path}. The key {name} hides it from readers of that path, but not of \
             the whole document, and escapes its schema"
        );
        Some(Warning::new(Kind::HiddenPath, key, cause).with_hint("use `cfgctl set` instead of that key"))
    };
    values
        .iter()
        .filter(|(_, value)| value.is_some())
        .filter_map(|(key, _)| warning(key))
        .collect()
}
