//! Converts the JSON with which Consul's clients register an instance or a health check into cfgstore's types.
//!
//! A field that cfgstore cannot honour is refused with the reason, because ignoring it could send traffic astray.

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_client::services::{Check, Health, Registration, Weights};
use serde_json::Value;

use crate::fields::Fields;
use crate::response::{Refusal, quoted};
use crate::router::{NO_MESH, NO_TENANCY};

/// The lower limits of `DeregisterCriticalServiceAfter` and `Interval`, to which Consul raises shorter times. A new
/// check is critical, so a short time until removal would remove a healthy instance.
const MIN_REMOVAL: Duration = Duration::from_secs(60);
const MIN_INTERVAL: Duration = Duration::from_secs(1);

const NO_COMMAND: &str = "only the files in the agent's --services-dir may have a check that runs a command";
const OTHER_KIND: &str = "use a TTL, HTTP or TCP check";

/// Reads the definition of an instance, and returns its registration with all ids filled in.
pub(super) fn registration(mut fields: Fields) -> Result<Registration, Refusal> {
    refuse_unsupported_services(&mut fields)?;

    let mut checks = Vec::new();
    let single = fields.value("Check");
    let listed: Vec<Value> = fields.or_default("Checks")?;
    for value in single.into_iter().chain(listed) {
        let fields = Fields::of(value)?;
        if !fields.is_blank() {
            checks.push(check(fields)?);
        }
    }

    let registration = Registration {
        name: fields.or_default("Name")?,
        id: fields.or_default("ID")?,
        address: fields.or_default("Address")?,
        port: fields.or_default("Port")?,
        tags: fields.or_default("Tags")?,
        meta: fields.or_default("Meta")?,
        weights: weights(Fields::of(fields.value("Weights").unwrap_or_default())?)?,
        checks,
    };
    fields.finish()?;

    if registration.name.is_empty() {
        return Err(Refusal::bad("Missing service name"));
    }
    registration
        .completed()
        .map_err(|error| Refusal::bad(error.message))
}

fn refuse_unsupported_services(fields: &mut Fields) -> Result<(), Refusal> {
    // `"SidecarService": {}` asks for a proxy of the service mesh although it is blank, so it is tested separately.
    let mut connect = Fields::of(fields.value("Connect").unwrap_or_default())?;
    if connect.value("SidecarService").is_some() || !connect.is_blank() {
        return Err(Refusal::bad(format!(
            "the field Connect is not supported: {NO_MESH}"
        )));
    }
    for name in ["Kind", "Proxy"] {
        fields.refuse(name, NO_MESH)?;
    }

    // This field is accepted and ignored, because clients such as Patroni always set it. It would only let
    // `catalog/register` change the tags, and cfgstore refuses that call.
    fields.take::<bool>("EnableTagOverride")?;
    fields.refuse(
        "TaggedAddresses",
        "an instance has one address; keep others in Meta",
    )?;
    fields.refuse("Token", "send the token in the header X-Consul-Token")?;
    refuse_tenancy(fields)
}

/// Reads a check that is registered on its own, and returns it with the id of its instance.
pub(super) fn added_check(mut fields: Fields) -> Result<(String, Check), Refusal> {
    let instance: String = fields.or_default("ServiceID")?;
    let mut check = check(fields)?;
    if check.name.is_empty() {
        return Err(Refusal::bad("Missing check name"));
    }
    if instance.is_empty() {
        return Err(Refusal::bad(
            "a host has no checks of its own; give the ServiceID of an instance",
        ));
    }
    if check.id.is_empty() {
        check.id = check.name.clone();
    }
    Ok((instance, check))
}

pub(super) fn status(name: &str) -> Result<Health, Refusal> {
    let wrong = || {
        Refusal::bad(format!(
            "Invalid check status: {}; use passing, warning or critical",
            quoted(name)
        ))
    };
    Health::parse(name).ok_or_else(wrong)
}

fn weights(mut fields: Fields) -> Result<Weights, Refusal> {
    if fields.is_blank() {
        return Ok(Weights::default());
    }
    let weights = Weights {
        passing: fields.or_default("Passing")?,
        warning: fields.or_default("Warning")?,
    };
    fields.finish().map(|()| weights)
}

/// Reads the definition of a health check.
fn check(mut fields: Fields) -> Result<Check, Refusal> {
    refuse_unsupported_checks(&mut fields)?;

    let mut text = |name| Ok::<_, Refusal>(fields.take::<String>(name)?.filter(|text| !text.is_empty()));
    let mut check = Check {
        id: text("CheckID")?.or(text("ID")?).unwrap_or_default(),
        name: text("Name")?.unwrap_or_default(),
        notes: text("Notes")?.unwrap_or_default(),
        http: text("HTTP")?,
        tcp: text("TCP")?,
        status: text("Status")?.as_deref().map(status).transpose()?,
        ttl: fields.duration("TTL")?,
        interval: fields.duration("Interval")?.map(|time| time.max(MIN_INTERVAL)),
        remove_after: fields
            .duration("DeregisterCriticalServiceAfter")?
            .map(|time| time.max(MIN_REMOVAL)),
        ..Check::default()
    };

    // Clients send the next four fields with every kind of check. As in Consul, a TTL check ignores the timeout, and
    // only an HTTP check uses the other three.
    let timeout = fields.duration("Timeout")?;
    let headers: BTreeMap<String, Vec<String>> = fields.or_default("Header")?;
    let method = fields.or_default("Method")?;
    let tls_skip_verify = fields.or_default("TLSSkipVerify")?;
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
        return Err(Refusal::bad(
            "Invalid check: give a TTL, or HTTP or TCP with an Interval",
        ));
    }
    Ok(check)
}

fn refuse_unsupported_checks(fields: &mut Fields) -> Result<(), Refusal> {
    for name in ["Args", "ScriptArgs", "Script", "DockerContainerID"] {
        fields.refuse(name, NO_COMMAND)?;
    }
    for name in ["GRPC", "H2PING", "UDP", "OSService", "AliasService", "AliasNode"] {
        fields.refuse(name, OTHER_KIND)?;
    }
    fields.refuse("Body", "an HTTP check sends none")?;
    for name in [
        "SuccessBeforePassing",
        "FailuresBeforeWarning",
        "FailuresBeforeCritical",
    ] {
        if fields.or_default::<u32>(name)? > 1 {
            return Err(Refusal::bad(format!(
                "the field {name} is not supported above 1: each result counts, and --service-recovery-interval limits flapping"
            )));
        }
    }
    refuse_tenancy(fields)
}

fn refuse_tenancy(fields: &mut Fields) -> Result<(), Refusal> {
    for name in ["Namespace", "Partition"] {
        if !matches!(&*fields.or_default::<String>(name)?, "" | "default") {
            return Err(Refusal::bad(NO_TENANCY));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<Registration, Refusal> {
        registration(Fields::parse(json.as_bytes())?)
    }

    #[test]
    fn a_registration_in_patronis_spelling_is_read() {
        let json = r#"{"name":"pg","id":"pg/a","port":5432,"tags":["master"],"enable_tag_override":true,
            "check":{"http":"http://127.0.0.1:8008/master","interval":"0.5s","DeregisterCriticalServiceAfter":"15.0s"}}"#;
        let check = read(json).unwrap().checks.remove(0);
        assert_eq!((&*check.id, check.kind()), ("service:pg/a", "http"));
        assert_eq!(
            (check.interval, check.remove_after),
            (Some(MIN_INTERVAL), Some(MIN_REMOVAL))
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
            let refusal = read(&format!(r#"{{"Name":"a",{fields}}}"#)).unwrap_err();
            assert!(
                refusal.status == 400 && refusal.text.contains(expected),
                "{fields}: {refusal:?}"
            );
        }
    }
}
