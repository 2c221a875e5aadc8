//! Handshakes between the two sides of this crate.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::*;

const BUFFER_BYTES: usize = 1 << 16;

struct Setup {
    directory: tempfile::TempDir,
    authority: Authority,
    /// Requires client certificates.
    settings: ServerSettings,
}

impl Setup {
    fn new() -> Setup {
        let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new("ca").unwrap());
        authority.write(directory.path()).unwrap();
        let settings = ServerSettings {
            identity: Some(KeyFiles::named(directory.path(), "server")),
            ca_file: Some(Authority::files(directory.path()).cert_file),
            ..ServerSettings::default()
        };
        let setup = Setup {
            authority: Authority::read(directory.path()).unwrap(),
            directory,
            settings,
        };
        setup.issue("server", &Subject::member("server", &["localhost"]));
        setup.issue("alice", &Subject::client("alice"));
        setup
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn issue(&self, stem: &str, subject: &Subject) -> Issued {
        let issued = self.authority.issue(subject).unwrap();
        issued.write(self.directory.path(), stem).unwrap();
        issued
    }

    fn revoke(&mut self, revoked: &[&Issued]) {
        std::fs::write(self.path("crl"), self.authority.revocation_list(revoked).unwrap()).unwrap();
        self.settings.crl_file = Some(self.path("crl"));
    }

    fn shell(&self, script: &str) {
        let new = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";
        let output = Command::new("sh")
            .args(["-ec", script])
            .env("new", new)
            .current_dir(&self.directory)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn server(&self) -> ServerTls {
        ServerTls::start("client", self.settings.clone()).unwrap()
    }

    fn client_settings(&self, stem: &str) -> ClientSettings {
        let files = KeyFiles::named(self.directory.path(), stem);
        ClientSettings {
            ca_file: self.settings.ca_file.clone(),
            cert_file: Some(files.cert_file),
            key_file: Some(files.key_file),
            ..ClientSettings::default()
        }
    }

    fn client(&self, stem: &str) -> Connector {
        Connector::new(&self.client_settings(stem)).unwrap()
    }

    async fn outcome(&self, stem: &str) -> String {
        outcome(&self.server(), &self.client(stem)).await
    }
}

/// Returns the client's common name, or the errors of both sides.
async fn outcome(server: &ServerTls, client: &Connector) -> String {
    let (near, far) = duplex(BUFFER_BYTES);
    let accept = async {
        let mut stream = server
            .accept(far, Some([127, 0, 0, 1].into()), Alpn::PreferHttp2)
            .await?;
        stream.write_u8(1).await?;
        std::io::Result::Ok(stream.common_name().unwrap_or_default().to_owned())
    };
    match tokio::join!(accept, async {
        client.connect("localhost", near).await?.read_u8().await
    }) {
        (Ok(name), Ok(_)) => name,
        (accepted, read) => format!(
            "server: {}; client: {:?}",
            accepted.unwrap_err(),
            HandshakeError::find(&read.unwrap_err())
        ),
    }
}

#[track_caller]
fn assert_says(outcome: &str, texts: &[&str]) {
    assert!(texts.iter().all(|text| outcome.contains(text)), "{outcome}");
}

fn only(version: Version) -> Protocol {
    Protocol::new(version, version, &[]).unwrap()
}

#[tokio::test]
async fn both_sides_learn_why_a_certificate_is_refused() {
    let mut setup = Setup::new();
    let mut expired = Subject::client("old");
    expired.validity.end = expired.validity.start + Duration::from_secs(1);
    setup.issue("expired", &expired);
    setup.revoke(&[&setup.issue("revoked", &Subject::client("thief"))]);
    Subject::client("alice")
        .self_signed()
        .unwrap()
        .write(setup.directory.path(), "forged")
        .unwrap();
    for version in [Version::Tls12, Version::Tls13] {
        setup.settings.protocol = only(version);
        assert_eq!(setup.outcome("alice").await, "alice");
        assert_says(
            &setup.outcome("expired").await,
            &["has expired", "expired certificate"],
        );
        assert_says(
            &setup.outcome("revoked").await,
            &["is revoked", "revoked certificate"],
        );
        assert_says(
            &setup.outcome("forged").await,
            &["unknown authority", "does not trust"],
        );
        let changed = async |change: fn(&mut ClientSettings)| {
            let mut settings = setup.client_settings("alice");
            change(&mut settings);
            outcome(&setup.server(), &Connector::new(&settings).unwrap()).await
        };
        assert_says(
            &changed(|c| (c.cert_file, c.key_file) = (None, None)).await,
            &["did not present", "certificate required"],
        );
        assert_says(
            &changed(|c| c.server_name = Some("other".into())).await,
            &["bad certificate", "set the server name"],
        );
        assert_says(&changed(|c| c.ca_file = None).await, &["check the CA file"]);
        assert_eq!(
            changed(|c| (c.ca_file, c.skip_verify) = (None, true)).await,
            "alice"
        );
    }
}

#[tokio::test]
async fn a_certificate_is_useless_without_its_key() {
    use rustls::pki_types::{PrivateKeyDer, pem::PemObject};

    let mut setup = Setup::new();
    let stolen = reload::Reloading::new(&[&setup.path("alice.crt"), &setup.path("server.key")], |paths| {
        let key =
            rustls::crypto::ring::sign::any_supported_type(&PrivateKeyDer::from_pem_file(&paths[1]).unwrap());
        Ok(rustls::sign::CertifiedKey::new(files::certificates(&paths[0])?, key.unwrap()).into())
    });
    let client = client::configure(
        &Protocol::default().provider(),
        Arc::new(verifier::AnyServer),
        Some(&stolen.unwrap()),
        b"h2",
    )
    .unwrap();
    for version in [Version::Tls12, Version::Tls13] {
        setup.settings.protocol = only(version);
        let (near, far) = duplex(BUFFER_BYTES);
        let connecting = client.connect("localhost".try_into().unwrap(), near);
        let read = tokio::spawn(async { connecting.await?.read_u8().await });
        setup
            .server()
            .accept(far, None, Alpn::PreferHttp2)
            .await
            .unwrap_err();
        assert_says(&read.await.unwrap().unwrap_err().to_string(), &["DecryptError"]);
    }
}

#[tokio::test]
async fn names_and_addresses_can_be_restricted() {
    let mut setup = Setup::new();
    setup.issue("far", &Subject::member("far", &["10.0.0.1"]));
    for allowed in [
        AllowedNames::CommonNames(vec!["server".into()]),
        AllowedNames::Hosts(vec!["localhost".into()]),
    ] {
        setup.settings.allowed = allowed;
        assert_eq!(setup.outcome("server").await, "server");
        assert_says(
            &setup.outcome("far").await,
            &[
                "client certificate authentication failed",
                "remote error: tls: bad certificate",
            ],
        );
    }
    setup.settings.allowed = AllowedNames::Any;
    assert_eq!(setup.outcome("far").await, "far");
    setup.settings.verify_client_address = true;
    assert_eq!(setup.outcome("server").await, "server");
    assert_says(
        &setup.outcome("far").await,
        &["valid for 10.0.0.1, not 127.0.0.1"],
    );
}

#[tokio::test]
async fn the_default_certificates_of_openssl_work_but_cannot_be_forged() {
    let mut setup = Setup::new();
    setup.shell(
        "sign() { openssl req $new -keyout $1.key -subj /CN=$1 | openssl x509 -req -CA $2.crt -CAkey $2.key -out $1.crt -days $3; }
         sign plain ca 1
         openssl req -x509 $new -keyout marked.key -out marked.crt -subj /CN=marked -CA ca.crt -CAkey ca.key
         openssl req -x509 $new -keyout serving.key -out serving.crt -subj /CN=serving -CA ca.crt -CAkey ca.key -addext extendedKeyUsage=serverAuth
         openssl req -x509 $new -keyout twin.key -out twin.crt -subj '/O=cfgstore authority/CN=ca'
         sign forged twin 1
         sign delegated alice 1
         openssl req -x509 -newkey rsa:2048 -nodes -keyout server.key -out server.crt -subj /CN=own -addext subjectAltName=DNS:localhost
         cat server.crt alice.crt >>ca.crt",
    );
    for version in [Version::Tls12, Version::Tls13] {
        setup.settings.protocol = only(version);
        for (stem, name) in [("plain", "plain"), ("marked", "marked"), ("server", "own")] {
            assert_eq!(setup.outcome(stem).await, name);
        }
        for stem in ["twin", "forged", "delegated"] {
            assert_says(&setup.outcome(stem).await, &["unknown authority"]);
        }
        assert_says(&setup.outcome("serving").await, &["unsupported certificate"]);
    }
    let plain = files::certificates(&setup.path("plain.crt")).unwrap();
    let later = rustls::pki_types::UnixTime::since_unix_epoch(Duration::from_secs(1 << 40));
    let checked = certificate::Certificate::parse(&plain[0])
        .unwrap()
        .check_use(certificate::Side::Client, later);
    assert_eq!(checked, Err(rustls::CertificateError::Expired));
}

#[tokio::test]
async fn the_restrictions_of_an_authority_apply_to_what_it_issues() {
    let setup = Setup::new();
    setup.shell(
        "make() { n=$1; shift; openssl req -x509 $new -keyout $n.key -out $n.crt -subj /CN=$n $@; }
         make open
         make servers -addext extendedKeyUsage=serverAuth
         make brief -days 1
         make middle -CA open.crt -CAkey open.key
         make unable -CA open.crt -CAkey open.key -addext keyUsage=digitalSignature
         make marked -CA ca.crt -CAkey ca.key
         openssl req $new -keyout pinned.key -subj /CN=pinned | openssl x509 -req -CA ca.crt -CAkey ca.key -out pinned.crt
         echo basicConstraints=CA:FALSE >leaf
         for ca in servers brief middle unable marked pinned; do
             openssl req $new -keyout by-$ca.key -subj /CN=root |
                 openssl x509 -req -CA $ca.crt -CAkey $ca.key -extfile leaf | cat - $ca.crt >by-$ca.crt
         done
         cat open.crt servers.crt brief.crt pinned.crt >>ca.crt",
    );
    for stem in ["by-middle", "by-brief"] {
        assert_eq!(setup.outcome(stem).await, "root");
    }
    for stem in ["by-unable", "by-marked", "by-pinned"] {
        assert_says(&setup.outcome(stem).await, &["unknown authority"]);
    }
    assert_says(&setup.outcome("by-servers").await, &["unsupported certificate"]);

    let trust = trust::Trust::open(Some(&setup.path("ca.crt")))
        .unwrap()
        .current()
        .unwrap();
    let chain = files::certificates(&setup.path("by-brief.crt")).unwrap();
    let later = std::time::UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(2 * 24 * 3600);
    let later = rustls::pki_types::UnixTime::since_unix_epoch(later);
    let verified = trust.verify(
        &chain[0],
        &[],
        certificate::Side::Client,
        later,
        &Protocol::default().provider(),
    );
    assert_eq!(verified, Err(rustls::CertificateError::Expired.into()));
}

#[test]
fn an_authority_is_recognized_in_another_file() {
    let setup = Setup::new();
    setup.shell("cat alice.crt ca.crt >bundle.crt");
    assert!(share_an_authority(
        &setup.path("ca.crt"),
        &setup.path("bundle.crt")
    ));
    assert!(!share_an_authority(
        &setup.path("ca.crt"),
        &setup.path("alice.crt")
    ));
}

#[tokio::test]
async fn changed_files_apply_to_the_next_handshake() {
    let mut setup = Setup::new();
    setup.revoke(&[]);
    let (server, client) = (setup.server(), setup.client("alice"));
    setup.shell("mv server.crt moved.crt");
    assert_eq!(outcome(&server, &client).await, "alice");
    setup.shell("mv moved.crt server.crt");
    // Halfway through a rotation, the key does not belong to the certificate.
    setup.shell("cp alice.key server.key");
    assert_eq!(outcome(&server, &client).await, "alice");
    assert_says(
        &ServerTls::start("client", setup.settings.clone())
            .unwrap_err()
            .to_string(),
        &["does not belong"],
    );

    setup.authority = Authority::new("next").unwrap();
    setup.authority.write(setup.directory.path()).unwrap();
    setup.issue("server", &Subject::member("", &["localhost"]));
    assert_says(
        &outcome(&server, &client).await,
        &["server: the certificate is signed by an unknown"],
    );
    setup.issue("alice", &Subject::client("renewed"));
    assert_eq!(outcome(&server, &client).await, "renewed");

    setup.shell("mv crl der; echo damaged >crl");
    assert_says(&outcome(&server, &client).await, &["revocation list"]);
    setup.shell("openssl crl -inform der -in der -out crl");
    assert_eq!(outcome(&server, &client).await, "renewed");
}

#[tokio::test]
async fn revocation_ends_open_connections_in_both_directions() {
    async fn connect(from: &ServerTls, to: &ServerTls) -> (Stream<DuplexStream>, Stream<DuplexStream>) {
        let (near, far) = duplex(BUFFER_BYTES);
        tokio::try_join!(
            from.connect("localhost", near),
            to.accept(far, None, Alpn::PreferHttp2)
        )
        .unwrap()
    }

    let mut setup = Setup::new();
    let stolen = setup.issue("thief", &Subject::member("thief", &["localhost"]));
    let identity = Some(KeyFiles::named(setup.directory.path(), "thief"));
    let thief = ServerTls::start(
        "peer",
        ServerSettings {
            identity,
            ..setup.settings.clone()
        },
    )
    .unwrap();
    setup.revoke(&[]);
    let member = setup.server();
    let (outgoing, incoming) = (connect(&member, &thief).await, connect(&thief, &member).await);
    let mut unaffected = connect(&member, &member).await;
    // Connections outlive their listener during a shutdown.
    drop(member);
    setup.revoke(&[&stolen]);
    for mut stream in [outgoing.0, incoming.1] {
        for _ in 0..2 {
            assert_says(&stream.read_u8().await.unwrap_err().to_string(), &["revoked"]);
            stream.write_u8(1).await.unwrap_err();
        }
    }
    unaffected.0.write_u8(7).await.unwrap();
    assert_eq!(unaffected.1.read_u8().await.unwrap(), 7);
}

#[tokio::test]
async fn the_configured_cipher_suite_is_used() {
    let mut setup = Setup::new();
    let names = [
        "TLS_RSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
    ]
    .map(String::from);
    Protocol::new(Version::Tls12, Version::Tls12, &names[..1]).unwrap_err();
    Protocol::new(Version::Tls13, Version::Tls13, &names).unwrap_err();
    setup.settings.protocol = Protocol::new(Version::Tls12, Version::Tls12, &names).unwrap();
    let (server, client, (near, far)) = (setup.server(), setup.client("alice"), duplex(BUFFER_BYTES));
    let (stream, _) = tokio::try_join!(
        client.connect("localhost", near),
        server.accept(far, None, Alpn::PreferHttp2)
    )
    .unwrap();
    let suite = stream.get_ref().1.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(
        suite,
        rustls::CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256
    );
}
