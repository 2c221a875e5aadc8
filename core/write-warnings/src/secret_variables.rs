//! Decides which environment variables are encrypted by default when they are stored.
//!
//! The text of a variable may refer to others, as in `${DB_PASSWORD}`. Each list of words here is one string with
//! spaces, which `contains_word` searches.
//!
//! This reports more secrets than the module `likely_secrets`, which decides about warnings. A needless warning annoys
//! the user, but needless encryption costs little.

use cfgstore_client::environment::{Part, Text};

use crate::likely_secrets::{
    HARMLESS_KEY_KINDS, contains_secret, contains_word, has_secret_name, is_secret_word, split_into_words,
};

/// The placeholder for a reference such as `${DB_PASSWORD}`. It begins with `${`, so `likely_secrets` treats it as
/// harmless.
const REFERENCE_PLACEHOLDER: &str = "${}";
/// These words suggest a credential anywhere in a name.
const CREDENTIAL_WORDS: &str = "webhook hook psk pin passcode passwort pswd cred hmac mnemonic bearer";
/// These words suggest a credential only at the end of a name.
const CREDENTIAL_LAST_WORDS: &str =
    "auth jwt license licence signature seed nonce hash sid pat sk private api cert certificate";
/// A name that ends in one of these describes a credential, as `PASSWORD_MIN_LENGTH` does.
const PROPERTY_WORDS: &str = "algo algorithm attribute broker cipher claim class connection dir directory domain driver \
    email enabled endpoint expiration expire expiry field file format header host length lifetime method mode model name \
    path policy port prefix provider queue region scope size storage store table timeout ttl type uri url user username \
    validity version";
/// A name that ends in one of these has a value that may look random, but is no secret.
const IDENTIFIER_WORDS: &str =
    "arn bucket commit dir domain host hostname prefix release revision sha version";
/// With these schemes, `name@host` has an ordinary user. With others, a user without a password is probably a token.
const SCHEMES_WITH_USERS: &str = "ssh sftp ftp git mysql mariadb pgsql postgres postgresql";

/// Returns whether an environment encrypts a variable by default. An empty password counts, and a reference to one does
/// not.
pub fn is_secret_variable(name: &str, text: &Text) -> bool {
    let own_text = without_references(text);
    // A text such as `${USER}:${PASSWORD}` or `Bearer ${TOKEN}` has no secret of its own. The list begins with a space
    // so that it includes the empty word, which is all that remains of a text of nothing but references.
    let only_refers = text.as_literal().is_none()
        && contains_word(
            " : bearer basic",
            own_text.replace(REFERENCE_PLACEHOLDER, "").trim(),
        );
    if only_refers || contains_word("true false yes no on off 0 1", &own_text) {
        return false;
    }

    let own_text = without_referenced_logins(&own_text);
    let words = split_into_words(name);
    let name_ends_in = |list| words.last().is_some_and(|last| contains_word(list, last));

    // `has_secret_name` would dismiss an empty value. It gets the placeholder "text" instead, so that the name alone
    // decides, and an empty `DB_PASSWORD` counts too.
    has_secret_name(name, "text")
        || name_suggests_credential(&words, &own_text)
        || contains_secret(&own_text)
        || has_auth_parameter(&own_text)
        || has_login(&own_text, name_ends_in("dsn url"))
        || (!name_ends_in(IDENTIFIER_WORDS) && has_random_word(&own_text))
}

/// Returns the text that a variable holds itself. A reference becomes its default, or [`REFERENCE_PLACEHOLDER`] if it
/// has none.
fn without_references(text: &Text) -> String {
    String::from_iter(text.parts().iter().map(|part| match part {
        Part::Reference { default, .. } if default.is_empty() => REFERENCE_PLACEHOLDER,
        Part::Literal(text) | Part::Reference { default: text, .. } => text,
    }))
}

/// Returns whether the words of a name suggest a credential. The last word decides how much the others count.
fn name_suggests_credential(words: &[String], text: &str) -> bool {
    let Some(last) = words.last() else { return false };
    let has_word_from = |list| words.iter().any(|word| contains_word(list, word));
    let is_credential_word = |word: &str| {
        let ends_like_password = ["pass", "pw", "pwd", "salt"]
            .iter()
            .any(|ending| word.ends_with(ending));
        is_secret_word(word)
            || contains_word(CREDENTIAL_WORDS, word)
            || (word.ends_with("key") && !has_word_from(HARMLESS_KEY_KINDS))
            || (ends_like_password && word != "bypass")
    };
    let is_credential_word_or_plural =
        |word: &String| is_credential_word(word) || word.strip_suffix('s').is_some_and(is_credential_word);
    let is_short_number = text.len() < 7 && text.parse::<i32>().is_ok();

    match last.as_str() {
        "url" | "uri" | "endpoint" => has_word_from("webhook hook slack discord"),
        // An empty DSN counts as a secret. Any other is left to the caller, which searches its value for a login.
        "dsn" => text.is_empty(),
        _ if contains_word(PROPERTY_WORDS, last) => false,
        // A small number is probably a limit, as in `PASSWORD_ATTEMPTS=5`, unless the name ends like `CARD_PIN`.
        _ if is_short_number => is_credential_word(last),
        _ if contains_word(CREDENTIAL_LAST_WORDS, last) && !text.contains("://") => true,
        _ => words.iter().any(is_credential_word_or_plural),
    }
}

/// Removes each login whose password is a reference, and so is no secret of this variable. For example,
/// `mysql://app:${}@db` becomes `mysql://db`, where `${}` is [`REFERENCE_PLACEHOLDER`].
fn without_referenced_logins(text: &str) -> String {
    // `user` is the text between `://` and the reference. It is harmless if it is empty or an ordinary `name:`.
    let is_harmless = |user: &str| {
        if user.is_empty() {
            return true;
        }
        let ends_at_first_colon = user.find(':') == Some(user.len() - 1);
        ends_at_first_colon && !looks_random(user)
    };
    let parts = text.split("://").map(|part| match part.split_once("${}@") {
        Some((user, address)) if is_harmless(user) => address,
        _ => part,
    });
    Vec::from_iter(parts).join("://")
}

/// Finds Redis's `?auth=password` and `&auth[]=password`.
fn has_auth_parameter(text: &str) -> bool {
    let mut parameters = text
        .split(['?', '&'])
        .skip(1)
        .filter_map(|parameter| parameter.split_once('='));
    parameters.any(|(name, value)| {
        name.split(['[', '%']).next() == Some("auth") && has_secret_name("password", value)
    })
}

/// Finds `sendgrid://KEY@default`, `user:password@host` without a scheme, and Redis's `host:port:database:password`.
/// `is_named_as_address` says that the variable's name ends in `DSN` or `URL`, so that `name@host` is no email address.
fn has_login(text: &str, is_named_as_address: bool) -> bool {
    let Some((before_at, _)) = text.split_once('@') else {
        return has_redis_password_field(text);
    };
    if let Some((scheme, login)) = before_at.split_once("://") {
        return !login.contains(['/', '?']) && !contains_word(SCHEMES_WITH_USERS, scheme);
    }

    let is_other_use_of_at =
        before_at == "git" || before_at.contains(' ') || before_at.starts_with("mailto:");
    (is_named_as_address || before_at.contains(':')) && !is_other_use_of_at
}

/// Finds `host:port:database:password` as the first server of a list. The password is neither empty nor a reference.
fn has_redis_password_field(text: &str) -> bool {
    let first_server = text.split(',').next().unwrap_or_default();
    match Vec::from_iter(first_server.split(':'))[..] {
        [_host, port, _database, password] => {
            port.parse::<u16>().is_ok() && !password.is_empty() && password != REFERENCE_PLACEHOLDER
        }
        _ => false,
    }
}

fn has_random_word(text: &str) -> bool {
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && !"+-_".contains(character);
    text.split(is_separator).any(looks_random)
}

/// Returns whether a word looks generated. Such text changes between digits, capitals and small letters far more often
/// than words do.
fn looks_random(word: &str) -> bool {
    let changes = word.as_bytes().windows(2).filter(|pair| {
        let changes_digit = pair[0].is_ascii_digit() != pair[1].is_ascii_digit();
        let changes_case = pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase();
        pair.iter().all(u8::is_ascii_alphanumeric) && (changes_digit || changes_case)
    });
    word.len() >= 16 && changes.count() >= 5
}
