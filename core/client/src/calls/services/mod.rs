//! Service discovery: the records that all parts share, and the calls to the host's agent. The agent is the local
//! `cfgstored`, which runs the health checks of the host's instances and publishes them.

mod instance;
mod query;
mod registration;
mod wording;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::services_client::ServicesClient;

use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, send};

pub use cfgstore_proto::cfgstore::v1::ServiceChangeResponse as ServiceChange;
pub use instance::{CheckState, Health, Instance, PREFIX, Weights, key_of, prefix_of};
pub use query::{Choice, Query};
pub use registration::{
    Check, MAINTENANCE_CHECK, MAX_REGISTRATION_BYTES, Registration, check_name, is_address,
};

/// The instances that are registered on this host, and the data centres that it knows.
#[derive(Clone, Debug)]
pub struct LocalServices {
    /// Its instances, with the output of their checks.
    pub instances: Vec<Instance>,
    /// The name of its data centre, and then those of the others in the order of a fallback.
    pub datacenters: Vec<String>,
}

impl Client {
    /// Adds an instance to this host, or replaces the one with the same id.
    pub async fn register_service(&self, registration: &Registration) -> Result<ServiceChange> {
        // This fills in the default ids, and validates the registration.
        let completed = registration.clone().completed()?;
        let request = pb::RegisterServiceRequest {
            registration: completed.to_json(),
        };
        let call = Call::write("registration", registration.name.as_bytes());
        send!(self, call, ServicesClient, register, request).await
    }

    /// Removes an instance of this host. Fails with [`ErrorKind::NotFound`] if there is none.
    pub async fn deregister_service(&self, id: &str) -> Result<ServiceChange> {
        let request = pb::DeregisterServiceRequest { id: id.to_owned() };
        let call = Call::write("deregistration", id.as_bytes());
        send!(self, call, ServicesClient, deregister, request).await
    }

    /// Sets the status of one TTL check of an instance, or of all if `check` is empty, and restarts their timers. A TTL
    /// check turns critical unless it gets such a heartbeat in time.
    pub async fn service_heartbeat(
        &self,
        id: &str,
        check: &str,
        status: Health,
        note: &str,
    ) -> Result<ServiceChange> {
        let request = pb::ServiceHeartbeatRequest {
            id: id.to_owned(),
            check: check.to_owned(),
            status: status.name().to_owned(),
            note: note.to_owned(),
        };
        // A repeated heartbeat does no harm, so the call is retried like a read.
        let call = Call::read("heartbeat", id.as_bytes());
        send!(self, call, ServicesClient, heartbeat, request).await
    }

    /// Takes an instance out of service for a reason, or with `None` puts it back.
    pub async fn maintain_service(&self, id: &str, reason: Option<&str>) -> Result<ServiceChange> {
        let request = pb::MaintainServiceRequest {
            id: id.to_owned(),
            enable: reason.is_some(),
            reason: reason.unwrap_or_default().to_owned(),
        };
        let call = Call::write("maintenance", id.as_bytes());
        send!(self, call, ServicesClient, maintain, request).await
    }

    /// Lists the instances of this host that the caller may read.
    pub async fn local_services(&self) -> Result<LocalServices> {
        let call = Call::read("listing this host's services", b"");
        let request = pb::LocalServicesRequest {};
        let response = send!(self, call, ServicesClient, local, request).await?;
        Ok(LocalServices {
            instances: parse_instances(&response.instances)?,
            datacenters: response.datacenters,
        })
    }

    /// Asks the host's agent for instances. Only a look-up in another data centre needs this.
    pub async fn find_service_by_agent(&self, query: &Query) -> Result<Vec<Instance>> {
        let request = pb::FindServiceRequest {
            name: query.name.clone(),
            tags: query.tags.clone(),
            datacenter: query.datacenter.clone(),
            fallback: query.fallback,
            all: query.all,
        };
        let call = Call::read("look-up", query.name.as_bytes());
        let response = send!(self, call, ServicesClient, find, request).await?;
        parse_instances(&response.instances)
    }
}

/// Parses the instances that the agent has sent as JSON.
fn parse_instances(instances: &[String]) -> Result<Vec<Instance>> {
    let read = |json: &String| serde_json::from_str(json);
    let all: serde_json::Result<_> = instances.iter().map(read).collect();
    all.map_err(|error| {
        Error::new(
            ErrorKind::Internal,
            format!("the agent sent an instance that is not valid: {error}"),
        )
    })
}
