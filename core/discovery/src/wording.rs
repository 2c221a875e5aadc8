//! The sentences that tell a user why the host refuses to run a health check. Each continues `check "ID": …`.

use std::fmt;

use cfgstore_common::printable;

use crate::probe::InvalidCheck;

impl InvalidCheck {
    /// Returns the advice with which the message ends, or nothing.
    pub(crate) fn hint(&self) -> &'static str {
        match self {
            InvalidCheck::TargetHasUser => "send an Authorization header instead",
            InvalidCheck::NoPort => "give the instance one, or name the target in full",
            InvalidCheck::OutsideNetworks(_) => "add its network to --service-check-networks",
            _ => "",
        }
    }
}

impl fmt::Display for InvalidCheck {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The target is left out, because its query may hold a secret.
            InvalidCheck::InvalidTarget(error) => write!(
                formatter,
                "its target is not valid ({error}); http takes a URL or a path that begins with /, and tcp host:port"
            ),
            InvalidCheck::TargetHasUser => {
                write!(formatter, "its target has a user; {}", self.hint())
            }
            InvalidCheck::NoPort => {
                write!(formatter, "it has no port: {}", self.hint())
            }
            InvalidCheck::OtherHost { own_address } => write!(
                formatter,
                "it may connect only to loopback or to the instance's address, {own_address}"
            ),
            InvalidCheck::OutsideNetworks(ip) => {
                write!(formatter, "checks may not connect to {ip}; {}", self.hint())
            }
            InvalidCheck::UnknownScheme => formatter.write_str("its URL must begin with http:// or https://"),
            InvalidCheck::Tls(reason) => formatter.write_str(reason),
            InvalidCheck::UnknownMethod => {
                formatter.write_str("its method must be GET, HEAD, POST or OPTIONS")
            }
            InvalidCheck::InvalidUrl(error) => write!(formatter, "its URL is not valid: {error}"),
            InvalidCheck::InvalidHeader { name } => {
                write!(formatter, "it cannot send the header \"{}\"", printable(name))
            }
        }
    }
}
