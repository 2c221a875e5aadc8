//! Recognises the paths of health checks.

use cfgstore_server_base::metrics::health::{HealthCheck, HealthEndpoint};

/// The requested endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// `/health`.
    Health,
    /// `/livez` or `/readyz`, with the selected checks.
    Checks(HealthEndpoint, &'static [HealthCheck]),
}

impl Probe {
    /// Returns the probe for `path`, if there is one.
    pub(crate) fn of(path: &str) -> Option<Probe> {
        if path == "/health" {
            return Some(Probe::Health);
        }
        let (name, check) = match path.strip_prefix('/')?.split_once('/') {
            Some((name, check)) => (name, Some(check)),
            None => (path.strip_prefix('/')?, None),
        };
        let kind = HealthEndpoint::ALL.into_iter().find(|kind| kind.name() == name)?;
        let checks = kind.checks();
        match check {
            None => Some(Probe::Checks(kind, checks)),
            Some(name) => checks
                .chunks(1)
                .find(|check| check[0].name() == name)
                .map(|check| Probe::Checks(kind, check)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_all_checks_or_one() {
        assert_eq!(Probe::of("/health"), Some(Probe::Health));
        assert_eq!(
            Probe::of("/livez"),
            Some(Probe::Checks(
                HealthEndpoint::Livez,
                HealthEndpoint::Livez.checks()
            ))
        );
        assert_eq!(
            Probe::of("/readyz/linearizable_read"),
            Some(Probe::Checks(
                HealthEndpoint::Readyz,
                &[HealthCheck::LinearizableRead]
            ))
        );
        for path in [
            "/livez/linearizable_read",
            "/readyz/",
            "/readyz/x",
            "/healthz",
            "livez",
            "/",
        ] {
            assert_eq!(Probe::of(path), None, "{path}");
        }
    }
}
