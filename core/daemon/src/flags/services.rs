//! The flags for service discovery, DNS and Consul's API.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::services::{check_name, is_address};
use cfgstore_client::{Address, Options};
use cfgstore_common::duration;
use cfgstore_discovery::{Settings, parse_network};
use cfgstore_host::listeners::Listener;
use cfgstore_server_base::config::ServicesConfig;
use cfgstore_server_base::start_error::StartError;
use clap::Args;

use super::addresses;
use super::values::{given, listed};
use super::wording::ServiceFlagError;
use crate::listeners::consul::{self, ConsulListener};
use crate::listeners::dns::DnsListener;

const HOST_TTL_RANGE: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(2)..=Duration::from_secs(3_600);
const MAX_OTHER_DATACENTERS: usize = 32;

#[derive(Debug, Args)]
#[command(next_help_heading = "Services")]
pub(super) struct ServiceFlags {
    /// Name of this host in service discovery, unique in the data centre [default: the host name]
    ///
    /// If two hosts with one name register the same instance, the second registration stays pending. Names are not
    /// authenticated: anyone who may write one service can claim an address for `HOST.node` in DNS and in Consul's list
    /// of nodes, but cannot divert other services.
    #[arg(long, value_name = "NAME")]
    service_host: Option<String>,
    /// Address of instances that are registered without one [default: the address that reaches the members, or
    /// 127.0.0.1]
    #[arg(long, value_name = "ADDRESS")]
    service_address: Option<String>,
    /// TTL after which this host's instances expire if it stops renewing its lease
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = duration::parse)]
    service_host_ttl: Duration,
    /// Directory of service definitions in JSON, YAML or TOML. Only these may have health checks that run commands
    #[arg(long, value_name = "DIR")]
    services_dir: Option<PathBuf>,
    /// Networks to which health checks may connect, such as 10.0.0.0/8 [default: loopback and --service-address]
    #[arg(long, value_delimiter = ',', value_name = "NETWORKS")]
    service_check_networks: Option<Vec<String>>,
    /// Minimum interval between reports that a flapping instance has recovered; 0 sets no limit
    ///
    /// It applies after five quick recoveries. Failures are reported immediately.
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = duration::parse)]
    service_recovery_interval: Duration,
    /// Name of this data centre
    #[arg(long, default_value = "dc1", value_name = "NAME")]
    datacenter: String,
    /// Another data centre and its members. Repeat the option for each one, in failover order
    #[arg(long, value_name = "NAME=URLS")]
    other_datacenter: Vec<String>,
    /// Addresses that answer DNS queries for services over UDP and TCP, such as udp://127.0.0.1:8600
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    listen_dns_urls: Vec<String>,
    /// DNS domains under which services are resolved
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "cfgstore,consul",
        value_name = "DOMAINS"
    )]
    dns_domains: Vec<String>,
    /// Addresses that serve Consul's HTTP API, such as http://127.0.0.1:8500
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    pub listen_consul_urls: Vec<String>,
    /// Prefix added to the keys of Consul's KV API
    #[arg(long, default_value = "/", value_name = "PREFIX")]
    consul_prefix: String,
    /// Role of DNS clients and of Consul's clients without a token, while authentication is enabled or the host has
    /// --local-access rules [default: none, so they are then refused]
    #[arg(long, value_name = "ROLE")]
    service_role: Option<String>,
}

impl ServiceFlags {
    /// Checks the flags, and returns the settings of service discovery. `client_options` has the TLS settings and
    /// credentials for the other data centres.
    pub fn to_config(&self, client_options: &Options) -> Result<ServicesConfig, StartError> {
        // An empty host or address selects the default that the flag's help describes.
        let host = given(&self.service_host).unwrap_or_default();
        if !host.is_empty() {
            check_name("the name", host)
                .map_err(|error| StartError::config("--service-host", error.message))?;
        }
        let address = given(&self.service_address).unwrap_or_default();
        if !address.is_empty() && !is_address(address) {
            let reason = ServiceFlagError::InvalidAddress(address);
            return Err(StartError::config("--service-address", reason));
        }
        if !HOST_TTL_RANGE.contains(&self.service_host_ttl) {
            return Err(StartError::config(
                "--service-host-ttl",
                "must be between 2s and 1h",
            ));
        }

        let parse_one = |text: String| {
            let reason = ServiceFlagError::InvalidNetwork(&text);
            parse_network(&text).ok_or_else(|| StartError::config("--service-check-networks", reason))
        };
        let parse_all = |texts: &Vec<String>| listed(texts).into_iter().map(parse_one).collect();

        let settings = Settings {
            host: host.to_owned(),
            address: address.to_owned(),
            host_ttl: self.service_host_ttl,
            services_dir: self.services_dir.clone(),
            // Health checks that run a command use this function.
            run_command: |command| Box::pin(crate::hooks::run_silently(command)),
            // Without the flag, this is `None`, which allows loopback and the host's service address.
            check_networks: self.service_check_networks.as_ref().map(parse_all).transpose()?,
            recovery_interval: self.service_recovery_interval,
            datacenter: parse_datacenter(&self.datacenter)
                .map_err(|reason| StartError::config("--datacenter", reason))?,
            other_datacenters: self
                .parse_other_datacenters(client_options)
                .map_err(|reason| StartError::config("--other-datacenter", reason))?,
            ..Settings::default()
        };
        let role = given(&self.service_role).map(str::to_owned);
        Ok(ServicesConfig { settings, role })
    }

    /// Returns the name of each other data centre, and the options of a client for it.
    fn parse_other_datacenters(&self, client_options: &Options) -> Result<Vec<(String, Options)>, String> {
        let mut others = Vec::<(String, Options)>::new();
        for text in listed(&self.other_datacenter) {
            let syntax_error = || String::from(ServiceFlagError::InvalidOtherDatacenter(&text));
            let (name, urls) = text.split_once('=').ok_or_else(syntax_error)?;
            let name = parse_datacenter(name)?;
            let address = Address::parse_with(urls, &client_options.tls);
            // Only URLs of members name a data centre. Other kinds of address, such as a local socket, are refused.
            let address @ Address::Members(_) = address.map_err(|error| error.message)? else {
                return Err(syntax_error());
            };

            if name.eq_ignore_ascii_case(&self.datacenter) || others.iter().any(|(other, _)| *other == name) {
                return Err(ServiceFlagError::DuplicateDatacenter(&name).into());
            }
            if others.len() == MAX_OTHER_DATACENTERS {
                let limit = MAX_OTHER_DATACENTERS;
                return Err(ServiceFlagError::TooManyDatacenters { limit }.into());
            }

            // The client must never start a local server in place of the other data centre.
            let options = Options {
                address,
                autostart: false,
                ..client_options.clone()
            };
            others.push((name, options));
        }
        Ok(others)
    }

    /// Returns the listeners for DNS and for Consul's API. A listener whose flag names no address is left out.
    pub fn listeners(&self) -> Result<Vec<Box<dyn Listener>>, StartError> {
        let mut listeners = Vec::<Box<dyn Listener>>::new();
        let urls = listed(&self.listen_dns_urls);
        if !urls.is_empty() {
            let domains = self
                .dns_domains
                .iter()
                .map(|domain| cfgstore_dns::parse_domain(domain));
            let domains: Result<_, _> = domains.collect();
            let domains = domains.map_err(|reason| StartError::config("--dns-domains", reason))?;
            listeners.push(Box::new(DnsListener::new(&urls, domains)?));
        }

        let urls = addresses(consul::FLAG, &self.listen_consul_urls)?;
        if !urls.is_empty() {
            listeners.push(Box::new(ConsulListener::new(urls, &self.consul_prefix)?));
        }
        Ok(listeners)
    }
}

/// Checks the name of a data centre, which must be one label in DNS, and returns it in lower case.
fn parse_datacenter(name: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if !(1..=63).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(ServiceFlagError::InvalidDatacenterName(name).into());
    }
    Ok(name.to_ascii_lowercase())
}
