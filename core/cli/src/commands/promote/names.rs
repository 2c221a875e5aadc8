//! The names that select keys and paths: those of the options, and the stored lists of what belongs to the target.

use cfgstore_client::seal::is_envelope;
use cfgstore_client::{ErrorKind, KeyValue, Txn};

use super::sides::{Side, mentions_list};
use crate::arguments::Environments;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{PROMOTION_LIST_MEMBER, is_promotion_list, promotion_names};
use crate::value::to_line;

const MAX_LISTED: usize = 1_000;

pub struct Name {
    pub origin: Origin,
    /// With its prefix in the target.
    pub text: Vec<u8>,
    pub is_found: bool,
    /// It is a path in a document of the target, which a new, longer key would hide.
    pub is_held: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Only,
    Except,
    List,
    SealedList,
}

/// Returns the names, and the condition that no list changes. The lists are those of the target, of the folders in
/// it, and of the folders above it that the caller may read.
pub async fn read(
    arguments: &Environments,
    target: &Side,
    output: &mut Output,
) -> Result<(Vec<Name>, Txn), Failure> {
    let prefix = target.prefix.as_bytes();
    let lists = target.found.kvs.iter().filter(|kv| target.is_list(kv));
    let mut places = Vec::from_iter(lists.map(|kv| (&kv.key[..], Some(kv.clone()))));
    if !prefix.is_empty() && places.first().is_none_or(|(key, _)| *key != prefix) {
        places.push((prefix, None));
    }
    let separators = target.prefix.match_indices(|it: char| !it.is_alphanumeric());
    for end in separators
        .map(|(at, it)| at + it.len())
        .filter(|&end| end < prefix.len())
    {
        match target.client.get(&prefix[..end]).await {
            // A role for one environment may usually read nothing above it.
            Err(error) if error.kind == ErrorKind::Denied => {}
            found => places.push((&prefix[..end], found?)),
        }
    }
    // The commands add a missing slash to their arguments, but `put` does not.
    if let Some(bare) = target.prefix.strip_suffix('/').filter(|bare| !bare.is_empty())
        && let Ok(Some(kv)) = target.client.get(bare).await
        && !is_promotion_list(&kv.key, &kv.value)
        && promotion_names(&kv.value).is_some()
    {
        let key = to_line(&kv.key);
        return Err(Failure::invalid(format!(
            "the list in the key {key} protects nothing without a last slash; put it at {key}/, and delete {key}"
        )));
    }
    let (mut names, mut unchanged) = (Vec::new(), Txn::new());
    let mut add = |origin, prefix: &[u8], texts: &[String]| {
        names.extend(texts.iter().map(|text| Name {
            origin,
            text: [prefix, text.as_bytes()].concat(),
            is_found: false,
            is_held: false,
        }));
    };
    add(Origin::Only, prefix, &arguments.only);
    add(Origin::Except, prefix, &arguments.except);
    for (key, stored) in places {
        unchanged = unchanged.if_revision(key, stored.as_ref().map_or(0, |kv| kv.mod_revision));
        match stored {
            Some(kv) if is_envelope(&kv.value) => add(Origin::SealedList, key, &list(target, &kv, output)?),
            Some(kv) => add(Origin::List, key, &list(target, &kv, output)?),
            None => {}
        }
    }
    Ok((names, unchanged))
}

fn list(target: &Side, kv: &KeyValue, output: &mut Output) -> Result<Vec<String>, Failure> {
    let (key, is_own) = (to_line(&kv.key), kv.key == target.prefix.as_bytes());
    let subject = format!("the key {key} must list what is not promoted");
    let value = match target.open(kv) {
        Err(error) if is_own => return Err(Failure::from(error).explained(&subject)),
        opened => opened.unwrap_or_else(|_| kv.value.clone()),
    };
    // An empty value is how Consul's clients make a folder.
    let names = promotion_names(&value).or(value.is_empty().then(Vec::new));
    if names.is_none() && !is_own && !mentions_list(&value) {
        let why = match is_envelope(&value) {
            true => "is sealed, and no --keyring opens it",
            false => "is no list of what is not promoted",
        };
        output.warn(&format!("warning: the key {key} {why}, so it protects nothing"));
        return Ok(Vec::new());
    }
    names.filter(|names| names.len() <= MAX_LISTED).ok_or_else(|| {
        Failure::invalid(match is_envelope(&value) {
            true => format!("{subject}, but is sealed; name its keyring with --keyring"),
            false => format!(
                "{subject}, but is damaged; put a value such as {{\"{PROMOTION_LIST_MEMBER}\": [\"database.host\"]}}, \
                 with at most {MAX_LISTED} names, each without the prefix"
            ),
        })
    })
}

/// A typo in an option would promote too much or too little. A list may also name what does not exist yet.
pub fn report_unknown(names: &[Name], prefix: &str, output: &mut Output) -> Result<(), Failure> {
    for Name { origin, text, .. } in names.iter().filter(|name| !name.is_found) {
        let problem = format!("{} matches no key or path on either side", to_line(text));
        if matches!(origin, Origin::Only | Origin::Except) {
            let remedy = "--only and --except take a name without the prefix, as `cfgctl compare` prints it";
            return Err(Failure::invalid(format!("{problem}; {remedy}")));
        } else if *origin == Origin::List && text.starts_with(prefix.as_bytes()) {
            output.warn(&format!("warning: {problem}, but is listed as not promoted"));
        }
    }
    Ok(())
}
