//! The registration with which a program or a file announces an instance of a service to its host, with its health
//! checks.
//!
//! People write registrations as JSON, so this file accepts several spellings, fills in defaults and enforces the
//! limits.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use cfgstore_common::{duration, is_unprintable};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::wording::{CheckError, RegistrationError, invalid_registration};
use super::{Health, Weights};
use crate::error::{Error, Result};
use crate::sys::on_spare_stack;

/// Maximum size of a registration as JSON. Every host keeps a copy of most of it.
pub const MAX_REGISTRATION_BYTES: usize = 16 << 10;
const MAX_NAME_BYTES: usize = 128;
/// The limit on the nesting of the JSON text.
pub(super) const MAX_DEPTH: usize = 64;
pub(super) const MAX_TAGS: usize = 64;
pub(super) const MAX_CHECKS: usize = 8;
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_DURATION: Duration = Duration::from_secs(30 * 86_400);

/// The id of the check that stands for maintenance begins with this.
pub const MAINTENANCE_CHECK: &str = "_service_maintenance:";

/// An instance that a host shall announce.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Registration {
    /// The name of the service.
    pub name: String,
    /// The id of the instance, which is unique on its host. If it is empty, the name is used.
    pub id: String,
    /// An IP address or a host name. Empty for the address of the host.
    pub address: String,
    /// 0 if it has none.
    pub port: u16,
    /// Labels that a look-up can demand.
    pub tags: Vec<String>,
    /// Free-form metadata for its clients.
    pub meta: BTreeMap<String, String>,
    /// How often it is chosen, relative to the other instances.
    pub weights: Weights,
    /// Without a check, it is healthy while its host is.
    #[serde(alias = "check", deserialize_with = "one_or_more")]
    pub checks: Vec<Check>,
}

/// A check. It has exactly one of `ttl`, `http`, `tcp` and `command`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Check {
    /// The id of the check. If it is empty, it becomes `service:ID`, with `:1`, `:2` and so on if there are several.
    pub id: String,
    /// A label for people.
    pub name: String,
    /// A remark for people.
    pub notes: String,
    /// It turns critical after this time without a heartbeat.
    #[serde(with = "time")]
    pub ttl: Option<Duration>,
    /// A URL, or a path at the instance's address and port.
    pub http: Option<String>,
    /// `host:port`, or empty for the instance's address and port. JSON may say `true` for that.
    #[serde(deserialize_with = "text_or_true")]
    pub tcp: Option<String>,
    /// A program and its arguments. Only the registration files of the host's agent may have it.
    pub command: Option<Vec<String>>,
    /// The time between two runs. The default is 10 s.
    #[serde(with = "time")]
    pub interval: Option<Duration>,
    /// The time that a run may take. The default is 10 s, or the interval if that is shorter.
    #[serde(with = "time")]
    pub timeout: Option<Duration>,
    /// The method of an HTTP check. Empty for GET.
    pub method: String,
    /// The headers of an HTTP check.
    pub headers: BTreeMap<String, String>,
    /// Whether an HTTP check accepts any certificate.
    pub tls_skip_verify: bool,
    /// The state until the first result. The default is critical.
    pub status: Option<Health>,
    /// The instance is deregistered when the check has been critical for this time.
    #[serde(with = "time")]
    pub remove_after: Option<Duration>,
}

impl Registration {
    /// Reads JSON text. The result is not yet [`completed`](Registration::completed).
    pub fn parse(json: &[u8]) -> Result<Registration> {
        // This generous limit leaves room for white space, and only bounds the work of parsing. `completed` applies the
        // exact limit to the compact form.
        if json.len() > 4 * MAX_REGISTRATION_BYTES {
            return Err(RegistrationError::TooLarge.into());
        }
        if cfgstore_paths::json::depth(&String::from_utf8_lossy(json)) > MAX_DEPTH {
            return Err(RegistrationError::TooDeep.into());
        }
        on_spare_stack(|| {
            let value = serde_json::from_slice(json).map_err(|error| invalid_registration(&error))?;
            Registration::from_value(value)
        })
    }

    /// Reads a JSON object. Its errors have no position, which would mislead a caller who wrote no JSON.
    pub fn from_value(value: Value) -> Result<Registration> {
        let Value::Object(fields) = &value else {
            return Err(RegistrationError::NotAnObject.into());
        };
        if ["service", "services", "Name", "Service"]
            .iter()
            .any(|name| fields.contains_key(*name))
        {
            return Err(RegistrationError::ConsulDefinition.into());
        }

        // Serde's error does not name the field, so each field is tried alone to find it.
        Registration::deserialize(&value).map_err(|error| {
            let is_invalid_field = |(name, field): &(&String, &Value)| {
                Registration::deserialize(serde_json::json!({ *name: field })).is_err()
            };
            match fields.iter().find(is_invalid_field) {
                Some((name, _)) => invalid_registration(&format!("{name}: {error}")),
                None => invalid_registration(&error),
            }
        })
    }

    /// Returns its JSON text.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("every key of the record is a string")
    }

    /// Fills in the ids, and checks everything that does not depend on the host.
    pub fn completed(mut self) -> Result<Registration> {
        if self.id.is_empty() {
            self.id = self.name.clone();
        }
        check_name("the name of a service", &self.name)?;
        check_name("the id of an instance", &self.id)?;

        if !self.address.is_empty() && !is_address(&self.address) {
            return Err(RegistrationError::InvalidAddress {
                address: &self.address,
            }
            .into());
        }
        if self.tags.len() > MAX_TAGS || self.checks.len() > MAX_CHECKS {
            return Err(RegistrationError::TooManyTagsOrChecks.into());
        }
        if self.weights.passing == 0 {
            return Err(RegistrationError::ZeroPassingWeight.into());
        }

        self.complete_checks()?;
        if self.to_json().len() > MAX_REGISTRATION_BYTES {
            return Err(RegistrationError::TooLarge.into());
        }
        Ok(self)
    }

    /// Gives an id to each check that lacks one, and validates them all.
    fn complete_checks(&mut self) -> Result<()> {
        let is_alone = self.checks.len() == 1;
        let mut ids = BTreeSet::new();
        for (index, check) in self.checks.iter_mut().enumerate() {
            if check.id.is_empty() {
                check.id = if is_alone {
                    format!("service:{}", self.id)
                } else {
                    format!("service:{}:{}", self.id, index + 1)
                };
            }
            // The limit is doubled, because a generated id contains the whole id of the instance.
            check_text("the id of a check", &check.id, 2 * MAX_NAME_BYTES)?;

            let invalid_check =
                |reason: CheckError| Error::invalid(cause!("check \"{}\"", check.id).because(reason));
            check.validate().map_err(invalid_check)?;
            if check.id.starts_with(MAINTENANCE_CHECK) || !ids.insert(check.id.clone()) {
                return Err(invalid_check(CheckError::DuplicateId));
            }
        }
        Ok(())
    }
}

impl Check {
    /// Returns `ttl`, `http`, `tcp` or `command`.
    pub fn kind(&self) -> &'static str {
        self.configured_kinds().next().unwrap_or_default()
    }

    fn configured_kinds(&self) -> impl Iterator<Item = &'static str> {
        let given = [
            self.ttl.is_some().then_some("ttl"),
            self.http.is_some().then_some("http"),
            self.tcp.is_some().then_some("tcp"),
            self.command.is_some().then_some("command"),
        ];
        given.into_iter().flatten()
    }

    fn validate(&self) -> std::result::Result<(), CheckError> {
        let is_short = |time: Option<Duration>| time.is_some_and(|time| time < MIN_INTERVAL);
        let has_http_options = !self.method.is_empty() || !self.headers.is_empty() || self.tls_skip_verify;
        let times = [self.ttl, self.interval, self.timeout, self.remove_after];

        if self.configured_kinds().count() != 1 {
            Err(CheckError::NotExactlyOneKind)
        } else if [self.interval, self.remove_after].into_iter().any(is_short) {
            Err(CheckError::IntervalTooShort)
        } else if [self.ttl, self.timeout].contains(&Some(Duration::ZERO)) {
            Err(CheckError::ZeroDuration)
        } else if times.into_iter().flatten().any(|time| time > MAX_DURATION) {
            Err(CheckError::DurationTooLong)
        } else if self.ttl.is_some() && self.interval.or(self.timeout).is_some() {
            Err(CheckError::TtlWithInterval)
        } else if has_http_options && self.http.is_none() {
            Err(CheckError::HttpOptionsWithoutHttp)
        } else if self.command.as_ref().is_some_and(Vec::is_empty) {
            Err(CheckError::EmptyCommand)
        } else {
            Ok(())
        }
    }
}

/// Fails unless `name` can name a service, an instance or a host. `what` begins the message.
pub fn check_name(what: &str, name: &str) -> Result<()> {
    check_text(what, name, MAX_NAME_BYTES)
}

fn check_text(what: &str, text: &str, max_bytes: usize) -> Result<()> {
    if !(1..=max_bytes).contains(&text.len()) || text.chars().any(is_unprintable) {
        return Err(Error::invalid(format!(
            "{what} must have 1 to {max_bytes} bytes, and no control characters"
        )));
    }
    Ok(())
}

/// Returns whether `text` is an IP address or a host name.
pub fn is_address(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_plain);
    let name = text.strip_suffix('.').unwrap_or(text);
    text.parse::<IpAddr>().is_ok() || name.len() <= 253 && name.split('.').all(is_label)
}

/// Reads one check, or a list of them.
fn one_or_more<'de, D: Deserializer<'de>>(input: D) -> std::result::Result<Vec<Check>, D::Error> {
    let checks = match Value::deserialize(input)? {
        Value::Null => Vec::new(),
        Value::Array(checks) => checks,
        check => vec![check],
    };
    let read = |check: Value| {
        if !check.is_object() {
            return Err(D::Error::custom("a check is an object, such as {\"ttl\": 10}"));
        }
        Check::deserialize(check).map_err(D::Error::custom)
    };
    checks.into_iter().map(read).collect()
}

/// Reads the target of a TCP check. `true` becomes the empty text, which stands for the instance's own address.
fn text_or_true<'de, D: Deserializer<'de>>(input: D) -> std::result::Result<Option<String>, D::Error> {
    match Value::deserialize(input)? {
        Value::Null => Ok(None),
        Value::Bool(true) => Ok(Some(String::new())),
        Value::String(target) => Ok(Some(target)),
        _ => Err(D::Error::custom("tcp must be true or \"host:port\"")),
    }
}

/// Reads a time as a number of seconds, or as text such as `1m30s`, and writes it as seconds.
mod time {
    use super::*;

    pub fn serialize<S: Serializer>(
        time: &Option<Duration>,
        output: S,
    ) -> std::result::Result<S::Ok, S::Error> {
        time.map(|time| time.as_secs_f64()).serialize(output)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        input: D,
    ) -> std::result::Result<Option<Duration>, D::Error> {
        let value = Value::deserialize(input)?;
        // An environment variable gives a number as text.
        let number = value
            .as_str()
            .and_then(|text| text.parse().ok())
            .map(Value::Number);
        let time = match number.unwrap_or(value) {
            Value::Null => return Ok(None),
            Value::String(text) => duration::parse(&text),
            other => other
                .as_f64()
                .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
                .ok_or_else(|| format!("{other} is not a time; give seconds, or text such as \"1m30s\"")),
        };
        time.map(Some).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<Registration> {
        Registration::parse(json.as_bytes())?.completed()
    }

    #[test]
    fn a_time_may_be_a_number_in_quotes_and_a_definition_for_consul_is_named() {
        let ttl = read(r#"{"name":"a","check":{"ttl":"10"}}"#).unwrap().checks[0].ttl;
        assert_eq!(ttl, Some(Duration::from_secs(10)));
        let refusal = read(r#"{"service":{"name":"a"}}"#).unwrap_err();
        assert!(refusal.message.contains("consul services register"));
    }

    #[test]
    fn ids_are_filled_in_and_the_result_reads_back() {
        let one = read(r#"{"name":"pay","check":{"ttl":"1m30s"}}"#).unwrap();
        assert_eq!((&*one.id, &*one.checks[0].id), ("pay", "service:pay"));
        assert_eq!(one.checks[0].ttl, Some(Duration::from_secs(90)));
        let two =
            read(r#"{"name":"pay","id":"a","checks":[{"tcp":true},{"http":"/","interval":1.5}]}"#).unwrap();
        assert_eq!(
            (&*two.checks[1].id, two.checks[1].kind()),
            ("service:a:2", "http")
        );
        assert_eq!(read(&two.to_json()).unwrap(), two);
    }

    #[test]
    fn each_mistake_is_named() {
        for (json, expected) in [
            ("[]", "must be an object"),
            ("{}", "the name of a service"),
            (r#"{"name":"a\n"}"#, "control characters"),
            (r#"{"name":"a","prot":1}"#, "unknown field `prot`"),
            (r#"{"name":"a","port":70000}"#, "port: "),
            (r#"{"name":"a","address":"b:80"}"#, "port separately"),
            (r#"{"name":"a","check":{}}"#, "exactly one"),
            (r#"{"name":"a","check":"/health"}"#, "a check is an object"),
            (r#"{"name":"a","check":{"ttl":-1}}"#, "not a time"),
            (r#"{"name":"a","check":{"ttl":0}}"#, "longer than 0"),
            (r#"{"name":"a","check":{"ttl":1e12}}"#, "30 days"),
            (
                r#"{"name":"a","check":{"tcp":true,"interval":0.1}}"#,
                "at least 1 s",
            ),
            (
                r#"{"name":"a","checks":[{"id":"x","ttl":1},{"id":"x","ttl":1}]}"#,
                "in use",
            ),
        ] {
            let message = read(json).unwrap_err().message;
            assert!(message.contains(expected), "{json}: {message}");
        }
    }
}
