//! Keeps a file by which a program on this host can tell, without a call, whether its join token is for the host's
//! cluster.
//!
//! A program can have a join token that the server has never seen, and must not read another cluster's data by mistake.
//! So the file lists the parts by which this cluster's tokens are recognised, one on each line: the fingerprints of its
//! CAs, the addresses of its members, and the ids of accepted tokens.
//!
//! Earlier lines stay. After `cfgctl join` has moved the host to another cluster, programs that still have the old
//! token must keep working.

use std::convert::Infallible;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use cfgstore_join::{IdentityFolder, Node, enroll};
use cfgstore_os::data_dir::KNOWN_CLUSTERS;

use super::Host;
use super::automatic::{MAX_RETRY_DELAY, environment_token_id};

const MAX_LINES: usize = 100;

/// Adds the id of the token that the server has just accepted at its start. Creating the file is left to
/// [`keep_file_updated`], which gets all of the cluster's CAs. Here only the CAs that the host trusts now are known,
/// and a file with just those would refuse older tokens.
pub(super) fn record_accepted_token(host: &Host, node: &Node) {
    if host.data_dir.join(KNOWN_CLUSTERS).exists() {
        let accepted_token = environment_token_id();
        add_lines(
            host,
            node,
            &host.identity_folder().trusted_certificates(),
            accepted_token,
        );
    }
}

/// Creates the file, and updates it whenever the members' addresses or the trusted CAs change.
pub(super) async fn keep_file_updated(host: &Host) -> Infallible {
    let folder = host.identity_folder();
    let accepted_token = environment_token_id();
    // The addresses and CAs as of the last successful update.
    let mut last_written = None;
    loop {
        if let Ok(Some(node)) = host.node() {
            let present = Some((node.endpoints(), folder.trusted_certificates()));
            if present != last_written
                && let Some(authorities) = all_authorities(&folder, &node).await
            {
                let is_current = add_lines(host, &node, &authorities, accepted_token.clone());
                if is_current {
                    last_written = present;
                }
            }
        }
        tokio::time::sleep(MAX_RETRY_DELAY).await;
    }
}

/// Returns the certificates of the cluster's CAs. A member has them in its keychain, and any other host asks the
/// members.
async fn all_authorities(folder: &IdentityFolder, node: &Node) -> Option<Vec<String>> {
    match folder.keychain() {
        Ok(keychain) => Some(keychain.authorities.certificates().map(str::to_owned).collect()),
        Err(_) => enroll::fetch_authorities(folder, &node.endpoints()).await.ok(),
    }
}

/// Adds the lines that the file lacks, and returns whether it is current afterwards.
fn add_lines(host: &Host, node: &Node, authorities: &[String], accepted_token: Option<String>) -> bool {
    let file = host.data_dir.join(KNOWN_CLUSTERS);
    let old_text = fs::read_to_string(&file).unwrap_or_default();
    let mut lines = wanted_lines(host, node, authorities, accepted_token);
    if lines.iter().all(|line| old_text.lines().any(|old| old == line)) {
        return true;
    }

    // The current lines come first, so that the limit drops the oldest.
    let earlier = Vec::from_iter(
        old_text
            .lines()
            .map(str::to_owned)
            .filter(|old| !lines.contains(old)),
    );
    lines.extend(earlier);
    lines.truncate(MAX_LINES);
    let written = cfgstore_os::replace_file(&file, lines.join("\n").as_bytes(), 0o644)
        // The umask must not hide the file from the programs of other users.
        .and_then(|()| fs::set_permissions(&file, fs::Permissions::from_mode(0o644)));
    if written.is_err() {
        // An outdated list could refuse a valid token.
        let _ = fs::remove_file(&file);
    }
    written.is_ok()
}

/// Returns the lines that describe the host's present cluster.
fn wanted_lines(
    host: &Host,
    node: &Node,
    authorities: &[String],
    accepted_token: Option<String>,
) -> Vec<String> {
    // Release 0.3.0 did not write this file. If the host changed clusters under that release, the CAs of its earlier
    // clusters are only in the former identities, which a join keeps in the data directory. List those CAs too.
    let former_identities =
        IdentityFolder::set_aside_identities(&host.data_dir).filter(IdentityFolder::lacks_environment_token);
    let former_authorities =
        Vec::from_iter(former_identities.flat_map(|former| former.trusted_certificates()));
    let certificates = authorities.iter().chain(&former_authorities);

    let mut lines = Vec::from_iter(certificates.map(|pem| cfgstore_tls::fingerprint(pem.as_bytes())));
    lines.extend(node.endpoints());
    // The server's present token and the one that `node` has recorded are often the same, and are then listed once.
    lines.extend(accepted_token.filter(|id| *id != node.environment_token));
    if !node.environment_token.is_empty() {
        lines.push(node.environment_token.clone());
    }
    lines
}
