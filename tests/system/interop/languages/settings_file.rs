//! One settings file selects the store and the identity for every language and for `cfgctl`.

use super::*;

/// Returns the commands of PHP, C, Python and `cfgctl` that write `key`, with no setting but the file and `address`.
fn programs(host: &Host, address: &str, key: &str) -> [Command; 4] {
    let [mut php, mut c, mut python, mut cfgctl] = [
        "php".into(),
        host.path("login"),
        "python3".into(),
        host.path("cfgctl"),
    ]
    .map(Command::new);
    php.arg(format!("-dextension={}", host.built("cfgstore.so").display()));
    php.arg(source("login.php"));
    python.arg(source("login.py"));
    for command in [&mut php, &mut c, &mut python] {
        command.args([address, key]).args(SETTINGS.map(|_| ""));
    }
    cfgctl.args(["--timeout=60", "--endpoints", address, "put", key, "1"]);
    [php, c, python, cfgctl].map(|mut command| {
        command
            .env_remove("CFGSTORE_DATA_DIR")
            .env("CFGSTORE_CONFIG", host.path("client.conf"))
            .env("CFGSTORE_CFGSTORED", host.path("cfgstored"))
            .env("LD_LIBRARY_PATH", build_dir())
            .env("PYTHONPATH", host.built("python"));
        command
    })
}

fn printed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn the_settings_file_selects_the_store_unless_a_program_does() {
    let Setup { host, cluster } = Setup::new(Kind::Cfgstored, ClientCertificates::Ignored);
    std::fs::write(host.path("password"), "hunter2\n").unwrap();
    let settings = format!(
        "endpoints = {}\ndata_dir = {}\nca_file = {}\nuser = shop\npassword_file = {}\n",
        cluster.member(0).client_url(),
        host.data_dir().display(),
        cluster.authority().certificate_file().display(),
        host.path("password").display(),
    );
    std::fs::write(host.path("client.conf"), settings).unwrap();

    // Only the cluster refuses this key, and only to the user of the file.
    for mut command in programs(&host, "", "/blog/k") {
        let text = printed(&mut command);
        assert!(text.contains("permission denied"), "{command:?}: {text}");
    }
    for mut command in programs(&host, "", "/shop/k").into_iter().take(3) {
        let text = printed(&mut command);
        assert!(text.starts_with("done"), "{command:?}: {text}");
    }
    assert_eq!(host.servers().len(), 1, "the languages share one agent");

    std::fs::write(host.path("client.conf"), "endpoint = a\n").unwrap();
    for mut command in programs(&host, "", "/blog/k") {
        let text = printed(&mut command);
        assert!(text.contains("client.conf: line 1"), "{command:?}: {text}");
    }

    // The file is still broken, so these calls succeed only if they ignore it.
    let _own = host.cfgstored(&[]);
    let by_directory = programs(&host, "", "/blog/k").map(|mut command| {
        command.env("CFGSTORE_DATA_DIR", host.data_dir());
        command
    });
    for mut command in programs(&host, &host.socket_url(), "/blog/k")
        .into_iter()
        .chain(by_directory)
    {
        let text = succeed(&mut command);
        assert!(
            text.starts_with("done") || text.starts_with("revision"),
            "{command:?}: {text}"
        );
    }
}
