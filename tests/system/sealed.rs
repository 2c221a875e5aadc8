//! Searches all files and outputs of a run to check that the plaintext of a sealed value never leaves the
//! processes that have the keyring.

use std::path::Path;

use cfgstore_tests::{Host, HttpConnection, free_port};

const SECRET: &str = "CorrectHorse-7c1f0e93-BatteryStaple";

/// The name and content of every file and output of a run.
type Traces = Vec<(String, Vec<u8>)>;

#[test]
fn the_plaintext_of_a_sealed_value_is_stored_nowhere() {
    let sealed = traces(true);
    for (location, content) in &sealed {
        for (form, needle) in forms(SECRET) {
            assert!(
                !contains(content, &needle),
                "{location} holds the secret ({form})"
            );
        }
    }
    // As a control, the same search must find a value that is not sealed.
    let plain = traces(false);
    for location in ["wal", "mirror", "snapshot", "seed", "etcdctl"] {
        let found = plain.iter().any(|(name, content)| {
            name.contains(location) && forms(SECRET).iter().any(|(_, needle)| contains(content, needle))
        });
        assert!(
            found,
            "nothing found in {location}: {:?}",
            plain.iter().map(|(name, _)| name).collect::<Vec<_>>()
        );
        assert!(
            sealed.iter().any(|(name, _)| name.contains(location)),
            "{location} was not searched"
        );
    }
}

/// Writes and reads with PHP and cfgctl, rotates the key, saves copies, and returns all files and outputs.
fn traces(seal: bool) -> Traces {
    let host = Host::new();
    let keyring = host.path("keys.json");
    if seal {
        let location = keyring.to_str().expect("UTF-8");
        host.cfgctl(&[
            "--keyring",
            location,
            "keys",
            "new",
            "--id",
            "one",
            "--pattern",
            "/shop/secret/*",
        ]);
    }
    let with_keyring: Vec<String> = if seal {
        vec!["--keyring".into(), keyring.display().to_string()]
    } else {
        vec![]
    };
    let cfgctl = |arguments: &[&str]| {
        let with_keyring = with_keyring.iter().map(String::as_str);
        host.cfgctl(&with_keyring.chain(arguments.iter().copied()).collect::<Vec<_>>())
    };
    let php = |code: &str| {
        let mut php = host.php();
        if seal {
            php.arg("-d")
                .arg(format!("cfgstore.keyring={}", keyring.display()));
        }
        let output = php.arg("-r").arg(code).output().expect("php");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("UTF-8")
    };
    let mut traces = Traces::new();
    let port = free_port();
    let urls = format!("http://127.0.0.1:{}", port);
    let mut command = host.cfgstored_command();
    command.args(["--listen-client-urls", &urls, "--log-level", "debug"]);
    let member = host.start_cfgstored(&mut command);
    let read = format!(
        "$c = new Cfgstore\\Client(prefix: '/shop/'); echo $c->get('secret/php')['password'] === '{SECRET}' \
         && $c->get('secret/cfgctl') === '{SECRET}' && count($c->all('secret/')) === 4 ? 'read' : 'lost';"
    );
    php(&format!(
        "$c = new Cfgstore\\Client(prefix: '/shop/'); $c->put('secret/php', ['password' => '{SECRET}']); $c->putBytes('secret/bytes', '{SECRET}'); \
         $c->transaction()->put('secret/batch', ['{SECRET}'])->put('theme', 'dark')->commit(); $c->put('secret/php', ['password' => '{SECRET}', 'n' => 2]);"
    ));
    cfgctl(&["put", "/shop/secret/cfgctl", &format!("\"{SECRET}\"")]);
    assert_eq!(php(&read), "read");
    if seal {
        let rotated = cfgctl(&["keys", "rotate", "--id", "two", "--reseal"]);
        assert!(rotated.contains("4 resealed"), "{rotated}");
        traces.push(("output of keys rotate".into(), rotated.into_bytes()));
        traces.push((
            "output of keys list".into(),
            cfgctl(&["keys", "list"]).into_bytes(),
        ));
    }
    assert_eq!(php(&read), "read");
    // Collect the view of a client without the keyring, and every kind of copy.
    traces.push((
        "output of etcdctl".into(),
        host.etcdctl(&["get", "--prefix", ""]).into_bytes(),
    ));
    let copies = |name: &str| host.path(name).display().to_string();
    host.cfgctl(&["snapshot", "save", &copies("snapshot.db")]);
    host.cfgctl(&["mirror", "save", &copies("seed.snap")]);
    traces.push((
        "output of php --ri".into(),
        host.php()
            .args(["--ri", "cfgstore"])
            .output()
            .expect("php")
            .stdout,
    ));
    let metrics = HttpConnection::get_once(port, "/metrics").expect("metrics");
    assert!(metrics.body.contains("etcd_"), "{}", metrics.body);
    traces.push(("metrics".into(), metrics.body.into_bytes()));
    collect(&host, &mut traces);
    // A graceful shutdown writes a checkpoint and completes the log.
    host.signal_servers(libc::SIGTERM);
    assert!(member.wait().success());
    collect(&host, &mut traces);
    traces
}

/// Adds every file of the host and its mirror to `traces`.
fn collect(host: &Host, traces: &mut Traces) {
    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("the mirror");
    for (name, directory) in [("host", host.path("")), ("mirror", mirror)] {
        walk(&directory, &mut |path| {
            if let Ok(content) = std::fs::read(path) {
                traces.push((format!("{name}: {}", path.display()), content));
            }
        });
    }
}

fn walk(directory: &Path, each: &mut impl FnMut(&Path)) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => walk(&entry.path(), each),
            Ok(kind) if kind.is_file() => each(&entry.path()),
            _ => {}
        }
    }
}

/// Returns common encodings of a text.
fn forms(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let bytes = text.as_bytes();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let mut forms = vec![
        ("as it is", bytes.to_vec()),
        ("its first half", bytes[..bytes.len() / 2].to_vec()),
        (
            "UTF-16, little endian",
            bytes.iter().flat_map(|&byte| [byte, 0]).collect(),
        ),
        (
            "UTF-16, big endian",
            bytes.iter().flat_map(|&byte| [0, byte]).collect(),
        ),
        ("hexadecimal", hex.to_uppercase().into_bytes()),
        ("hexadecimal", hex.into_bytes()),
        ("backwards", bytes.iter().rev().copied().collect()),
    ];
    // The base64 encoding depends on the offset modulo 3.
    for skipped in 0..3 {
        let whole = &bytes[skipped..];
        forms.push(("base64", base64(&whole[..whole.len() / 3 * 3])));
    }
    forms
}

fn base64(bytes: &[u8]) -> Vec<u8> {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let groups = bytes
        .chunks_exact(3)
        .map(|three| u32::from_be_bytes([0, three[0], three[1], three[2]]));
    groups
        .flat_map(|bits| [18, 12, 6, 0].map(|shift| ALPHABET[(bits >> shift) as usize & 63]))
        .collect()
}

fn contains(content: &[u8], needle: &[u8]) -> bool {
    memchr::memmem::find(content, needle).is_some()
}
