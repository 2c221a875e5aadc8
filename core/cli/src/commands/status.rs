//! `cfgctl status` prints the status of the server that answers. It adds warnings that this server cannot give: that
//! its program has been upgraded since it started, and that certificates of cfgctl or of the other members (the
//! cluster's servers) expire soon.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use cfgstore_client::{Address, Client, ErrorCode, Options, Status};
use cfgstore_tls::{ClientSettings, Connector};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::failure::Failure;
use crate::output::Output;
use crate::server_process;

/// The timeout for optional calls, so that a member that is down does not delay the status for a whole --timeout.
const OPTIONAL_CALL_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn run(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut status = client.status().await?;

    let outdated = status
        .agent
        .as_ref()
        .and_then(server_process::outdated_program_warning);
    let remedy = "Restart its service, or run `cfgctl stop` if clients start it";
    let mut warnings = Vec::from_iter(outdated.map(|warning| format!("{warning}. {remedy}")));
    warnings.extend(check_client_certificates(&client.options().tls));

    let mut calls = JoinSet::new();
    for (url, name) in list_other_tls_members(client, &status).await {
        calls.spawn(check_member_certificates(client.options().clone(), url, name));
    }
    let mut member_warnings = calls.join_all().await.concat();
    member_warnings.sort();
    status
        .warnings
        .extend(warnings.into_iter().chain(member_warnings).map(Into::into));

    // The size of the history is optional, because the status must also work without a leader (whose id is then 0),
    // without a login and against etcd.
    let history = match status.leader_id {
        0 => None,
        _ => timeout(OPTIONAL_CALL_TIMEOUT, client.history_usage()).await.ok(),
    };
    Ok(output.status(&status, history.and_then(Result::ok))?)
}

/// Returns the names of the other members that use TLS, by URL.
async fn list_other_tls_members(client: &Client, status: &Status) -> BTreeMap<String, String> {
    // Members that have joined with a token renew their certificates by themselves, so they need no check.
    if crate::joined::JoinedHost::of(client).await.is_some() {
        return BTreeMap::new();
    }
    let is_tls = |url: &String| url.starts_with("https://");
    if status.leader_id != 0
        && let Ok(Ok(list)) = timeout(OPTIONAL_CALL_TIMEOUT, client.members()).await
    {
        let others = list.members.iter().filter(|member| {
            member.id != status.member_id && member.client_urls.iter().chain(&member.peer_urls).any(is_tls)
        });
        return BTreeMap::from_iter(others.filter_map(|member| {
            Some((
                member.client_url(client.options()).ok()?.to_owned(),
                member.name.clone(),
            ))
        }));
    }

    // Fall back to the client's own addresses. Listing the members needs a quorum, and expired certificates, which this
    // check is for, may be the very reason that there is none.
    let urls = client.options().address.urls();
    let others = urls.iter().filter(|url| is_tls(url) && **url != status.endpoint);
    others.map(|url| (url.clone(), url.clone())).collect()
}

/// Describes the certificates of a member that have expired or expire soon.
async fn check_member_certificates(mut options: Options, url: String, name: String) -> Vec<String> {
    // If the user has connected to the members directly, each should be reachable, and a failure deserves a warning. A
    // user of this host's socket may have no access to them. Then no credentials are sent, and a failure is ignored.
    let expects_access = matches!(options.address, Address::Members(_));
    options.call_timeout = options.call_timeout.min(OPTIONAL_CALL_TIMEOUT);
    if !expects_access {
        options.credentials = None;
    }
    let response = async {
        options.address = Address::parse_with(&url, &options.tls)?;
        Client::new(options)?.status().await
    };

    let is_expiry = |code: &Option<ErrorCode>| {
        matches!(
            code,
            Some(ErrorCode::CertificateExpired | ErrorCode::CertificateExpiring)
        )
    };
    match response.await {
        Ok(status) => {
            let expiries = status.warnings.iter().filter(|warning| is_expiry(&warning.code));
            expiries
                .map(|warning| format!("member {name}: {}", warning.message))
                .collect()
        }
        Err(error) if is_expiry(&error.code) => vec![format!("member {name}: {error}")],
        Err(error) if expects_access => vec![format!(
            "member {name}: its certificates were not checked: {error}"
        )],
        Err(_) => Vec::new(),
    }
}

/// Describes the certificates of this command that expire soon.
fn check_client_certificates(settings: &ClientSettings) -> Vec<String> {
    // The files have been read once already, for the status call. A pipe cannot be read again, so only regular files
    // are examined.
    let files = [&settings.ca_file, &settings.cert_file, &settings.key_file];
    let is_readable = files.into_iter().flatten().all(|path| path.is_file());
    let has_files = settings.ca_file.is_some() || settings.cert_file.is_some();
    if !has_files || !is_readable {
        return Vec::new();
    }
    let Ok(connector) = Connector::new(settings) else {
        return Vec::new();
    };

    let expiries = connector.expiries();
    let named = [
        ("cfgctl's certificate in --cert", expiries.identity),
        ("an authority in cfgctl's --cacert", expiries.authority),
    ];
    let warnings = named
        .into_iter()
        .filter_map(|(name, expiry)| expiry?.warning(name, SystemTime::now()));
    warnings.collect()
}
