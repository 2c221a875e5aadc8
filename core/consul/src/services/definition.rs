//! Converts the JSON with which Consul's clients register an instance or a health check into cfgstore's types.
//!
//! A field that cfgstore cannot honour is refused with the reason, because ignoring it could send traffic astray.

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_client::services::{Check, Health, Registration, Weights};
use serde_json::Value;

use crate::fields::Fields;
use crate::response::ApiError;
use crate::router::{NO_MESH, NO_TENANCY};

/// The lower limits of `DeregisterCriticalServiceAfter` and `Interval`, to which Consul raises shorter times. A new
/// check is critical, so a short time until removal would remove a healthy instance.
const MIN_REMOVAL_DELAY: Duration = Duration::from_secs(60);
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

const NO_COMMAND: &str = "only the files in the agent's --services-dir may have a check that runs a command";
const OTHER_KIND: &str = "use a TTL, HTTP or TCP check";

/// Why the definition of an instance or a check is refused. `wording.rs` has the sentences.
pub(super) enum InvalidDefinition<'a> {
    NoServiceName,
    NoCheckName,
    /// It asks for Consul's service mesh.
    UsesConnect,
    CheckWithoutInstance,
    UnknownStatus(&'a str),
    NoTtlOrInterval,
    /// A check wants several equal results before its state changes.
    ThresholdAboveOne {
        field: &'a str,
    },
}

/// Reads the definition of an instance, and returns its registration with all ids filled in.
pub(super) fn parse_registration(mut fields: Fields) -> Result<Registration, ApiError> {
    refuse_unsupported_services(&mut fields)?;

    let mut checks = Vec::new();
    let single_check = fields.take_value("Check");
    let check_list: Vec<Value> = fields.take_or_default("Checks")?;
    for value in single_check.into_iter().chain(check_list) {
        let fields = Fields::from_value(value)?;
        if !fields.is_all_zero() {
            checks.push(parse_check(fields)?);
        }
    }

    let registration = Registration {
        name: fields.take_or_default("Name")?,
        id: fields.take_or_default("ID")?,
        address: fields.take_or_default("Address")?,
        port: fields.take_or_default("Port")?,
        tags: fields.take_or_default("Tags")?,
        meta: fields.take_or_default("Meta")?,
        weights: parse_weights(Fields::from_value(
            fields.take_value("Weights").unwrap_or_default(),
        )?)?,
        checks,
    };
    fields.finish()?;

    if registration.name.is_empty() {
        return Err(InvalidDefinition::NoServiceName.into());
    }
    registration
        .completed()
        .map_err(|error| ApiError::bad_request(error.message))
}

fn refuse_unsupported_services(fields: &mut Fields) -> Result<(), ApiError> {
    // `"SidecarService": {}` asks for a proxy of the service mesh although it is blank, so it is tested separately.
    let mut connect = Fields::from_value(fields.take_value("Connect").unwrap_or_default())?;
    if connect.take_value("SidecarService").is_some() || !connect.is_all_zero() {
        return Err(InvalidDefinition::UsesConnect.into());
    }
    for name in ["Kind", "Proxy"] {
        fields.reject_if_set(name, NO_MESH)?;
    }

    // This field is accepted and ignored, because clients such as Patroni always set it. It would only let
    // `catalog/register` change the tags, and cfgstore refuses that call.
    fields.take::<bool>("EnableTagOverride")?;
    fields.reject_if_set(
        "TaggedAddresses",
        "an instance has one address; keep others in Meta",
    )?;
    fields.reject_if_set("Token", "send the token in the header X-Consul-Token")?;
    refuse_tenancy(fields)
}

/// Reads a check that is registered on its own, and returns it with the id of its instance.
pub(super) fn parse_standalone_check(mut fields: Fields) -> Result<(String, Check), ApiError> {
    let instance: String = fields.take_or_default("ServiceID")?;
    let mut check = parse_check(fields)?;
    if check.name.is_empty() {
        return Err(InvalidDefinition::NoCheckName.into());
    }
    if instance.is_empty() {
        return Err(InvalidDefinition::CheckWithoutInstance.into());
    }
    if check.id.is_empty() {
        check.id = check.name.clone();
    }
    Ok((instance, check))
}

pub(super) fn parse_status(name: &str) -> Result<Health, ApiError> {
    Health::parse(name).ok_or_else(|| InvalidDefinition::UnknownStatus(name).into())
}

fn parse_weights(mut fields: Fields) -> Result<Weights, ApiError> {
    if fields.is_all_zero() {
        return Ok(Weights::default());
    }
    let weights = Weights {
        passing: fields.take_or_default("Passing")?,
        warning: fields.take_or_default("Warning")?,
    };
    fields.finish().map(|()| weights)
}

/// Reads the definition of a health check.
fn parse_check(mut fields: Fields) -> Result<Check, ApiError> {
    refuse_unsupported_checks(&mut fields)?;

    let mut text = |name| Ok::<_, ApiError>(fields.take::<String>(name)?.filter(|text| !text.is_empty()));
    let mut check = Check {
        id: text("CheckID")?.or(text("ID")?).unwrap_or_default(),
        name: text("Name")?.unwrap_or_default(),
        notes: text("Notes")?.unwrap_or_default(),
        http: text("HTTP")?,
        tcp: text("TCP")?,
        status: text("Status")?.as_deref().map(parse_status).transpose()?,
        ttl: fields.take_duration("TTL")?,
        interval: fields
            .take_duration("Interval")?
            .map(|time| time.max(MIN_CHECK_INTERVAL)),
        remove_after: fields
            .take_duration("DeregisterCriticalServiceAfter")?
            .map(|time| time.max(MIN_REMOVAL_DELAY)),
        ..Check::default()
    };

    // Clients send the next four fields with every kind of check. As in Consul, a TTL check ignores the timeout, and
    // only an HTTP check uses the other three.
    let timeout = fields.take_duration("Timeout")?;
    let headers: BTreeMap<String, Vec<String>> = fields.take_or_default("Header")?;
    let method = fields.take_or_default("Method")?;
    let tls_skip_verify = fields.take_or_default("TLSSkipVerify")?;
    if check.ttl.is_none() {
        check.timeout = timeout;
    }
    if check.http.is_some() {
        check.method = method;
        check.tls_skip_verify = tls_skip_verify;
        check.headers = headers
            .into_iter()
            .map(|(name, values)| (name, values.join(", ")))
            .collect();
    }

    // These two are accepted and ignored: cfgstore's checks never follow a redirect, and keep no response body.
    fields.take::<bool>("DisableRedirects")?;
    fields.take::<u32>("OutputMaxSize")?;
    fields.finish()?;

    if check.ttl.is_none() && check.interval.is_none() {
        return Err(InvalidDefinition::NoTtlOrInterval.into());
    }
    Ok(check)
}

fn refuse_unsupported_checks(fields: &mut Fields) -> Result<(), ApiError> {
    for name in ["Args", "ScriptArgs", "Script", "DockerContainerID"] {
        fields.reject_if_set(name, NO_COMMAND)?;
    }
    for name in ["GRPC", "H2PING", "UDP", "OSService", "AliasService", "AliasNode"] {
        fields.reject_if_set(name, OTHER_KIND)?;
    }
    fields.reject_if_set("Body", "an HTTP check sends none")?;
    for name in [
        "SuccessBeforePassing",
        "FailuresBeforeWarning",
        "FailuresBeforeCritical",
    ] {
        if fields.take_or_default::<u32>(name)? > 1 {
            return Err(InvalidDefinition::ThresholdAboveOne { field: name }.into());
        }
    }
    refuse_tenancy(fields)
}

fn refuse_tenancy(fields: &mut Fields) -> Result<(), ApiError> {
    for name in ["Namespace", "Partition"] {
        if !matches!(&*fields.take_or_default::<String>(name)?, "" | "default") {
            return Err(ApiError::bad_request(NO_TENANCY));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<Registration, ApiError> {
        parse_registration(Fields::parse(json.as_bytes())?)
    }

    #[test]
    fn a_registration_in_patronis_spelling_is_read() {
        let json = r#"{"name":"pg","id":"pg/a","port":5432,"tags":["master"],"enable_tag_override":true,
            "check":{"http":"http://127.0.0.1:8008/master","interval":"0.5s","DeregisterCriticalServiceAfter":"15.0s"}}"#;
        let check = read(json).unwrap().checks.remove(0);
        assert_eq!((&*check.id, check.kind()), ("service:pg/a", "http"));
        assert_eq!(
            (check.interval, check.remove_after),
            (Some(MIN_CHECK_INTERVAL), Some(MIN_REMOVAL_DELAY))
        );
    }

    #[test]
    fn empty_fields_mean_nothing() {
        let json = r#"{"Name":"a","Kind":"","Check":{"TTL":""},"Checks":[null,{}],"Proxy":{"Expose":{}},"Weights":{},
            "Namespace":"default","Tags":null,"Locality":null}"#;
        assert_eq!(read(json).unwrap(), read(r#"{"Name":"a"}"#).unwrap());
    }

    #[test]
    fn what_is_not_supported_is_named() {
        for (fields, expected) in [
            (r#""Kind":"connect-proxy""#, "service mesh"),
            (r#""Connect":{"SidecarService":{}}"#, "service mesh"),
            (r#""tagged_addresses":{"wan":{"Port":1}}"#, "TaggedAddresses"),
            (r#""Namespace":"b""#, "namespaces"),
            (r#""Prot":80"#, "Prot"),
            (r#""Port":65536"#, "Port"),
            (r#""Weights":{"Warning":1}"#, "at least 1"),
            (r#""Check":{"Args":["true"],"Interval":"1s"}"#, "--services-dir"),
            (r#""Check":{"GRPC":"a:1","Interval":"1s"}"#, "GRPC"),
            (r#""Check":{"TCP":"a:1"}"#, "Interval"),
            (r#""Check":{"TTL":"5"}"#, "not a duration"),
            (r#""Check":{"TTL":"5s","Status":"fine"}"#, "check status"),
            (r#""Check":{"TTL":"5s","FailuresBeforeCritical":3}"#, "above 1"),
        ] {
            let error = read(&format!(r#"{{"Name":"a",{fields}}}"#)).unwrap_err();
            assert!(
                error.status == 400 && error.text.contains(expected),
                "{fields}: {error:?}"
            );
        }
    }
}
