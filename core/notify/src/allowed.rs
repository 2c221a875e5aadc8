//! The allow-list that limits where a member sends notifications.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use thiserror::Error;
use url::Host;

use crate::failure::Failure;
use crate::network::{Network, is_public};
use crate::rule::Target;
use crate::step::{STEP_TIMEOUT, within};
use crate::validate::{host_and_port, http_url, smtp_server};

/// The hosts and ports to which notifications may be sent. The default allows all of them.
///
/// A target's host must be listed in the form that its URL uses: as a name or as an address. A listed name
/// may only resolve to public or listed addresses, so that the owner of its DNS zone cannot direct a member
/// to an internal service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowedTargets(Option<Vec<Entry>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    hosts: Hosts,
    /// `None` allows every port.
    port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hosts {
    Name(String),
    /// All names with this suffix, which begins with a dot.
    Subdomains(String),
    Network(Network),
}

/// An entry of an allow-list cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "{0:?} is not a name, address or network with an optional port: write for example hooks.slack.com:443, \
     *.example.com, 10.1.0.0/16 or [fd00::/8]:25"
)]
pub struct InvalidEntry(String);

/// A target is not on the allow-list.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("notifications to {host}, port {port}, are not allowed: {hint}", hint = Self::HINT)]
pub struct TargetNotAllowed {
    host: String,
    port: u16,
}

impl TargetNotAllowed {
    /// The advice with which the message ends.
    pub const HINT: &str = "choose another target, or add this one to the members' --notify-allowed-targets";
}

impl FromStr for AllowedTargets {
    type Err = InvalidEntry;

    /// Parses comma-separated entries, or `none`, which allows no target.
    fn from_str(text: &str) -> Result<AllowedTargets, InvalidEntry> {
        if text == "none" {
            return Ok(AllowedTargets(Some(Vec::new())));
        }
        let parse = |entry: &str| Entry::parse(entry.trim()).ok_or_else(|| InvalidEntry(entry.to_owned()));
        let entries = text.split(',').map(parse).collect::<Result<_, _>>()?;
        Ok(AllowedTargets(Some(entries)))
    }
}

impl AllowedTargets {
    /// Checks the target of a valid rule without resolving anything. A URL that is kept in a secret passes,
    /// because it is known only at delivery.
    pub fn check(&self, target: &Target) -> Result<(), TargetNotAllowed> {
        let of_url = |url| http_url(url).map(|url| host_and_port(&url));
        let literal = match target {
            Target::Webhook(webhook) => of_url(&webhook.url),
            Target::Slack(slack) => of_url(&slack.url),
            Target::Email(email) => smtp_server(&email.server).map(|server| (server.host, server.port)),
            // The member's own flags name this server.
            Target::Dogstatsd => return Ok(()),
        };
        literal.map_or(Ok(()), |(host, port)| self.check_host(&host, port))
    }

    /// Returns the allowed addresses of a host. The caller must connect to these and not to the name, because
    /// a second lookup could return other addresses.
    ///
    /// Failures are transient, so that no message is lost while an operator corrects the list.
    pub(crate) async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, Failure> {
        self.check_host(host, port)
            .map_err(|error| Failure::transient(error.to_string()))?;
        let resolved = within(
            STEP_TIMEOUT,
            host,
            "address",
            tokio::net::lookup_host((host, port)),
        )
        .await?
        .map_err(|error| Failure::transient(format!("{host} can't be resolved: {error}")))?;
        let allowed: Vec<_> = resolved
            .filter(|&address| self.allows_resolved(address))
            .collect();
        if allowed.is_empty() {
            return Err(Failure::transient(format!(
                "{host} resolves only to internal addresses: if that is intended, add its address or network \
                 to the members' --notify-allowed-targets"
            )));
        }
        Ok(allowed)
    }

    fn check_host(&self, host: &str, port: u16) -> Result<(), TargetNotAllowed> {
        let is_listed = match host.parse() {
            Ok(address) => self.lists(port, |hosts| hosts.has_address(address)),
            Err(_) => self.lists(port, |hosts| hosts.has_name(host)),
        };
        if is_listed {
            return Ok(());
        }
        let host = host.to_owned();
        Err(TargetNotAllowed { host, port })
    }

    fn allows_resolved(&self, address: SocketAddr) -> bool {
        is_public(address.ip()) || self.lists(address.port(), |hosts| hosts.has_address(address.ip()))
    }

    fn lists(&self, port: u16, has_host: impl Fn(&Hosts) -> bool) -> bool {
        let matches = |entry: &Entry| entry.port.is_none_or(|only| only == port) && has_host(&entry.hosts);
        self.0.as_ref().is_none_or(|entries| entries.iter().any(matches))
    }
}

impl Entry {
    fn parse(text: &str) -> Option<Entry> {
        let (hosts, port) = match text.rsplit_once(':') {
            Some((hosts, port)) if !text.ends_with(']') => (hosts, Some(port.parse().ok()?)),
            _ => (text, None),
        };
        let hosts = Hosts::parse(hosts)?;
        Some(Entry { hosts, port })
    }
}

impl Hosts {
    fn parse(text: &str) -> Option<Hosts> {
        if let Some(bracketed) = text.strip_prefix('[') {
            return Network::parse(bracketed.strip_suffix(']')?).map(Hosts::Network);
        }
        // Without brackets, the last group of an IPv6 address cannot be distinguished from a port.
        if text.contains(':') {
            return None;
        }
        if let Some(network) = Network::parse(text) {
            return Some(Hosts::Network(network));
        }
        // Names are normalized by the same parser as the URLs of rules.
        let normalize = |name| match Host::parse(name) {
            Ok(Host::Domain(name)) if !name.contains('*') => Some(name),
            _ => None,
        };
        match text.strip_prefix("*.") {
            Some(domain) => Some(Hosts::Subdomains(format!(".{}", normalize(domain)?))),
            None => normalize(text).map(Hosts::Name),
        }
    }

    fn has_name(&self, name: &str) -> bool {
        match self {
            Hosts::Name(listed) => name == listed,
            Hosts::Subdomains(suffix) => name.ends_with(suffix),
            Hosts::Network(_) => false,
        }
    }

    fn has_address(&self, address: IpAddr) -> bool {
        matches!(self, Hosts::Network(network) if network.contains(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rule::Webhook;

    const LIST: &str = "Hooks.Slack.com:443, *.example.com,10.1.0.0/16:80,192.168.0.7,[fd00::/8]:80,[::1]";

    fn allows(list: &str, url: &str) -> bool {
        http_url(url).unwrap();
        let (url, secret) = (url.to_owned(), String::new());
        let list: AllowedTargets = list.parse().unwrap();
        list.check(&Target::Webhook(Webhook { url, secret })).is_ok()
    }

    #[test]
    fn host_and_port_must_match_one_entry() {
        for url in [
            "https://HOOKS.slack.com/x",
            "http://a.b.example.com:81",
            "http://10.1.255.255",
            "http://[::ffff:10.1.0.1]",
            "https://192.168.0.7",
            "http://[fd12::1]",
            "https://[::1]",
        ] {
            assert!(allows(LIST, url) && !allows("none", url), "{url}");
        }
        for url in [
            "http://hooks.slack.com",
            "https://a.hooks.slack.com",
            "https://hooks.slack.com.evil.test",
            "https://evil.test\\.example.com",
            "https://example.com",
            "https://badexample.com",
            "http://10.2.0.0",
            "https://10.1.0.1",
            "http://2130706433",
            "http://8.8.8.8",
            "http://[fc00::1]",
        ] {
            assert!(!allows(LIST, url), "{url}");
        }
        assert!(allows("0.0.0.0/0", "http://8.8.8.8") && !allows("[::/0]", "http://[::ffff:8.8.8.8]"));
    }

    #[test]
    fn a_name_may_only_resolve_to_public_or_listed_addresses() {
        let list: AllowedTargets = LIST.parse().unwrap();
        for address in ["8.8.8.8:443", "172.32.0.1:443", "[2600::1]:443", "10.1.0.1:80"] {
            assert!(list.allows_resolved(address.parse().unwrap()), "{address}");
        }
        for address in [
            "10.1.0.1:443",
            "0.0.0.0:80",
            "127.0.0.2:80",
            "100.100.100.200:80",
            "169.254.169.254:80",
            "172.31.0.1:80",
            "[::]:80",
            "[fe80::1]:80",
            "[::ffff:127.0.0.1]:80",
            "[64:ff9b::10.0.0.1]:80",
            "[2002:a00:1::]:80",
        ] {
            assert!(!list.allows_resolved(address.parse().unwrap()), "{address}");
        }
    }

    #[test]
    fn invalid_and_ambiguous_entries_are_rejected() {
        let lists = "|a,|*|*.|a*.b|https://a|a/b|a:|a:65536|10.1|10.0.0.0/33|fd00::1:25|[::1|[a]";
        for list in lists.split('|') {
            assert!(list.parse::<AllowedTargets>().is_err(), "{list}");
        }
    }
}
