//! The clients with passwords, TLS and client certificates.

use std::path::Path;
use std::process::Command;

use cfgstore_tests::{Authority, ClientCertificates, Cluster, Kind};

use crate::foreign::{
    FLAGS, MEMBERS, compare_with_etcd, etcdctl, foreign, java, python, scenario, transcript,
};

const PASSWORD: &str = "correct horse";

/// A client's scenario, with the name of its user.
type Client = (&'static str, Command);

fn go_client() -> Client {
    ("go", Command::new(foreign("bin/restricted")))
}

fn other_clients() -> Vec<Client> {
    let mut etcdctl = Command::new(scenario("etcdctl/restricted.sh"));
    etcdctl.env("ETCDCTL", foreign("bin/etcdctl"));
    vec![
        ("etcdctl", etcdctl),
        ("jetcd", java("Restricted")),
        ("python", python("restricted.py")),
    ]
}

fn all_clients() -> Vec<Client> {
    let mut clients = other_clients();
    clients.push(go_client());
    clients
}

/// Enables authentication, and runs each client as a restricted user whose credentials `identify` supplies.
fn run_clients(cluster: &Cluster, clients: Vec<Client>, identify: impl Fn(&mut Command, &str)) {
    cluster.etcdctl(&["role", "add", "app"]);
    for prefix in ["app/", "/locks/"] {
        cluster.etcdctl(&["role", "grant-permission", "app", "readwrite", prefix, "--prefix"]);
    }
    for (user, _) in &clients {
        cluster.etcdctl(&["user", "add", &format!("{user}:{PASSWORD}")]);
        cluster.etcdctl(&["user", "grant-role", user, "app"]);
    }
    cluster.etcdctl(&["user", "add", "root:secret"]);
    cluster.etcdctl(&["auth", "enable"]);

    for (user, mut client) in clients {
        client
            .env("ENDPOINTS", cluster.endpoints().join(","))
            .env("WORK_DIR", cluster.directory());
        if let Some(ca_file) = cluster.tls_settings().and_then(|tls| tls.ca_file) {
            client.env("ETCDCTL_CACERT", ca_file);
        } else if user == "python" {
            // grpcio refuses to send python-etcd3's call credentials without TLS, also to etcd.
            continue;
        }
        identify(&mut client, user);
        let expected = include_str!("../../foreign/restricted.txt");
        assert_eq!(transcript(&mut client), expected, "{user}");
    }
}

fn by_password(client: &mut Command, user: &str) {
    client.env("ETCDCTL_USER", user).env("ETCDCTL_PASSWORD", PASSWORD);
}

fn tls_cluster(certificates: ClientCertificates) -> Cluster {
    Cluster::with_tls(MEMBERS, Kind::under_test(), Authority::new(), certificates, FLAGS)
}

#[test]
fn the_go_client_with_a_password() {
    let cluster = Cluster::with_flags(MEMBERS, Kind::under_test(), FLAGS);
    run_clients(&cluster, vec![go_client()], by_password);
}

#[test]
fn other_clients_with_a_password() {
    let cluster = Cluster::with_flags(MEMBERS, Kind::under_test(), FLAGS);
    run_clients(&cluster, other_clients(), by_password);
}

#[test]
fn clients_with_a_password_over_tls() {
    run_clients(
        &tls_cluster(ClientCertificates::Ignored),
        all_clients(),
        by_password,
    );
}

fn run_with_certificates(clients: Vec<Client>) {
    let cluster = tls_cluster(ClientCertificates::Required);
    run_clients(&cluster, clients, |client, user| {
        let files = cluster.authority().client(user);
        client
            .env("ETCDCTL_CERT", files.cert_file)
            .env("ETCDCTL_KEY", files.key_file);
    });
}

#[test]
fn the_go_client_with_a_certificate() {
    run_with_certificates(vec![go_client()]);
}

#[test]
fn other_clients_with_a_certificate() {
    run_with_certificates(other_clients());
}

#[test]
fn debian_etcdctl_on_users() {
    compare_with_etcd(|cluster| etcdctl(cluster, Path::new("etcdctl"), "users.sh"));
}

#[test]
fn current_etcdctl_on_users() {
    compare_with_etcd(|cluster| etcdctl(cluster, &foreign("bin/etcdctl"), "users.sh"));
}
