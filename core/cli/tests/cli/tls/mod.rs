//! `cfgctl tls init`, and the reports of certificates that expire.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, SystemTime};

use cfgstore_tls::{Authority, KeyFiles, Subject};

use crate::support::*;

fn run(dir: &Path, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cfgctl"));
    command.current_dir(dir).args(line.split(' ')).output().unwrap()
}

fn ok(dir: &Path, line: &str) -> String {
    let output = run(dir, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_renewal_keeps_the_hosts_unless_others_are_given() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let expect = |expected: &str| {
        for directory in ["tls", "tls/peer"] {
            let mut hosts = KeyFiles::named(&dir.join(directory), "a").hosts().unwrap();
            hosts.retain(|host| !["localhost", "127.0.0.1", "::1"].contains(&host.as_str()));
            assert_eq!(hosts.join(","), expected, "{directory}");
        }
    };
    ok(dir, "tls init --member a=10.0.0.1,fd00::1,*.a.test --client root");
    let mistyped = run(dir, "tls init --dir elsewhere --renew --member a");
    assert!(String::from_utf8_lossy(&mistyped.stderr).contains("from a NEW authority"));
    let first = fs::read(dir.join("tls/a.crt")).unwrap();
    ok(dir, "tls init --renew --member a");
    assert_ne!(fs::read(dir.join("tls/a.crt")).unwrap(), first);
    expect("10.0.0.1,fd00::1,*.a.test");

    fs::remove_file(dir.join("tls/peer/a.crt")).unwrap();
    ok(dir, "tls init --renew --member a");
    for wrong_kind in ["--client a", "--member root"] {
        let refused = run(dir, &format!("tls init --renew {wrong_kind}"));
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    }
    expect("10.0.0.1,fd00::1,*.a.test");

    fs::write(dir.join("tls/a.crt"), "damaged").unwrap();
    let refused = run(dir, "tls init --renew --member a");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--member a=HOST"));
    ok(dir, "tls init --renew --member a=10.0.0.2");
    expect("10.0.0.2");
}

/// A `cfgstored` that is killed when dropped. Its data directory is `NAME`, and its log `NAME.log`.
struct Process(Child);

impl Process {
    fn start(dir: &Path, name: &str, flags: &str) -> Process {
        let mut command = Command::new(cfgstored_program());
        command
            .current_dir(dir)
            .args(format!("--data-dir {name} --mirror-dir {name}-mirror {flags}").split(' '))
            .stdout(Stdio::null())
            .stderr(File::create(dir.join(format!("{name}.log"))).unwrap());
        let process = Process(command.spawn().unwrap());
        wait_until("the server serves", || {
            run(dir, &format!("--data-dir {name} status")).status.success()
        });
        process
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the labels of the certificates that have less than 30 days left, according to both metrics.
fn expiring(dir: &Path, name: &str) -> Vec<String> {
    let page = ok(dir, &format!("--data-dir {name} metrics"));
    let below = |metric: &str, limit: Duration| -> Vec<String> {
        let prefix = format!("cfgstore_certificate_{metric}_seconds{{certificate=\"");
        let series = page
            .lines()
            .filter_map(|line| line.strip_prefix(&prefix)?.split_once("\"} "));
        let low = series.filter(|(_, value)| value.parse::<f64>().unwrap() < limit.as_secs_f64());
        low.map(|(label, _)| label.to_owned()).collect()
    };
    let month = Duration::from_secs(30 * 24 * 3600);
    let labels = below("remaining", month);
    assert_eq!(
        labels,
        below(
            "expiry_timestamp",
            SystemTime::UNIX_EPOCH.elapsed().unwrap() + month
        )
    );
    labels
}

#[test]
fn certificates_that_expire_soon_appear_in_metrics_status_and_log() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    ok(
        dir,
        "tls init --dir . --member a --client root --client web --client shop",
    );
    let [url, peer] = [free_url(), free_url()].map(|url| url.replace("http:", "https:"));
    let _member = Process::start(
        dir,
        "member",
        &format!(
            "--name a --listen-client-urls {url} --cert-file a.crt --key-file a.key --trusted-ca-file ca.crt \
             --client-cert-auth --listen-peer-urls {peer} --initial-cluster a={peer} --peer-cert-file peer/a.crt \
             --peer-key-file peer/a.key --peer-trusted-ca-file peer/ca.crt"
        ),
    );
    let login = |user: &str| format!("--endpoints {url} --cacert ca.crt --cert {user}.crt --key {user}.key");
    let _agent = Process::start(dir, "agent", &login("web"));
    for line in [
        "user add root --no-password",
        "user add shop --no-password",
        "user add web --no-password",
        "auth enable",
    ] {
        ok(dir, &format!("{} {line}", login("root")));
    }
    let status = |connection: &str| ok(dir, &format!("{connection} status"));
    assert!(!status(&login("root")).contains("expire"));
    assert!(expiring(dir, "member").is_empty() && expiring(dir, "agent").is_empty());

    // The servers keep running while their files change.
    ok(dir, "tls init --dir . --renew --days 3 --member a --client web");
    let old = Subject::client("old authority")
        .valid_for_days(5)
        .self_signed()
        .unwrap();
    for path in ["ca.crt", "peer/ca.crt"].map(|file| dir.join(file)) {
        fs::write(&path, fs::read_to_string(&path).unwrap() + &old.certificate_pem).unwrap();
    }
    let of_web = status(&login("web"));
    assert!(
        of_web.contains("cfgctl's certificate in --cert (CN=web,O=cfgstore) expires in 2 days"),
        "{of_web}"
    );
    assert_eq!(
        expiring(dir, "member"),
        ["client", "client_ca", "user", "peer", "peer_ca"]
    );
    assert_eq!(expiring(dir, "agent"), ["agent", "agent_ca"]);
    let of_member = [
        "--cert-file",
        "--trusted-ca-file",
        "--peer-cert-file",
        "--peer-trusted-ca-file",
        "a client (CN=web",
    ];
    let of_agent = ["agent's certificate", "agent's --cacert"];
    for (name, connection, parts) in [
        ("member", login("root"), &of_member[..]),
        ("agent", "--data-dir agent".to_owned(), &of_agent),
    ] {
        let names_all = |text: &str| {
            let is_named = |part| {
                text.lines()
                    .any(|line| line.contains(part) && line.contains("expires in"))
            };
            parts.iter().all(is_named)
        };
        let status = status(&connection);
        assert!(names_all(&status), "{status}");
        wait_until("the log has the warnings", || {
            names_all(&fs::read_to_string(dir.join(format!("{name}.log"))).unwrap())
        });
    }
    assert!(
        !status(&login("shop")).contains("CN=web"),
        "only root learns of other users"
    );

    // A certificate without its key is not in use.
    let authority = Authority::read(dir).unwrap();
    let renewed = authority.issue(&Subject::member("", &["127.0.0.1"])).unwrap();
    fs::write(dir.join("a.crt"), &renewed.certificate_pem).unwrap();
    assert_eq!(expiring(dir, "member")[0], "client");
    renewed.write(dir, "a").unwrap();
    assert_eq!(expiring(dir, "member")[0], "client_ca");
}
