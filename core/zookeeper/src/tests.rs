//! Checks the codec against a recorded conversation, and against damaged copies of its frames.

use std::collections::HashMap;
use std::sync::LazyLock;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::*;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Connect,
    Session,
    Request,
    Reply { opcode: i32 },
}

#[derive(Clone, Debug)]
struct Recorded {
    kind: Kind,
    frame: Vec<u8>,
    meaning: &'static str,
}

static RECORDED: LazyLock<Vec<Recorded>> = LazyLock::new(|| {
    let mut opcodes = HashMap::from([(xid::EVENT, 0)]);
    let parse = |entry: &'static str| {
        let (kind, rest) = entry.trim_end().split_once(' ').unwrap();
        let (hex, meaning) = rest.split_once('\n').unwrap();
        let byte = |index| u8::from_str_radix(&hex[index..index + 2], 16).unwrap();
        let frame: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let (header, _) = RequestHeader::decode(&frame[LENGTH_BYTES..]).unwrap();
        let kind = match kind {
            "connect" => Kind::Connect,
            "session" => Kind::Session,
            "request" => {
                opcodes.insert(header.xid, header.opcode);
                Kind::Request
            }
            _ => Kind::Reply {
                opcode: opcodes[&header.xid],
            },
        };
        Recorded { kind, frame, meaning }
    };
    include_str!("recorded.txt")
        .split("\n\n")
        .skip(1)
        .map(parse)
        .collect()
});

/// Decodes a frame, and returns the message as text and encoded again.
fn recode(kind: Kind, frame: &[u8]) -> Result<(String, Vec<u8>), DecodeError> {
    let (frame, mut output) = (&frame[LENGTH_BYTES..], Vec::new());
    macro_rules! encode {
        ($message:expr $(, $argument:expr)*) => {{
            let message = $message;
            message.encode($($argument,)* &mut output);
            format!("{message:?}")
        }};
    }
    let text = match kind {
        Kind::Connect => encode!(ConnectRequest::decode(frame)?),
        Kind::Session => encode!(ConnectResponse::decode(frame)?),
        Kind::Request => {
            let (header, body) = RequestHeader::decode(frame)?;
            encode!(Request::decode(header.opcode, body)?, header.xid)
        }
        Kind::Reply { opcode } => {
            let (ReplyHeader { xid, zxid, error }, body) = ReplyHeader::decode(frame)?;
            match error {
                Some(error) => encode!(error, xid, zxid),
                None if xid == xid::EVENT => encode!(WatchEvent::decode(body)?, zxid),
                None => encode!(Response::decode(opcode, body)?, xid, zxid),
            }
        }
    };
    Ok((text, output))
}

#[test]
fn recorded_frames_are_understood_and_reproduced() {
    for Recorded { kind, frame, meaning } in RECORDED.clone() {
        assert_eq!(recode(kind, &frame), Ok((meaning.to_owned(), frame)));
    }
}

#[test]
fn truncated_frames_are_refused_unless_they_only_lack_the_read_only_flag() {
    for Recorded { kind, frame, meaning } in RECORDED.clone() {
        for length in LENGTH_BYTES..frame.len() {
            let result = recode(kind, &frame[..length]);
            if matches!(kind, Kind::Connect | Kind::Session) && length == frame.len() - 1 {
                assert_eq!(result.unwrap().1[LENGTH_BYTES..], frame[LENGTH_BYTES..length]);
            } else {
                assert_eq!(result, Err(DecodeError::Truncated), "{length} bytes of {meaning}");
            }
        }
    }
}

#[test]
fn announced_sizes_are_not_trusted() {
    assert_eq!(frame_length(&[0, 0, 0], 9), Ok(None));
    assert_eq!(frame_length(&[0, 0, 0, 9], 9), Ok(Some(9)));
    assert!(frame_length(&[0, 0, 0, 10], 9).is_err());
    assert!(frame_length(&[0xff; 4], usize::MAX).is_err());

    let huge_acl = [0, i32::MAX].map(i32::to_be_bytes).concat();
    assert_eq!(
        Request::decode(opcode::SET_ACL, &huge_acl),
        Err(DecodeError::Truncated)
    );
}

#[test]
fn a_multi_cannot_contain_other_requests() {
    for value in [opcode::MULTI, opcode::SET_ACL, opcode::EXISTS, 999] {
        let body = [&value.to_be_bytes()[..], &[0; 32]].concat();
        for outer in [opcode::MULTI, opcode::MULTI_READ] {
            let field = "operation of this multi";
            assert_eq!(
                Request::decode(outer, &body),
                Err(DecodeError::Invalid { field, value })
            );
        }
    }
    assert_eq!(Request::decode(999, &[]), Err(DecodeError::UnknownRequest(999)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn a_damaged_frame_is_refused_or_survives_a_round_trip(
        Recorded { kind, mut frame, .. } in select(&RECORDED[..]),
        damage in vec((any::<Index>(), prop_oneof![0..24u8, Just(0xff), any::<u8>()]), 1..6),
        garbage in vec(any::<u8>(), 0..16),
    ) {
        frame.extend(garbage);
        for (index, byte) in damage {
            *index.get_mut(&mut frame) = byte;
        }
        if let Ok((text, encoded)) = recode(kind, &frame) {
            prop_assert_eq!(recode(kind, &encoded), Ok((text, encoded)));
        }
    }
}
