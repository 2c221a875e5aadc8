//! Clusters that use TLS for their clients and between their members.

use std::process::Command;

use cfgstore_tls::{ClientSettings, KeyFiles};

use super::{Cluster, Kind};
use crate::tls::Authority;

/// Whether the members ask their clients for certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientCertificates {
    /// Clients need only the CA file.
    Ignored,
    /// Clients need a certificate, whose common name is their user. The cluster's own clients are `root`.
    Required,
}

#[derive(Debug)]
pub(super) struct ClusterTls {
    authority: Authority,
    /// The certificate of the cluster's own clients.
    identity: Option<KeyFiles>,
}

impl Cluster {
    /// Like [`Cluster::with_flags`], with `https` URLs and members that verify each other.
    pub fn with_tls(
        count: usize,
        kind: Kind,
        authority: Authority,
        certificates: ClientCertificates,
        flags: &[&str],
    ) -> Cluster {
        let mut tls_flags = [authority.server_flags(), authority.peer_flags()].concat();
        let mut identity = None;
        if certificates == ClientCertificates::Required {
            tls_flags.extend(authority.client_certificate_flags());
            identity = Some(authority.client("root"));
        }
        let flags: Vec<&str> = tls_flags
            .iter()
            .map(String::as_str)
            .chain(flags.iter().copied())
            .collect();
        Cluster::prepare(
            count,
            kind,
            &flags,
            None,
            Some(ClusterTls { authority, identity }),
        )
        .started()
    }

    /// Returns the authority of a cluster from [`Cluster::with_tls`].
    pub fn authority(&self) -> &Authority {
        &self.tls.as_ref().expect("a cluster with TLS").authority
    }

    /// Returns the settings of the cluster's own clients, or `None` without TLS.
    pub fn tls_settings(&self) -> Option<ClientSettings> {
        let tls = self.tls.as_ref()?;
        Some(tls.authority.settings(tls.identity.as_ref()))
    }

    /// Like [`Cluster::tls_settings`], as arguments for etcdctl, cfgctl or curl.
    pub fn tls_arguments(&self) -> Vec<String> {
        self.tls
            .iter()
            .flat_map(|tls| tls.authority.arguments(tls.identity.as_ref()))
            .collect()
    }

    /// Builds a `curl` command that the members accept.
    pub fn curl_command(&self) -> Command {
        let mut command = Command::new("curl");
        command
            .args(["--silent", "--show-error", "--noproxy", "*"])
            .args(self.tls_arguments());
        command
    }
}
