//! Reads a packet as a question.

use hickory_proto::op::{Edns, Header, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};

/// The root name and the type that begin the record of EDNS.
const OPT_START: [u8; 3] = [0, 0, 41];

/// A packet that gets a reply.
pub(crate) struct Request {
    pub metadata: Metadata,
    /// `None` if the packet is malformed or of another operation.
    pub query: Option<Query>,
    pub edns: Option<Edns>,
}

impl Request {
    /// Returns `None` for a packet without a header, and for a response: two servers must not answer each other.
    pub fn read(packet: &[u8]) -> Option<Request> {
        let mut decoder = BinDecoder::new(packet);
        let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
        let mut read_body = || {
            if (counts.queries, counts.answers, counts.authorities) != (1, 0, 0) {
                return None;
            }
            let query = Query::read(&mut decoder).ok()?;
            // No other kind of record has a meaning here, so no other parser sees a stranger's bytes.
            let edns = match (
                counts.additionals,
                packet[decoder.index()..].starts_with(&OPT_START),
            ) {
                (0, _) => None,
                (1, true) => Some(Edns::from(&Record::read(&mut decoder).ok()?)),
                _ => return None,
            };
            Some((Some(query), edns))
        };
        (metadata.message_type == MessageType::Query).then(|| {
            let (query, edns) = read_body().unwrap_or_default();
            Request {
                metadata,
                query,
                edns,
            }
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
        let is_transfer = matches!(query.query_type, RecordType::AXFR | RecordType::IXFR);
        match query.query_class {
            DNSClass::IN | DNSClass::ANY if !is_transfer => Ok(query),
            _ => Err(ResponseCode::Refused),
        }
    }
}
