//! Reports the expiry of the certificates that a process uses: as metrics, in the log and in its status.

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use cfgstore_client::{ErrorCode, Warning};
use cfgstore_tls::{Connector, Expiry, ServerTls};

use crate::metrics::{Collector, Samples, catalog};
use crate::runtime::ticks;

/// How often the files are examined for the log.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The label in the metrics for the certificates that clients present.
const USER_LABEL: &str = "user";

/// The TLS configurations of one process, whose certificates are monitored. Each is `None` if it is not in use.
#[derive(Default)]
pub struct Certificates {
    /// The TLS of the ports for clients and metrics.
    pub client: Option<ServerTls>,
    /// The TLS between the members of the cluster.
    pub peer: Option<ServerTls>,
    /// The TLS of the web console.
    pub console: Option<ServerTls>,
    /// The TLS with which an agent, a server that forwards its host's calls, connects to the members.
    pub agent: Option<Connector>,
    /// Whether the process renews its own certificate, whose coming expiry is then normal.
    pub is_self_renewing: bool,
}

/// The first certificate to expire among those of one purpose.
struct MonitoredCertificate {
    /// The purpose, as the metrics name it.
    label: &'static str,
    /// The certificate, as a warning names it.
    name: &'static str,
    expiry: Expiry,
}

impl Certificates {
    /// Starts a task that logs each warning when it appears, and then daily. The task ends when the returned `Arc` is
    /// dropped.
    pub fn start_monitoring(self) -> Arc<Certificates> {
        let certificates = Arc::new(self);
        if !certificates.earliest_expiries().is_empty() {
            tokio::spawn(log_warnings(Arc::downgrade(&certificates)));
        }
        certificates
    }

    /// Describes the certificates that expire soon. `with_users` includes one that a client has presented.
    pub fn warnings(&self, with_users: bool) -> Vec<Warning> {
        let entries = self.earliest_expiries();
        let now = SystemTime::now();

        let mut warnings = Vec::new();
        for MonitoredCertificate { label, name, expiry } in entries {
            let has_expired = expiry.not_after < now;
            let will_be_renewed = self.is_self_renewing && ["client", "peer", "agent"].contains(&label);
            if label == USER_LABEL && !with_users {
                continue;
            }
            // A certificate that the process renews itself gets a warning only if the renewal has failed to come.
            if will_be_renewed && !has_expired {
                continue;
            }
            if let Some(message) = expiry.warning(name, now) {
                let code = if has_expired {
                    ErrorCode::CertificateExpired
                } else {
                    ErrorCode::CertificateExpiring
                };
                warnings.push(Warning::new(code, message));
            }
        }
        warnings
    }

    /// Returns the certificate that expires first for each purpose that has one.
    fn earliest_expiries(&self) -> Vec<MonitoredCertificate> {
        let client = self.client.as_ref().map(ServerTls::expiries).unwrap_or_default();
        let peer = self.peer.as_ref().map(ServerTls::expiries).unwrap_or_default();
        let console = self.console.as_ref().map(ServerTls::expiries).unwrap_or_default();
        let agent = self.agent.as_ref().map(Connector::expiries).unwrap_or_default();

        // Each row has the label for the metrics, the name for a warning, and the expiry.
        let all = [
            (
                "client",
                "the server's certificate in --cert-file",
                client.identity,
            ),
            ("client_ca", "an authority in --trusted-ca-file", client.authority),
            (USER_LABEL, "the certificate of a client", client.presented),
            ("peer", "the certificate in --peer-cert-file", peer.identity),
            (
                "peer_client",
                "the certificate in --peer-client-cert-file",
                peer.client_identity,
            ),
            (
                "peer_ca",
                "an authority in --peer-trusted-ca-file",
                peer.authority,
            ),
            (
                "console",
                "the certificate in --console-cert-file",
                console.identity,
            ),
            ("agent", "the agent's certificate in --cert", agent.identity),
            (
                "agent_ca",
                "an authority in the agent's --cacert",
                agent.authority,
            ),
        ];

        // A purpose without a certificate has no entry.
        let entry = |(label, name, expiry): (_, _, Option<Expiry>)| {
            Some(MonitoredCertificate {
                label,
                name,
                expiry: expiry?,
            })
        };
        all.into_iter().filter_map(entry).collect()
    }
}

/// Logs each warning that the previous check did not have. A warning's text includes the number of days, so it changes,
/// and is logged again, once a day.
async fn log_warnings(certificates: Weak<Certificates>) {
    let mut ticks = ticks(CHECK_INTERVAL);
    let mut logged = Vec::new();
    loop {
        ticks.tick().await;
        let Some(certificates) = certificates.upgrade() else {
            return;
        };
        let with_users = true;
        let warnings = certificates.warnings(with_users);
        for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
            tracing::warn!("{}", warning.message);
        }
        logged = warnings;
    }
}

impl Collector for Certificates {
    fn collect(&self, samples: &mut Samples) {
        let unix_secs = |time: SystemTime| {
            let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH);
            since_epoch.unwrap_or_default().as_secs() as f64
        };
        let now = unix_secs(SystemTime::now());
        for MonitoredCertificate { label, expiry, .. } in self.earliest_expiries() {
            let not_after = unix_secs(expiry.not_after);
            samples.add(&catalog::CERTIFICATE_EXPIRY, &[label], not_after);
            samples.add(&catalog::CERTIFICATE_REMAINING, &[label], not_after - now);
        }
    }
}
