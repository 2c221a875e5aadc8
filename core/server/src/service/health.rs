//! The gRPC health service. It reports only on the whole server (service name ""), which is serving whenever
//! it responds.

use std::collections::HashMap;
use std::sync::Arc;

use cfgstore_host::grpc::{Reply, Request, Streaming};
use cfgstore_proto::grpc::health::v1 as pb;
use futures_util::{StreamExt, stream};
use pb::health_check_response::ServingStatus;
use tonic::{Response, Status};

use crate::context::Context;

pub(super) struct Health(pub Arc<Context>);

fn response(status: ServingStatus) -> pb::HealthCheckResponse {
    pb::HealthCheckResponse {
        status: status.into(),
    }
}

/// The gRPC methods.
impl Health {
    pub async fn check(&self, request: Request<pb::HealthCheckRequest>) -> Reply<pb::HealthCheckResponse> {
        if request.get_ref().service.is_empty() {
            Ok(Response::new(response(ServingStatus::Serving)))
        } else {
            Err(Status::not_found("unknown service"))
        }
    }

    pub async fn list(&self, _: Request<pb::HealthListRequest>) -> Reply<pb::HealthListResponse> {
        let statuses = HashMap::from([(String::new(), response(ServingStatus::Serving))]);
        Ok(Response::new(pb::HealthListResponse { statuses }))
    }

    pub async fn watch(
        &self,
        request: Request<pb::HealthCheckRequest>,
    ) -> Reply<Streaming<pb::HealthCheckResponse>> {
        let (now, then) = if request.get_ref().service.is_empty() {
            (ServingStatus::Serving, ServingStatus::NotServing)
        } else {
            (ServingStatus::ServiceUnknown, ServingStatus::ServiceUnknown)
        };
        let stopped = self.0.stop.stopped();
        let end = stream::once(async move {
            stopped.await;
            Ok(response(then))
        });
        let responses = stream::once(async move { Ok(response(now)) }).chain(end);
        Ok(Response::new(Box::pin(responses)))
    }
}
