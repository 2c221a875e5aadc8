//! The flags and environment variables for OpenTelemetry.
//!
//! The variables have the names of OpenTelemetry's specification. They are often set for a whole container, so
//! they take effect only if a flag asks for an export, and an unusable value is ignored with a warning.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_server_base::otlp::{Collector, OtlpConfig, Protocol};
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::{ClientSettings, Connector};
use clap::Args;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};

use super::values::Switch;

const URL: &str = "must be http://host:port or https://host:port with an optional path; credentials belong in \
                   $OTEL_EXPORTER_OTLP_HEADERS";
const PAIRS: &str = "must be key=value,key=value with percent-encoded values";

#[derive(Debug, Args)]
pub(super) struct OtlpFlags {
    /// Send metrics and spans to this OpenTelemetry collector, such as http://localhost:4318; env takes the URL
    /// from $OTEL_EXPORTER_OTLP_ENDPOINT, and sends nothing if that is not set
    ///
    /// OpenTelemetry's variables apply only if an option names a collector, and those with EXPORTER only to this
    /// option. An unusable value is ignored with a warning.
    ///
    /// `OTEL_EXPORTER_OTLP_PROTOCOL` is http/protobuf (the default) or grpc. `OTEL_EXPORTER_OTLP_HEADERS` adds headers
    /// such as an API key, as name=value,… with percent-encoded values. `OTEL_EXPORTER_OTLP_CERTIFICATE` replaces the
    /// system's certificate authorities. `OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE` and `OTEL_EXPORTER_OTLP_CLIENT_KEY`
    /// name a client certificate.
    ///
    /// `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` describe the process; options such as --metrics-tags
    /// override them. `OTEL_TRACES_EXPORTER=none` turns spans off, and `OTEL_METRICS_EXPORTER=none` metrics.
    /// `OTEL_BSP_SCHEDULE_DELAY` (5000) and `OTEL_METRIC_EXPORT_INTERVAL` (60000) are the milliseconds between
    /// requests with spans and with metrics.
    ///
    /// A failed request is not repeated. That loses its spans but no counts, because metrics are cumulative. At
    /// most 16,384 spans wait in memory, and a shutdown waits up to two seconds for them.
    #[arg(long, value_name = "URL", help_heading = "Monitoring")]
    otlp_endpoint: Option<String>,
    /// Send spans to --distributed-tracing-address by gRPC without TLS, as etcd does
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
    /// Sampling rate, per million, for calls that are not already part of a trace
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
        let environment = Environment {
            find: &|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()),
            warn: &|text| tracing::warn!(target: "cfgstore_server::flags::otlp", "{text}"),
        };
        self.read_in(&environment, data_dir, tags)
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
            Some("env") => environment.parsed("OTEL_EXPORTER_OTLP_ENDPOINT", URL, url),
            // The error does not repeat the value, which may contain a secret.
            Some(text) => Some(url(text).ok_or_else(|| StartError::config("--otlp-endpoint", URL))?),
        };
        if let Some(url) = endpoint {
            let collector = Collector {
                tls: (url.scheme_str() == Some("https"))
                    .then(|| environment.tls())
                    .transpose()?,
                url,
                protocol: environment.protocol(),
                headers: environment.headers(),
                resource: resource("cfgstore"),
                interval: environment.interval("OTEL_METRIC_EXPORT_INTERVAL", Duration::from_secs(60)),
            };
            let interval = span_interval();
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
                    .ok_or_else(|| {
                        StartError::config("--distributed-tracing-address", "must be host:port")
                    })?,
                protocol: Protocol::Grpc,
                tls: None,
                headers: HeaderMap::new(),
                resource: resource("etcd"),
                interval: span_interval(),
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
    ) -> BTreeMap<String, String> {
        let attribute = |key: &str, value: Option<&str>| {
            Some((
                key.to_owned(),
                value.filter(|value| !value.is_empty())?.to_owned(),
            ))
        };
        let host = cfgstore_host::host::report::host_name();
        let instance = format!("{host}:{}", data_dir.display());
        let mut resource = BTreeMap::new();
        resource.extend(attribute("host.name", Some(&host)));
        resource.extend(attribute("service.name", Some(default_service)));
        resource.extend(attribute("service.version", Some(env!("CARGO_PKG_VERSION"))));
        resource.extend(attribute("service.instance.id", Some(&instance)));
        resource.extend(
            environment
                .parsed("OTEL_RESOURCE_ATTRIBUTES", PAIRS, pairs)
                .unwrap_or_default(),
        );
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
        resource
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

fn pairs(list: &str) -> Option<Vec<(String, String)>> {
    let pair = |text: &str| {
        let (key, value) = text.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
        let value = percent_encoding::percent_decode_str(value.trim())
            .decode_utf8()
            .ok()?;
        Some((key.trim().to_owned(), value.into_owned()))
    };
    list.split_terminator(',').map(pair).collect()
}

/// Looks up environment variables.
struct Environment<'a> {
    find: &'a dyn Fn(&str) -> Option<String>,
    warn: &'a dyn Fn(String),
}

impl Environment<'_> {
    fn get(&self, name: &str) -> Option<String> {
        (self.find)(name).filter(|value| !value.is_empty())
    }

    /// Treats an unusable value as absent. The warning does not repeat the value, which may contain a secret.
    fn parsed<T>(&self, name: &str, rule: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let parsed = parse(self.get(name)?.trim());
        if parsed.is_none() {
            (self.warn)(format!("${name} is ignored: it {rule}"));
        }
        parsed
    }

    fn exports(&self, name: &str) -> bool {
        let parse = |text: &str| match text.to_ascii_lowercase().as_str() {
            "none" => Some(false),
            list => list
                .split(',')
                .any(|exporter| exporter.trim() == "otlp")
                .then_some(true),
        };
        self.parsed(name, "must be otlp or none", parse).unwrap_or(true)
    }

    fn interval(&self, name: &str, default: Duration) -> Duration {
        let parse = |text: &str| text.parse::<u32>().ok().filter(|&ms| ms > 0);
        let ms = self.parsed(name, "must be a positive number of milliseconds", parse);
        ms.map_or(default, |ms| Duration::from_millis(ms.into()))
    }

    fn protocol(&self) -> Protocol {
        let parse = |text: &str| match text.to_ascii_lowercase().as_str() {
            "http/protobuf" => Some(Protocol::Http),
            "grpc" => Some(Protocol::Grpc),
            _ => None,
        };
        self.parsed(
            "OTEL_EXPORTER_OTLP_PROTOCOL",
            "must be http/protobuf or grpc",
            parse,
        )
        .unwrap_or(Protocol::Http)
    }

    fn headers(&self) -> HeaderMap {
        let header = |(key, value): (String, String)| {
            let mut value = HeaderValue::try_from(value).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(key).ok()?, value))
        };
        let rule = format!("{PAIRS}, all of which are allowed in an HTTP header");
        let parse = |text: &str| pairs(text)?.into_iter().map(header).collect();
        self.parsed("OTEL_EXPORTER_OTLP_HEADERS", &rule, parse)
            .unwrap_or_default()
    }

    /// Tries the authorities and the client certificate in turn, so that a bad one does not discard the other.
    fn tls(&self) -> Result<Connector, StartError> {
        let file = |name| self.get(name).map(PathBuf::from);
        let usable = |names: &str, settings: &ClientSettings| {
            let ignore = |error: &_| (self.warn)(format!("{names} ignored: {error}"));
            Connector::new(settings).inspect_err(ignore).ok()
        };
        let mut trusting = ClientSettings {
            ca_file: file("OTEL_EXPORTER_OTLP_CERTIFICATE"),
            ..ClientSettings::default()
        };
        if trusting.ca_file.is_some() && usable("$OTEL_EXPORTER_OTLP_CERTIFICATE is", &trusting).is_none() {
            trusting.ca_file = None;
        }
        let identified = ClientSettings {
            cert_file: file("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE"),
            key_file: file("OTEL_EXPORTER_OTLP_CLIENT_KEY"),
            ..trusting.clone()
        };
        let names = "$OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and $OTEL_EXPORTER_OTLP_CLIENT_KEY are";
        if (identified.cert_file.is_some() || identified.key_file.is_some())
            && let Some(connector) = usable(names, &identified)
        {
            return Ok(connector);
        }
        Connector::new(&trusting).map_err(|error| StartError::config("--otlp-endpoint", error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn read(argument: &str, variables: &[(&str, &str)]) -> Result<OtlpConfig, StartError> {
        read_warning(argument, variables, &|text| panic!("{text}"))
    }

    fn read_warning(
        argument: &str,
        variables: &[(&str, &str)],
        warn: &dyn Fn(String),
    ) -> Result<OtlpConfig, StartError> {
        let flags = crate::Flags::parse_from(["cfgstored", argument]).otlp;
        let find = &|name: &str| Some(variables.iter().find(|pair| pair.0 == name)?.1.to_owned());
        flags.read_in(
            &Environment { find, warn },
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
    }

    #[test]
    fn an_unusable_variable_causes_a_warning_and_the_default() {
        let settings = |config: OtlpConfig| {
            [config.metrics, config.traces].map(|collector| {
                let Collector {
                    protocol,
                    headers,
                    resource,
                    interval,
                    ..
                } = collector?;
                Some(format!("{protocol:?} {headers:?} {resource:?} {interval:?}"))
            })
        };
        let https = "--otlp-endpoint=https://localhost";
        for (argument, name, value) in [
            (
                "--otlp-endpoint=env",
                "OTEL_EXPORTER_OTLP_ENDPOINT",
                "secret:4318",
            ),
            (https, "OTEL_EXPORTER_OTLP_HEADERS", "secret"),
            (https, "OTEL_EXPORTER_OTLP_HEADERS", "a=secret%0A"),
            (https, "OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
            (https, "OTEL_EXPORTER_OTLP_CERTIFICATE", "/missing.pem"),
            (https, "OTEL_EXPORTER_OTLP_CLIENT_KEY", "/missing.pem"),
            (https, "OTEL_RESOURCE_ATTRIBUTES", "a=b,secret"),
            (https, "OTEL_TRACES_EXPORTER", "zipkin"),
            (https, "OTEL_METRIC_EXPORT_INTERVAL", "5s"),
            ("--enable-distributed-tracing", "OTEL_BSP_SCHEDULE_DELAY", "0"),
        ] {
            let warnings = std::cell::RefCell::new(Vec::new());
            let config = read_warning(argument, &[(name, value)], &|text| {
                warnings.borrow_mut().push(text)
            });
            assert_eq!(
                settings(config.unwrap()),
                settings(read(argument, &[]).unwrap()),
                "{name}"
            );
            let [warning] = &warnings.into_inner()[..] else {
                panic!("{name} needs one warning")
            };
            assert!(warning.contains(name) && !warning.contains("secret"), "{warning}");
        }
        let config = read(https, &[("OTEL_EXPORTER_OTLP_PROTOCOL", "GRPC")]).unwrap();
        assert!(matches!(config.metrics.unwrap().protocol, Protocol::Grpc));
    }
}
