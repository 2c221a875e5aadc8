//! An HTTP/1 client that exposes unmodified responses.

use std::path::Path;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tonic::body::Body;

use crate::common::{TestServer, soon};

/// `host:port` of a URL.
pub fn authority(url: &str) -> &str {
    url.strip_prefix("http://").unwrap()
}

pub struct HttpClient {
    sender: http1::SendRequest<Body>,
    authority: String,
}

/// A complete response.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: hyper::HeaderMap,
    pub body: String,
}

impl HttpResponse {
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }
}

impl HttpClient {
    pub async fn connect(server: &TestServer) -> HttpClient {
        HttpClient::connect_to(&server.server.urls()[0]).await
    }

    pub async fn connect_to(url: &str) -> HttpClient {
        HttpClient::over(TcpStream::connect(authority(url)).await.unwrap(), authority(url)).await
    }

    pub async fn connect_socket(path: &Path) -> HttpClient {
        HttpClient::over(UnixStream::connect(path).await.unwrap(), "localhost").await
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        authority: &str,
    ) -> HttpClient {
        let authority = authority.to_owned();
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        HttpClient { sender, authority }
    }

    pub async fn send(&mut self, request: hyper::http::request::Builder, body: &str) -> Response<Incoming> {
        self.send_body(request, Body::new(body.to_owned())).await
    }

    pub async fn send_body(
        &mut self,
        request: hyper::http::request::Builder,
        body: Body,
    ) -> Response<Incoming> {
        let request = request.header("host", &self.authority).body(body).unwrap();
        soon(self.sender.ready()).await.unwrap();
        soon(self.sender.send_request(request)).await.unwrap()
    }

    pub async fn request(&mut self, request: hyper::http::request::Builder, body: &str) -> HttpResponse {
        let (head, body) = self.send(request, body).await.into_parts();
        let body = soon(body.collect()).await.unwrap().to_bytes();
        HttpResponse {
            status: head.status.as_u16(),
            headers: head.headers,
            body: String::from_utf8(body.to_vec()).unwrap(),
        }
    }

    pub async fn get(&mut self, path: &str) -> HttpResponse {
        self.request(Request::get(path), "").await
    }

    pub async fn post(&mut self, path: &str, body: &str) -> HttpResponse {
        self.request(Request::post(path), body).await
    }

    pub async fn method(&mut self, method: Method, path: &str) -> HttpResponse {
        self.request(Request::builder().method(method).uri(path), "")
            .await
    }

    /// Sends a POST request and returns the response as a stream of lines.
    pub async fn stream(&mut self, path: &str, body: &str) -> Lines {
        let response = self.send(Request::post(path), body).await;
        Lines {
            status: response.status().as_u16(),
            body: response.into_body(),
            text: String::new(),
        }
    }
}

/// A streaming response.
pub struct Lines {
    pub status: u16,
    body: Incoming,
    text: String,
}

impl Lines {
    /// The next line as JSON; `None` at the end.
    pub async fn next(&mut self) -> Option<serde_json::Value> {
        loop {
            if let Some((line, rest)) = self.text.split_once('\n') {
                let line = serde_json::from_str(line).unwrap();
                self.text = rest.to_owned();
                return Some(line);
            }
            let Some(frame) = soon(self.body.frame()).await else {
                assert_eq!(self.text, "");
                return None;
            };
            let data = frame.unwrap().into_data().unwrap();
            self.text.push_str(std::str::from_utf8(&data).unwrap());
        }
    }
}

/// Sends raw bytes and returns everything received until the server closes the connection.
pub async fn raw(server: &TestServer, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(authority(&server.server.urls()[0]))
        .await
        .unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut response = Vec::new();
    // A connection reset is an acceptable result.
    let _ = soon(stream.read_to_end(&mut response)).await;
    String::from_utf8_lossy(&response).into_owned()
}
