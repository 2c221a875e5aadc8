//! A channel that makes each call in frames, on a new connection to a host's socket.

use std::convert::Infallible;
use std::path::PathBuf;

use cfgstore_proto::frames::{PREFACE, Reply, ReplyDecoder, encode_request};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::{Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tonic::body::Body;

pub async fn call(socket: PathBuf, request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let (head, body) = request.into_parts();
    let message = body.collect().await.unwrap().to_bytes();
    let request = encode_request(head.uri.path(), &head.headers, &message);
    let mut stream = UnixStream::connect(socket).await.unwrap();
    stream.write_u8(PREFACE).await.unwrap();
    stream.write_all(&request).await.unwrap();

    let (mut decoder, mut received) = (ReplyDecoder::new(1 << 20), Vec::new());
    loop {
        assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0);
        match decoder.decode(&mut received).unwrap() {
            Some(Reply::Response(response, trailers)) => {
                let trailers = std::future::ready(Some(Ok(trailers)));
                return Ok(
                    response.map(|body| Body::new(Full::new(Bytes::from(body)).with_trailers(trailers)))
                );
            }
            Some(Reply::Closing) => panic!("the server has refused the connection"),
            None => {}
        }
    }
}
