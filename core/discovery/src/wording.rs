//! The sentences that tell a user why the host refuses to run a health check. Each continues `check "ID": …`.

use std::fmt;

use cfgstore_common::printable;

use crate::probe::BadCheck;

impl fmt::Display for BadCheck {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The target is left out, because its query may hold a secret.
            BadCheck::InvalidTarget(error) => write!(
                formatter,
                "its target is not valid ({error}); http takes a URL or a path that begins with /, and tcp host:port"
            ),
            BadCheck::TargetHasUser => {
                formatter.write_str("its target has a user; send an Authorization header instead")
            }
            BadCheck::NoPort => {
                formatter.write_str("it has no port: give the instance one, or name the target in full")
            }
            BadCheck::OtherHost { own_address } => write!(
                formatter,
                "it may connect only to loopback or to the instance's address, {own_address}"
            ),
            BadCheck::OutsideNetworks(ip) => write!(
                formatter,
                "checks may not connect to {ip}; add its network to --service-check-networks"
            ),
            BadCheck::UnknownScheme => formatter.write_str("its URL must begin with http:// or https://"),
            BadCheck::Tls(reason) => formatter.write_str(reason),
            BadCheck::UnknownMethod => formatter.write_str("its method must be GET, HEAD, POST or OPTIONS"),
            BadCheck::InvalidUrl(error) => write!(formatter, "its URL is not valid: {error}"),
            BadCheck::InvalidHeader { name } => {
                write!(formatter, "it cannot send the header \"{}\"", printable(name))
            }
        }
    }
}
