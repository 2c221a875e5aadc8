//! Warns when a command has made a downgrade impossible. The first use of a newer feature raises the store's feature
//! level, and earlier versions of cfgstore then cannot open the store.

use std::time::Duration;

use cfgstore_client::Client;
use cfgstore_store::FeatureLevel;

use crate::stderr;

/// How long the store's status may take. Without an answer, the command works as usual, and only the warning is
/// missing.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a step, and warns if it has made a later version necessary.
pub async fn run_with_downgrade_warning<T>(client: &Client, step: impl Future<Output = T>) -> T {
    let before = oldest_compatible_version(client).await;
    let result = step.await;

    // A store that is at the highest level that this program knows already is not asked again.
    if let Some(before) = before
        && before != FeatureLevel::SUPPORTED.first_version()
        && let Some(now) = oldest_compatible_version(client).await
        && now != before
    {
        stderr::say(&format!(
            "warning: from now on, versions before {now} cannot open this store or its new backups; see docs/operate/upgrade.md#downgrade"
        ));
    }
    result
}

/// Returns the oldest version of cfgstore that can open the store.
async fn oldest_compatible_version(client: &Client) -> Option<String> {
    let status = tokio::time::timeout(STATUS_TIMEOUT, client.status()).await;
    status.ok()?.ok()?.oldest_version
}
