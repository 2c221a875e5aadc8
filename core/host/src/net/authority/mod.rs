//! Accepts HTTP/2 clients that send an invalid `:authority`.
//!
//! grpc-go, grpc-java and gRPC for Python send the path of a unix socket as `:authority`, and some commands
//! of etcdctl 3.4 send a full URL (`http://host:2379`). etcd accepts this, but our HTTP/2 library always
//! rejects it with a protocol error.
//!
//! Incoming bytes therefore pass through a [`Filter`]. If the first request has a valid authority, as nearly
//! all do, the filter is removed. Otherwise it stays and replaces each invalid authority with a valid name of
//! the same length. The length must not change, because both sides use it to keep their HPACK tables in sync.

mod hpack;
mod huffman;

use tonic::codegen::http::uri;

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const FRAME_HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
/// The largest frame that the server accepts, and therefore the largest that the filter may emit.
const MAX_FRAME_BYTES: usize = 16_384;
/// Header blocks beyond these limits go unchanged to the HTTP/2 library, which rejects them. The number of
/// frames is limited too, because empty frames cost an attacker almost nothing.
const MAX_HEADERS_BYTES: usize = 64 * 1024;
const MAX_HEADER_FRAMES: usize = 8;

/// The client's protocol, detected from the first bytes of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Anything that does not start with the preface of another protocol.
    Http1,
    Http2,
    /// See [`cfgstore_proto::frames`].
    Frames,
}

/// Inspects the incoming bytes of one connection and repairs invalid authorities.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    /// Input that is not forwarded yet: a frame header, or the frames of an incomplete header block.
    buffered: Vec<u8>,
    /// The number and total size of the complete frames in `buffered`. The current frame follows them.
    whole_frames: usize,
    whole_bytes: usize,
    /// Remaining bytes of the current frame, to be forwarded without inspection.
    pass: usize,
    /// Set once the input has matched or failed to match the preface.
    protocol: Option<Protocol>,
    /// Whether an authority had to be amended on this connection.
    amends: bool,
    done: bool,
}

impl Filter {
    /// Processes `input` and appends the bytes that are ready to `out`.
    pub fn feed(&mut self, mut input: &[u8], out: &mut Vec<u8>) {
        while !input.is_empty() && !self.done {
            if self.pass > 0 {
                let count = self.pass.min(input.len());
                out.extend_from_slice(&input[..count]);
                input = &input[count..];
                self.pass -= count;
                continue;
            }
            let missing = self.missing();
            let count = missing.min(input.len());
            self.buffered.extend_from_slice(&input[..count]);
            input = &input[count..];
            if self.protocol.is_none() {
                self.check_preface(out);
            } else if count == missing {
                self.step(out);
            }
        }
        out.extend_from_slice(input);
    }

    /// Returns whether the filter can be removed. It then has no buffered input.
    pub fn is_done(&self) -> bool {
        self.done
    }

    /// Returns the client's protocol, or `None` if it is not known yet.
    pub fn protocol(&self) -> Option<Protocol> {
        self.protocol
    }

    /// Returns the number of bytes needed for the next step, which is never 0.
    fn missing(&self) -> usize {
        if self.protocol.is_none() {
            return PREFACE.len() - self.buffered.len();
        }
        let present = &self.buffered[self.whole_bytes..];
        let length = FrameHeader::of(present).map_or(0, |header| header.length);
        FRAME_HEADER_BYTES + length - present.len()
    }

    /// Decides at the first differing byte, because an HTTP/1 request can be shorter than the preface.
    fn check_preface(&mut self, out: &mut Vec<u8>) {
        if self.buffered == PREFACE {
            self.protocol = Some(Protocol::Http2);
        } else if self.buffered.starts_with(&[cfgstore_proto::frames::PREFACE]) {
            self.protocol = Some(Protocol::Frames);
            self.done = true;
        } else if !PREFACE.starts_with(&self.buffered) {
            self.protocol = Some(Protocol::Http1);
            self.done = true;
        } else {
            return;
        }
        out.append(&mut self.buffered);
    }

    /// Advances when the header of the current frame is complete, and again when its payload is. Each byte is
    /// inspected once, regardless of the number of frames.
    fn step(&mut self, out: &mut Vec<u8>) {
        let present = &self.buffered[self.whole_bytes..];
        let Some(header) = FrameHeader::of(present) else {
            return self.disable(out);
        };
        let is_first = self.whole_frames == 0;
        if is_first && header.kind != HEADERS {
            // For other frame types, only the header is buffered.
            self.pass = header.length;
            return out.append(&mut self.buffered);
        }
        let end = self.whole_bytes + FRAME_HEADER_BYTES + header.length;
        let expected = if is_first { HEADERS } else { CONTINUATION };
        if header.kind != expected
            || header.length > MAX_FRAME_BYTES
            || end > MAX_HEADERS_BYTES
            || self.whole_frames == MAX_HEADER_FRAMES
        {
            return self.disable(out);
        }
        if self.buffered.len() < end {
            return;
        }
        if header.flags & END_HEADERS == 0 {
            self.whole_frames += 1;
            self.whole_bytes = end;
            return;
        }
        (self.whole_frames, self.whole_bytes) = (0, 0);
        match amended(&self.buffered) {
            Some(frame) => {
                self.amends = true;
                self.buffered.clear();
                out.extend_from_slice(&frame);
            }
            None => {
                self.done = !self.amends;
                out.append(&mut self.buffered);
            }
        }
    }

    fn disable(&mut self, out: &mut Vec<u8>) {
        self.done = true;
        out.append(&mut self.buffered);
    }
}

#[derive(Clone, Copy)]
pub(super) struct FrameHeader {
    pub length: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl FrameHeader {
    pub fn is_data(self) -> bool {
        self.kind == DATA
    }

    /// Returns whether the frame leaves a header block incomplete.
    pub fn is_continued(self) -> bool {
        matches!(self.kind, HEADERS | CONTINUATION) && self.flags & END_HEADERS == 0
    }

    /// The header at the beginning of `bytes`, if it is complete.
    pub fn of(bytes: &[u8]) -> Option<FrameHeader> {
        let [a, b, c, kind, flags, stream @ ..] = bytes.first_chunk::<FRAME_HEADER_BYTES>()?;
        Some(FrameHeader {
            length: u32::from_be_bytes([0, *a, *b, *c]) as usize,
            kind: *kind,
            flags: *flags,
            stream: *stream,
        })
    }
}

/// Iterates over the complete frames at the start of `bytes`.
fn frames(mut bytes: &[u8]) -> impl Iterator<Item = (FrameHeader, &[u8])> {
    std::iter::from_fn(move || {
        let header = FrameHeader::of(bytes)?;
        let (payload, rest) = bytes[FRAME_HEADER_BYTES..].split_at_checked(header.length)?;
        bytes = rest;
        Some((header, payload))
    })
}

/// Combines the header frames in `buffered` into one frame with a valid authority. Returns `None` if they
/// need no repair or cannot be repaired.
fn amended(buffered: &[u8]) -> Option<Vec<u8>> {
    let mut frames = frames(buffered);
    let (header, payload) = frames.next()?;
    let (before, first_part) = without_padding(header, payload)?;
    let mut block = first_part.to_vec();
    frames.for_each(|(_, part)| block.extend_from_slice(part));

    let authority = hpack::find_authority(&block).ok()??;
    if uri::Authority::try_from(&authority.value[..]).is_ok() {
        return None;
    }
    let mut fixed = block[..authority.at.start].to_vec();
    hpack::encode_string(&sanitized(&authority.value), &mut fixed);
    fixed.extend_from_slice(&block[authority.at.end..]);

    let length = before.len() + fixed.len();
    if length > MAX_FRAME_BYTES {
        return None;
    }
    let mut frame = Vec::with_capacity(FRAME_HEADER_BYTES + length);
    frame.extend_from_slice(&(length as u32).to_be_bytes()[1..]);
    frame.push(HEADERS);
    frame.push(header.flags & !PADDED | END_HEADERS);
    frame.extend_from_slice(&header.stream);
    frame.extend_from_slice(before);
    frame.extend_from_slice(&fixed);
    Some(frame)
}

/// Splits a HEADERS payload into its priority fields and its block fragment. Returns `None` if the lengths
/// are inconsistent.
fn without_padding(header: FrameHeader, payload: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut rest = payload;
    let mut padding = 0;
    if header.flags & PADDED != 0 {
        let (count, after) = rest.split_first()?;
        (padding, rest) = (usize::from(*count), after);
    }
    let priority = if header.flags & PRIORITY != 0 { 5 } else { 0 };
    let (before, rest) = rest.split_at_checked(priority)?;
    let part = rest.get(..rest.len().checked_sub(padding)?)?;
    Some((before, part))
}

/// Replaces each byte that is invalid in a host name with a dash.
fn sanitized(authority: &[u8]) -> Vec<u8> {
    let keep = |byte: &u8| {
        if byte.is_ascii_alphanumeric() || *byte == b'.' {
            *byte
        } else {
            b'-'
        }
    };
    authority.iter().map(keep).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = payload.len() as u32;
        [&length.to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    fn block(authority: &[u8]) -> Vec<u8> {
        let mut block = vec![0x83, 0x86, 0x41];
        hpack::encode_string(authority, &mut block);
        block.extend_from_slice(b"\x04\x05/path");
        block
    }

    fn headers(authority: &[u8]) -> Vec<u8> {
        frame(HEADERS, END_HEADERS, &block(authority))
    }

    /// Feeds `parts` in chunks of various sizes, which must not affect the output.
    #[track_caller]
    fn check(parts: &[Vec<u8>], expected: &[Vec<u8>], done: bool) {
        let (input, expected) = (parts.concat(), expected.concat());
        for size in [1, 2, 3, 7, 10, 100, input.len()] {
            let mut filter = Filter::default();
            let mut out = Vec::new();
            input.chunks(size).for_each(|piece| filter.feed(piece, &mut out));
            assert_eq!(out, expected, "in pieces of {size}");
            assert_eq!(filter.is_done(), done);
        }
    }

    #[test]
    fn a_valid_authority_ends_the_filter() {
        let settings = frame(4, 0, &[0; 6]);
        for authority in [&b"localhost:2379"[..], b"127.0.0.1", b"[::1]:2379"] {
            let parts = [
                PREFACE.to_vec(),
                settings.clone(),
                headers(authority),
                b"whatever".to_vec(),
            ];
            check(&parts, &parts, true);
        }
    }

    #[test]
    fn every_invalid_authority_is_replaced_with_one_of_equal_length() {
        let parts = |authority: &[u8]| {
            [
                PREFACE.to_vec(),
                frame(4, 0, &[]),
                headers(authority),
                frame(0, 1, b"data that looks like \x00\x00\x05\x01\x04"),
                headers(authority),
            ]
        };
        check(
            &parts(b"/tmp/cfgstore.sock"),
            &parts(b"-tmp-cfgstore.sock"),
            false,
        );
        check(
            &parts(b"http://127.0.0.1:2379"),
            &parts(b"http---127.0.0.1-2379"),
            false,
        );
        check(&parts(b"%2Ftmp%2Fx.sock"), &parts(b"-2Ftmp-2Fx.sock"), false);
        let long = [b"/d".repeat(100), b".sock".to_vec()].concat();
        check(
            &parts(&long),
            &parts(&[b"-d".repeat(100), b".sock".to_vec()].concat()),
            false,
        );
    }

    #[test]
    fn padding_priority_and_continuations_are_understood() {
        let block = block(b"/x.sock");
        let (one, two) = block.split_at(5);
        let padded = [&[3, 9, 9, 9, 9, 9], one, &[0, 0, 0]].concat();
        let input = [
            PREFACE.to_vec(),
            frame(HEADERS, PADDED | PRIORITY | 1, &padded),
            frame(CONTINUATION, 0, &two[..4]),
            frame(CONTINUATION, END_HEADERS, &two[4..]),
        ];
        let fixed = [&[9; 5][..], &super::tests::block(b"-x.sock")].concat();
        let output = [
            PREFACE.to_vec(),
            frame(HEADERS, PRIORITY | END_HEADERS | 1, &fixed),
        ];
        check(&input, &output, false);
    }

    #[test]
    fn unrecognized_input_is_forwarded_unchanged() {
        let http1 = b"GET /health HTTP/1.1\r\nHost: /tmp/x\r\n\r\n".to_vec();
        check(std::slice::from_ref(&http1), std::slice::from_ref(&http1), true);
        // This request starts like the preface but is shorter.
        let short = b"PUT / HTTP/1.0\r\n\r\n".to_vec();
        check(std::slice::from_ref(&short), std::slice::from_ref(&short), true);
        let malformed = [PREFACE.to_vec(), frame(HEADERS, END_HEADERS, b"\x41\x7f")];
        check(&malformed, &malformed, true);
        let interrupted = [
            PREFACE.to_vec(),
            frame(HEADERS, 0, &block(b"/x")),
            frame(0, 0, b"d"),
        ];
        check(&interrupted, &interrupted, true);
        let large = frame(HEADERS, 0, &[0x82; MAX_FRAME_BYTES]);
        let endless: Vec<_> = [PREFACE.to_vec(), large]
            .into_iter()
            .chain((0..6).map(|_| frame(CONTINUATION, 0, &[0x82; MAX_FRAME_BYTES])))
            .collect();
        check(&endless, &endless, true);
    }

    #[test]
    fn a_flood_of_header_frames_is_not_held_back() {
        let flood = |count| {
            let empty = frame(CONTINUATION, 0, b"");
            [PREFACE.to_vec(), frame(HEADERS, 0, &block(b"/x"))]
                .into_iter()
                .chain(std::iter::repeat_n(empty, count))
                .collect::<Vec<_>>()
        };
        check(&flood(MAX_HEADER_FRAMES), &flood(MAX_HEADER_FRAMES), true);
        check(&flood(1_000), &flood(1_000), true);
    }
}
