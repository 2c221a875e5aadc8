//! Rules about prefixes: whether one ends inside a word, which keys it selects for a change or a grant, whether a client
//! may have it, and whether the key that equals a prefix is a promotion list.
//!
//! A promotion copies the settings of one prefix to another, as from staging to production. The prefix's own key may
//! hold `{"not_promoted": [NAME, …]}`, with the names that a promotion leaves alone. That key is not a setting itself.

use crate::json::{self, Container};

/// The only member of a promotion list.
pub const PROMOTION_LIST_MEMBER: &str = "not_promoted";

/// Returns whether a prefix ends inside a word, so that `/shop/prod` also covers `/shop/production/`. One that
/// ends in any separator is deliberate.
#[inline]
pub fn is_open_ended(prefix: impl AsRef<[u8]>) -> bool {
    match prefix.as_ref() {
        [.., last] if last.is_ascii() => last.is_ascii_alphanumeric(),
        other => String::from_utf8_lossy(other).ends_with(char::is_alphanumeric),
    }
}

/// The key of a name and the folder below it: `/shop/prod` and `/shop/prod/…`, but not `/shop/prod-eu/…`.
///
/// This is what an [open-ended](is_open_ended) prefix means wherever something is changed or granted. Listings and
/// etcd's protocol take every prefix literally.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subtree<'a> {
    /// The name, which is also the key.
    pub key: &'a [u8],
}

impl<'a> Subtree<'a> {
    /// Returns the subtree that a prefix means, or `None` if the prefix means all keys that begin with it.
    pub fn of_prefix(prefix: &'a [u8]) -> Option<Subtree<'a>> {
        is_open_ended(prefix).then_some(Subtree { key: prefix })
    }

    /// Returns the prefix of all its keys except the one of its name.
    pub fn folder(self) -> Vec<u8> {
        [self.key, b"/"].concat()
    }

    /// Returns whether a key is the one of its name, or lies in its folder.
    pub fn contains(self, key: &[u8]) -> bool {
        matches!(key.strip_prefix(self.key), Some([] | [b'/', ..]))
    }

    /// Like [`Subtree::contains`], and includes the keys that would hide a field of its key, such as `/shop/prod.limit`.
    pub fn is_affected_by(self, key: &[u8]) -> bool {
        matches!(key.strip_prefix(self.key), Some([] | [b'.' | b'/', ..]))
    }
}

/// Returns whether a change or a grant for `prefix` includes `key`.
pub fn selects(prefix: &[u8], key: &[u8]) -> bool {
    match Subtree::of_prefix(prefix) {
        Some(subtree) => subtree.contains(key),
        None => key.starts_with(prefix),
    }
}

/// Adds a slash to a prefix that ends in a letter or digit, so that `/shop/prod` does not include `/shop/production`.
pub fn with_trailing_slash(prefix: &str) -> String {
    let slash = if is_open_ended(prefix) { "/" } else { "" };
    format!("{prefix}{slash}")
}

/// Why a text cannot be the prefix or a layer of a client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PrefixError {
    /// It is an address, which is not quoted, because it may contain a password.
    #[error("the prefix is the address of a server; {hint}", hint = self.hint())]
    Address,
    /// It ends inside a word.
    #[error("the prefix {0:?} is not a folder; end it with a slash: {folder:?}", folder = format!("{}/", .0))]
    OpenEnded(String),
    /// It ends inside a word, and may contain a password.
    #[error("the prefix is not a folder; end it with a slash")]
    OpenEndedWithLogin,
}

impl PrefixError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Address => {
                "pass that as the endpoints (in PHP, new Cfgstore\\Client(endpoints: ...)), and a folder \
                 such as \"/shop/\" as the prefix"
            }
            _ => "",
        }
    }
}

/// Fails unless a text can be the prefix or a layer of a client. With `/shop/prod`, a client would look for `limit` in
/// `/shop/prodlimit`, and so read only its defaults.
pub fn check_client_prefix(prefix: &[u8]) -> Result<(), PrefixError> {
    // PHP checks a prefix in each request. No address both begins and ends with a slash.
    if matches!(prefix, [] | [b'/', .., b'/']) {
        return Ok(());
    }
    if looks_like_address(prefix) {
        return Err(PrefixError::Address);
    }
    if !is_open_ended(prefix) {
        return Ok(());
    }
    if prefix.contains(&b'@') {
        return Err(PrefixError::OpenEndedWithLogin);
    }
    Err(PrefixError::OpenEnded(
        String::from_utf8_lossy(prefix).into_owned(),
    ))
}

/// Returns whether a client's key prefix looks like the address of a server, which the program has passed by mistake.
/// `localhost:2379` does, and `tenant:42` does not.
fn looks_like_address(prefix: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(prefix) else {
        return false;
    };
    let endpoint = text.trim().split(',').next().unwrap_or_default();
    let endpoint = endpoint
        .strip_prefix("agent:")
        .unwrap_or(endpoint)
        .to_ascii_lowercase();

    let is_url = endpoint.split_once("://").is_some_and(|(scheme, _)| {
        !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphabetic())
    });
    if is_url
        || endpoint.starts_with("unix:/")
        || endpoint.starts_with("embedded:/")
        || endpoint.ends_with(".sock")
    {
        return true;
    }

    let is_machine = |host: &str| {
        let address = host.trim_start_matches('[').trim_end_matches(']');
        host == "localhost" || address.parse::<std::net::IpAddr>().is_ok()
    };
    // `HOST:PORT` counts only if the host looks like a machine or a domain, or the port like etcd's 2379.
    match endpoint.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() && !host.contains('/') => {
            is_machine(host) || host.contains('.') || port.starts_with("2379")
        }
        _ => is_machine(&endpoint),
    }
}

/// Returns whether an entry is a promotion list, and so is no setting. Its key must end like a prefix, and its value
/// must have exactly that shape, because a similar value may be an application's data. The key may lack the reader's
/// prefix.
#[inline]
pub fn is_promotion_list(key: &[u8], value: &[u8]) -> bool {
    !is_open_ended(key) && promotion_names(value).is_some()
}

/// Returns whether a promotion list may contain this name, which is relative to the list's key.
pub fn is_promotion_name(name: &[u8]) -> bool {
    !matches!(name, [] | [b'/', ..])
}

/// Returns the names of a promotion list, if the value has exactly that shape.
pub fn promotion_names(value: &[u8]) -> Option<Vec<String>> {
    let container = Container::of(json::parse(value)?)?;
    let [only_member] = &container.items[..] else {
        return None;
    };
    if only_member.decoded_name()? != PROMOTION_LIST_MEMBER {
        return None;
    }

    let names: Vec<String> = serde_json::from_str(only_member.value).ok()?;
    let are_valid = names.iter().all(|name| is_promotion_name(name.as_bytes()));
    are_valid.then_some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_that_ends_in_a_word_selects_its_key_and_its_folder() {
        for (prefix, key, is_selected) in [
            ("/shop/prod", "/shop/prod", true),
            ("/shop/prod", "/shop/prod/", true),
            ("/shop/prod", "/shop/prod/a/b", true),
            ("/shop/prod", "/shop/prod-eu/a", false),
            ("/shop/prod", "/shop/prod.state/a", false),
            ("/shop/prod", "/shop/production", false),
            ("/shop/prod/", "/shop/prod", false),
            ("/shop/prod-", "/shop/prod-eu/a", true),
            ("/café", "/cafés", false),
            ("", "/a", true),
        ] {
            assert_eq!(
                selects(prefix.as_bytes(), key.as_bytes()),
                is_selected,
                "{prefix} {key}"
            );
        }
    }

    #[test]
    fn addresses_differ_from_prefixes() {
        let addresses = "http://a:2379 HTTPS://a agent:http://a:1,http://b:1 unix:///run/c.sock /run/c.sock localhost \
            localhost:1 10.0.0.1 10.0.0.1:23790 [::1]:2379 config.example.org:443 etcd:2379 config1:23790 a:2379,b:2379 etcd://a/";
        for address in addresses.split_whitespace() {
            assert!(looks_like_address(address.as_bytes()), "{address}");
        }
        for prefix in [
            "",
            "/shop/",
            "shop:",
            "tenant:42",
            "agent:7/",
            "/hosts/a.b:80",
            "example.org/",
        ] {
            assert!(!looks_like_address(prefix.as_bytes()), "{prefix}");
        }
    }

    #[test]
    fn a_prefix_of_a_client_is_a_folder() {
        for prefix in ["", "/", "/shop/", "shop:", "shop.", "shop_", "/café/"] {
            assert_eq!(check_client_prefix(prefix.as_bytes()), Ok(()));
        }
        for prefix in ["/shop/prod", "v2", "/café"] {
            let message = check_client_prefix(prefix.as_bytes()).unwrap_err().to_string();
            assert!(message.contains(&format!("\"{prefix}/\"")), "{message}");
        }
        for prefix in [
            "http://u:hunter2@a:2379/",
            "u:hunter2@a:2379",
            "u:hunter2@a",
            "u:hunter2,x@a",
        ] {
            let message = check_client_prefix(prefix.as_bytes()).unwrap_err().to_string();
            assert!(!message.contains("hunter2"), "{message}");
        }
    }
}
