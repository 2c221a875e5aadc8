//! Warns if two environments of one application, such as `shop/staging` and `shop/prod`, use the same Redis or
//! database.

use cfgstore_client::Client;
use cfgstore_client::environment::Name;
use cfgstore_client::environments::Variables;
use cfgstore_common::prefix_range_end;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_write_warnings::{are_siblings, check_shared_data, may_read};

const LATEST_REVISION: i64 = 0;

/// Returns the warnings about a shared Redis or database. It reveals no secret, and skips what it cannot read.
pub async fn shared_data_warnings(client: &Client, environment: &Name) -> Vec<String> {
    let no_source = None;
    match client.variables(environment, LATEST_REVISION).await {
        Ok(variables) => shared_data_warnings_for(client, environment, &variables, no_source).await,
        Err(_) => Vec::new(),
    }
}

/// Like [`shared_data_warnings`], for variables that need not be stored yet. If they are copied from another
/// environment, that `source` is compared too, even if it belongs to another application.
pub async fn shared_data_warnings_for(
    client: &Client,
    environment: &Name,
    variables: &Variables,
    source: Option<&Name>,
) -> Vec<String> {
    let (all, identity) = tokio::join!(client.environments(), client.identity());
    let names = all
        .iter()
        .flatten()
        .filter_map(|listed| listed.name.parse::<Name>().ok());

    let mut warnings = Vec::new();
    for other in names {
        if !are_siblings(environment, &other) && source != Some(&other) {
            continue;
        }
        let read = RangeRequest {
            key: other.folder().into(),
            range_end: prefix_range_end(other.folder().as_bytes()),
            ..RangeRequest::default()
        };
        // The permission is checked first, because a refused read would appear in the audit log.
        if may_read(identity.as_ref().ok(), &read)
            && let Ok(theirs) = client.variables(&other, LATEST_REVISION).await
        {
            warnings.extend(check_shared_data((environment, variables), (&other, &theirs)));
        }
    }
    warnings
}
