use std::path::Path;
use std::process::Command;

use super::*;

fn shell(dir: &Path, script: &str) -> Vec<u8> {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

fn load(dir: &Path, options: &str) -> Result<Jwt, String> {
    Jwt::load(
        options
            .replace("-key=", &format!("-key={}/", dir.display()))
            .split(','),
    )
}

#[test]
fn every_method_works_with_the_key_files_of_openssl() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    shell(
        dir,
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=a -keyout rsa -out pkcs1.pub
         openssl rsa -in rsa -traditional -out pkcs1
         openssl ecparam -genkey -name prime256v1 -out sec1
         openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out p384
         openssl genpkey -algorithm ed25519 -out ed
         for key in rsa sec1 p384 ed; do openssl pkey -in $key -pubout -out $key.pub; done",
    );
    let claims = Claims {
        user: "a".to_owned(),
        auth_revision: 3,
        expires_unix_ms: 9_000,
        person: None,
    };
    for (methods, key) in [
        ("RS256", "pkcs1"),
        ("RS384 RS512 PS256 PS384 PS512", "rsa"),
        ("ES256", "sec1"),
        ("ES384", "p384"),
        ("EdDSA", "ed"),
    ] {
        for method in methods.split(' ') {
            let public = format!("sign-method={method},pub-key={key}.pub");
            let token = load(dir, &format!("{public},priv-key={key}"))
                .unwrap()
                .sign(&claims)
                .unwrap();
            let verifier = load(dir, &public).unwrap();
            assert_eq!(verifier.verify(&token, 0).as_ref(), Some(&claims), "{method}");
            assert_eq!(verifier.sign(&claims), None);
            // The public key must not serve as a shared secret.
            let forger = load(dir, &format!("sign-method=HS256,priv-key={key}.pub")).unwrap();
            assert_eq!(verifier.verify(&forger.sign(&claims).unwrap(), 0), None);
        }
    }
    for (options, reason) in [
        ("sign-method=none", "sign-method"),
        ("sign-method=RS256", "give priv-key"),
        ("sign-method=HS256,pub-key=ed", "shared secret"),
        ("sign-method=RS256,priv-key=ed", "priv-key is not"),
        ("sign-method=RS256,priv-key=rsa,pub-key=ed.pub", "belong together"),
        ("sign-method=RS256,priv-key=missing", "cannot read"),
        ("ttl=1s,ttl=2s", "twice"),
        ("tll=1s", "not an option"),
    ] {
        let error = load(dir, options).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }

    let verifier = load(dir, "sign-method=RS256,pub-key=rsa.pub").unwrap();
    for (alg, now_unix_ms, is_valid) in [
        ("RS256", 2_000, true),
        ("RS256", 1_999, false),
        ("none", 2_000, false),
    ] {
        let payload = json!({ "username": "a", "revision": 3.0, "nbf": 2, "exp": 9 });
        let message = [json!({ "alg": alg }), payload]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = shell(
            dir,
            &format!("printf %s {message} | openssl dgst -sha256 -sign rsa"),
        );
        let verified = verifier.verify(&format!("{message}.{}", BASE64.encode(signature)), now_unix_ms);
        assert_eq!(verified.as_ref(), is_valid.then_some(&claims));
        assert_eq!(verifier.verify(&format!("{message}."), now_unix_ms), None);
    }
}
