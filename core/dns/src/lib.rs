//! Answers to DNS questions about services.
//!
//! The server is authoritative for its domains, and forwards nothing. It answers from the catalogue's table, which the
//! host keeps while no member responds.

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
use cfgstore_discovery::{Discovery, Visitors};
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
    visitors: Arc<dyn Visitors>,
    warned: Mutex<Option<Instant>>,
}

impl Dns {
    /// Its clients see what `visitors` lets a caller without a token read.
    pub fn new(settings: Settings, discovery: Arc<Discovery>, visitors: Arc<dyn Visitors>) -> Arc<Dns> {
        Arc::new(Dns {
            domains: settings.domains,
            discovery,
            visitors,
            warned: Mutex::default(),
        })
    }

    async fn answer(&self, request: &Request, transport: Transport) -> Vec<u8> {
        let mut reply = Reply::to(request, transport);
        let code = match request.question() {
            Ok(query) => self
                .resolve(query, &mut reply)
                .await
                .unwrap_or_else(|status| self.failed(&status, &mut reply)),
            Err(code) => code,
        };
        reply.finish(code)
    }

    /// Follows aliases within the domains (RFC 1034, 4.3.2), because a forwarder such as dnsmasq follows none.
    async fn resolve(&self, query: &Query, reply: &mut Reply) -> Result<ResponseCode, Status> {
        let (mut name, asked) = (query.name.to_lowercase(), query.query_type);
        let wants_address = matches!(asked, RecordType::A | RecordType::AAAA);
        let is_own = |name: &Name| name::below_domain(&name::labels(name), &self.domains).is_some();
        for _ in 0..=MAX_ALIASES {
            let code = self.look_up(&name, asked, reply).await?;
            match reply.follow_alias().map(|target| target.to_lowercase()) {
                Some(target) if wants_address && is_own(&target) => name = target,
                _ => return Ok(code),
            }
        }
        Err(Status::failed_precondition(format!(
            "{name} is in a loop of aliases, or in a chain of more than {MAX_ALIASES}; correct the instances' addresses"
        )))
    }

    async fn look_up(
        &self,
        name: &Name,
        asked: RecordType,
        reply: &mut Reply,
    ) -> Result<ResponseCode, Status> {
        let labels = name::labels(name);
        let reversed = name::reversed(&labels, asked);
        let found = name::below_domain(&labels, &self.domains);
        let Some((domain, below)) = found.or_else(|| {
            reversed
                .and(self.domains.first())
                .map(|first| (&**first, &[][..]))
        }) else {
            return Ok(ResponseCode::ServFail);
        };
        let (subject, datacenter) = name::subject(below, |name| self.discovery.catalogue(name).is_ok());
        let Ok(catalogue) = self.discovery.catalogue(datacenter) else {
            return Ok(ResponseCode::ServFail);
        };
        let readable = self.visitors.admit(None).await?.readable().await?;
        let (table, settings) = (catalogue.table().await?, self.discovery.settings());
        let zone = Zone {
            domain,
            datacenter: catalogue.name(),
            table: &table,
            readable: readable.as_deref(),
            own_host: (catalogue.name() == settings.datacenter).then_some(&settings.host),
            own_address: &settings.address,
        };
        Ok(match reversed {
            Some(address) => zone.answer_reverse(address, reply),
            None => zone.answer(&subject, asked, reply),
        })
    }

    /// Few clients show a reason, so the log has it.
    fn failed(&self, status: &Status, reply: &mut Reply) -> ResponseCode {
        let mut warned = self.warned.lock().ignore_poison();
        if warned.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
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
