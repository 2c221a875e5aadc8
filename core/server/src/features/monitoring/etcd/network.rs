//! Metrics about the traffic with clients and other members.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::{Counters, MemberStatus, PeerCounters, TransferCounters};
use cfgstore_server_base::metrics::page::Page;

use crate::context::Context;

pub(super) fn network(page: &mut Page, ctx: &Context, status: &MemberStatus, stats: &Counters) {
    let traffic = &ctx.metrics.traffic;
    let help = "Bytes transferred on gRPC client connections.";
    page.counter(
        "etcd_network_client_grpc_sent_bytes_total",
        help,
        traffic.sent.load(Relaxed),
    );
    page.counter(
        "etcd_network_client_grpc_received_bytes_total",
        help,
        traffic.received.load(Relaxed),
    );
    let local = format!("{:x}", status.member_id);
    let peers = Vec::from_iter(
        stats
            .peers()
            .into_iter()
            .map(|(id, peer)| (format!("{id:x}"), peer)),
    );
    let mut family = |name, kind, help| page.family(name, kind, help);
    // A member without peers still declares these metrics.
    family(
        "etcd_network_active_peers",
        "gauge",
        "Whether a peer has responded recently.",
    );
    peers.iter().for_each(|(id, peer)| {
        page.sample(
            "etcd_network_active_peers",
            &[("Local", &local), ("Remote", id)],
            u8::from(peer.active.load(Relaxed)),
        );
    });
    page.family("etcd_network_known_peers", "gauge", "1 for each known peer.");
    peers.iter().for_each(|(id, _)| {
        page.sample(
            "etcd_network_known_peers",
            &[("Local", &local), ("Remote", id)],
            1,
        )
    });
    let name = "etcd_network_disconnected_peers_total";
    page.family(name, "counter", "Number of times that a peer stopped responding.");
    for (id, peer) in &peers {
        page.sample(
            name,
            &[("Local", &local), ("Remote", id)],
            peer.disconnects.load(Relaxed),
        );
    }
    for (name, help, label, value) in [
        (
            "etcd_network_peer_sent_bytes_total",
            "Bytes sent to a peer.",
            "To",
            (|peer| peer.sent_bytes.load(Relaxed)) as fn(&PeerCounters) -> u64,
        ),
        (
            "etcd_network_peer_received_bytes_total",
            "Bytes received from a peer.",
            "From",
            |peer| peer.received_bytes.load(Relaxed),
        ),
        (
            "etcd_network_peer_sent_failures_total",
            "Number of failed calls to a peer.",
            "To",
            |peer| peer.sent_failures.load(Relaxed),
        ),
        (
            "etcd_network_peer_received_failures_total",
            "Number of messages from a peer that were cut off by an error.",
            "From",
            |peer| peer.received_failures.load(Relaxed),
        ),
    ] {
        page.family(name, "counter", help);
        peers
            .iter()
            .for_each(|(id, peer)| page.sample(name, &[(label, id)], value(peer)));
    }
    let name = "etcd_network_peer_round_trip_time_seconds";
    page.family(name, "histogram", "Round-trip time to a peer.");
    peers
        .iter()
        .for_each(|(id, peer)| page.histogram_sample(name, &[("To", id)], &peer.round_trip.read()));
    transfers(page, "send", "To", &peers, |peer| &peer.snapshots_sent);
    transfers(page, "receive", "From", &peers, |peer| &peer.snapshots_received);
}

/// Writes the metrics of snapshot transfers in one direction.
fn transfers(
    page: &mut Page,
    way: &str,
    label: &str,
    peers: &[(String, Arc<PeerCounters>)],
    stats: fn(&PeerCounters) -> &TransferCounters,
) {
    let mut family = |what, kind, which, count: fn(&TransferCounters) -> u64| {
        let name = format!("etcd_network_snapshot_{way}_{what}");
        page.family(&name, kind, &format!("Number of snapshot transfers {which}."));
        for (id, peer) in peers {
            page.sample(&name, &[(label, id)], count(stats(peer)));
        }
    };
    family("success", "counter", "that succeeded", |stats| stats.succeeded());
    family("failures", "counter", "that failed", |stats| {
        stats.failed.load(Relaxed)
    });
    family("inflights_total", "gauge", "in progress", |stats| {
        stats.in_progress.load(Relaxed)
    });
    let name = format!("etcd_network_snapshot_{way}_total_duration_seconds");
    page.family(&name, "histogram", "Duration of snapshot transfers.");
    for (id, peer) in peers {
        page.histogram_sample(&name, &[(label, id)], &stats(peer).took.read());
    }
}
