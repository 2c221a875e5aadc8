//! An OTLP collector for spans. It decodes by field number, independently of the server's message types.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::{Buf, Bytes};
use cfgstore_tls::{Alpn, ServerTls, Socket};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::server::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::encoding::{WireType, decode_key, decode_varint};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::common::soon;

/// An encoded message, or the value of a field. A number has eight bytes in little-endian order.
#[derive(Clone, Default)]
struct Field(Bytes);

impl Field {
    fn all(&self, number: u32) -> Vec<Field> {
        let (mut rest, mut found) = (self.0.clone(), Vec::new());
        while !rest.is_empty() {
            let (tag, wire_type) = decode_key(&mut rest).unwrap();
            let value = match wire_type {
                WireType::Varint => decode_varint(&mut rest).unwrap().to_le_bytes().to_vec().into(),
                WireType::SixtyFourBit => rest.split_to(8),
                _ => decode_varint(&mut rest)
                    .map(|length| rest.split_to(length as usize))
                    .unwrap(),
            };
            found.extend((tag == number).then_some(Field(value)));
        }
        found
    }

    fn get(&self, number: u32) -> Field {
        self.all(number).pop().unwrap_or_default()
    }

    fn text(&self) -> String {
        String::from_utf8(self.0.to_vec()).unwrap()
    }

    fn number(mut self) -> u64 {
        self.0.try_get_u64_le().unwrap_or(0)
    }

    fn id(&self) -> u128 {
        self.0.iter().fold(0, |id, &byte| (id << 8) | u128::from(byte))
    }

    fn attribute(self) -> (String, String) {
        let value = self.get(2);
        let value = match (value.all(3).pop(), value.all(4).pop()) {
            (Some(integer), _) => integer.number().to_string(),
            (_, Some(double)) => f64::from_bits(double.number()).to_string(),
            _ => value.get(1).text(),
        };
        (self.get(1).text(), value)
    }
}

#[derive(Clone, Debug)]
pub struct Span {
    pub trace: u128,
    pub id: u128,
    pub parent: u128,
    pub state: String,
    pub name: String,
    pub kind: u64,
    pub is_error: bool,
    /// The attributes of the span and of its resource.
    pub attributes: BTreeMap<String, String>,
    pub events: Vec<String>,
    /// The times of the start, each event and the end.
    pub times: Vec<u64>,
    pub request: Parts,
}

fn spans(request: &Parts, message: Field) -> Vec<Span> {
    let resource = message.get(1).get(1);
    let decode = |span: Field| {
        let events = span.all(11);
        let times = [
            span.all(7),
            events.iter().map(|event| event.get(1)).collect(),
            span.all(8),
        ];
        Span {
            trace: span.get(1).id(),
            id: span.get(2).id(),
            state: span.get(3).text(),
            parent: span.get(4).id(),
            name: span.get(5).text(),
            kind: span.get(6).number(),
            is_error: span.get(15).get(3).number() == 2,
            attributes: resource
                .all(1)
                .into_iter()
                .chain(span.all(9))
                .map(Field::attribute)
                .collect(),
            events: events.iter().map(|event| event.get(2).text()).collect(),
            times: times.into_iter().flatten().map(Field::number).collect(),
            request: request.clone(),
        }
    };
    message.get(1).get(2).all(2).into_iter().map(decode).collect()
}

#[derive(Clone, Copy, PartialEq)]
pub enum Protocol {
    Http,
    Grpc,
}

pub struct Collector {
    pub address: String,
    pub spans: watch::Sender<Vec<Span>>,
    /// Whether requests get an error status.
    pub refuses: watch::Sender<bool>,
}

impl Collector {
    pub async fn start(protocol: Protocol, tls: Option<ServerTls>) -> Collector {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let collector = Collector {
            address: listener.local_addr().unwrap().to_string(),
            spans: watch::Sender::default(),
            refuses: watch::Sender::default(),
        };
        let shared = (collector.spans.clone(), collector.refuses.clone());
        let (prefix_bytes, alpn, refusal) = match protocol {
            Protocol::Http => (0, Alpn::Http1, (503, "0")),
            Protocol::Grpc => (5, Alpn::PreferHttp2, (200, "14")),
        };
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let (received, refuses) = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let message = body.collect().await.unwrap().to_bytes().slice(prefix_bytes..);
                received.send_modify(|received| received.extend(spans(&head, Field(message))));
                let (http, grpc) = if *refuses.borrow() { refusal } else { (200, "0") };
                let response = Response::builder().status(http).header("grpc-status", grpc);
                Ok::<_, Infallible>(response.body(Empty::<Bytes>::new()).unwrap())
            }
        });
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let socket: Box<dyn Socket> = match &tls {
                    Some(tls) => Box::new(tls.accept(socket, None, alpn).await.unwrap()),
                    None => Box::new(socket),
                };
                let (socket, service) = (TokioIo::new(socket), service.clone());
                match protocol {
                    Protocol::Http => tokio::spawn(http1::Builder::new().serve_connection(socket, service)),
                    Protocol::Grpc => tokio::spawn(
                        http2::Builder::new(TokioExecutor::new()).serve_connection(socket, service),
                    ),
                };
            }
        });
        collector
    }

    /// Waits for a span with this parent and name. The parent of a root span is 0.
    pub async fn child(&self, parent: u128, name: &str) -> Span {
        let matches = |span: &Span| span.parent == parent && span.name == name;
        let mut spans = self.spans.subscribe();
        let spans = soon(spans.wait_for(|spans| spans.iter().any(matches)))
            .await
            .unwrap();
        spans.iter().find(|span| matches(span)).unwrap().clone()
    }
}
