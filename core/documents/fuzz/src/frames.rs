//! The fuzzer's checks for the frames of a host's socket: no input may cause a panic, a request must be read back as it
//! was written, and a reply must not depend on how its bytes arrive.

use cfgstore_proto::frames::{MAX_HEAD_BYTES, ReplyDecoder, decode_request, encode_request};

pub fn check(bytes: &[u8]) {
    // A fragment alone, such as `#a`, is decoded as an empty path, which no client can send.
    if let Ok(Some(head)) = decode_request(bytes)
        && !head.parts.uri.path().is_empty()
    {
        assert!(head.body_start <= MAX_HEAD_BYTES + 5);
        let body = &bytes[head.body_start..];
        let path = head.parts.uri.path();
        let again = decode_request(&encode_request(path, &head.parts.headers, body));
        let again = again.expect("a valid request").expect("a complete head");
        assert_eq!(again.parts.uri.path(), path);
        assert_eq!(again.parts.headers, head.parts.headers);
        assert_eq!(again.body_bytes, head.body_bytes);
    }
    assert_eq!(reply(bytes, 1), reply(bytes, usize::MAX));
}

/// Describes the first reply or error in bytes that arrive in chunks of this size.
fn reply(bytes: &[u8], chunk_bytes: usize) -> Option<String> {
    let (mut decoder, mut received) = (ReplyDecoder::new(1_000), Vec::new());
    bytes.chunks(chunk_bytes).find_map(|chunk| {
        received.extend_from_slice(chunk);
        let reply = decoder.decode(&mut received).transpose()?;
        Some(format!("{reply:?}"))
    })
}
