//! Finds out when the TLS certificates in use expire, and words the warning that a server gives in the last 30 days.
//!
//! The command `cfgctl status` shows these warnings, and also checks its own `--cert` and `--cacert`. If it talks to an
//! agent (a host's forwarding server), it shows the warnings of that agent and of one server of the cluster. Only root
//! sees the warning about a certificate that a client has presented.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use x509_cert::der::DateTime;

use crate::authority::DAY;
use crate::certificate::Certificate;
use crate::files::Identity;
use crate::reload::Reloading;
use crate::rustls::client::ResolvesClientCert;
use crate::rustls::pki_types::CertificateDer;
use crate::trust::Trust;

/// Warnings start this long before the end. The shipped alert has the same threshold.
const WARNING_PERIOD: Duration = Duration::from_secs(30 * DAY.as_secs());
/// Maximum number of clients whose expiring certificates are remembered.
const MAX_TRACKED_PEERS: usize = 256;
/// A warning travels in a header, so a longer subject is cut.
const MAX_SUBJECT_CHARS: usize = 100;

/// The end of a certificate's validity. Values are ordered by that time, so the minimum is the first to expire.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The last moment at which the certificate is valid.
    pub not_after: SystemTime,
    /// The distinguished name of its owner.
    pub subject: String,
}

/// The first certificate to expire in each file that a client or server uses. A file that cannot be loaded does not
/// count, because its previous content stays in use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expiries {
    /// Its own certificate and its intermediate certificates.
    pub identity: Option<Expiry>,
    /// The same for outgoing connections, if they have a certificate of their own.
    pub client_identity: Option<Expiry>,
    /// The CA file. The system's authorities are not examined.
    pub authority: Option<Expiry>,
    /// The first to expire of the certificates that peers have presented within the last day, if that is soon.
    pub presented: Option<Expiry>,
}

impl Expiry {
    pub(crate) fn of(certificate: &Certificate<'_>) -> Expiry {
        Expiry {
            not_after: certificate.not_after(),
            subject: certificate.subject_text(),
        }
    }

    /// Returns the earliest expiry among the certificates that can be parsed.
    pub(crate) fn first_of(certificates: &[CertificateDer<'_>]) -> Option<Expiry> {
        let parsed = certificates.iter().flat_map(|der| Certificate::parse(der));
        parsed.map(|certificate| Expiry::of(&certificate)).min()
    }

    pub(crate) fn of_identity(identity: Option<&Reloading<Identity>>) -> Option<Expiry> {
        let identity = identity?.last_valid().ok()?;
        // `resolve` is rustls's way to choose a client certificate. It is called without hints, only to get at the
        // chain.
        let certified_key = identity.resolve(&[], &[])?;
        Expiry::first_of(&certified_key.cert)
    }

    pub(crate) fn of_trust(trust: &Reloading<Trust>) -> Option<Expiry> {
        trust.last_valid().ok()?.expiry.clone()
    }

    /// Returns a line of ASCII about the certificate, which it calls `name`, unless more than 30 days remain.
    /// The text changes once a day.
    pub fn warning(&self, name: &str, now: SystemTime) -> Option<String> {
        if !expires_soon(self.not_after, now) {
            return None;
        }
        let days = |span: Duration| match span.as_secs() / DAY.as_secs() {
            0 => "less than a day".to_owned(),
            1 => "1 day".to_owned(),
            days => format!("{days} days"),
        };
        let date =
            DateTime::from_unix_duration(self.not_after.duration_since(SystemTime::UNIX_EPOCH).ok()?).ok()?;
        let when = match self.not_after.duration_since(now) {
            Ok(left) => format!("expires in {}, at {date}", days(left)),
            Err(past) => format!("expired {} ago, at {date}", days(past.duration())),
        };
        let subject: String = self.subject.escape_default().take(MAX_SUBJECT_CHARS).collect();
        Some(format!("{name} ({subject}) {when}: replace it"))
    }
}

fn expires_soon(not_after: SystemTime, now: SystemTime) -> bool {
    not_after < now + WARNING_PERIOD
}

/// The verified certificates that peers have presented, and that expire soon. They are tracked here, because perhaps
/// nobody else monitors the files of an application or an administrator.
#[derive(Debug, Default)]
pub(crate) struct PeerExpiries {
    /// The end of the validity and the time of the last handshake, by subject.
    by_subject: BTreeMap<String, (SystemTime, SystemTime)>,
}

impl PeerExpiries {
    /// Records a handshake. A renewed certificate replaces its predecessor.
    pub fn record(&mut self, Expiry { not_after, subject }: Expiry, now: SystemTime) {
        if !expires_soon(not_after, now) {
            self.by_subject.remove(&subject);
            return;
        }
        self.by_subject.retain(|_, (_, seen)| now < *seen + DAY);
        if self.by_subject.len() < MAX_TRACKED_PEERS || self.by_subject.contains_key(&subject) {
            self.by_subject.insert(subject, (not_after, now));
        }
    }

    /// Returns the first to expire of the certificates that were presented within the last day.
    pub fn first(&self, now: SystemTime) -> Option<Expiry> {
        let recent = self.by_subject.iter().filter(|(_, (_, seen))| now < *seen + DAY);
        let (subject, (not_after, _)) = recent.min_by_key(|(_, (not_after, _))| *not_after)?;
        Some(Expiry {
            not_after: *not_after,
            subject: subject.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u32) -> SystemTime {
        SystemTime::UNIX_EPOCH + DAY * number
    }

    fn expiry(subject: &str, last_day: u32) -> Expiry {
        Expiry {
            not_after: day(last_day),
            subject: subject.to_owned(),
        }
    }

    #[test]
    fn a_warning_starts_30_days_before_the_end_and_is_one_line_of_ascii() {
        let warning = |today| expiry("CN=\u{e4}\n", 31).warning("it", day(today));
        assert_eq!(warning(1), None);
        assert_eq!(
            warning(2).unwrap(),
            r"it (CN=\u{e4}\n) expires in 29 days, at 1970-02-01T00:00:00Z: replace it"
        );
        // `cfgctl doctor` 0.2 matches ") expires in " and ") expired ".
        assert!(warning(32).unwrap().contains(") expired 1 day ago"));
    }

    #[test]
    fn a_presented_certificate_counts_until_it_is_renewed_or_unused_for_a_day() {
        let mut presented = PeerExpiries::default();
        presented.record(expiry("a", 10), day(1));
        presented.record(expiry("b", 20), day(1));
        assert_eq!(presented.first(day(1)), Some(expiry("a", 10)));
        presented.record(expiry("a", 400), day(1));
        assert_eq!(presented.first(day(1)), Some(expiry("b", 20)));
        assert_eq!(presented.first(day(2)), None);

        for number in 0..2 * MAX_TRACKED_PEERS {
            presented.record(expiry(&number.to_string(), 10), day(2));
        }
        assert_eq!(presented.by_subject.len(), MAX_TRACKED_PEERS);
    }
}
