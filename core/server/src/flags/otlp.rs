//! The flags and environment variables for OpenTelemetry.
//!
//! The variables have the names of OpenTelemetry's specification. They are often set for a whole container, so
//! they take effect only if a flag asks for an export.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_tls::{ClientSettings, Connector};
use clap::Args;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};

use super::values::Switch;
use crate::otlp::{Collector, OtlpConfig, Protocol};
use crate::start_error::StartError;

#[derive(Debug, Args)]
pub(super) struct OtlpFlags {
    /// Send metrics and spans to this OpenTelemetry collector, such as http://localhost:4318; env takes the URL
    /// from $OTEL_EXPORTER_OTLP_ENDPOINT
    #[arg(long, value_name = "URL", help_heading = "Monitoring")]
    otlp_endpoint: Option<String>,
    /// Send spans to --distributed-tracing-address by gRPC, as etcd does
    #[arg(long, switch = false, help_heading = "Monitoring")]
    enable_distributed_tracing: bool,
    /// Collector for --enable-distributed-tracing
    #[arg(
        long,
        default_value = "localhost:4317",
        value_name = "HOST:PORT",
        help_heading = "Monitoring"
    )]
    distributed_tracing_address: String,
    /// Service name [default: $OTEL_SERVICE_NAME, or cfgstore; etcd with --enable-distributed-tracing]
    #[arg(long, value_name = "NAME", help_heading = "Monitoring")]
    distributed_tracing_service_name: Option<String>,
    /// Unique name of this process within the service [default: the host name and the data directory]
    #[arg(long, value_name = "ID", help_heading = "Monitoring")]
    distributed_tracing_instance_id: Option<String>,
    /// Number of calls per million that start a trace, among the calls that are not part of one
    #[arg(
        long,
        default_value_t = 0,
        value_parser = clap::value_parser!(u32).range(..=1_000_000),
        value_name = "COUNT",
        help_heading = "Monitoring"
    )]
    distributed_tracing_sampling_rate: u32,
}

impl OtlpFlags {
    /// Returns the settings of the process that serves `data_dir`. `tags` become resource attributes.
    pub fn read(&self, data_dir: &Path, tags: &[(String, String)]) -> Result<OtlpConfig, StartError> {
        self.read_in(&Environment(&|name| std::env::var(name).ok()), data_dir, tags)
    }

    fn read_in(
        &self,
        environment: &Environment<'_>,
        data_dir: &Path,
        tags: &[(String, String)],
    ) -> Result<OtlpConfig, StartError> {
        let resource = |service| self.resource(environment, service, data_dir, tags);
        let span_interval = || environment.interval("OTEL_BSP_SCHEDULE_DELAY", Duration::from_secs(5));
        let mut config = OtlpConfig {
            traces_per_million: self.distributed_tracing_sampling_rate,
            ..OtlpConfig::default()
        };
        let endpoint = match self.otlp_endpoint.as_deref() {
            None | Some("") => None,
            Some("env") => environment.get("OTEL_EXPORTER_OTLP_ENDPOINT"),
            Some(url) => Some(url.to_owned()),
        };
        if let Some(endpoint) = endpoint {
            let url = url(&endpoint).ok_or_else(|| {
                invalid(
                    "--otlp-endpoint",
                    "must be http://host:port or https://host:port with an optional path; credentials belong in \
                     $OTEL_EXPORTER_OTLP_HEADERS",
                )
            })?;
            let collector = Collector {
                tls: (url.scheme_str() == Some("https"))
                    .then(|| environment.tls())
                    .transpose()?,
                url,
                protocol: environment.protocol()?,
                headers: environment.headers()?,
                resource: resource("cfgstore")?,
                interval: environment.interval("OTEL_METRIC_EXPORT_INTERVAL", Duration::from_secs(60))?,
            };
            let interval = span_interval()?;
            config.metrics = environment
                .exports("OTEL_METRICS_EXPORTER")
                .then(|| collector.clone());
            config.traces = environment.exports("OTEL_TRACES_EXPORTER").then_some(Collector {
                interval,
                ..collector
            });
        }
        if self.enable_distributed_tracing {
            config.traces = Some(Collector {
                url: url(&format!("http://{}", self.distributed_tracing_address))
                    .filter(|url| url.port().is_some())
                    .ok_or_else(|| invalid("--distributed-tracing-address", "must be host:port"))?,
                protocol: Protocol::Grpc,
                tls: None,
                headers: HeaderMap::new(),
                resource: resource("etcd")?,
                interval: span_interval()?,
            });
        }
        Ok(config)
    }

    /// Returns the attributes of this process. Flags override variables, which override the defaults.
    fn resource(
        &self,
        environment: &Environment<'_>,
        default_service: &str,
        data_dir: &Path,
        tags: &[(String, String)],
    ) -> Result<BTreeMap<String, String>, StartError> {
        let attribute = |key: &str, value: Option<&str>| {
            Some((
                key.to_owned(),
                value.filter(|value| !value.is_empty())?.to_owned(),
            ))
        };
        let host = crate::host::report::host_name();
        let instance = format!("{host}:{}", data_dir.display());
        let mut resource = BTreeMap::new();
        resource.extend(attribute("host.name", Some(&host)));
        resource.extend(attribute("service.name", Some(default_service)));
        resource.extend(attribute("service.version", Some(env!("CARGO_PKG_VERSION"))));
        resource.extend(attribute("service.instance.id", Some(&instance)));
        resource.extend(environment.pairs("OTEL_RESOURCE_ATTRIBUTES")?);
        resource.extend(attribute(
            "service.name",
            environment.get("OTEL_SERVICE_NAME").as_deref(),
        ));
        resource.extend(tags.iter().cloned());
        resource.extend(attribute(
            "service.name",
            self.distributed_tracing_service_name.as_deref(),
        ));
        resource.extend(attribute(
            "service.instance.id",
            self.distributed_tracing_instance_id.as_deref(),
        ));
        Ok(resource)
    }
}

/// Returns an error that does not repeat the value, which may contain a secret.
fn invalid(setting: &'static str, reason: &str) -> StartError {
    StartError::Config {
        setting,
        reason: reason.to_owned(),
    }
}

fn url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let host = url.host().filter(|host| !host.is_empty())?;
    let port = url.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    // `Uri` ignores credentials and an invalid port.
    let is_plain = *url.authority()? == format!("{host}{port}") && url.query().is_none();
    (is_plain && matches!(url.scheme_str()?, "http" | "https")).then_some(url)
}

/// Looks up environment variables.
struct Environment<'a>(&'a dyn Fn(&str) -> Option<String>);

impl Environment<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.0(name).filter(|value| !value.is_empty())
    }

    fn exports(&self, name: &str) -> bool {
        self.get(name).as_deref() != Some("none")
    }

    fn pairs(&self, name: &'static str) -> Result<Vec<(String, String)>, StartError> {
        let pair = |text: &str| {
            let (key, value) = text.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
            let value = percent_encoding::percent_decode_str(value.trim())
                .decode_utf8()
                .ok()?;
            Some((key.trim().to_owned(), value.into_owned()))
        };
        let list = self.get(name).unwrap_or_default();
        let pairs: Option<_> = list.split_terminator(',').map(pair).collect();
        pairs.ok_or_else(|| invalid(name, "must be key=value,key=value with percent-encoded values"))
    }

    fn interval(&self, name: &'static str, default: Duration) -> Result<Duration, StartError> {
        match self.get(name).map(|text| text.parse::<u32>()) {
            None => Ok(default),
            Some(Ok(ms @ 1..)) => Ok(Duration::from_millis(ms.into())),
            Some(_) => Err(invalid(name, "must be a positive number of milliseconds")),
        }
    }

    fn protocol(&self) -> Result<Protocol, StartError> {
        let name = "OTEL_EXPORTER_OTLP_PROTOCOL";
        match self.get(name).as_deref() {
            None | Some("http/protobuf") => Ok(Protocol::Http),
            Some("grpc") => Ok(Protocol::Grpc),
            Some(_) => Err(invalid(name, "must be http/protobuf or grpc")),
        }
    }

    fn headers(&self) -> Result<HeaderMap, StartError> {
        let name = "OTEL_EXPORTER_OTLP_HEADERS";
        let header = |(key, value): (String, String)| {
            let mut value = HeaderValue::try_from(value).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(key).ok()?, value))
        };
        let headers: Option<_> = self.pairs(name)?.into_iter().map(header).collect();
        headers.ok_or_else(|| invalid(name, "contains a character that is not allowed in an HTTP header"))
    }

    fn tls(&self) -> Result<Connector, StartError> {
        let file = |name| self.get(name).map(PathBuf::from);
        let settings = ClientSettings {
            ca_file: file("OTEL_EXPORTER_OTLP_CERTIFICATE"),
            cert_file: file("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE"),
            key_file: file("OTEL_EXPORTER_OTLP_CLIENT_KEY"),
            ..ClientSettings::default()
        };
        Connector::new(&settings).map_err(|error| invalid("--otlp-endpoint", &error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn read(argument: &str, variables: &[(&str, &str)]) -> Result<OtlpConfig, StartError> {
        let flags = crate::Flags::parse_from(["cfgstored", argument]).otlp;
        let find = |name: &str| Some(variables.iter().find(|pair| pair.0 == name)?.1.to_owned());
        flags.read_in(
            &Environment(&find),
            Path::new("/data"),
            &[("env".into(), "prod".into())],
        )
    }

    #[test]
    fn variables_apply_only_if_a_flag_asks_for_an_export() {
        let variables = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://[::1]:4318"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "key=secret"),
            (
                "OTEL_RESOURCE_ATTRIBUTES",
                "env=test, team=a%2Cb,service.name=other",
            ),
            ("OTEL_SERVICE_NAME", "store"),
            ("OTEL_TRACES_EXPORTER", "none"),
        ];
        assert!(read("--name=a", &variables).unwrap().metrics.is_none());
        let config = read("--otlp-endpoint=env", &variables).unwrap();
        assert!(config.traces.is_none() && !format!("{config:?}").contains("secret"));
        let resource = config.metrics.unwrap().resource;
        assert_eq!(
            ["env", "team", "service.name"].map(|key| &resource[key]),
            ["prod", "a,b", "store"]
        );
    }

    #[test]
    fn an_invalid_setting_is_named_without_its_value() {
        for url in [
            "secret:4318",
            "ftp://secret",
            "http://a:secret@b",
            "http://a?secret",
            "http://a:99999",
        ] {
            let error = read(&format!("--otlp-endpoint={url}"), &[])
                .unwrap_err()
                .to_string();
            assert!(
                error.contains("--otlp-endpoint") && !error.contains("secret"),
                "{error}"
            );
        }
        for variable in [
            ("OTEL_EXPORTER_OTLP_HEADERS", "secret"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a=secret%0A"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
            ("OTEL_BSP_SCHEDULE_DELAY", "0"),
        ] {
            let error = read("--otlp-endpoint=http://a", &[variable])
                .unwrap_err()
                .to_string();
            assert!(error.contains(variable.0) && !error.contains("secret"), "{error}");
        }
    }
}
