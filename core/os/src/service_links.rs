//! Recognises the variables that Kubernetes gives a pod for each Service of its namespace, such as
//! `REDIS_PORT=tcp://10.0.0.7:6379`.
//!
//! Nobody has asked for these, so unlike a process's other variables, they do not outrank a stored one.

/// Returns whether Kubernetes has set the variable `name` for a Service. `get_variable` looks up a variable of the
/// process.
pub fn is_service_variable(name: &str, get_variable: impl Fn(&str) -> Option<String>) -> bool {
    let Some(value) = get_variable(name) else {
        return false;
    };
    if get_variable("KUBERNETES_SERVICE_HOST").is_none() {
        return false;
    }

    // A Service's name may contain underscores, so each one may be the end of that name.
    name.match_indices('_').any(|(position, _)| {
        let (service, suffix) = name.split_at(position);
        let matches_pattern = match suffix {
            // A Service sets `NAME_PORT` to a URL. A plain number comes from the pod's manifest, whose variables
            // outrank those of a Service.
            "_PORT" => value.contains("://"),
            "_SERVICE_HOST" | "_SERVICE_PORT" => true,
            _ => suffix.starts_with("_SERVICE_PORT_") || is_per_port_suffix(suffix),
        };
        // A Service shows that it exists by its `NAME_SERVICE_HOST`.
        matches_pattern && get_variable(&format!("{service}_SERVICE_HOST")).is_some()
    })
}

/// Recognises `_PORT_6379_TCP`, and the same with `_PROTO`, `_PORT` or `_ADDR`.
fn is_per_port_suffix(suffix: &str) -> bool {
    let words = Vec::from_iter(suffix.split('_'));
    matches!(words[..], ["", "PORT", number, "TCP" | "UDP" | "SCTP", ..] if number.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn only_the_variables_of_a_service_count() {
        let cases = [
            ("MY_REDIS_PORT", "tcp://192.0.2.7:6379", true),
            ("MY_REDIS_SERVICE_HOST", "192.0.2.7", true),
            ("MY_REDIS_SERVICE_PORT_MAIN", "6379", true),
            ("MY_REDIS_PORT_6379_TCP_ADDR", "192.0.2.7", true),
            ("MY_REDIS_PASSWORD", "own", false),
            ("DB_SERVICE_HOST", "192.0.2.8", true),
            ("DB_PORT", "3306", false),
            ("MAIL_PORT", "tcp://192.0.2.9:25", false),
            ("KUBERNETES_SERVICE_HOST", "192.0.2.1", true),
        ];
        let mut all = BTreeMap::from(cases.map(|(name, value, _)| (name, value.to_owned())));
        for (name, _, expected) in cases {
            assert_eq!(
                is_service_variable(name, |name| all.get(name).cloned()),
                expected,
                "{name}"
            );
        }

        all.remove("KUBERNETES_SERVICE_HOST");
        assert!(!is_service_variable("DB_SERVICE_HOST", |name| all
            .get(name)
            .cloned()));
    }
}
