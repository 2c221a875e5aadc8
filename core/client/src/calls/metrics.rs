//! Fetches the metrics page of a server, which shares its connections with gRPC.

use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::{Response, Status};

use crate::client::Client;
use crate::error::Result;
use crate::transport::call::Call;
use crate::transport::connection::Connection;
use crate::transport::http::fetch;

impl Client {
    /// Returns the metrics of the connected `cfgstored` in Prometheus' text format. An agent returns its own,
    /// also while it reaches no member.
    pub async fn metrics(&self) -> Result<String> {
        self.without_login()?
            .call(Call::read("metrics", b""), fetch_metrics_page)
            .await
    }
}

/// Makes one attempt to fetch `/metrics`.
async fn fetch_metrics_page(connection: Connection) -> std::result::Result<Response<String>, Status> {
    let request = Request::get(format!("{}metrics", connection.origin()));
    let not_found_message = cause!("the server has no metrics page on its gRPC connections");
    let body = fetch(connection, request, Body::empty(), &not_found_message).await?;
    let body = body.ok_or_else(|| Status::internal("the page is too large"))?;
    Ok(Response::new(String::from_utf8_lossy(&body).into_owned()))
}
