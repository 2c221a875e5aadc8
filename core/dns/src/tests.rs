//! Reads every reply with hickory's parser. `CFGSTORE_FUZZ_ROUNDS` and `CFGSTORE_FUZZ_SEED` ask for more and other packets.

use std::collections::BTreeSet;

use cfgstore_client::services::key_of;
use cfgstore_discovery::Table;
use cfgstore_mirror::Entry;
use hickory_proto::op::{Edns, Message, MessageType, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::name::{self, parse_domain};
use crate::reply::{Reply, Transport};
use crate::request::Request;
use crate::zone::Zone;

const UDP: Transport = Transport::Udp { max_bytes: 8_192 };

/// Each instance is a service, a host and the address of the host.
fn table(instances: impl IntoIterator<Item = (&'static str, String, String)>) -> Table {
    let mut stored = Vec::from_iter(instances.into_iter().map(|(name, host, address)| {
        let value = format!(
            r#"{{"service":"{name}","id":"1","host":"{host}","address":"{address}","host_address":"{address}",
                "port":80,"status":"passing","tags":["a.b","é"]}}"#
        );
        (key_of(name, "1", &host), value)
    }));
    stored.sort();
    let entries = Vec::from_iter(stored.iter().map(|(key, value)| Entry {
        key: key.as_bytes(),
        value: value.as_bytes(),
        create_revision: 1,
        mod_revision: 1,
        version: 1,
    }));
    Table::updated(None, 1, 1, &entries).unwrap()
}

fn many(count: usize) -> impl Iterator<Item = (&'static str, String, String)> {
    (0..count).map(|n| ("many", format!("h{n}"), format!("10.0.{}.{}", n / 256, n % 256)))
}

fn question(name: &str, kind: RecordType, size_bytes: Option<u16>) -> Vec<u8> {
    let mut message = Message::query();
    message.metadata.id = 7;
    let name = Name::from_labels(name.split('.').map(str::as_bytes)).unwrap();
    message.add_query(Query::query(name, kind));
    message.edns = size_bytes.map(|size_bytes| Edns::new().set_max_payload(size_bytes).clone());
    message.to_vec().unwrap()
}

fn ask(table: &Table, packet: &[u8], transport: Transport) -> Option<(Message, usize)> {
    let request = Request::parse(packet)?;
    let mut reply = Reply::new(&request, transport);
    let domains = ["consul".to_owned()];
    let zone = Zone {
        domain: "consul",
        datacenter: "dc1",
        table,
        readable: None,
        own_host: Some("own"),
        own_address: "::1",
    };
    let code = request.question().map(|query| {
        let name = query.name.to_lowercase();
        let labels = name::labels(&name);
        match (
            name::below_domain(&labels, &domains),
            name::parse_reverse_name(&labels, query.query_type),
        ) {
            (Some((_, below)), _) => {
                let (subject, _) = name::classify(below, |name| name == "dc1");
                zone.answer(&subject, query.query_type, &mut reply)
            }
            (None, Some(address)) => zone.answer_reverse(address, &mut reply),
            (None, None) => ResponseCode::ServFail,
        }
    });
    let sent = reply.finish(code.unwrap_or_else(|code| code));
    let message = Message::from_vec(&sent).unwrap_or_else(|error| panic!("{packet:?}: {error}"));
    Some((message, sent.len()))
}

#[test]
fn a_reply_is_full_and_is_marked_exactly_if_answers_are_missing() {
    let table = table(many(40));
    for size_bytes in (512..2_600).step_by(7) {
        for (kind, record_bytes) in [(RecordType::A, 16), (RecordType::SRV, 39)] {
            let packet = question("many.service.consul", kind, Some(size_bytes));
            let (reply, sent_bytes) = ask(&table, &packet, UDP).unwrap();
            let room_bytes = usize::from(size_bytes).checked_sub(sent_bytes).unwrap();
            assert_eq!(reply.metadata.truncation, reply.answers.len() < 40);
            assert!(!reply.metadata.truncation || room_bytes < record_bytes && reply.additionals.is_empty());
        }
    }
}

#[test]
fn additional_records_name_their_targets_also_beyond_the_reach_of_a_pointer() {
    let packet = question("many.service.consul", RecordType::SRV, None);
    let (reply, _) = ask(&table(many(700)), &packet, Transport::Tcp).unwrap();
    let targets = BTreeSet::from_iter(reply.answers.iter().map(|record| match &record.data {
        RData::SRV(data) => data.target.to_string(),
        other => panic!("{other}"),
    }));
    assert_eq!((targets.len(), reply.additionals.len()), (700, 700));
    let found = reply
        .additionals
        .iter()
        .map(|record| (record.name.to_string(), record.data.to_string()));
    let expected = many(700).map(|(_, host, address)| (format!("{host}.node.dc1.consul."), address));
    assert_eq!(BTreeSet::from_iter(found), BTreeSet::from_iter(expected));
    assert!(
        reply
            .additionals
            .iter()
            .all(|record| targets.contains(&record.name.to_string()))
    );
}

#[test]
fn the_transport_limits_what_a_client_may_ask_for() {
    let table = table(many(2_000));
    let packet = question("many.service.consul", RecordType::SRV, Some(u16::MAX));
    for (transport, limit_bytes) in [(UDP, 8_192), (Transport::Tcp, 65_535)] {
        let (reply, sent_bytes) = ask(&table, &packet, transport).unwrap();
        assert!(reply.metadata.truncation && (limit_bytes - 50..=limit_bytes).contains(&sent_bytes));
    }
}

#[test]
fn a_target_is_the_address_if_the_name_of_the_host_would_not_lead_there() {
    let instances = [
        ("a", "h", "10.0.0.9"),
        ("b", "h", "10.0.0.1"),
        ("c", "no name", "10.0.0.2"),
    ];
    let table = table(instances.map(|(name, host, address)| (name, host.to_owned(), address.to_owned())));
    for (name, target) in [("b", "0a000001"), ("c", "0a000002")] {
        let packet = question(&format!("{name}.service.consul"), RecordType::SRV, None);
        let answer = ask(&table, &packet, UDP).unwrap().0.answers.remove(0);
        assert_eq!(
            answer.data.to_string(),
            format!("1 1 80 {target}.addr.dc1.consul.")
        );
    }
}

#[test]
fn a_domain_is_a_short_host_name() {
    assert_eq!(parse_domain("Internal.Example.").unwrap(), "internal.example");
    for text in [
        "",
        ".",
        ".a",
        "a..b",
        "a b",
        "é",
        &"a".repeat(64),
        &"a.".repeat(65),
    ] {
        assert!(parse_domain(text).is_err(), "{text}");
    }
}

#[test]
fn damaged_packets_get_a_valid_reply_or_none() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let mut random = StdRng::seed_from_u64(setting("CFGSTORE_FUZZ_SEED", 1));
    let long = vec!["x".repeat(62); 4].join(".");
    let odd = [
        ("alias", "a.b", &*long),
        ("alias", "c", "a..b"),
        ("v6", &*long, "::2"),
        ("v6", "", ""),
    ];
    let table =
        table(many(40).chain(odd.map(|(name, host, address)| (name, host.to_owned(), address.to_owned()))));
    let starts =
        "many alias v6 a.b.many é.v6 b.many _many._tcp _v6._é _._ _ h1 b own 7f000001 +f000001 ns 1.0.0.10";
    let ends = "service.consul service.dc1.consul node.consul addr.consul consul dc1.consul in-addr.arpa";
    let [starts, ends] = [starts, ends].map(|words| Vec::from_iter(words.split(' ')));

    let rounds = setting("CFGSTORE_FUZZ_ROUNDS", 20_000);
    let mut answered = 0;
    let mut malformed = 0;
    for _ in 0..rounds {
        let name = [&starts, &ends]
            .map(|words| *words.choose(&mut random).unwrap())
            .join(".");
        let kind = RecordType::from(
            *[1, 2, 5, 6, 12, 16, 28, 33, 33, 41, 252, 255]
                .choose(&mut random)
                .unwrap(),
        );
        let mut packet = question(&name, kind, random.random_bool(0.5).then_some(600));
        if packet[11] == 1 && random.random() {
            // An option for the client's subnet, which hickory parses.
            packet.pop();
            packet.extend([11, 0, 8, 0, 7, 0, 1, 24, 0, 10, 0, 0]);
        }
        for _ in 0..random.random_range(0..4) {
            let start = random.random_range(0..=packet.len());
            let pieces: [&[u8]; 8] = [
                &[],
                &[0],
                &[1],
                &[0xC0, 12],
                &[0xC0, 2],
                &[63; 192],
                &[255; 2],
                &[random.random()],
            ];
            let piece = *pieces.choose(&mut random).unwrap();
            let removed = *[0, piece.len(), piece.len(), 999].choose(&mut random).unwrap();
            packet.splice(start..packet.len().min(start + removed), piece.iter().copied());
        }
        let Some((reply, sent_bytes)) = ask(&table, &packet, UDP) else {
            assert!(packet.len() < 12 || packet[2] >= 0x80, "{packet:?}");
            continue;
        };
        let limit_bytes = Request::parse(&packet)
            .unwrap()
            .edns
            .map_or(512, |edns| edns.max_payload().max(512));
        assert!(sent_bytes <= limit_bytes.into(), "{packet:?}");
        assert_eq!(reply.metadata.id.to_be_bytes(), packet[..2]);
        assert_eq!(reply.metadata.message_type, MessageType::Response);
        for record in &reply.answers {
            let asked = reply.queries[0].query_type;
            let kind = record.record_type();
            assert!(
                asked == kind || asked == RecordType::ANY || kind == RecordType::CNAME,
                "{packet:?}"
            );
        }
        answered += u64::from(!reply.answers.is_empty());
        malformed += u64::from(reply.metadata.response_code == ResponseCode::FormErr);
    }
    // Otherwise the damage would hide the code behind the first refusal.
    assert!(answered.min(malformed) >= rounds / 100, "{answered} {malformed}");
}
