//! PHP requests that stay in flight until the test resumes them.

use crate::host::Host;
use crate::http::{HttpConnection, HttpResponse};
use crate::wait_until;
use std::path::PathBuf;
use std::thread::JoinHandle;

/// Requests of `tests/system/php/hold.php`, one for each worker of a server.
#[derive(Debug)]
pub struct PausedRequests {
    directory: PathBuf,
    requests: Vec<JoinHandle<HttpResponse>>,
}

impl PausedRequests {
    /// Sends `requests` requests to a local port and waits until each has done its first read.
    ///
    /// # Panics
    /// Panics on timeout.
    pub fn start(host: &Host, port: u16, requests: usize) -> PausedRequests {
        let directory = host.create_dir("paused", 0o777);
        let path = format!("/hold.php?directory={}", directory.display());
        let requests: Vec<_> = (0..requests)
            .map(|_| {
                let path = path.clone();
                std::thread::spawn(move || HttpConnection::get_once(port, &path).expect("a response"))
            })
            .collect();
        wait_until("all requests to be in flight", || {
            std::fs::read_dir(&directory).expect("directory").count() == requests.len()
        });
        PausedRequests { directory, requests }
    }

    /// Resumes the requests and returns their responses.
    ///
    /// # Panics
    /// Panics if a request fails.
    pub fn resume(self) -> Vec<HttpResponse> {
        std::fs::write(self.directory.join("go"), "").expect("file");
        self.requests
            .into_iter()
            .map(|request| request.join().expect("a request"))
            .collect()
    }
}
