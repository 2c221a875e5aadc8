//! Decides with whose permissions the agent makes a call for a local process.
//!
//! The agent checks no keys itself. It names the roles of the process's rule, and the members enforce them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cfgstore_client::upstream::{AUTHENTICATE, not_sent};
use cfgstore_client::{Message, cause};
use cfgstore_server_base::audit::{AuditLog, Event};
use cfgstore_store::Caller;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tonic::codegen::http::{HeaderMap, HeaderValue};
use tonic::{Code, Status};

use super::rights::Standing;
use crate::grpc::credentials::{LOCAL_USER, ROLES};
use crate::host::rules::{LocalAccess, NO_RULE};
use crate::host::sync::Watcher;
use crate::net::caller::Peer;
use crate::rpc::{self, Needs};

/// The names under which servers accept a token.
pub(super) const TOKEN_HEADERS: [&str; 2] = ["token", "authorization"];

#[derive(Clone)]
pub(super) struct Callers {
    pub standing: Watcher<Standing>,
    pub audit: Arc<AuditLog>,
    pub was_called: Arc<AtomicBool>,
}

/// The condition under which a call was admitted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Unconditional,
    /// Only the caller's own token limits the call, and members ignore tokens while authentication is off.
    WhileAuthIsEnabled,
}

impl Callers {
    /// Records that the agent is in use.
    pub fn note_call(&self) {
        self.was_called.store(true, Ordering::Relaxed);
    }

    /// Sets the headers that identify the caller to the members, or refuses the call.
    pub fn admit(&self, path: &str, peer: &Peer, headers: &mut HeaderMap) -> Result<Admission, Status> {
        self.note_call();
        headers.remove(ROLES);
        headers.remove(LOCAL_USER);
        let rule = match &peer.local {
            Some(LocalAccess::Owner | LocalAccess::Group) => return Ok(Admission::Unconditional),
            _ if path == AUTHENTICATE => return Ok(Admission::Unconditional),
            Some(LocalAccess::Rule(rule)) => Some(rule),
            Some(LocalAccess::Refused) | None => None,
        };
        let refuse = |reason: Message| {
            let caller = Caller {
                local_user: rule.map(|rule| rule.name.clone()),
                address: peer.address.as_deref().map(str::to_owned),
                ..Caller::default()
            };
            let status = reason.into_status(Code::PermissionDenied);
            self.audit
                .record(Event::Refusal, &caller, path, "", Some(&status));
            status
        };
        let rights = match self.standing.get() {
            Standing::Admitted(rights) => rights,
            Standing::Refused(reason) => return Err(refuse(cause!("cfgstore agent: {reason}"))),
            Standing::Unreachable(reason, code) => return Err(not_sent(reason, code)),
            Standing::Unknown => return Err(not_sent("no member has responded yet", None)),
        };
        let token = TOKEN_HEADERS
            .map(|name| headers.remove(name))
            .into_iter()
            .flatten()
            .next();
        if let Some(token) = token.filter(|token| rights.auth_enabled && !token.is_empty()) {
            headers.insert(TOKEN_HEADERS[0], token);
            return Ok(Admission::WhileAuthIsEnabled);
        }
        let rule = rule.ok_or_else(|| refuse(NO_RULE.into()))?;
        // Servers that would ignore the header report no roles.
        if let Some(reason) = rights.refusal_of(rule) {
            return Err(refuse(reason.into()));
        }
        // Only a web server's user gets this far at etcd, which would let it administer with the agent's rights.
        if rights.is_etcd && rpc::properties(path).needs == Needs::Root {
            return Err(refuse(
                cause!("cfgstore: a web server's user administers nothing").hint("use sudo"),
            ));
        }
        headers.insert(ROLES, list(&rights.roles_of(rule)));
        headers.insert(LOCAL_USER, list(std::slice::from_ref(&rule.name)));
        Ok(Admission::Unconditional)
    }

    /// Completes with an error for the caller when the condition of `admission` no longer holds.
    pub fn expiry(&self, admission: Admission) -> impl Future<Output = Status> + Send + use<> {
        let mut standing = self.standing.clone();
        async move {
            if admission == Admission::Unconditional {
                return std::future::pending().await;
            }
            // This also ends when the agent stops.
            standing
                .wait_until(|now| !matches!(now, Standing::Admitted(rights) if rights.auth_enabled))
                .await;
            cause!("cfgstore agent: the members may no longer check this call's token")
                .hint("repeat the call")
                .into_status(Code::Unavailable)
        }
    }
}

fn list(names: &[String]) -> HeaderValue {
    let encoded = names
        .iter()
        .map(|name| utf8_percent_encode(name, NON_ALPHANUMERIC).to_string());
    Vec::from_iter(encoded)
        .join(",")
        .try_into()
        .expect("percent-encoded text is a valid header")
}
