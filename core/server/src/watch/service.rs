//! etcd's Watch service.

use std::sync::Arc;

use cfgstore_proto::etcdserverpb::{WatchRequest, watch_server};
use tonic::{Request, Response, Status, Streaming};

use super::backlog::Backlog;
use super::queue::Queue;
use super::rights::Rights;
use super::stream::WatchStream;
use crate::auth::Call;
use crate::context::Context;
use crate::net::caller;
use crate::service::LargeMessageSignal;

pub(crate) struct WatchService(pub Arc<Context>);

#[tonic::async_trait]
impl watch_server::Watch for WatchService {
    type WatchStream = WatchStream;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<WatchStream>, Status> {
        let rights = Rights::new(&self.0, Call::of(&request));
        let backlog = Backlog {
            connection: caller::peer_of(&request).waiting,
            member: self.0.hub.waiting().clone(),
        };
        let signal = LargeMessageSignal::new(self.0.watch_work.clone());
        let mut response = Response::new(WatchStream::new(
            self.0.clone(),
            rights,
            Queue::new(backlog),
            request.into_inner(),
            signal.clone(),
        ));
        response.extensions_mut().insert(signal);
        Ok(response)
    }
}
