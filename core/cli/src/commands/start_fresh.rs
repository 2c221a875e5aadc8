//! `cfgctl start-fresh`: lets a store that serves no data begin as an empty one.

use serde_json::json;

use crate::arguments::Connection;
use crate::clients;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::local::LocalServer;

pub async fn run(connection: &Connection, output: &mut Output) -> Result<(), Failure> {
    clients::require_store(connection)?;
    let server = LocalServer::connect(connection).await?;
    server.change_role("start-fresh", &json!({})).await?;
    output.print(
        "This host serves an empty store. No backup was deleted.".into(),
        json!({ "serving": true }),
    )
}
