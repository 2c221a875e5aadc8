//! Decides which variables an environment encrypts by default.
//!
//! A needless warning annoys, but needless encryption costs little. So this suspects more than `likely_secrets` does.

use cfgstore_client::environment::{Part, Text};

use crate::likely_secrets::{OTHER_KEYS, contains_secret, has_secret_name, is_in, is_secret_word, words};

/// Stands for a reference. `likely_secrets` takes no value that begins like this for a secret.
const REFERENCE: &str = "${}";
/// These suggest a credential anywhere in a name.
const SUSPECTS: &str = "webhook hook psk pin passcode passwort pswd cred hmac mnemonic bearer";
const LAST_SUSPECTS: &str =
    "auth jwt license licence signature seed nonce hash sid pat sk private api cert certificate";
/// A name that ends in one of these describes a credential, as `PASSWORD_MIN_LENGTH` does.
const PROPERTIES: &str = "algo algorithm attribute broker cipher claim class connection dir directory domain driver \
    email enabled endpoint expiration expire expiry field file format header host length lifetime method mode model name \
    path policy port prefix provider queue region scope size storage store table timeout ttl type uri url user username \
    validity version";
/// The values of these look random, and are no secrets.
const IDENTIFIERS: &str = "arn bucket commit dir domain host hostname prefix release revision sha version";
/// In other URLs, a user without a password is rather a token.
const SCHEMES_WITH_USERS: &str = "ssh sftp ftp git mysql mariadb pgsql postgres postgresql";

/// Returns whether an environment encrypts a variable by default. An empty password counts, and a reference to one does not.
pub fn is_secret_variable(name: &str, text: &Text) -> bool {
    let own = String::from_iter(text.parts().iter().map(|part| match part {
        Part::Reference { default, .. } if default.is_empty() => REFERENCE,
        Part::Literal(text) | Part::Reference { default: text, .. } => text,
    }));
    let only_refers =
        text.as_literal().is_none() && is_in(" : bearer basic", own.replace(REFERENCE, "").trim());
    if only_refers || is_in("true false yes no on off 0 1", &own) {
        return false;
    }
    let (own, words) = (without_referenced_logins(&own), words(name));
    let is_identifier = words.last().is_some_and(|it| is_in(IDENTIFIERS, it));
    has_secret_name(name, "text")
        || has_suspect_name(&words, &own)
        || contains_secret(&own)
        || has_auth_parameter(&own)
        || has_login(&own, words.last().is_some_and(|it| is_in("dsn url", it)))
        || !is_identifier
            && own
                .split(|it: char| !it.is_ascii_alphanumeric() && !"+-_".contains(it))
                .any(is_random)
}

fn has_suspect_name(words: &[String], text: &str) -> bool {
    let Some(last) = words.last() else { return false };
    let has = |list| words.iter().any(|it| is_in(list, it));
    let is_suspect = |word: &str| {
        is_secret_word(word)
            || is_in(SUSPECTS, word)
            || word.ends_with("key") && !has(OTHER_KEYS)
            || ["pass", "pw", "pwd", "salt"].iter().any(|it| word.ends_with(it)) && word != "bypass"
    };
    match last.as_str() {
        "url" | "uri" | "endpoint" => has("webhook hook slack discord"),
        "dsn" => text.is_empty(),
        _ if is_in(PROPERTIES, last) => false,
        _ if text.len() < 7 && text.parse::<i32>().is_ok() => is_suspect(last),
        _ => {
            is_in(LAST_SUSPECTS, last) && !text.contains("://")
                || words
                    .iter()
                    .any(|it| is_suspect(it) || it.strip_suffix('s').is_some_and(is_suspect))
        }
    }
}

fn without_referenced_logins(text: &str) -> String {
    let parts = text.split("://").map(|part| match part.split_once("${}@") {
        Some((user, rest))
            if user.is_empty() || user.find(':') == Some(user.len() - 1) && !is_random(user) =>
        {
            rest
        }
        _ => part,
    });
    Vec::from_iter(parts).join("://")
}

/// Finds Redis's `?auth=password` and `&auth[]=password`.
fn has_auth_parameter(text: &str) -> bool {
    let mut parameters = text.split(['?', '&']).skip(1).filter_map(|it| it.split_once('='));
    parameters.any(|(name, value)| {
        name.split(['[', '%']).next() == Some("auth") && has_secret_name("password", value)
    })
}

/// Finds `sendgrid://KEY@default`, `user:password@host` without a scheme, and Redis's `host:port:database:password`.
fn has_login(text: &str, is_address: bool) -> bool {
    let Some((start, _)) = text.split_once('@') else {
        let fields = Vec::from_iter(text.split(',').next().unwrap_or_default().split(':'));
        return matches!(fields[..], [_, port, _, last] if port.parse::<u16>().is_ok() && !is_in(" ${}", last));
    };
    match start.split_once("://") {
        Some((scheme, login)) => !login.contains(['/', '?']) && !is_in(SCHEMES_WITH_USERS, scheme),
        None => {
            (is_address || start.contains(':'))
                && start != "git"
                && !start.contains(' ')
                && !start.starts_with("mailto:")
        }
    }
}

/// Generated text changes between digits, capitals and small letters far more often than words do.
fn is_random(word: &str) -> bool {
    let changes = word.as_bytes().windows(2).filter(|pair| {
        pair.iter().all(u8::is_ascii_alphanumeric)
            && (pair[0].is_ascii_digit() != pair[1].is_ascii_digit()
                || pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase())
    });
    word.len() >= 16 && changes.count() >= 5
}
