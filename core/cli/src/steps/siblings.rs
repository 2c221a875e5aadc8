//! Finds out if two environments of one application, such as `shop/staging` and `shop/prod`, use the same Redis or
//! database.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Client, Error, ErrorKind, Options, cause};
use cfgstore_common::prefix_range_end;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_site::link::read_environment;
use cfgstore_write_warnings::{are_siblings, check_shared_data, may_read};

const LATEST_REVISION: i64 = 0;

/// Returns the warnings about a Redis or database that a site would share once it is linked. `values` are those that it
/// would get, if they are known. Secrets are compared as far as this `host` can decrypt them, and none is revealed.
pub async fn shared_data_of_site(
    client: &Client,
    host: Option<&Options>,
    environment: &Name,
    values: Option<BTreeMap<String, String>>,
) -> Vec<String> {
    let as_plain = |values: BTreeMap<String, String>| {
        let plain = |(name, value): (String, String)| (name, Stored::Plain(Text::literal(value)));
        Variables::from_iter(values.into_iter().map(plain))
    };
    let decrypt = |name: &Name| Some(read_environment(host?.clone(), name).ok()?.values);

    let no_source = None;
    let siblings = read_siblings(client, environment, no_source).await;
    if siblings.is_empty() {
        return Vec::new();
    }
    let own = match values.or_else(|| decrypt(environment)) {
        Some(values) => as_plain(values),
        None => (client.variables(environment, LATEST_REVISION).await).unwrap_or_default(),
    };

    let mut warnings = Vec::new();
    for (other, stored) in siblings {
        let theirs = decrypt(&other).map_or(stored, as_plain);
        warnings.extend(check_shared_data((environment, &own), (&other, &theirs)));
    }
    warnings
}

/// Fails if [`shared_data_of_site`] has found anything, unless the user has added --yes. No question is asked, because
/// the usual answer to a plan is yes.
pub fn refuse_shared_data(warnings: &[String], is_agreed: bool) -> Result<(), Error> {
    if warnings.is_empty() || is_agreed {
        return Ok(());
    }
    let message =
        cause!("nothing was changed, because the site would share its data with another environment")
            .hint("give it its own, or add --yes if that is meant");
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// Returns the warnings about a shared Redis or database, for variables that need not be stored yet. If they are copied
/// from another environment, that `source` is compared too, even if it belongs to another application.
pub async fn shared_data_warnings_for(
    client: &Client,
    environment: &Name,
    variables: &Variables,
    source: Option<&Name>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (other, theirs) in read_siblings(client, environment, source).await {
        warnings.extend(check_shared_data((environment, variables), (&other, &theirs)));
    }
    warnings
}

/// Reads the application's other environments, and the `source`. It skips what the user may not read.
async fn read_siblings(client: &Client, environment: &Name, source: Option<&Name>) -> Vec<(Name, Variables)> {
    let (all, identity) = tokio::join!(client.environments(), client.identity());
    let names = all
        .iter()
        .flatten()
        .filter_map(|listed| listed.name.parse::<Name>().ok());

    let mut siblings = Vec::new();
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
            siblings.push((other, theirs));
        }
    }
    siblings
}
