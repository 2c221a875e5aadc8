//! Recognises passwords and the like by their names and forms, and replaces them with a placeholder such as `<hidden>`.
//!
//! Nobody has declared these values as secrets, so this is a guess. It serves the warning about secrets in plaintext,
//! and keeps them out of printed differences. A list of words is one string with spaces, which [`contains_word`]
//! searches.

use bytes::Bytes;
use cfgstore_client::KeyDifference;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_documents::Value;

use crate::change::{members_by_name, parse_document};
use crate::exposed::is_exposed_variable;
use crate::facts::split_into_key_and_path;
use crate::warning::key_to_string;

/// Output has this text in place of a secret.
pub const HIDDEN: &str = "<hidden>";
/// Words that name a secret, also at the end of a longer word, as in `PGPASSWORD`.
const SECRET_SUFFIXES: &str =
    "password passwd passphrase secret token credential apikey accesskey secretkey privatekey dbpass";
/// Only about this many characters at the end of a name are examined.
const MAX_NAME_CHARS: usize = 100;
/// Words that name a secret only if they stand alone.
const SECRET_WORDS: &str = "pass pwd pw salt pepper authorization";
/// Words that only say which of several secrets is meant, as in `DB_PASSWORD_OLD`.
const QUALIFIERS: &str = "prod production live stage staging dev development test local default current new old previous read write";
/// Words that make a following "key" a secret, as in `API_KEY`.
const SECRET_KEY_KINDS: &str = "api access app auth encryption license licence master private secret signing";
/// Words that make a following "key" harmless, as in `CACHE_KEY`.
pub(crate) const HARMLESS_KEY_KINDS: &str =
    "cache foreign partition primary public publishable routing site sort targeting";
/// A value that contains one of these is a private key or the URL of a webhook.
const SECRET_FRAGMENTS: &[&str] = &[
    "private key-----",
    "private key block-----",
    "://hooks.",
    "/api/webhooks/",
];
/// The beginnings of well-known kinds of tokens.
const TOKEN_PREFIXES: &[&str] = &[
    "bearer ",
    "sk_live_",
    "sk_test_",
    "whsec_",
    "ghp_",
    "github_pat_",
    "glpat-",
    "xoxb-",
    "cfg1_",
];

/// Returns whether a value that is no list or object looks like a secret.
pub(crate) fn is_likely_secret(name: &str, value: &Value) -> bool {
    match value {
        Value::String(text) => {
            // `name` may be a whole key or path, such as `api_keys.maps`. Then its parent may show that it is a secret.
            let is_in_collection = name
                .rsplit_once(['.', '/'])
                .is_some_and(|(parent, _)| is_collection_of_secrets(parent));
            // In that case, judge the value as if it were named "secret", which always counts as a secret's name.
            let name = if is_in_collection { "secret" } else { name };
            has_secret_name(name, text) || contains_secret(text)
        }
        // A number with fewer digits is more likely a limit than a secret.
        Value::Number(_) => value.to_json().len() >= 6 && has_secret_name(name, &value.to_json()),
        _ => false,
    }
}

/// Returns the name by which to judge whether a member of an object holds a secret. That is usually the member's own
/// name, but its parent or a sibling may say more. The result "secret" means that it counts as one whatever its name.
///
/// The object is named `parent`, and has these `members`. The last argument is the one to judge.
pub(crate) fn effective_member_name<'a>(
    parent: &'a str,
    members: &'a [(String, Value)],
    (name, value): &'a (String, Value),
) -> &'a str {
    let as_label = |(name, value): &'a (String, Value)| match value {
        Value::String(label) if name == "name" || name == "key" => Some(label.as_str()),
        _ => None,
    };
    match value {
        // As in `{"api_keys": {"maps": …}}`.
        Value::String(_) if is_collection_of_secrets(parent) => "secret",
        // As in `{"password": {"prod": …}}`.
        _ if contains_word(QUALIFIERS, name) => parent,
        // As in `{"name": "DB_PASSWORD", "value": …}`.
        _ if name == "value" => members.iter().find_map(as_label).unwrap_or(name),
        _ => name,
    }
}

/// Returns the name by which to judge whether the items of a list are secrets.
pub(crate) fn effective_item_name(list: &str) -> &str {
    if is_collection_of_secrets(list) {
        "secret"
    } else {
        list
    }
}

/// Returns whether every entry under this name is a secret, as under `passwords`, `api_keys` and `github-oauth`.
fn is_collection_of_secrets(name: &str) -> bool {
    match &split_into_words(name)[..] {
        [.., kind, last] if last == "keys" || last == "oauth" => {
            contains_word(SECRET_KEY_KINDS, kind) || kind.starts_with("git")
        }
        [.., last] => contains_word("secrets passwords tokens credentials", last),
        [] => false,
    }
}

/// Returns whether a list with spaces between its words has a word, in any case.
pub(crate) fn contains_word(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}

pub(crate) fn is_secret_word(word: &str) -> bool {
    contains_word(SECRET_WORDS, word) || SECRET_SUFFIXES.split(' ').any(|ending| word.ends_with(ending))
}

/// Returns whether a name marks its text as a secret. Under an ambiguous name, the text must also look random.
pub(crate) fn has_secret_name(name: &str, text: &str) -> bool {
    let text = text.trim();
    // Empty values, literals and references to a value elsewhere are no secrets, whatever their name.
    let is_placeholder = text.is_empty()
        || contains_word("null true false none", text)
        || text.starts_with("${")
        || text.starts_with("//")
        || text.starts_with("%env(");
    if is_placeholder {
        return false;
    }

    let is_random = text.len() >= 10
        && text.contains(|character: char| character.is_ascii_digit())
        && text.contains(char::is_alphabetic)
        && !(text.contains(' ') || text.contains("://") || text.starts_with('/'));
    let names_secrets = |word: &String| is_secret_word(word) || is_secret_word(word.trim_end_matches('s'));
    match &split_into_words(name)[..] {
        [.., last] if is_secret_word(last) => true,
        [.., kind, last] if last == "key" && contains_word(SECRET_KEY_KINDS, kind) => true,
        [.., kind, last] if last == "key" && contains_word(HARMLESS_KEY_KINDS, kind) => false,
        [.., last] if contains_word("key keys auth", last) => is_random,
        all_words => is_random && all_words.iter().any(names_secrets),
    }
}

/// Splits a name in any of the usual spellings into lower-case words, without digits and qualifiers.
pub(crate) fn split_into_words(name: &str) -> Vec<String> {
    // A long name is cut, because each item of a list is examined under the list's name. The end says the most.
    let start = name
        .char_indices()
        .nth_back(MAX_NAME_CHARS)
        .map_or(0, |(index, _)| index);

    let mut spaced = String::new();
    let mut previous = ' ';
    for character in name[start..].chars() {
        if previous.is_lowercase() && character.is_uppercase() {
            spaced.push(' ');
        }
        if character.is_alphabetic() {
            spaced.push(character.to_ascii_lowercase());
        } else {
            spaced.push(' ');
        }
        previous = character;
    }

    spaced
        .split_whitespace()
        .filter(|word| !contains_word(QUALIFIERS, word))
        .map(str::to_owned)
        .collect()
}

/// Returns whether a text has a secret in it, whatever its name: a login, a well-known token, or an assignment.
pub(crate) fn contains_secret(text: &str) -> bool {
    // A string may hold JSON in its turn.
    if text.starts_with(['{', '['])
        && let Some(inner) = parse_document(text.as_bytes()).filter(Value::is_nested)
    {
        let name = "";
        let old = None;
        let hides_all = false;
        // It has a secret if masking changes it.
        return mask_document(name, &inner, old, hides_all) != inner;
    }

    let lower = text.to_ascii_lowercase();
    // Redis takes a password without a user.
    let is_redis_login = lower.starts_with("redis") && lower.contains("://") && lower.contains('@');
    text.split("://").skip(1).any(starts_with_login)
        || is_go_dsn_with_login(text)
        || is_redis_login
        || SECRET_FRAGMENTS.iter().any(|fragment| lower.contains(fragment))
        || TOKEN_PREFIXES.iter().any(|prefix| lower.starts_with(prefix))
        || has_secret_assignment(text)
}

/// Returns whether the part of a URL after its scheme begins with `user:password@`, or with a long token and `@`.
fn starts_with_login(address: &str) -> bool {
    let Some((login, _)) = address.split(' ').next().and_then(|word| word.rsplit_once('@')) else {
        return false;
    };
    let Some((user, password)) = login.split_once(':') else {
        return login.len() >= 16 && !login.contains(['/', '?']);
    };

    // A port and a path may also precede the @, as in `host:8080/@name`.
    let is_port_and_path = password
        .split_once('/')
        .is_some_and(|(port, _)| port.parse::<u16>().is_ok());
    !user.contains('/') && !password.is_empty() && !is_port_and_path
}

/// Go's DSNs have no scheme: `user:password@tcp(host)/database`, or `user:password@/database`.
fn is_go_dsn_with_login(text: &str) -> bool {
    let Some((login, address)) = text.rsplit_once('@') else {
        return false;
    };
    let names_database = address.starts_with('/') || address.contains(")/");
    login.contains(':') && !login.contains("://") && names_database && starts_with_login(text)
}

/// Finds `password=value` or `password: value`, as in a query, a DSN or a whole file.
fn has_secret_assignment(text: &str) -> bool {
    let is_one_word = |side: &str| !side.trim().contains(' ');
    text.split(['\n', '&', '?', ';', ',']).any(|part| {
        let with_equals_sign = part
            .split(' ')
            .chain([part])
            .filter_map(|piece| piece.split_once('='));
        // A colon also occurs in sentences, so it counts only between two single words.
        let with_colon = part
            .split_once(':')
            .filter(|(name, value)| is_one_word(name) && is_one_word(value));
        with_equals_sign
            .chain(with_colon)
            .any(|(name, value)| has_secret_name(name, value))
    })
}

/// Returns whether a key is meant for secrets. It is if it lies in a folder such as `secrets/`, or if a pattern of the
/// keyring (the keys to encrypt) covers it or its counterpart in another environment.
pub(crate) fn is_secret_location(key: &str, keyring: Option<&Keyring>) -> bool {
    let mut segments = key.split(['/', '.']);
    if segments.any(|segment| matches!(segment, "secret" | "secrets" | "credentials")) {
        return true;
    }

    let Some(keyring) = keyring else { return false };
    let is_covered = |key: &[u8]| {
        keyring.covers(key)
            || keyring
                .patterns()
                .iter()
                .any(|pattern| is_counterpart(&key_to_string(key), pattern.as_str()))
    };
    // The name may also be a path in a covered document.
    is_covered(key.as_bytes())
        || split_into_key_and_path(key.as_bytes()).any(|(document, _)| is_covered(document))
}

/// Returns whether a key is the pattern's equivalent in another environment: the two differ in exactly one segment,
/// which is not the pattern's last. For example, `/shop/staging/db` is a counterpart of `/shop/prod/db`.
fn is_counterpart(key: &str, pattern: &str) -> bool {
    let pattern_segments = Vec::from_iter(pattern.trim_end_matches(['*', '/']).split('/'));
    let pairs = pattern_segments.iter().zip(key.split('/'));
    let agreements = Vec::from_iter(pairs.map(|(of_pattern, of_key)| *of_pattern == of_key));

    let last_agrees = agreements.get(pattern_segments.len() - 1) == Some(&true);
    last_agrees && agreements.iter().filter(|&&agrees| !agrees).count() == 1
}

/// Returns a copy of a difference with its likely secrets hidden, so that it can be printed into a log. The full key is
/// `prefix` followed by the difference's key, which may end in a path.
pub fn mask_likely_secrets(
    prefix: &[u8],
    difference: &KeyDifference,
    keyring: Option<&Keyring>,
) -> KeyDifference {
    let name = key_to_string(&[prefix, &difference.key].concat());
    let is_secret_place = is_secret_location(&name, keyring);
    let variable = Name::of_key(name.as_bytes()).map(|(_, variable)| key_to_string(variable));
    let is_exposed = |value: &Bytes| {
        let Some(variable) = &variable else { return false };
        Stored::parse(value).is_ok_and(|stored| is_exposed_variable(variable, &stored))
    };

    // Masks the old or the new side. `parsed` is `None` for a missing or encrypted value, which stays as it is, as does
    // a value without secrets. `earlier` only decides whether a placeholder says "changed".
    let masked_side = |stored: &Option<Bytes>, parsed: Option<&Value>, earlier: Option<&Value>| {
        let Some(parsed) = parsed else {
            return stored.clone();
        };
        let hides_all = is_secret_place || stored.as_ref().is_some_and(is_exposed);
        let masked = mask_document(&name, parsed, earlier, hides_all);
        if masked == *parsed {
            stored.clone()
        } else {
            Some(masked.to_json().into())
        }
    };

    let old = difference.before.as_deref().and_then(parse_unsealed);
    let new = difference.after.as_deref().and_then(parse_unsealed);
    KeyDifference {
        before: masked_side(&difference.before, old.as_ref(), None),
        after: masked_side(&difference.after, new.as_ref(), old.as_ref()),
        ..difference.clone()
    }
}

/// Parses a value, unless it is encrypted.
fn parse_unsealed(value: &[u8]) -> Option<Value> {
    if is_envelope(value) {
        return None;
    }
    parse_document(value).filter(|parsed| !parsed.is_sealed())
}

/// Returns the placeholder that is shown instead of a secret. Its text says whether the secret has changed.
pub fn hidden_placeholder(is_changed: bool) -> Value {
    Value::String(if is_changed { "<hidden, changed>" } else { HIDDEN }.to_owned())
}

/// Copies a document with a [`hidden_placeholder`] in place of each likely secret, or of every scalar if it
/// `hides_all`. A placeholder says "changed" if `old` has another value at the same path.
pub(crate) fn mask_document(name: &str, value: &Value, old: Option<&Value>, hides_all: bool) -> Value {
    match value {
        Value::Object(new_members) => {
            let old_members = members_by_name(old);
            let hide_member = |member @ (key, new): &(String, Value)| {
                let name = effective_member_name(name, new_members, member);
                let old = old_members.get(key.as_str()).copied();
                (key.clone(), mask_document(name, new, old, hides_all))
            };
            Value::Object(new_members.iter().map(hide_member).collect())
        }
        Value::Array(new_items) => {
            let old_items = match old {
                Some(Value::Array(items)) => &items[..],
                _ => &[],
            };
            let hide_item = |(index, new): (usize, &Value)| {
                mask_document(effective_item_name(name), new, old_items.get(index), hides_all)
            };
            Value::Array(new_items.iter().enumerate().map(hide_item).collect())
        }
        _ if hides_all || is_likely_secret(name, value) => {
            hidden_placeholder(old.is_some_and(|old| old != value))
        }
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_wherever_its_name_stands() {
        for value in [
            r#"{"api_keys":{"maps":"hunter"}}"#,
            r#"[{"name":"DB_PASSWORD","value":"hunter"}]"#,
            r#"{"password":{"prod":"hunter"},"passwords":["hunter"],"DB_PASSWORD_OLD":"hunter"}"#,
            r#"{"AUTH":"{\"github-oauth\":{\"a.test\":\"hunter\"}}","p.api_keys.maps":"hunter"}"#,
            r#"["smtp://me@a.test:hunter@mail.test:587","redis://hunter@cache"]"#,
            "app:hunter@tcp(db)/shop",
            "host=db user=app password=hunter",
            "user: app\npassword: hunter",
            "mysql://app:a/hunter@db/shop",
        ] {
            assert!(
                !mask_document("k", &parse_document(value.as_bytes()).unwrap(), None, false)
                    .to_json()
                    .contains("hunter"),
                "{value}"
            );
        }
    }

    #[test]
    fn secrets_are_told_from_settings_with_similar_names() {
        let secrets = "DB_PASSWORD=x PGPASSWORD=x dbPass=x APP_KEY=base64:abc STRIPE_KEY=a1b2c3d4e5f6 NONCE_SALT=x \
            SECRET_KEY_BASE=a1b2c3d4e5f6 AWS_SECRET_ACCESS_KEY=x DATABASE_URL=mysql://app:x@db/shop /shop/db/password=x \
            REDIS_URL=redis://:x@cache dsn=pgsql:host=db;password=x url=https://a.test/?api_key=x token2=x password=123456";
        let others = "DB_PASSWORD= MAIL_PASSWORD=null APP_SECRET=${OTHER} key=colour cache_key=shop_2024_prices \
            PASSWORD_MIN_LENGTH=12 TOKEN_URL=https://a.test/oauth2/token max_tokens=100000 bypass=yes passwords=users \
            DB_PASSWORD_FILE=/run/secrets/db1 repository=ssh://git@a.test/shop from=shop@a.test url=https://a.test:8/@b";
        for (cases, expected) in [(secrets, true), (others, false)] {
            for (name, text) in cases.split(' ').map(|case| case.split_once('=').unwrap()) {
                assert_eq!(
                    is_likely_secret(name, &parse_document(text.as_bytes()).unwrap()),
                    expected,
                    "{name}={text}"
                );
            }
        }
    }
}
