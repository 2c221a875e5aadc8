//! Encodes watch responses as gRPC messages, in fragments if they are too large and the client allows it.

use cfgstore_proto::etcdserverpb::WatchResponse;
use cfgstore_server_base::framing::HEAD_BYTES;
use prost::Message;

use super::event::SharedEvent;

/// The encoded size of `fragment: true`.
const FRAGMENT_FLAG_BYTES: usize = 2;

/// Appends a response with the fields of `head` and with `events`, in fragments of at most `max_bytes`. A larger
/// event gets its own fragment. All but the last have `fragment` set.
pub(super) fn encode(
    mut head: WatchResponse,
    mut events: &[SharedEvent],
    max_bytes: usize,
    output: &mut Vec<u8>,
) {
    let head_bytes = head.encoded_len();
    let total_bytes = head_bytes + events.iter().map(SharedEvent::wire_bytes).sum::<usize>();
    output.reserve(HEAD_BYTES + total_bytes);
    if total_bytes <= max_bytes || events.is_empty() {
        return encode_message(&head, events, output);
    }
    while !events.is_empty() {
        let mut bytes = head_bytes + FRAGMENT_FLAG_BYTES;
        let fitting = events.iter().take_while(|event| {
            bytes += event.wire_bytes();
            bytes <= max_bytes
        });
        let (fragment, rest) = events.split_at(fitting.count().max(1));
        head.fragment = !rest.is_empty();
        encode_message(&head, fragment, output);
        events = rest;
    }
}

/// Appends one message with the fields of `head` and with `events`.
pub(super) fn encode_message(head: &WatchResponse, events: &[SharedEvent], output: &mut Vec<u8>) {
    output.extend_from_slice(&[0; HEAD_BYTES]);
    let start = output.len();
    head.encode(output).expect("a vector grows as needed");
    events.iter().for_each(|event| event.encode(output));
    let length = u32::try_from(output.len() - start).expect("a larger response is split into fragments");
    output[start - size_of::<u32>()..start].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use bytes::Buf;
    use cfgstore_proto::mvccpb::{Event, KeyValue};

    use super::*;

    fn response(values: &[usize]) -> WatchResponse {
        let event = |(number, size): (usize, &usize)| Event {
            kv: Some(KeyValue {
                version: number as i64,
                value: vec![0; *size].into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let events = values.iter().enumerate().map(event).collect();
        WatchResponse {
            watch_id: 7,
            header: Some(Default::default()),
            events,
            ..Default::default()
        }
    }

    /// Encodes the response for two watches that share its events, and decodes the messages.
    fn split(mut head: WatchResponse, max_bytes: usize) -> Vec<WatchResponse> {
        let events: Vec<_> = head.events.drain(..).map(SharedEvent::from).collect();
        let [first, second] = [events.clone(), events].map(|events| {
            let mut output = Vec::new();
            encode(head.clone(), &events, max_bytes, &mut output);
            output
        });
        assert_eq!(first, second);
        let (mut rest, mut messages) = (&first[..], Vec::new());
        while !rest.is_empty() {
            assert_eq!(rest.get_u8(), 0);
            let length = rest.get_u32() as usize;
            messages.push(WatchResponse::decode(rest.copy_to_bytes(length)).unwrap());
        }
        messages
    }

    #[test]
    fn fragments_fit_the_limit_and_contain_all_events() {
        let whole = response(&[100, 100, 100, 3_000, 1, 1, 990]);
        for limit in 0..whole.encoded_len() {
            let pieces = split(whole.clone(), limit);
            let (last, others) = pieces.split_last().unwrap();
            assert!(others.iter().all(|piece| piece.fragment) && !last.fragment);
            for piece in &pieces {
                assert!(piece.encoded_len() <= limit || piece.events.len() == 1, "{limit}");
                assert_eq!((piece.watch_id, &piece.header), (7, &whole.header));
            }
            assert!(pieces.iter().flat_map(|piece| &piece.events).eq(&whole.events));
        }
        assert_eq!(split(whole, 1_000).len(), 4);
    }

    #[test]
    fn small_responses_and_single_events_are_not_split() {
        for whole in [response(&[]), response(&[1, 2]), response(&[5_000])] {
            assert_eq!(split(whole.clone(), 1_000), [whole]);
        }
    }
}
