//! Collects the names that say which keys and paths a promotion may touch.
//!
//! A promotion copies differences from a source environment to a target. A name is a key, a folder, or a path within a
//! key's JSON document. The user gives some names with `--only` and `--except`. Others come from lists in the store:
//! the value of a folder key such as `/shop/prod/` can name settings below it, like `database.host`, that the target
//! keeps. A list may be at the target's prefix, below it, or above it.

use bytes::Bytes;
use cfgstore_paths::prefix::{is_open_ended, promotion_names};
use cfgstore_seal::is_envelope;

use crate::error::{Error, printable_key};
use crate::plan::{Comparison, ComparisonRequest};
use crate::sides::{KeyWithValue, Side, looks_like_promotion_list};
use crate::wording;

/// The most names that one list may have.
pub(crate) const MAX_NAMES_PER_LIST: usize = 1_000;

/// The name of a key, a folder or a path, from an option or a list.
pub struct Selector {
    pub origin: SelectorOrigin,
    /// The name, with its prefix in the target.
    pub text: Vec<u8>,
    /// Whether the comparison has met something with this name.
    pub is_found: bool,
    /// Whether it is a path in a document of the target. A new key with that name would hide the path from readers.
    pub is_path_in_target: bool,
}

/// The source of a selector: `--only`, `--except`, or a stored list. All but the first exclude what they name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SelectorOrigin {
    Only,
    Except,
    List,
    /// An encrypted list, whose names no message may show.
    SealedList,
}

/// Why a value cannot be read as a list.
pub(crate) enum ListError {
    Sealed,
    Malformed,
}

/// Returns the keys outside the target that may hold a list for it: the folders above it, and the prefix without its
/// last slash. For `/shop/prod/`, these are `/`, `/shop/` and `/shop/prod`.
pub fn parent_folder_keys(target: &[u8]) -> impl Iterator<Item = &[u8]> {
    let splits = (1..target.len()).map(|end| target.split_at(end));
    splits.filter_map(|(key, rest)| {
        let splits_utf8_character = matches!(rest, [0x80..0xc0, ..]);
        // A key counts as a folder if it ends in any separator, as `shop:` does. Otherwise it ends in a letter or a
        // digit, and is called open-ended.
        let is_folder = !splits_utf8_character && !is_open_ended(key);
        (is_folder || rest == b"/").then_some(key)
    })
}

/// Returns the selectors of a request, and adds the lists' revisions and warnings to the comparison.
pub fn collect_selectors(
    request: &ComparisonRequest,
    comparison: &mut Comparison,
) -> Result<Vec<Selector>, Error> {
    let target = request.target;
    let keys = find_list_keys(request)?;

    let mut selectors = Vec::new();
    let mut add = |origin, prefix: &Bytes, names: &[String]| {
        // The budget is told how much memory the selectors take, and fails if that is too much.
        (request.budget)(names.len() * (size_of::<Selector>() + prefix.len()))?;
        selectors.extend(names.iter().map(|name| Selector {
            origin,
            text: [prefix, name.as_bytes()].concat(),
            is_found: false,
            is_path_in_target: false,
        }));
        Ok::<(), Error>(())
    };
    add(SelectorOrigin::Only, &target.prefix, request.only)?;
    add(SelectorOrigin::Except, &target.prefix, request.except)?;

    // Each key's revision is recorded, with 0 for a missing key, so that the proposal fails if a list changes or
    // appears.
    for (key, stored) in keys {
        comparison
            .lists
            .push((key.clone(), stored.map_or(0, |entry| entry.revision)));
        // A folder key may instead hold a declaration, which marks the folder as a set of environment variables.
        if let Some(entry) = stored
            && !entry.is_declaration()
        {
            let origin = if is_envelope(&entry.value) {
                SelectorOrigin::SealedList
            } else {
                SelectorOrigin::List
            };
            add(origin, key, &read_list(target, entry, &mut comparison.warnings)?)?;
        }
    }
    Ok(selectors)
}

/// Returns the keys that hold a list for the target or could get one, each with its entry if it exists.
fn find_list_keys<'a>(
    request: &ComparisonRequest<'a>,
) -> Result<Vec<(&'a Bytes, Option<&'a KeyWithValue>)>, Error> {
    let target = request.target;
    let lists = target
        .entries
        .iter()
        .filter(|entry| target.is_promotion_list(entry));
    let mut keys = Vec::from_iter(lists.map(|entry| (&entry.key, Some(entry))));

    let has_own_list = keys.first().is_some_and(|(key, _)| **key == target.prefix);
    if !target.prefix.is_empty() && !has_own_list {
        keys.push((&target.prefix, None));
    }

    for (key, stored) in request.outer {
        if !is_open_ended(key) {
            keys.push((key, stored.as_ref()));
        } else if let Some(entry) = stored
            && promotion_names(&entry.value).is_some()
        {
            // A list at `/shop/prod` was meant for `/shop/prod/`. The mistake is easy, because `promote` and `compare`
            // add a missing slash to their arguments, and `put` does not.
            return Err(wording::list_without_slash(key));
        }
    }
    Ok(keys)
}

/// Returns the names in a list. The value at the target's own prefix must be a list. Another folder may hold something
/// else, which gets only a warning unless it looks like a damaged list.
fn read_list(target: &Side, entry: &KeyWithValue, warnings: &mut Vec<String>) -> Result<Vec<String>, Error> {
    let is_own = entry.key == target.prefix;
    let value = match target.open(entry) {
        Ok(plaintext) => plaintext,
        Err(error) if is_own => return Err(Error::UnopenedList(printable_key(&entry.key), error)),
        // Another folder's value stays encrypted, and gets the warning below.
        Err(_) => entry.value.clone(),
    };

    let error = if is_envelope(&value) {
        ListError::Sealed
    } else {
        ListError::Malformed
    };
    match promotion_names(&value) {
        Some(names) if names.len() <= MAX_NAMES_PER_LIST => Ok(names),
        // An empty value is how Consul's clients make a folder.
        None if value.is_empty() => Ok(Vec::new()),
        None if !is_own && !looks_like_promotion_list(&value) => {
            warnings.push(wording::ignored_list(&entry.key, error));
            Ok(Vec::new())
        }
        _ => Err(wording::unusable_list(&entry.key, error)),
    }
}

/// Reports the selectors that have matched nothing. In an option that is an error, because a typo would promote too
/// much or too little. In a list it is a warning, because a list may name what does not exist yet.
pub fn report_unmatched_selectors(
    selectors: &[Selector],
    prefix: &[u8],
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    for Selector { origin, text, .. } in selectors.iter().filter(|selector| !selector.is_found) {
        match origin {
            SelectorOrigin::Only | SelectorOrigin::Except => {
                return Err(wording::unknown_name_in_option(text));
            }
            SelectorOrigin::List if text.starts_with(prefix) => {
                warnings.push(wording::unknown_name_in_list(text))
            }
            // A list above the target may name keys outside it, and the names in an encrypted list must not be shown.
            SelectorOrigin::List | SelectorOrigin::SealedList => {}
        }
    }
    Ok(())
}
