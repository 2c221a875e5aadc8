//! `cfgctl env forget`: tells `env status` that an exported copy, a host or a worker will not return.

use cfgstore_client::{Client, fleet};
use cfgstore_join::pb::ForgetRequest;
use cfgstore_join::pb::forget_request::Subject;
use serde_json::json;

use crate::arguments::env::Forget;
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(client: &Client, arguments: &Forget, output: &mut Output) -> Result<(), Failure> {
    let environment = &arguments.environment;
    let (subject, forgotten) = if let Some(host) = &arguments.host {
        (
            Subject::Host(host.clone()),
            format!("{host}, until it reports again"),
        )
    } else if let Some(host) = &arguments.workers_on {
        (
            Subject::WorkersOn(host.clone()),
            format!("the workers that are now missing on {host}"),
        )
    } else {
        (
            Subject::ExportedCopy(true),
            "its exported copy, until the next export".to_owned(),
        )
    };

    let request = ForgetRequest {
        environment: environment.to_string(),
        subject: Some(subject),
    };
    fleet::forget(client, request).await?;
    output.print(
        format!("The status of {environment} disregards {forgotten}."),
        json!({ "environment": environment.as_str() }),
    )
}
