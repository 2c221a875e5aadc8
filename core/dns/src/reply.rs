//! Writes the packet of a DNS reply, within the size that the client accepts.
//!
//! The records are encoded by hand, straight into the packet, so each one's size is known before it is written. The
//! *owner* of a record is the name that it belongs to. DNS compresses a repeated name into a 2-byte pointer to its
//! first occurrence. Here, that offset is already known, so no search is needed.
//!
//! EDNS is the extension with which a client accepts larger packets. It adds a final OPT record to the reply.

use std::net::IpAddr;

use hickory_proto::op::{HeaderCounts, Metadata, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};

use crate::request::Request;

/// The size of a reply over UDP that every client accepts.
const PLAIN_UDP_BYTES: u16 = 512;
/// The size of a question that the server announces with EDNS.
const EDNS_PAYLOAD_BYTES: u16 = 1_232;
const HEADER_BYTES: usize = 12;
const OPT_BYTES: usize = 11;
/// The type, the class, the TTL and the length of the data.
const FIXED_RECORD_BYTES: usize = 10;
/// The option for an extended error, and its code "Prohibited" (RFC 8914).
const EXTENDED_ERROR: u16 = 15;
const PROHIBITED: u16 = 18;
/// These bits mark a compressed name. The others are the offset of the name in the packet.
const COMPRESSION_POINTER: u16 = 0xC000;
/// As the owner of a record, this stands for the name of the question, or for the last alias that was followed.
pub(crate) const QUERY_NAME: &[u8] = &[];

/// The protocol over which a reply is sent.
#[derive(Clone, Copy)]
pub(crate) enum Transport {
    /// `max_bytes` caps the size that the client announces with EDNS.
    Udp {
        max_bytes: u16,
    },
    Tcp,
}

/// The parts of a reply, which must be written in this order.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Section {
    Answer,
    Authority,
    Additional,
}

pub(crate) struct Reply {
    metadata: Metadata,
    counts: HeaderCounts,
    has_edns: bool,
    edns_options: Vec<u8>,
    packet: Vec<u8>,
    /// The size to which the packet may grow. The room for the final record of EDNS is already subtracted.
    limit_bytes: usize,
    /// The encoded name for which [`QUERY_NAME`] stands. At first it is a pointer to the question's name.
    current_owner: Vec<u8>,
    /// The number of CNAME answers that lead from the question's name to `current_owner`.
    aliases_followed: u16,
    /// The target of a CNAME that has not been followed.
    alias: Option<Vec<u8>>,
}

impl Reply {
    /// Begins the reply with the question, in the client's spelling.
    pub fn new(request: &Request, transport: Transport) -> Reply {
        let limit_bytes = match (transport, &request.edns) {
            (Transport::Tcp, _) => u16::MAX,
            (Transport::Udp { max_bytes }, Some(edns)) => {
                edns.max_payload().min(max_bytes).max(PLAIN_UDP_BYTES)
            }
            (Transport::Udp { .. }, None) => PLAIN_UDP_BYTES,
        };

        // The header is filled in at the end.
        let mut packet = Vec::with_capacity(PLAIN_UDP_BYTES.into());
        let mut counts = HeaderCounts::default();
        packet.resize(HEADER_BYTES, 0);
        if let Some(query) = &request.query {
            for label in query.name.iter() {
                packet.push(label.len() as u8);
                packet.extend_from_slice(label);
            }
            packet.push(0);
            packet.extend(u16::from(query.query_type).to_be_bytes());
            packet.extend(u16::from(query.query_class).to_be_bytes());
            counts.queries = 1;
        }

        let has_edns = request.edns.is_some();
        Reply {
            metadata: Metadata::response_from_request(&request.metadata),
            counts,
            has_edns,
            edns_options: Vec::new(),
            packet,
            limit_bytes: usize::from(limit_bytes) - usize::from(has_edns) * OPT_BYTES,
            current_owner: (COMPRESSION_POINTER | HEADER_BYTES as u16).to_be_bytes().to_vec(),
            aliases_followed: 0,
            alias: None,
        }
    }

    /// Returns whether an answer for [`QUERY_NAME`] has been written, or did not fit.
    pub fn has_answers(&self) -> bool {
        self.counts.answers > self.aliases_followed || self.metadata.truncation
    }

    /// Adds a record with a TTL of 0, and returns whether it fits. The reply is marked as cut if an answer does not.
    pub fn add(&mut self, section: Section, owner: &[u8], kind: RecordType, data: &[&[u8]]) -> bool {
        let owner = if owner == QUERY_NAME {
            &self.current_owner
        } else {
            owner
        };
        let data_bytes: usize = data.iter().map(|part| part.len()).sum();
        if self.packet.len() + owner.len() + FIXED_RECORD_BYTES + data_bytes > self.limit_bytes {
            self.metadata.truncation |= section != Section::Additional;
            return false;
        }

        // The owner is followed by the type, the class IN, the TTL and the length of the data.
        let [kind_0, kind_1] = u16::from(kind).to_be_bytes();
        let [len_0, len_1] = (data_bytes as u16).to_be_bytes();
        self.packet.extend_from_slice(owner);
        self.packet
            .extend_from_slice(&[kind_0, kind_1, 0, 1, 0, 0, 0, 0, len_0, len_1]);
        data.iter().for_each(|part| self.packet.extend_from_slice(part));

        match section {
            Section::Answer => self.counts.answers += 1,
            Section::Authority => self.counts.authorities += 1,
            Section::Additional => self.counts.additionals += 1,
        }
        true
    }

    /// Adds an A or AAAA record, as [`Reply::add`] does.
    pub fn add_address(&mut self, section: Section, owner: &[u8], address: IpAddr) -> bool {
        match address {
            IpAddr::V4(address) => self.add(section, owner, RecordType::A, &[&address.octets()]),
            IpAddr::V6(address) => self.add(section, owner, RecordType::AAAA, &[&address.octets()]),
        }
    }

    /// Adds a CNAME as the answer.
    pub fn add_alias(&mut self, target: Vec<u8>) {
        if self.add(Section::Answer, QUERY_NAME, RecordType::CNAME, &[&target]) {
            self.alias = Some(target);
        }
    }

    /// If the last answer is a CNAME, returns its target, which then owns the next answers.
    pub fn follow_alias(&mut self) -> Option<Name> {
        let target = self.alias.take()?;
        let name = Name::from_bytes(&target).ok()?;
        self.current_owner = self.compress_name(target);
        self.aliases_followed = self.counts.answers;
        Some(name)
    }

    /// Returns a compression pointer to `name`, with which the last record must end. If the offset is too large for a
    /// pointer, it returns `name` itself.
    pub fn compress_name(&self, name: Vec<u8>) -> Vec<u8> {
        match u16::try_from(self.packet.len() - name.len()) {
            Ok(offset) if offset & COMPRESSION_POINTER == 0 => {
                (COMPRESSION_POINTER | offset).to_be_bytes().to_vec()
            }
            _ => name,
        }
    }

    /// Tells a client with EDNS why it is refused, if the text fits. No record may follow.
    pub fn explain_refusal(&mut self, reason: &str) {
        // The option's code, its length (2 bytes for the error code, plus the text), and the error code.
        let head = [EXTENDED_ERROR, 2 + reason.len() as u16, PROHIBITED].map(u16::to_be_bytes);
        let option = [head.as_flattened(), reason.as_bytes()].concat();
        if self.packet.len() + option.len() <= self.limit_bytes {
            self.edns_options = option;
        }
    }

    /// Returns the packet.
    pub fn finish(mut self, code: ResponseCode) -> Vec<u8> {
        self.metadata.response_code = code;
        self.metadata.authoritative = matches!(code, ResponseCode::NoError | ResponseCode::NXDomain);
        if self.has_edns {
            let [size_0, size_1] = EDNS_PAYLOAD_BYTES.to_be_bytes();
            let [len_0, len_1] = (self.edns_options.len() as u16).to_be_bytes();
            // The root name, the type OPT, the size, the high bits of the code, no version or flags, and the length.
            let opt: [u8; OPT_BYTES] = [0, 0, 41, size_0, size_1, code.high(), 0, 0, 0, len_0, len_1];
            self.packet.extend_from_slice(&opt);
            self.packet.extend_from_slice(&self.edns_options);
            self.counts.additionals += 1;
        }

        let header = hickory_proto::op::Header {
            metadata: self.metadata,
            counts: self.counts,
        };
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        header
            .emit(&mut BinEncoder::new(&mut bytes))
            .expect("a header fits into an empty buffer");
        self.packet[..HEADER_BYTES].copy_from_slice(&bytes);
        self.packet
    }
}
