//! The writes below `agent/` in Consul's API, which register this host's instances and report on their checks. As in
//! Consul, they succeed once this host has accepted them, also during an outage.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use cfgstore_client::services::{Health, MAINTENANCE_CHECK, Registration};
use cfgstore_discovery::Discovery;
use hyper::Method;
use tokio::sync::{Mutex, MutexGuard};
use tonic::{Code, Status};

use super::definition;
use crate::request::Request;
use crate::response::{ApiError, Response, quoted};

const LOCK_STRIPES: usize = 64;
const DEFAULT_MAINTENANCE_REASON: &str = "no reason was given";

/// A call, with the id in its path.
#[derive(Clone, Copy, Debug)]
pub(super) enum AgentWrite<'a> {
    Register,
    Deregister(&'a str),
    /// Turns the maintenance mode of an instance on or off.
    SetMaintenance(&'a str),
    AddCheck,
    RemoveCheck(&'a str),
    /// A heartbeat for a TTL check, with the status in the path.
    ReportStatus(&'a str, Health),
    /// A heartbeat for a TTL check, with the status in the body.
    UpdateStatus(&'a str),
}

/// Reads the path below `agent/`. An id may contain slashes.
pub(super) fn parse(call: &str) -> Option<AgentWrite<'_>> {
    let mut parts = call.splitn(3, '/');
    Some(match (parts.next()?, parts.next()?, parts.next()) {
        ("service", "register", None) => AgentWrite::Register,
        ("service", "deregister", Some(id)) => AgentWrite::Deregister(id),
        ("service", "maintenance", Some(id)) => AgentWrite::SetMaintenance(id),
        ("check", "register", None) => AgentWrite::AddCheck,
        ("check", "deregister", Some(id)) => AgentWrite::RemoveCheck(id),
        ("check", "pass", Some(id)) => AgentWrite::ReportStatus(id, Health::Passing),
        ("check", "warn", Some(id)) => AgentWrite::ReportStatus(id, Health::Warning),
        ("check", "fail", Some(id)) => AgentWrite::ReportStatus(id, Health::Critical),
        ("check", "update", Some(id)) => AgentWrite::UpdateStatus(id),
        _ => return None,
    })
}

pub(super) struct AgentWrites {
    discovery: Arc<Discovery>,
    /// Striped locks, of which the hash of an instance's id chooses one. A change of checks needs a lock, because it
    /// reads a registration and writes it back.
    locks: [Mutex<()>; LOCK_STRIPES],
    hasher: RandomState,
}

impl AgentWrites {
    pub fn new(discovery: Arc<Discovery>) -> AgentWrites {
        AgentWrites {
            discovery,
            locks: std::array::from_fn(|_| Mutex::default()),
            hasher: RandomState::new(),
        }
    }

    pub async fn respond(&self, request: &Request, change: AgentWrite<'_>) -> Result<Response, ApiError> {
        let parameters: &[&str] = match change {
            AgentWrite::Register => &["replace-existing-checks"],
            AgentWrite::SetMaintenance(_) => &["enable", "reason"],
            AgentWrite::ReportStatus(..) => &["note"],
            _ => &[],
        };
        request.check_method_and_parameters(Method::PUT, parameters)?;
        match change {
            AgentWrite::Register => self.register(request).await?,
            AgentWrite::Deregister(id) => self.deregister(request, id).await?,
            AgentWrite::SetMaintenance(id) => self.set_maintenance(request, id).await?,
            AgentWrite::AddCheck => self.add_check(request).await?,
            AgentWrite::RemoveCheck(id) => self.remove_check(request, id).await?,
            AgentWrite::ReportStatus(id, status) => {
                self.report_check(request, id, status, request.query.get("note").unwrap_or_default())
                    .await?;
            }
            AgentWrite::UpdateStatus(id) => {
                let mut fields = request.fields()?;
                let status = definition::parse_status(&fields.take_or_default::<String>("Status")?)?;
                let output: String = fields.take_or_default("Output")?;
                fields.finish()?;
                self.report_check(request, id, status, &output).await?;
            }
        }
        Ok(Response::empty())
    }

    async fn lock_instance(&self, id: &str) -> MutexGuard<'_, ()> {
        self.locks[self.hasher.hash_one(id) as usize % LOCK_STRIPES]
            .lock()
            .await
    }

    async fn register(&self, request: &Request) -> Result<(), ApiError> {
        let replaces = request.query.flag("replace-existing-checks")?.unwrap_or(false);
        let mut new = definition::parse_registration(request.fields()?)?;
        let _lock = self.lock_instance(&new.id).await;
        // Consul keeps the other checks, so that a program's restart does not remove one that was added separately.
        if let Some(mut old) = self.discovery.registration(&new.id)
            && !replaces
        {
            old.checks
                .retain(|old_check| new.checks.iter().all(|new_check| new_check.id != old_check.id));
            new.checks.append(&mut old.checks);
        }
        self.save_registration(request, new).await
    }

    /// Registers the instance. Its checks are sorted as in Consul, so that their order does not depend on how they were
    /// added.
    async fn save_registration(
        &self,
        request: &Request,
        mut registration: Registration,
    ) -> Result<(), ApiError> {
        registration.checks.sort_by(|left, right| left.id.cmp(&right.id));
        self.discovery.register(&*request.caller, registration).await?;
        Ok(())
    }

    async fn deregister(&self, request: &Request, id: &str) -> Result<(), ApiError> {
        let _lock = self.lock_instance(id).await;
        ignore_not_found(self.discovery.deregister(&*request.caller, id).await)
    }

    async fn set_maintenance(&self, request: &Request, id: &str) -> Result<(), ApiError> {
        let is_enabled = request
            .query
            .flag("enable")?
            .ok_or_else(|| ApiError::bad_request("Missing value for enable"))?;
        let reason = request.query.get("reason").filter(|reason| !reason.is_empty());
        let reason = is_enabled.then(|| reason.unwrap_or(DEFAULT_MAINTENANCE_REASON));
        self.discovery.maintain(&*request.caller, id, reason).await?;
        Ok(())
    }

    async fn add_check(&self, request: &Request) -> Result<(), ApiError> {
        let (id, check) = definition::parse_standalone_check(request.fields()?)?;
        let _lock = self.lock_instance(&id).await;
        let unknown =
            || ApiError::not_found(format!("ServiceID {} does not exist on this host", quoted(&id)));
        let mut registration = self.discovery.registration(&id).ok_or_else(unknown)?;
        registration.checks.retain(|old| old.id != check.id);
        registration.checks.push(check);
        self.save_registration(request, registration).await
    }

    /// Removes a check. An unknown one is no error: a program that ends may remove its instance first, and then the
    /// check.
    async fn remove_check(&self, request: &Request, check: &str) -> Result<(), ApiError> {
        // Maintenance appears as a check, and removing that check ends it.
        if let Some(id) = check.strip_prefix(MAINTENANCE_CHECK) {
            return ignore_not_found(self.discovery.maintain(&*request.caller, id, None).await);
        }
        let Ok(id) = self.find_instance_of_check(check) else {
            return Ok(());
        };
        let _lock = self.lock_instance(&id).await;
        let Some(mut registration) = self.discovery.registration(&id) else {
            return Ok(());
        };
        registration.checks.retain(|old| old.id != check);
        self.save_registration(request, registration).await
    }

    async fn report_check(
        &self,
        request: &Request,
        check: &str,
        status: Health,
        note: &str,
    ) -> Result<(), ApiError> {
        let id = self.find_instance_of_check(check)?;
        self.discovery
            .heartbeat(&*request.caller, &id, check, status, note)
            .await?;
        Ok(())
    }

    /// Returns the id of the instance that has a check.
    fn find_instance_of_check(&self, check: &str) -> Result<String, ApiError> {
        // A check's id is usually `service:ID` or `service:ID:NUMBER`, where ID is the instance. Try both readings
        // first, so that a heartbeat needs no search through all instances.
        let named = check.strip_prefix("service:").unwrap_or_default();
        let (without_number, _) = named.rsplit_once(':').unwrap_or_default();
        let guesses = [named, without_number];
        let mut guessed = guesses
            .into_iter()
            .filter_map(|id| self.discovery.registration(id));
        if let Some(owner) = guessed.find(|owner| owner.checks.iter().any(|own| own.id == check)) {
            return Ok(owner.id);
        }

        let mut all = self.discovery.local().into_iter();
        let owner = all.find(|owner| owner.checks.iter().any(|own| own.id == check));
        owner.map(|owner| owner.id).ok_or_else(|| unknown_check(check))
    }
}

/// Treats an instance that does not exist as a success.
fn ignore_not_found<T>(outcome: Result<T, Status>) -> Result<(), ApiError> {
    match outcome {
        Err(status) if status.code() != Code::NotFound => Err(status.into()),
        _ => Ok(()),
    }
}

fn unknown_check(id: &str) -> ApiError {
    ApiError::not_found(format!(
        "Unknown check ID {}; register its instance first",
        quoted(id)
    ))
}
