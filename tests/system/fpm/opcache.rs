//! Reads stay correct in each opcache mode while values change and opcache is reset.

use cfgstore_client::PutOptions;
use cfgstore_client::blocking::Client;
use cfgstore_tests::{Fpm, FpmOptions, Host, HttpConnection, StopOnDrop, wait_until};
use serde_json::{Value, json};
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

const WORKERS: usize = 4;
/// Each test runs until it has done at least this many requests and concurrent writes.
const REQUESTS: usize = 600;
const WRITES: i64 = 21;
/// Every nth request resets opcache.
const RESETS_ONE_IN: usize = 20;
/// The test appends a directory. opcache does not use the file cache for JIT-compiled code.
const FILE_CACHE: &str = "opcache.file_cache=";

#[test]
fn values_change_under_protected_memory_compiled_code_and_resets() {
    let response = requests_while_values_change(&[
        "opcache.protect_memory=1",
        "opcache.jit=tracing",
        "opcache.jit_buffer_size=16M",
    ]);
    assert_eq!(
        (&response["protects"], &response["compiles"]),
        (&json!("1"), &json!(true)),
        "{response}"
    );
}

#[test]
fn values_change_under_protected_memory_that_is_filled_from_files() {
    let response = requests_while_values_change(&["opcache.protect_memory=1", FILE_CACHE]);
    assert_eq!(response["protects"], "1", "{response}");
}

#[test]
fn values_change_under_scripts_that_are_cached_in_files_only() {
    let response = requests_while_values_change(&["opcache.file_cache_only=1", FILE_CACHE]);
    assert_eq!(response["file_cache"], "1", "{response}");
}

/// Runs the load with these settings and returns the last response.
fn requests_while_values_change(settings: &[&str]) -> Value {
    let host = Host::new();
    let cache = host.create_dir("opcache", 0o777);
    let keeps_files = settings.contains(&FILE_CACHE);
    let mut settings: Vec<String> = settings
        .iter()
        .map(|&setting| {
            if setting == FILE_CACHE {
                format!("{setting}{}", cache.display())
            } else {
                setting.to_owned()
            }
        })
        .collect();
    settings.extend(["opcache.enable=1", "opcache.file_update_protection=0"].map(str::to_owned));
    let fpm = Fpm::start(
        &host,
        &FpmOptions {
            workers: WORKERS,
            settings,
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/put-get.php").status, 200);
    let client = host.client();
    put_document(&client, 0);
    wait_until("the document", || fpm.get("/values.php").status == 200);
    let (answered, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
    let written = AtomicI64::new(0);
    // PHP itself may crash if opcache restarts beside a request (php-src issue 14471), so a reset runs alone.
    let requests = RwLock::new(());
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        let writer = scope.spawn(|| {
            // The readers must not wait for a writer that has failed.
            let _stop = StopOnDrop(&stop);
            while !stop.load(Ordering::Relaxed) {
                put_document(&client, written.load(Ordering::Relaxed) + 1);
                written.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(2));
            }
        });
        let readers: Vec<_> = (0..WORKERS)
            .map(|_| {
                scope.spawn(|| {
                    let mut connection = HttpConnection::open(fpm.port()).expect("connect");
                    while !stop.load(Ordering::Relaxed) {
                        let turn = answered.fetch_add(1, Ordering::Relaxed);
                        if turn >= REQUESTS && written.load(Ordering::Relaxed) >= WRITES {
                            return;
                        }
                        let mut request = |path| {
                            let response = connection.get(path).expect("request");
                            assert_eq!(response.status, 200, "{}", response.body);
                        };
                        if turn % RESETS_ONE_IN == 0 {
                            let _alone = requests.write().expect("no failed request");
                            request("/values.php?reset");
                            // opcache restarts at the beginning of the next request.
                            request("/values.php");
                        } else {
                            let _together = requests.read().expect("no failed request");
                            request("/values.php");
                        }
                    }
                })
            })
            .collect();
        for reader in readers {
            reader.join().expect("no failed request");
        }
        stop.store(true, Ordering::Relaxed);
        writer.join().expect("the writer thread");
        println!("{answered:?} requests, {written:?} changes");
    });
    let files = std::fs::read_dir(&cache).expect("directory").count();
    assert_eq!(files > 0, keeps_files, "opcache keeps scripts in files");
    serde_json::from_str(&fpm.get("/values.php").body).expect("a response")
}

fn put_document(client: &Client, n: i64) {
    let list: Vec<i64> = (n..n + 20).collect();
    let document = json!({"n": n, "list": list, "map": {"a": {"b": format!("deep {n}")}}});
    client
        .put("document", document.to_string(), &PutOptions::default())
        .expect("a write");
}
