//! PHP, C and Python connect with TLS, a password and a client certificate, to cfgstore and to etcd.
//!
//! The programs in this directory receive an address, a key and the settings in the order of [`SETTINGS`].
//! They write, read and lock the key, and print `done` or the error.

mod settings_file;

use std::path::{Path, PathBuf};
use std::process::Command;

use cfgstore_tests::{Authority, ClientCertificates, Cluster, Host, Kind, build_dir, succeed};

/// The names of the environment variables, without `CFGSTORE_`.
const SETTINGS: [&str; 7] = [
    "USER",
    "PASSWORD",
    "PASSWORD_FILE",
    "CACERT",
    "CERT",
    "KEY",
    "SERVER_NAME",
];

/// The start of the output in PHP, C and Python.
type Outcome = [&'static str; 3];

const DONE: Outcome = ["done"; 3];
const DENIED: Outcome = [r"Cfgstore\Exception\AccessDenied", "CFGSTORE_DENIED", "Denied"];
const NO_LOGIN: Outcome = [
    r"Cfgstore\Exception\Authentication",
    "CFGSTORE_UNAUTHENTICATED",
    "Unauthenticated",
];
const NO_TLS: Outcome = [r"Cfgstore\Exception\Tls", "CFGSTORE_TLS", "Tls"];

struct Setup {
    host: Host,
    cluster: Cluster,
}

fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("interop/languages")
        .join(name)
}

impl Setup {
    /// Starts a member on which the user `shop` has the password `hunter2` and rights below `/shop/`.
    fn new(kind: Kind, certificates: ClientCertificates) -> Setup {
        let cluster = Cluster::with_tls(1, kind, Authority::new(), certificates, &["--bcrypt-cost", "4"]);
        let host = Host::new();
        let cfgctl = |command: &str| {
            let connection = ["--timeout=60", "--endpoints", cluster.member(0).client_url()];
            succeed(
                Command::new(host.built("cfgctl"))
                    .args(connection)
                    .args(cluster.tls_arguments())
                    .args(command.split(' ')),
            );
        };
        cfgctl("user add root --no-password");
        cfgctl("user add shop:hunter2");
        cfgctl("role add shop");
        cfgctl("user grant-role shop shop");
        cfgctl("role grant-permission shop readwrite --prefix /shop/");
        if kind == Kind::Etcd {
            cfgctl("role grant-permission shop readwrite --prefix /_cfgstore/lock//shop/");
        }
        cfgctl("auth enable");
        let build = build_dir().display().to_string();
        succeed(
            Command::new("cc")
                .arg(source("login.c"))
                .args(["-I", &build, "-L", &build, "-lcfgstore", "-o"])
                .arg(host.path("login")),
        );
        Setup { host, cluster }
    }

    /// Runs each program with the settings as arguments, and again with them in the environment.
    fn expect(&self, outcome: Outcome, key: &str, settings: &[(&str, &str)]) {
        let value = |name| {
            settings
                .iter()
                .find(|given| given.0 == name)
                .map_or("", |given| given.1)
        };
        for in_environment in [false, true] {
            let (mut php, mut c, mut python) = (
                self.host.php(),
                Command::new(self.host.path("login")),
                Command::new("python3"),
            );
            php.arg(source("login.php"));
            c.env("LD_LIBRARY_PATH", build_dir());
            python
                .arg(source("login.py"))
                .env("PYTHONPATH", self.host.built("python"));
            for (mut command, expected) in [php, c, python].into_iter().zip(outcome) {
                command.args([self.cluster.member(0).client_url(), key]);
                for name in SETTINGS {
                    if in_environment {
                        command.arg("").env(format!("CFGSTORE_{name}"), value(name));
                    } else {
                        command.arg(value(name));
                    }
                }
                let printed = succeed(&mut command);
                assert!(
                    printed.starts_with(expected) && !printed.contains("hunter"),
                    "{:?}: {command:?}: {printed}",
                    self.cluster.kind()
                );
            }
        }
    }
}

fn log_in_with_a_password(kind: Kind) {
    let setup = Setup::new(kind, ClientCertificates::Ignored);
    let (ca, file) = (
        setup.cluster.authority().certificate_file(),
        setup.host.path("password"),
    );
    std::fs::write(&file, "hunter2\n").unwrap();
    let (ca, file) = (
        ("CACERT", ca.to_str().unwrap()),
        ("PASSWORD_FILE", file.to_str().unwrap()),
    );
    let (user, password) = (("USER", "shop"), ("PASSWORD", "hunter2"));
    setup.expect(DONE, "/shop/a", &[ca, user, password]);
    setup.expect(DONE, "/shop/b", &[ca, user, file, ("SERVER_NAME", "localhost")]);
    setup.expect(DENIED, "/other", &[ca, user, password]);
    setup.expect(NO_TLS, "/shop/a", &[ca, user, password, ("SERVER_NAME", "other")]);
    setup.expect(NO_LOGIN, "/shop/a", &[ca]);
    setup.expect(NO_LOGIN, "/shop/a", &[ca, user, ("PASSWORD", "hunter3")]);
}

#[test]
fn each_language_logs_in_with_a_password_over_tls() {
    log_in_with_a_password(Kind::Cfgstored);
}

#[test]
fn each_language_logs_in_with_a_password_over_tls_at_etcd() {
    log_in_with_a_password(Kind::Etcd);
}

fn log_in_with_a_certificate(kind: Kind) {
    let setup = Setup::new(kind, ClientCertificates::Required);
    let authority = setup.cluster.authority();
    let (ca, shop) = (authority.certificate_file(), authority.client("shop"));
    let files = [
        ("CACERT", &ca),
        ("CERT", &shop.cert_file),
        ("KEY", &shop.key_file),
    ];
    let settings = files.map(|(name, file)| (name, file.to_str().unwrap()));
    setup.expect(DONE, "/shop/a", &settings);
    setup.expect(DENIED, "/other", &settings);
    setup.expect(NO_TLS, "/shop/a", &settings[..1]);
}

#[test]
fn each_language_is_identified_by_a_client_certificate() {
    log_in_with_a_certificate(Kind::Cfgstored);
}

#[test]
fn each_language_is_identified_by_a_client_certificate_at_etcd() {
    log_in_with_a_certificate(Kind::Etcd);
}
