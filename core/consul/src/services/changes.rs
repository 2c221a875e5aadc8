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
use crate::response::{Refusal, Response, quoted};

const LOCKS: usize = 64;
const DEFAULT_REASON: &str = "no reason was given";

/// A call, with the id in its path.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change<'a> {
    Register,
    Deregister(&'a str),
    /// Turns the maintenance mode of an instance on or off.
    Maintain(&'a str),
    AddCheck,
    RemoveCheck(&'a str),
    /// A heartbeat for a TTL check, with the status in the path.
    Report(&'a str, Health),
    /// A heartbeat for a TTL check, with the status in the body.
    Update(&'a str),
}

/// Reads the path below `agent/`. An id may contain slashes.
pub(super) fn parse(call: &str) -> Option<Change<'_>> {
    let mut parts = call.splitn(3, '/');
    Some(match (parts.next()?, parts.next()?, parts.next()) {
        ("service", "register", None) => Change::Register,
        ("service", "deregister", Some(id)) => Change::Deregister(id),
        ("service", "maintenance", Some(id)) => Change::Maintain(id),
        ("check", "register", None) => Change::AddCheck,
        ("check", "deregister", Some(id)) => Change::RemoveCheck(id),
        ("check", "pass", Some(id)) => Change::Report(id, Health::Passing),
        ("check", "warn", Some(id)) => Change::Report(id, Health::Warning),
        ("check", "fail", Some(id)) => Change::Report(id, Health::Critical),
        ("check", "update", Some(id)) => Change::Update(id),
        _ => return None,
    })
}

pub(super) struct Changes {
    discovery: Arc<Discovery>,
    /// Striped locks, of which the hash of an instance's id chooses one. A change of checks needs a lock, because it
    /// reads a registration and writes it back.
    locks: [Mutex<()>; LOCKS],
    hasher: RandomState,
}

impl Changes {
    pub fn new(discovery: Arc<Discovery>) -> Changes {
        Changes {
            discovery,
            locks: std::array::from_fn(|_| Mutex::default()),
            hasher: RandomState::new(),
        }
    }

    pub async fn respond(&self, request: &Request, change: Change<'_>) -> Result<Response, Refusal> {
        let parameters: &[&str] = match change {
            Change::Register => &["replace-existing-checks"],
            Change::Maintain(_) => &["enable", "reason"],
            Change::Report(..) => &["note"],
            _ => &[],
        };
        request.expect(Method::PUT, parameters)?;
        match change {
            Change::Register => self.register(request).await?,
            Change::Deregister(id) => self.deregister(request, id).await?,
            Change::Maintain(id) => self.maintain(request, id).await?,
            Change::AddCheck => self.add_check(request).await?,
            Change::RemoveCheck(id) => self.remove_check(request, id).await?,
            Change::Report(id, status) => {
                self.report(request, id, status, request.query.get("note").unwrap_or_default())
                    .await?;
            }
            Change::Update(id) => {
                let mut fields = request.fields()?;
                let status = definition::status(&fields.or_default::<String>("Status")?)?;
                let output: String = fields.or_default("Output")?;
                fields.finish()?;
                self.report(request, id, status, &output).await?;
            }
        }
        Ok(Response::empty())
    }

    async fn lock(&self, id: &str) -> MutexGuard<'_, ()> {
        self.locks[self.hasher.hash_one(id) as usize % LOCKS].lock().await
    }

    async fn register(&self, request: &Request) -> Result<(), Refusal> {
        let replaces = request.query.flag("replace-existing-checks")?.unwrap_or(false);
        let mut new = definition::registration(request.fields()?)?;
        let _lock = self.lock(&new.id).await;
        // Consul keeps the other checks, so that a program's restart does not remove one that was added separately.
        if let Some(mut old) = self.discovery.registration(&new.id)
            && !replaces
        {
            old.checks
                .retain(|old_check| new.checks.iter().all(|new_check| new_check.id != old_check.id));
            new.checks.append(&mut old.checks);
        }
        self.store(request, new).await
    }

    /// Registers the instance. Its checks are sorted as in Consul, so that their order does not depend on how they were
    /// added.
    async fn store(&self, request: &Request, mut registration: Registration) -> Result<(), Refusal> {
        registration.checks.sort_by(|left, right| left.id.cmp(&right.id));
        self.discovery.register(&*request.caller, registration).await?;
        Ok(())
    }

    async fn deregister(&self, request: &Request, id: &str) -> Result<(), Refusal> {
        let _lock = self.lock(id).await;
        ignore_not_found(self.discovery.deregister(&*request.caller, id).await)
    }

    async fn maintain(&self, request: &Request, id: &str) -> Result<(), Refusal> {
        let is_enabled = request
            .query
            .flag("enable")?
            .ok_or_else(|| Refusal::bad("Missing value for enable"))?;
        let reason = request.query.get("reason").filter(|reason| !reason.is_empty());
        let reason = is_enabled.then(|| reason.unwrap_or(DEFAULT_REASON));
        self.discovery.maintain(&*request.caller, id, reason).await?;
        Ok(())
    }

    async fn add_check(&self, request: &Request) -> Result<(), Refusal> {
        let (id, check) = definition::added_check(request.fields()?)?;
        let _lock = self.lock(&id).await;
        let unknown = || Refusal::not_found(format!("ServiceID {} does not exist on this host", quoted(&id)));
        let mut registration = self.discovery.registration(&id).ok_or_else(unknown)?;
        registration.checks.retain(|old| old.id != check.id);
        registration.checks.push(check);
        self.store(request, registration).await
    }

    /// Removes a check. An unknown one is no error: a program that ends may remove its instance first, and then the
    /// check.
    async fn remove_check(&self, request: &Request, check: &str) -> Result<(), Refusal> {
        // Maintenance appears as a check, and removing that check ends it.
        if let Some(id) = check.strip_prefix(MAINTENANCE_CHECK) {
            return ignore_not_found(self.discovery.maintain(&*request.caller, id, None).await);
        }
        let Ok(id) = self.owner_of(check) else {
            return Ok(());
        };
        let _lock = self.lock(&id).await;
        let Some(mut registration) = self.discovery.registration(&id) else {
            return Ok(());
        };
        registration.checks.retain(|old| old.id != check);
        self.store(request, registration).await
    }

    async fn report(
        &self,
        request: &Request,
        check: &str,
        status: Health,
        note: &str,
    ) -> Result<(), Refusal> {
        let id = self.owner_of(check)?;
        self.discovery
            .heartbeat(&*request.caller, &id, check, status, note)
            .await?;
        Ok(())
    }

    /// Returns the id of the instance that has a check.
    fn owner_of(&self, check: &str) -> Result<String, Refusal> {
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
fn ignore_not_found<T>(outcome: Result<T, Status>) -> Result<(), Refusal> {
    match outcome {
        Err(status) if status.code() != Code::NotFound => Err(status.into()),
        _ => Ok(()),
    }
}

fn unknown_check(id: &str) -> Refusal {
    Refusal::not_found(format!(
        "Unknown check ID {}; register its instance first",
        quoted(id)
    ))
}
