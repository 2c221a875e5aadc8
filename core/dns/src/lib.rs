//! A DNS server that answers questions about the instances of services, with the same names as Consul's.
//!
//! The server is authoritative for its domains, and forwards nothing. It answers from the host's table of all
//! instances, which the host keeps even while no server of the cluster responds. A *node* is a host.
//!
//! # Names
//!
//! Names match without regard to case. A tag may contain dots, and a service's name may not. Besides the names in
//! docs/code/discovery.md#service-discovery-over-dns, there are these:
//!
//! - `_NAME._TAG.DOMAIN`, without `service`.
//! - `7f000002.addr[.DC].DOMAIN` is an address in hexadecimal, with 32 digits for IPv6. It is the SRV target of an
//!   instance with an address of its own. The others have their `HOST.node`.
//! - `DOMAIN` has SOA and NS records for `ns.DOMAIN`, which has `--service-address`.
//! - An address in `in-addr.arpa` or `ip6.arpa` has a PTR to its node, or else to its service, in the first domain.
//!
//! A and AAAA give each address once. SRV has priority 1 and the weight of the instance's present state. The targets'
//! addresses are additional records, which are dropped first and without the flag TC. TC tells the client that a reply
//! was truncated. A reply with EDNS (the extension for larger packets) of 1,232 bytes holds about 74 A or 26 SRV
//! records, and with 8,192 bytes more than 100 of either. A reply follows up to 8 CNAMEs within the domains, and the
//! client's resolver must follow others.
//!
//! # Errors
//!
//! A name without a record of the asked type is NOERROR. An unknown data centre and a loop of CNAMEs are SERVFAIL. A
//! zone transfer and another class than IN are REFUSED. A malformed or signed question is FORMERR, and a question has
//! one name. Missing rights and missing tables are logged once a minute. `transport` has the limits on size and time,
//! and a client over TCP also counts against the server's limits on connections.
//!
//! # Differences from Consul 1.7.3
//!
//! - A reply has as many answers as fit, and has TC if it is cut, because a client must know that it saw a part. Consul
//!   gives 3 answers over plain UDP, without the flag.
//! - TXT of a service, and AAAA of an IPv4 `addr` name, have no answer, because an answer must have the type that was
//!   asked. Consul gives an A record.
//! - `service.DOMAIN` and other names with names below them are NOERROR, because a resolver may take Consul's NXDOMAIN
//!   as final for all names below.
//! - There are no recursors (upstream DNS servers), because the host's resolver forwards other names. Every TTL is 0,
//!   also for a missing name, because an answer from the local copy needs no cache.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod name;
mod reply;
mod request;
#[cfg(test)]
mod tests;
mod transport;
mod zone;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_discovery::{Discovery, PortAuthenticator};
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use tonic::{Code, Status};

pub use name::parse_domain;
use reply::{Reply, Transport};
use request::Request;
use zone::Zone;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const MAX_ALIASES: usize = 8;

/// The settings of the listener.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Results of [`parse_domain`]. Reverse look-ups give names in the first.
    pub domains: Vec<String>,
}

/// A DNS server for the services that a host knows.
pub struct Dns {
    domains: Vec<String>,
    discovery: Arc<Discovery>,
    /// Supplies the rights of an anonymous client.
    authenticator: Arc<dyn PortAuthenticator>,
    /// When a failure was last logged.
    last_warning: Mutex<Option<Instant>>,
}

impl Dns {
    /// Creates a server. DNS has no credentials, so its clients have the rights that `authenticator` gives to a caller
    /// without a token.
    pub fn new(
        settings: Settings,
        discovery: Arc<Discovery>,
        authenticator: Arc<dyn PortAuthenticator>,
    ) -> Arc<Dns> {
        Arc::new(Dns {
            domains: settings.domains,
            discovery,
            authenticator,
            last_warning: Mutex::default(),
        })
    }

    async fn answer(&self, request: &Request, transport: Transport) -> Vec<u8> {
        let mut reply = Reply::new(request, transport);
        let code = match request.question() {
            Ok(query) => self
                .resolve(query, &mut reply)
                .await
                .unwrap_or_else(|status| self.report_failure(&status, &mut reply)),
            Err(code) => code,
        };
        reply.finish(code)
    }

    /// Adds the answer to a question to the reply. It follows aliases (CNAMEs) within the domains (RFC 1034, 4.3.2),
    /// because a forwarder such as dnsmasq follows none.
    async fn resolve(&self, query: &Query, reply: &mut Reply) -> Result<ResponseCode, Status> {
        let mut name = query.name.to_lowercase();
        let query_type = query.query_type;
        let wants_address = matches!(query_type, RecordType::A | RecordType::AAAA);
        let is_in_own_domains =
            |name: &Name| name::below_domain(&name::labels(name), &self.domains).is_some();
        for _ in 0..=MAX_ALIASES {
            let code = self.look_up(&name, query_type, reply).await?;
            match reply.follow_alias().map(|target| target.to_lowercase()) {
                Some(target) if wants_address && is_in_own_domains(&target) => name = target,
                _ => return Ok(code),
            }
        }
        Err(Status::failed_precondition(format!(
            "{name} is in a loop of aliases, or in a chain of more than {MAX_ALIASES}; correct the instances' addresses"
        )))
    }

    /// Adds the records of one name to the reply.
    async fn look_up(
        &self,
        name: &Name,
        query_type: RecordType,
        reply: &mut Reply,
    ) -> Result<ResponseCode, Status> {
        let labels = name::labels(name);
        let reverse_address = name::parse_reverse_name(&labels, query_type);
        let (domain, below) = match (name::below_domain(&labels, &self.domains), self.domains.first()) {
            (Some(found), _) => found,
            // A reverse look-up is in none of the domains, and its answer is in the first.
            (None, Some(first)) if reverse_address.is_some() => (first.as_str(), &[][..]),
            (None, _) => return Ok(ResponseCode::ServFail),
        };
        // `db.service.dc2.DOMAIN` names the service `db` and the data centre `dc2`. An empty data centre is the local
        // one.
        let (name_kind, datacenter) = name::classify(below, |name| self.discovery.catalogue(name).is_ok());
        let Ok(catalogue) = self.discovery.catalogue(datacenter) else {
            return Ok(ResponseCode::ServFail);
        };

        let no_token = None;
        let readable = self.authenticator.admit(no_token).await?.readable().await?;
        let table = catalogue.table().await?;
        let settings = self.discovery.settings();
        let zone = Zone {
            domain,
            datacenter: catalogue.name(),
            table: &table,
            readable: readable.as_deref(),
            own_host: (catalogue.name() == settings.datacenter).then_some(&settings.host),
            own_address: &settings.address,
        };
        Ok(match reverse_address {
            Some(address) => zone.answer_reverse(address, reply),
            None => zone.answer(&name_kind, query_type, reply),
        })
    }

    /// Returns the response code for a failure. Few clients show a reason, so it is also logged.
    fn report_failure(&self, status: &Status, reply: &mut Reply) -> ResponseCode {
        let mut last_warning = self.last_warning.lock().ignore_poison();
        if last_warning.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *last_warning = Some(Instant::now());
            tracing::warn!(reason = status.message(), "a DNS question cannot be answered");
        }
        match status.code() {
            Code::PermissionDenied | Code::Unauthenticated => {
                reply.explain_refusal(status.message());
                ResponseCode::Refused
            }
            _ => ResponseCode::ServFail,
        }
    }
}
