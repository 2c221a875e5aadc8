//! The four-letter words, with which monitoring tools query a server.
//!
//! Tools parse these texts by position, so the lines have ZooKeeper's order and spelling. A word needs no login.
//! No text contains a path or a session id, and the addresses of clients appear only while authentication is disabled.
//!
//! Words such as `dump` and `wchp` would reveal both, and are refused. `ruok` succeeds while the process runs, and
//! `isro` says `rw` if the member accepts sessions. A learner has the mode `observer`. The minimum latency is always 0.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_server::Context;
use cfgstore_server::zookeeper::Identity;
use cfgstore_server::zookeeper::check_prefix;
use cfgstore_store::State;
use cfgstore_store::tree::TreeView;

use super::ZooKeeper;

const MAX_LISTED_CLIENTS: usize = 1_000;
/// The release of ZooKeeper whose protocol is served. go-zookeeper requires a date in this form.
const VERSION: &str = concat!(
    "3.9.3-cfgstore-",
    env!("CARGO_PKG_VERSION"),
    ", built on 01/01/2026 00:00 UTC"
);
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// Returns whether this member accepts sessions.
pub(crate) fn is_serving(ctx: &Context) -> bool {
    ctx.no_data.is_none()
        && ctx.member.is_current()
        && ctx.member.state().tree().is_some()
        && check_prefix(ctx).is_ok()
}

/// Returns the response to the first bytes of a connection, or `None` if they are not a word.
pub(super) fn respond(zk: &ZooKeeper, word: &[u8; 4], identity: &Identity) -> Option<String> {
    if !word.iter().all(u8::is_ascii_lowercase) {
        return None;
    }
    let state = &*zk.ctx.member.state();
    let open = zk.ctx.check_open(identity.closed_reason());
    let report = state
        .tree()
        .filter(|_| open.is_ok() && is_serving(&zk.ctx))
        .map(|tree| Report { zk, state, tree });
    Some(match (word, report) {
        (b"ruok", _) => "imok".to_owned(),
        (b"envi", _) => format!("Environment:\nzookeeper.version={VERSION}\n"),
        (b"isro", Some(_)) => "rw".to_owned(),
        (b"isro", None) => "null".to_owned(),
        (b"srvr", Some(report)) => report.server(""),
        (b"stat", Some(report)) => report.server(&format!("Clients:\n{}", report.clients())),
        (b"cons", Some(report)) => report.clients(),
        (b"mntr", Some(report)) => report.monitor(),
        (b"conf", Some(report)) => report.settings(),
        (b"wchs", Some(report)) => report.watches(),
        (b"srvr" | b"stat" | b"cons" | b"mntr" | b"conf" | b"wchs", None) => match open {
            Err(reason) => format!("{NOT_SERVING}{reason}\n"),
            Ok(()) => NOT_SERVING.to_owned(),
        },
        _ => format!(
            "{} is not executed because it is not in the whitelist.\n",
            word.escape_ascii()
        ),
    })
}

/// A member that accepts sessions.
struct Report<'a> {
    zk: &'a ZooKeeper,
    state: &'a State,
    tree: TreeView<'a>,
}

impl Report<'_> {
    fn mode(&self) -> &'static str {
        let member = &self.zk.ctx.member;
        match member.status().is_leader {
            true if member.members().len() == 1 => "standalone",
            true => "leader",
            false if member.is_learner() => "observer",
            false => "follower",
        }
    }

    fn server(&self, clients: &str) -> String {
        let traffic = &self.zk.traffic;
        lines(&[
            format!("Zookeeper version: {VERSION}"),
            format!(
                "{clients}Latency min/avg/max: 0/{:.4}/{}",
                traffic.average_latency_ms(),
                traffic.max_latency_ms()
            ),
            format!("Received: {}", traffic.received.load(Relaxed)),
            format!("Sent: {}", traffic.sent.load(Relaxed)),
            format!("Connections: {}", self.zk.hub.summary().connections),
            format!("Outstanding: {}", traffic.outstanding.load(Relaxed)),
            format!("Zxid: {:#x}", self.tree.zxid()),
            format!("Mode: {}", self.mode()),
            format!("Node count: {}", self.tree.node_count()),
        ])
    }

    /// Returns one line for each client, followed by an empty line.
    fn clients(&self) -> String {
        let limit = if self.state.auth().is_enabled() {
            0
        } else {
            MAX_LISTED_CLIENTS
        };
        let clients = self.zk.hub.clients(limit).into_iter();
        let listed = clients.map(|client| {
            format!(
                " /{}[1](queued=0,recved={},sent={})",
                client.address, client.received, client.sent
            )
        });
        lines(&listed.chain([String::new()]).collect::<Vec<_>>())
    }

    fn monitor(&self) -> String {
        let (traffic, summary, mode) = (&self.zk.traffic, self.zk.hub.summary(), self.mode());
        let mut values = vec![
            format!("zk_version\t{VERSION}"),
            format!("zk_server_state\t{mode}"),
            format!("zk_avg_latency\t{:.4}", traffic.average_latency_ms()),
            format!("zk_max_latency\t{}", traffic.max_latency_ms()),
            "zk_min_latency\t0".to_owned(),
            format!("zk_packets_received\t{}", traffic.received.load(Relaxed)),
            format!("zk_packets_sent\t{}", traffic.sent.load(Relaxed)),
            format!("zk_num_alive_connections\t{}", summary.connections),
            format!("zk_outstanding_requests\t{}", traffic.outstanding.load(Relaxed)),
            format!("zk_znode_count\t{}", self.tree.node_count()),
            format!("zk_watch_count\t{}", summary.watches),
            format!("zk_ephemerals_count\t{}", self.tree.ephemeral_count()),
            format!("zk_global_sessions\t{}", self.tree.session_count()),
            format!(
                "zk_approximate_data_size\t{}",
                self.state.size_bytes() - self.state.history_bytes()
            ),
        ];
        if mode == "leader" {
            let peers = self.zk.ctx.member.stats().peers();
            let followers = peers.values().filter(|peer| peer.active.load(Relaxed)).count();
            values.push(format!("zk_followers\t{followers}"));
            values.push(format!("zk_synced_followers\t{followers}"));
        }
        lines(&values)
    }

    fn settings(&self) -> String {
        let (config, own) = (&self.zk.ctx.config, &self.zk.ctx.config.zookeeper);
        let port = |is_tls: bool| {
            let mut addresses = own.listen.iter().filter(|address| address.is_tls() == is_tls);
            addresses
                .find_map(|address| address.tcp())
                .map_or(-1, |address| i32::from(address.port()))
        };
        lines(&[
            format!("clientPort={}", port(false)),
            format!("secureClientPort={}", port(true)),
            format!("tickTime={}", own.min_session_timeout.as_millis() / 2),
            format!(
                "maxClientCnxns={}",
                config.max_connections_per_address.unwrap_or(0)
            ),
            format!("minSessionTimeout={}", own.min_session_timeout.as_millis()),
            format!("maxSessionTimeout={}", own.max_session_timeout.as_millis()),
            format!("serverId={}", self.zk.ctx.member_id as i64),
        ])
    }

    fn watches(&self) -> String {
        let summary = self.zk.hub.summary();
        format!(
            "{} connections watching {} paths\nTotal watches:{}\n",
            summary.watching_connections, summary.watched_paths, summary.watches
        )
    }
}

fn lines(lines: &[String]) -> String {
    lines.join("\n") + "\n"
}
