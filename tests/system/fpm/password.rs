//! A pool logs in with a password from the master's environment, its own environment or its settings.

use cfgstore_tests::{Cluster, Fpm, FpmOptions, Host, Kind, wait_until};

#[test]
fn a_password_survives_a_reload_and_is_never_shown() {
    let cluster = Cluster::with_flags(1, Kind::Cfgstored, &["--bcrypt-cost", "4"]);
    let (host, url) = (Host::new(), cluster.member(0).client_url());
    let cfgctl = |command: &[&str]| host.cfgctl(&[&["--timeout=60", "--endpoints", url], command].concat());
    for user in ["root", "variable", "setting"] {
        cfgctl(&["user", "add", &format!("{user}:hunter2-{user}")]);
        cfgctl(&["user", "grant-role", user, "root"]);
    }
    cfgctl(&["auth", "enable"]);
    let environment = [("CFGSTORE_USER", "root"), ("CFGSTORE_PASSWORD", "hunter2-root")];
    let options = FpmOptions {
        workers: 1,
        // The master then runs a request itself, which must not remove the password from its environment.
        unprivileged_master: true,
        settings: vec![
            format!("opcache.preload={}", host.path("fpm/scripts/ping.php").display()),
            format!("cfgstore.endpoints={url}"),
        ],
        environment: environment
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
        ..FpmOptions::default()
    };
    let fpm = Fpm::start(&host, &options);
    let file = host.path("fpm/fpm.conf");
    for (user, lines) in [
        ("root", ""),
        (
            "variable",
            "env[CFGSTORE_USER] = variable\nenv[CFGSTORE_PASSWORD] = hunter2-variable\n",
        ),
        (
            "setting",
            "php_admin_value[cfgstore.user] = setting\nphp_admin_value[cfgstore.password] = hunter2-setting\n",
        ),
    ] {
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + lines).unwrap();
        let before = fpm.workers();
        fpm.master().signal(libc::SIGUSR2);
        wait_until("a new worker", || {
            fpm.workers().iter().any(|pid| !before.contains(pid))
        });
        for _ in 0..2 {
            let body = fpm.get("/identity.php").body;
            assert!(
                body.starts_with(user) && !body.contains("hunter2"),
                "{user}: {body}"
            );
        }
    }
}
