//! The names that select keys and paths: those of the options, and the stored lists of what belongs to the target.

use bytes::Bytes;
use cfgstore_paths::prefix::{PROMOTION_LIST_MEMBER, is_open_ended, promotion_names};
use cfgstore_seal::is_envelope;

use crate::error::{Error, shown};
use crate::plan::{Plan, Request};
use crate::sides::{Entry, Side, mentions_list};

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

/// Returns the keys outside the target that may hold a list for it: the folders above it, and the prefix without its
/// last slash.
pub fn outer_keys(target: &[u8]) -> impl Iterator<Item = &[u8]> {
    let splits = (1..target.len()).map(|end| target.split_at(end));
    splits.filter_map(|(key, rest)| {
        let is_inside_character = matches!(rest, [0x80..0xc0, ..]);
        (rest == b"/" || !is_inside_character && !is_open_ended(key)).then_some(key)
    })
}

/// Returns the names, and adds the lists' revisions and warnings to the plan.
pub fn collect(request: &Request, plan: &mut Plan) -> Result<Vec<Name>, Error> {
    let (target, prefix) = (request.target, &request.target.prefix);
    let lists = target.entries.iter().filter(|kv| target.is_list(kv));
    let mut places = Vec::from_iter(lists.map(|kv| (&kv.key, Some(kv))));
    if !prefix.is_empty() && places.first().is_none_or(|(key, _)| *key != prefix) {
        places.push((prefix, None));
    }
    for (key, stored) in request.outer {
        if !is_open_ended(key) {
            places.push((key, stored.as_ref()));
        } else if stored
            .as_ref()
            .is_some_and(|kv| promotion_names(&kv.value).is_some())
        {
            // The commands add a missing slash to their arguments, but `put` does not.
            let key = shown(key);
            return Err(Error::Invalid(format!(
                "the list in the key {key} protects nothing without a last slash; put it at {key}/, and delete {key}"
            )));
        }
    }
    let mut names = Vec::new();
    let mut add = |origin, prefix: &Bytes, texts: &[String]| {
        (request.budget)(texts.len() * (size_of::<Name>() + prefix.len()))?;
        names.extend(texts.iter().map(|text| Name {
            origin,
            text: [prefix, text.as_bytes()].concat(),
            is_found: false,
            is_held: false,
        }));
        Ok::<(), Error>(())
    };
    add(Origin::Only, prefix, request.only)?;
    add(Origin::Except, prefix, request.except)?;
    for (key, stored) in places {
        plan.lists.push((key.clone(), stored.map_or(0, |kv| kv.revision)));
        if let Some(kv) = stored.filter(|kv| !kv.is_declaration()) {
            let origin = if is_envelope(&kv.value) {
                Origin::SealedList
            } else {
                Origin::List
            };
            add(origin, key, &list(target, kv, &mut plan.warnings)?)?;
        }
    }
    Ok(names)
}

fn list(target: &Side, kv: &Entry, warnings: &mut Vec<String>) -> Result<Vec<String>, Error> {
    let (key, is_own) = (shown(&kv.key), kv.key == target.prefix);
    let subject = format!("the key {key} must list what is not promoted");
    let value = match target.open(kv) {
        Err(error) if is_own => return Err(Error::UnopenedList(key, error)),
        opened => opened.unwrap_or_else(|_| kv.value.clone()),
    };
    // An empty value is how Consul's clients make a folder.
    let names = promotion_names(&value).or(value.is_empty().then(Vec::new));
    if names.is_none() && !is_own && !mentions_list(&value) {
        let why = match is_envelope(&value) {
            true => "is sealed, and no --keyring decrypts it",
            false => "is no list of what is not promoted",
        };
        warnings.push(format!("the key {key} {why}, so it protects nothing"));
        return Ok(Vec::new());
    }
    names.filter(|names| names.len() <= MAX_LISTED).ok_or_else(|| {
        Error::Invalid(match is_envelope(&value) {
            true => format!("{subject}, but is sealed; name its keyring with cfgctl's --keyring"),
            false => format!(
                "{subject}, but is damaged; put a value such as {{\"{PROMOTION_LIST_MEMBER}\": [\"database.host\"]}}, \
                 with at most {MAX_LISTED} names, each without the prefix"
            ),
        })
    })
}

/// A typo in an option would promote too much or too little. A list may also name what does not exist yet.
pub fn report_unknown(names: &[Name], prefix: &[u8], warnings: &mut Vec<String>) -> Result<(), Error> {
    for Name { origin, text, .. } in names.iter().filter(|name| !name.is_found) {
        let problem = format!("{} matches no key or path on either side", shown(text));
        if matches!(origin, Origin::Only | Origin::Except) {
            let remedy = "--only and --except take a name without the prefix, as `cfgctl compare` prints it";
            return Err(Error::Invalid(format!("{problem}; {remedy}")));
        } else if *origin == Origin::List && text.starts_with(prefix) {
            warnings.push(format!("{problem}, but is listed as not promoted"));
        }
    }
    Ok(())
}
