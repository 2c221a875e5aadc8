//! The errors of settings and handshakes.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use crate::rustls::{self, CertificateError, InvalidMessage};
use crate::verifier::NAME_NOT_ALLOWED;

/// TLS settings that cannot be used. The message never contains a part of a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// A file is unreadable or has the wrong content.
    #[error("cannot use {} for TLS: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A setting is invalid, missing, or contradicts another one.
    #[error("{0}")]
    Invalid(String),
}

impl SettingsError {
    pub(crate) fn file(path: &Path, reason: impl Display) -> SettingsError {
        SettingsError::File {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// One side has refused the other. A retry fails in the same way until a setting or a certificate changes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct HandshakeError {
    reason: String,
    /// The advice with which the message ends, or nothing.
    pub hint: &'static str,
    /// Whether the other side's certificate has expired.
    pub is_expired: bool,
}

impl HandshakeError {
    pub(crate) fn new(reason: String) -> HandshakeError {
        HandshakeError {
            reason,
            hint: "",
            is_expired: false,
        }
    }

    fn with_hint(cause: impl Display, hint: &'static str) -> HandshakeError {
        HandshakeError {
            hint,
            ..HandshakeError::new(format!("{cause}: {hint}"))
        }
    }

    /// Returns the error of a client that has sent plain text to a TLS port.
    pub fn tls_required() -> HandshakeError {
        HandshakeError::with_hint("the server requires TLS", "use https:// in its URL")
    }

    /// Finds a refusal in `error` or its sources. Returns `None` for other failures, such as a lost
    /// connection.
    ///
    /// In TLS 1.3, a client learns only at its first read that the server has refused its certificate, so
    /// the errors of later calls must be examined too.
    pub fn find(error: &(dyn Error + 'static)) -> Option<HandshakeError> {
        if let Some(found) = error.downcast_ref::<HandshakeError>() {
            return Some(found.clone());
        }
        if let Some(explained) = error.downcast_ref().and_then(explain) {
            let is_expired = matches!(
                error.downcast_ref(),
                Some(rustls::Error::InvalidCertificate(
                    CertificateError::Expired | CertificateError::ExpiredContext { .. }
                ))
            );
            return Some(HandshakeError {
                is_expired,
                ..explained
            });
        }
        // `io::Error::source` skips the error that it wraps.
        let inner = match error.downcast_ref::<io::Error>() {
            Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
            None => error.source(),
        };
        match inner {
            Some(inner) => HandshakeError::find(inner),
            // The HTTP/2 library keeps only the text of an I/O error.
            None => explain_alert(error.to_string().strip_prefix("received fatal alert: ")?),
        }
    }
}

impl From<HandshakeError> for io::Error {
    fn from(error: HandshakeError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

impl From<SettingsError> for io::Error {
    fn from(error: SettingsError) -> io::Error {
        HandshakeError::new(error.to_string()).into()
    }
}

/// Replaces the TLS library's text for a refusal with one that says what to do.
pub(crate) fn explained(error: io::Error) -> io::Error {
    HandshakeError::find(&error).map_or(error, io::Error::from)
}

fn explain(error: &rustls::Error) -> Option<HandshakeError> {
    let reason = match error {
        rustls::Error::InvalidCertificate(error) => return Some(explain_certificate(error)),
        rustls::Error::NoCertificatesPresented => "the client did not present a certificate".to_owned(),
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            let hint = "check whether the URL must start with http:// or https://";
            return Some(HandshakeError::with_hint("the other side does not use TLS", hint));
        }
        rustls::Error::PeerIncompatible(detail) => {
            format!("the two sides have no TLS version or algorithm in common ({detail:?})")
        }
        _ => return None,
    };
    Some(HandshakeError::new(reason))
}

pub(crate) fn explain_certificate(error: &CertificateError) -> HandshakeError {
    let plain = |reason: &str| HandshakeError::new(reason.to_owned());
    match error {
        // The first words are etcd's, in both directions.
        error if *error == NAME_NOT_ALLOWED => {
            plain("client certificate authentication failed: the certificate has none of the allowed names")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => HandshakeError::with_hint(
            "the certificate is signed by an unknown authority",
            "check the CA file",
        ),
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            HandshakeError::with_hint("the certificate has expired", "renew it")
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            HandshakeError::with_hint("the certificate is not valid yet", "check the clocks")
        }
        CertificateError::Revoked => plain("the certificate is revoked"),
        CertificateError::NotValidForNameContext { .. } => HandshakeError::with_hint(
            error,
            "connect by a name in the certificate, or set the server name",
        ),
        error => plain(&format!("the certificate is invalid: {error}")),
    }
}

/// Describes an alert with the words that etcd logs for it, so that existing log searches keep working.
fn explain_alert(name: &str) -> Option<HandshakeError> {
    const REFUSED: &str = "the other side refused our certificate, and its log has the reason";
    let cause = |alert| format!("remote error: tls: {alert}");
    let advised = |alert, hint| HandshakeError::with_hint(cause(alert), hint);
    let explained = |alert, reason| HandshakeError::new(format!("{}: {reason}", cause(alert)));
    Some(match name {
        "CertificateRequired" => advised("certificate required", "set a client certificate and its key"),
        "CertificateExpired" => advised("expired certificate", "renew our certificate"),
        "CertificateRevoked" => advised(
            "revoked certificate",
            "get a new certificate; a host that was removed from its cluster must join again",
        ),
        "UnknownCA" => explained(
            "unknown certificate authority",
            "the other side does not trust the issuer of our certificate",
        ),
        "BadCertificate" => explained("bad certificate", REFUSED),
        "CertificateUnknown" => explained("unknown certificate", REFUSED),
        "UnsupportedCertificate" => explained("unsupported certificate", REFUSED),
        "DecryptError" => explained("error decrypting message", REFUSED),
        "AccessDenied" => explained("access denied", REFUSED),
        "ProtocolVersion" => explained("protocol version not supported", "allow a common TLS version"),
        "NoApplicationProtocol" => explained("no application protocol", "this port does not serve gRPC"),
        "HandshakeFailure" => advised(
            "handshake failure",
            "check the cipher suites and the client certificate",
        ),
        _ => return None,
    })
}
