//! Reads a packet from the network as a DNS question, and decides whether the server answers such a question at all.

use hickory_proto::op::{Edns, Header, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};

/// The root name and the type that begin the record of EDNS.
const OPT_START: [u8; 3] = [0, 0, 41];

/// A packet that gets a reply.
pub(crate) struct Request {
    pub metadata: Metadata,
    /// `None` if the packet is malformed.
    pub query: Option<Query>,
    pub edns: Option<Edns>,
}

impl Request {
    /// Parses a packet. Returns `None` if it gets no reply: if it has no header, or is a response, because two servers
    /// must not answer each other.
    pub fn parse(packet: &[u8]) -> Option<Request> {
        let mut decoder = BinDecoder::new(packet);
        let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
        if metadata.message_type != MessageType::Query {
            return None;
        }

        let mut read_body = || {
            let query = Query::read(&mut decoder).ok()?;
            if counts.queries != 1 {
                return None;
            }

            // Only the record of EDNS has a meaning here, so no parser of another kind sees a stranger's bytes.
            let has_edns_next = packet[decoder.index()..].starts_with(&OPT_START);
            let edns = match (counts.answers, counts.authorities, counts.additionals) {
                (0, 0, 0) => None,
                (0, 0, 1) if has_edns_next => Some(Edns::from(&Record::read(&mut decoder).ok()?)),
                // A transfer may have the client's SOA and a signature, and is refused whatever they say.
                _ if is_transfer(&query) => None,
                _ => return None,
            };
            Some((Some(query), edns))
        };
        // A malformed body leaves both empty, and still gets a reply with an error code.
        let (query, edns) = read_body().unwrap_or_default();
        Some(Request {
            metadata,
            query,
            edns,
        })
    }

    /// Returns the question, or the code with which it is refused whatever its name is.
    pub fn question(&self) -> Result<&Query, ResponseCode> {
        if self.metadata.op_code != OpCode::Query {
            return Err(ResponseCode::NotImp);
        }
        let query = self.query.as_ref().ok_or(ResponseCode::FormErr)?;
        if self.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
            return Err(ResponseCode::BADVERS);
        }
        match query.query_class {
            DNSClass::IN | DNSClass::ANY if !is_transfer(query) => Ok(query),
            _ => Err(ResponseCode::Refused),
        }
    }
}

fn is_transfer(query: &Query) -> bool {
    matches!(query.query_type, RecordType::AXFR | RecordType::IXFR)
}
