//! Recognises passwords and the like by their names and forms.

use bytes::Bytes;
use cfgstore_client::KeyDifference;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_documents::Value;

use crate::change::{document, members};
use crate::exposed::is_exposed_variable;
use crate::warning::shown;

/// Stands for a secret.
pub const HIDDEN: &str = "<hidden>";
/// These also count at the end of a word, as in `PGPASSWORD`.
const ENDINGS: &str =
    "password passwd passphrase secret token credential apikey accesskey secretkey privatekey dbpass";
const MAX_NAME_CHARS: usize = 100;
const WORDS: &str = "pass pwd pw salt pepper authorization";
/// These say which of several secrets is meant, as in `DB_PASSWORD_OLD`.
const QUALIFIERS: &str = "prod production live stage staging dev development test local default current new old previous read write";
const SECRET_KEYS: &str = "api access app auth encryption license licence master private secret signing";
pub(crate) const OTHER_KEYS: &str =
    "cache foreign partition primary public publishable routing site sort targeting";
const MARKS: &[&str] = &[
    "private key-----",
    "private key block-----",
    "://hooks.",
    "/api/webhooks/",
];
const STARTS: &[&str] = &[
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
pub(crate) fn is_likely(name: &str, value: &Value) -> bool {
    match value {
        Value::String(text) => {
            // The name of a key or of a path includes its parent's.
            let is_member = name.rsplit_once(['.', '/']).is_some_and(|it| is_collection(it.0));
            has_secret_name(if is_member { "secret" } else { name }, text) || contains_secret(text)
        }
        // A shorter one is rather a limit.
        Value::Number(_) => value.to_json().len() >= 6 && has_secret_name(name, &value.to_json()),
        _ => false,
    }
}

/// Returns the name that says what a member of the object `parent` holds.
pub(crate) fn telling_name<'a>(
    parent: &'a str,
    members: &'a [(String, Value)],
    (name, value): &'a (String, Value),
) -> &'a str {
    let label = |(name, value): &'a (String, Value)| match value {
        Value::String(label) if name == "name" || name == "key" => Some(label.as_str()),
        _ => None,
    };
    match value {
        Value::String(_) if is_collection(parent) => "secret",
        _ if is_in(QUALIFIERS, name) => parent,
        _ if name == "value" => members.iter().find_map(label).unwrap_or(name),
        _ => name,
    }
}

/// Returns the name that says what the items of a list hold.
pub(crate) fn name_of_items(list: &str) -> &str {
    if is_collection(list) { "secret" } else { list }
}

fn is_collection(name: &str) -> bool {
    match &words(name)[..] {
        [.., kind, last] if last == "keys" || last == "oauth" => {
            is_in(SECRET_KEYS, kind) || kind.starts_with("git")
        }
        [.., last] => is_in("secrets passwords tokens credentials", last),
        [] => false,
    }
}

pub(crate) fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}

pub(crate) fn is_secret_word(word: &str) -> bool {
    is_in(WORDS, word) || ENDINGS.split(' ').any(|it| word.ends_with(it))
}

pub(crate) fn has_secret_name(name: &str, text: &str) -> bool {
    let text = text.trim();
    if text.is_empty()
        || is_in("null true false none", text)
        || text.starts_with("${")
        || text.starts_with("//")
        || text.starts_with("%env(")
    {
        return false;
    }
    let is_random = text.len() >= 10
        && text.contains(|it: char| it.is_ascii_digit())
        && text.contains(char::is_alphabetic)
        && !(text.contains(' ') || text.contains("://") || text.starts_with('/'));
    match &words(name)[..] {
        [.., last] if is_secret_word(last) => true,
        [.., kind, last] if last == "key" && is_in(SECRET_KEYS, kind) => true,
        [.., kind, last] if last == "key" && is_in(OTHER_KEYS, kind) => false,
        [.., last] if is_in("key keys auth", last) => is_random,
        all => {
            is_random
                && all
                    .iter()
                    .any(|it| is_secret_word(it) || is_secret_word(it.trim_end_matches('s')))
        }
    }
}

/// Splits a name in any of the usual spellings into lower-case words, without digits.
pub(crate) fn words(name: &str) -> Vec<String> {
    let (mut spaced, mut previous) = (String::new(), ' ');
    // The end says the most, and each item of a list is examined under the list's name.
    let start = name.char_indices().nth_back(MAX_NAME_CHARS).map_or(0, |it| it.0);
    for next in name[start..].chars() {
        spaced.extend((previous.is_lowercase() && next.is_uppercase()).then_some(' '));
        spaced.push(if next.is_alphabetic() {
            next.to_ascii_lowercase()
        } else {
            ' '
        });
        previous = next;
    }
    spaced
        .split_whitespace()
        .filter(|it| !is_in(QUALIFIERS, it))
        .map(str::to_owned)
        .collect()
}

/// Finds a URL with a login, a well-known token, or an assignment as in a query, a DSN or a whole file.
pub(crate) fn contains_secret(text: &str) -> bool {
    if text.starts_with(['{', '['])
        && let Some(inner) = document(text.as_bytes()).filter(Value::is_nested)
    {
        return hide("", &inner, None, false) != inner;
    }
    let has_login = |rest: &str| {
        let login = rest.split(' ').next().and_then(|it| it.rsplit_once('@'));
        login.is_some_and(|(login, _)| match login.split_once(':') {
            // A port and a path may also precede the @.
            Some((user, password)) => {
                !user.contains('/')
                    && !password.is_empty()
                    && password
                        .split_once('/')
                        .is_none_or(|it| it.0.parse::<u16>().is_err())
            }
            None => login.len() >= 16 && !login.contains(['/', '?']),
        })
    };
    let parts = text.split(['\n', '&', '?', ';', ',']);
    let mut assignments = parts.flat_map(|part| {
        // A colon also occurs in sentences.
        let labelled = part
            .split_once(':')
            .filter(|it| !it.0.trim().contains(' ') && !it.1.trim().contains(' '));
        part.split(' ')
            .chain([part])
            .filter_map(|it| it.split_once('='))
            .chain(labelled)
    });
    let lower = text.to_ascii_lowercase();
    text.split("://").skip(1).any(has_login)
        // Go's DSNs have no scheme: `user:password@tcp(host)/database`, or `user:password@/database`.
        || text.rsplit_once('@').is_some_and(|(login, address)| login.contains(':') && !login.contains("://") && (address.starts_with('/') || address.contains(")/")) && has_login(text))
        // Redis takes a password without a user.
        || lower.starts_with("redis") && lower.contains("://") && lower.contains('@')
        || MARKS.iter().any(|it| lower.contains(it))
        || STARTS.iter().any(|it| lower.starts_with(it))
        || assignments.any(|(name, value)| has_secret_name(name, value))
}

/// Returns whether a key is in a folder for secrets, or the keyring covers it or its counterpart in another environment.
pub(crate) fn is_place_for_secrets(key: &str, keyring: Option<&Keyring>) -> bool {
    let is_counterpart = |key: &str, pattern: &str| {
        let parts = Vec::from_iter(pattern.trim_end_matches(['*', '/']).split('/'));
        let equal = Vec::from_iter(parts.iter().zip(key.split('/')).map(|(one, other)| *one == other));
        equal.get(parts.len() - 1) == Some(&true) && equal.iter().filter(|it| !**it).count() == 1
    };
    let is_covered = |key: &[u8]| {
        keyring.is_some_and(|ring| {
            ring.covers(key)
                || ring
                    .patterns()
                    .iter()
                    .any(|it| is_counterpart(&shown(key), it.as_str()))
        })
    };
    key.split(['/', '.'])
        .any(|it| matches!(it, "secret" | "secrets" | "credentials"))
        || is_covered(key.as_bytes())
        || crate::facts::documents(key.as_bytes()).any(|it| is_covered(it.0))
}

/// Returns a difference as a writer may print it into a log. Its key follows `prefix`, and may end in a path.
pub fn without_likely_secrets(
    prefix: &[u8],
    difference: &KeyDifference,
    keyring: Option<&Keyring>,
) -> KeyDifference {
    let name = shown(&[prefix, &difference.key].concat());
    let hides_all = is_place_for_secrets(&name, keyring);
    let parse = |value: &Option<Bytes>| {
        value
            .as_deref()
            .filter(|it| !is_envelope(it))
            .and_then(document)
            .filter(|it| !it.is_sealed())
    };
    let (old, new) = (parse(&difference.before), parse(&difference.after));
    let variable = Name::of_key(name.as_bytes()).map(|it| shown(it.1));
    let is_exposed = |value: &Bytes| {
        variable
            .as_ref()
            .is_some_and(|name| Stored::parse(value).is_ok_and(|it| is_exposed_variable(name, &it)))
    };
    // A value without secrets keeps its bytes.
    let side = |stored: &Option<Bytes>, value: &Option<Value>, old| {
        let hides_all = hides_all || stored.as_ref().is_some_and(is_exposed);
        let hidden = value.as_ref().map(|it| hide(&name, it, old, hides_all));
        match hidden.filter(|it| Some(it) != value.as_ref()) {
            Some(hidden) => Some(hidden.to_json().into()),
            None => stored.clone(),
        }
    };
    KeyDifference {
        before: side(&difference.before, &old, None),
        after: side(&difference.after, &new, old.as_ref()),
        ..difference.clone()
    }
}

/// Returns what stands for a secret, and says whether it has changed.
pub fn mark(is_changed: bool) -> Value {
    Value::String(if is_changed { "<hidden, changed>" } else { HIDDEN }.to_owned())
}

pub(crate) fn hide(name: &str, value: &Value, old: Option<&Value>, hides_all: bool) -> Value {
    match value {
        Value::Object(new) => {
            let old = members(old);
            let member = |member @ (own, it): &(String, Value)| {
                (
                    own.clone(),
                    hide(
                        telling_name(name, new, member),
                        it,
                        old.get(own.as_str()).copied(),
                        hides_all,
                    ),
                )
            };
            Value::Object(new.iter().map(member).collect())
        }
        Value::Array(new) => {
            let old = if let Some(Value::Array(old)) = old {
                &old[..]
            } else {
                &[]
            };
            Value::Array(
                (0..)
                    .zip(new)
                    .map(|(at, it): (usize, _)| hide(name_of_items(name), it, old.get(at), hides_all))
                    .collect(),
            )
        }
        _ if !hides_all && !is_likely(name, value) => value.clone(),
        _ => mark(old.is_some_and(|old| old != value)),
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
                !hide("k", &document(value.as_bytes()).unwrap(), None, false)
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
            for (name, text) in cases.split(' ').map(|it| it.split_once('=').unwrap()) {
                assert_eq!(
                    is_likely(name, &document(text.as_bytes()).unwrap()),
                    expected,
                    "{name}={text}"
                );
            }
        }
    }
}
