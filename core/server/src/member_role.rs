//! Connects the listeners, which serve either role, to a member's [`Context`].

use std::any::Any;
use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_gateway::metadata_of;
use cfgstore_host::grpc::Channel;
use cfgstore_host::http::gateway::{LOGIN_PATHS, has_credentials};
use cfgstore_host::listeners::Host;
use cfgstore_host::net::caller::Peer;
use cfgstore_host::probe::Probe;
use cfgstore_host::role::MemberRole;
use cfgstore_replica::Member;
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::metrics::Metrics;
use cfgstore_server_base::stop::Stop;
use cfgstore_server_base::workers::Workers;
use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::http::{Response, request};
use tonic::{Code, Status};

use crate::context::Context;
use crate::{admission, health, rpc};

impl MemberRole for Context {
    fn config(&self) -> &HostConfig {
        &self.config
    }

    fn stop(&self) -> &Stop {
        &self.stop
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn replica(&self) -> &Member {
        &self.member
    }

    fn has_peer_urls(&self) -> bool {
        !self.config.peer_urls.is_empty()
    }

    fn short_work(&self) -> &Workers {
        &self.short_work
    }

    fn max_wire_bytes(&self) -> usize {
        self.config.max_wire_bytes()
    }

    fn probe<'a>(&'a self, probe: Probe, query: &'a str) -> BoxFuture<'a, Response<Body>> {
        Box::pin(health::respond(probe, self, query))
    }
}

impl Context {
    /// Returns the context of the member that runs a listener, or `None` on an agent.
    pub fn of(host: &Host) -> Option<Arc<Context>> {
        let member: Arc<dyn Any + Send + Sync> = host.member()?.clone();
        member.downcast().ok()
    }

    /// Checks that a request for the gateway is a login or has a valid token, and attaches the channel's peer to it.
    ///
    /// This is for a port that serves only logged-in users. The usual check of each gRPC call is not enough there. It
    /// would admit anonymous clients to some calls, and would refuse a watch only after its stream has begun.
    pub async fn admit_user(&self, channel: &Channel, head: &mut request::Parts) -> Result<(), Status> {
        if !has_credentials(head) {
            return Err(cause!("the request has no token")
                .hint_after(": ", "log in")
                .into_status(Code::Unauthenticated));
        }
        if !LOGIN_PATHS.contains(&head.uri.path()) {
            // The token is checked as if for a call that every user may make.
            let of_any_user = rpc::properties("/cfgstore.v1.Access/Identity");
            let call =
                admission::admit(self, of_any_user, &metadata_of(&head.headers), &channel.peer).await?;
            if let Some(refusal) = &call.refusal {
                call.audit(&self.audit, Some(refusal));
                return Err(Status::unauthenticated(refusal.message()));
            }
        }
        head.extensions.insert(Peer::clone(&channel.peer));
        Ok(())
    }
}
