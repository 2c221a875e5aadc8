//! Makes the requests of a browser with curl.

use std::process::Command;

use super::PUT;
use crate::support::json;

#[derive(Clone)]
pub struct Browser {
    pub origin: String,
    options: Vec<String>,
}

#[derive(Debug)]
pub struct Response {
    pub head: String,
    pub body: String,
}

impl Response {
    #[track_caller]
    pub fn is(self, status: u16) -> Response {
        assert!(self.head.starts_with(&format!("HTTP/1.1 {status} ")), "{self:?}");
        self
    }

    pub fn field(&self, name: &str) -> String {
        json(&self.body)[name].as_str().unwrap().to_owned()
    }
}

impl Browser {
    pub fn at(origin: &str) -> Browser {
        Browser {
            origin: origin.to_owned(),
            options: Vec::new(),
        }
    }

    pub fn with(&self, option: &str, value: &str) -> Browser {
        let mut browser = self.clone();
        browser.options.extend([option.to_owned(), value.to_owned()]);
        browser
    }

    pub fn header(&self, line: &str) -> Browser {
        self.with("--header", line)
    }

    pub fn log_in(&self, path: &str, body: &str) -> Browser {
        let token = self.post(path, body).is(200).field("token");
        self.header(&format!("Authorization: {token}"))
    }

    pub fn command(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args("-q -sS --no-buffer --noproxy * --path-as-is --max-time 120 -H Expect:".split(' '));
        curl.args(&self.options).arg(format!("{}{path}", self.origin));
        curl
    }

    pub fn get(&self, path: &str) -> Response {
        let output = self.command(path).arg("--include").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let (head, body) = text
            .split_once("\r\n\r\n")
            .unwrap_or_else(|| panic!("{output:?}"));
        Response {
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    pub fn post(&self, path: &str, body: &str) -> Response {
        self.with("--data-binary", body).get(path)
    }

    /// Checks that even a valid token does not help another page. It writes [`PUT`] once.
    pub fn assert_guarded(&self) {
        for foreign in [
            "Origin: https://other.example",
            "Origin: http://127.0.0.1:1",
            "Origin: null",
            "Sec-Fetch-Site: same-site",
            "Sec-Fetch-Site: cross-site",
        ] {
            let refusal = self.header(foreign).post("/v3/kv/put", PUT).is(403);
            assert!(!refusal.head.contains("access-control"), "{refusal:?}");
        }
        let own = self.header(&format!("Origin: {}", self.origin));
        let written = own.post("/v3/kv/put", PUT).is(200);
        assert_eq!(
            json(&written.body)["header"]["revision"],
            "2",
            "a refused request has written"
        );

        let from_elsewhere = self.header("Sec-Fetch-Site: cross-site");
        let framed = from_elsewhere.header("Sec-Fetch-Dest: iframe").get("/").is(403);
        let page = from_elsewhere.header("Sec-Fetch-Dest: document").get("/").is(200);
        for response in [written, framed, page] {
            for rule in [
                "default-src 'none'",
                "frame-ancestors 'none'",
                "require-trusted-types-for 'script'",
                "nosniff",
                "no-store",
            ] {
                assert!(response.head.contains(rule), "{rule}: {response:?}");
            }
        }
        for path in ["/../package.json", "/metrics", "/v3/kv/range"] {
            self.get(path).is(404);
        }
        self.with("--request", "OPTIONS").get("/v3/kv/put").is(405);
    }

    /// Checks the protection of a plain port against DNS rebinding.
    pub fn assert_only_loopback_names(&self) {
        for (host, status) in [
            ("other.example", 421),
            ("localhost.other.example", 421),
            ("localhost:9", 200),
            ("[::1]:9", 200),
        ] {
            let named = self
                .header(&format!("Host: {host}"))
                .header(&format!("Origin: http://{host}"));
            named.post("/v3/kv/put", PUT).is(status);
        }
    }
}
