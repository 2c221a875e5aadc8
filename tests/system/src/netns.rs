//! Network namespaces on one bridge, for simulating packet loss between hosts. They require root.
//!
//! One direction is cut by a neighbour entry with an unused hardware address. Packets are then dropped
//! silently, as by a broken switch. This needs no packet filter in the kernel.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::process::is_root;

/// A locally administered hardware address that no interface has.
const UNUSED_MAC: &str = "02:00:00:00:de:ad";

/// Number of /24 subnets in 198.18.0.0/15.
const NETS: u32 = 1 << 9;

/// Number of bridges that this process has created.
static BRIDGES: AtomicU32 = AtomicU32::new(0);

/// A bridge that connects this process and its namespaces. It is deleted on drop.
#[derive(Debug)]
pub struct Bridge {
    name: String,
    /// The first three bytes of its /24.
    net: [u8; 3],
    namespaces: u8,
}

/// One namespace, with one interface on the bridge.
#[derive(Debug)]
pub struct Namespace {
    name: String,
    /// Name of the bridge's end of the veth pair.
    outer: String,
    address: Ipv4Addr,
}

impl Bridge {
    /// Creates a bridge with the address `.1` of a free subnet in the benchmarking range 198.18.0.0/15. Also
    /// removes the leftovers of killed tests.
    ///
    /// # Panics
    /// Panics without root or without `ip` (package iproute2).
    pub fn new() -> Bridge {
        assert!(
            is_root(),
            "tests with network namespaces need root: run them as root, as `make test-full` in a container does"
        );
        remove_left_behind();
        let pid = std::process::id();
        let number = BRIDGES.fetch_add(1, Ordering::Relaxed);
        let first = pid.wrapping_mul(4).wrapping_add(number);
        let net = (0..NETS)
            .map(|step| first.wrapping_add(step) % NETS)
            .map(|low| [198, 18 + (low >> 8) as u8, low as u8])
            .find(|[a, b, c]| {
                ip(&["-4", "-o", "addr", "show", "to", &format!("{a}.{b}.{c}.0/24")]).is_empty()
            })
            .expect("a free net in 198.18.0.0/15");
        let bridge = Bridge {
            name: format!("cf{pid}-{number}"),
            net,
            namespaces: 0,
        };
        ip(&["link", "add", &bridge.name, "type", "bridge"]);
        let [a, b, c] = bridge.net;
        ip(&["addr", "add", &format!("{a}.{b}.{c}.1/24"), "dev", &bridge.name]);
        ip(&["link", "set", &bridge.name, "up"]);
        bridge
    }

    /// Creates a namespace on this bridge.
    ///
    /// # Panics
    /// Panics if it cannot be created.
    pub fn namespace(&mut self) -> Namespace {
        let number = self.namespaces;
        self.namespaces += 1;
        let [a, b, c] = self.net;
        let namespace = Namespace {
            name: format!("{}-{number}", self.name),
            // Interface names are limited to 15 bytes.
            outer: format!("{}v{number}", self.name),
            address: Ipv4Addr::new(a, b, c, 10 + number),
        };
        let name = namespace.name.as_str();
        ip(&["netns", "add", name]);
        let outer = namespace.outer.as_str();
        ip(&[
            "link", "add", outer, "type", "veth", "peer", "name", "eth0", "netns", name,
        ]);
        ip(&["link", "set", outer, "master", &self.name, "up"]);
        ip(&[
            "-n",
            name,
            "addr",
            "add",
            &format!("{}/24", namespace.address),
            "dev",
            "eth0",
        ]);
        ip(&["-n", name, "link", "set", "eth0", "up"]);
        ip(&["-n", name, "link", "set", "lo", "up"]);
        namespace
    }
}

impl Default for Bridge {
    fn default() -> Bridge {
        Bridge::new()
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["link", "del", &self.name]).output();
    }
}

impl Namespace {
    /// Its address on the bridge.
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Builds a command that runs `program` in the namespace. `ip` execs it, so the pid is the program's.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name]).arg(program);
        command
    }

    /// Starts dropping all packets from this namespace to `other`.
    pub fn cut_to(&self, other: &Namespace) {
        let address = other.address.to_string();
        ip(&[
            "-n",
            &self.name,
            "neigh",
            "replace",
            &address,
            "lladdr",
            UNUSED_MAC,
            "dev",
            "eth0",
            "nud",
            "permanent",
        ]);
    }

    /// Lets packets through to `other` again.
    pub fn heal_to(&self, other: &Namespace) {
        let address = other.address.to_string();
        // The entry does not exist if this direction was not cut.
        let _ = Command::new("ip")
            .args(["-n", &self.name, "neigh", "del", &address, "dev", "eth0"])
            .output();
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // The kernel keeps a namespace and its interface until all its closed connections have expired.
        let _ = Command::new("ip").args(["link", "del", &self.outer]).output();
        let _ = Command::new("ip").args(["netns", "del", &self.name]).output();
    }
}

/// Removes bridges and namespaces of test processes that are gone.
fn remove_left_behind() {
    let gone = |name: &str| {
        let pid = name.strip_prefix("cf").and_then(|rest| rest.split('-').next());
        let pid = pid.and_then(|pid| pid.parse::<u32>().ok());
        pid.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists())
    };
    for entry in std::fs::read_dir("/run/netns").into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if gone(&name) {
            let _ = Command::new("ip").args(["netns", "del", &name]).output();
        }
    }
    for entry in std::fs::read_dir("/sys/class/net")
        .into_iter()
        .flatten()
        .flatten()
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        if gone(&name) {
            let _ = Command::new("ip").args(["link", "del", &name]).output();
        }
    }
}

/// Runs `ip` and returns its output.
///
/// # Panics
/// Panics with the error output if the command fails.
fn ip(arguments: &[&str]) -> String {
    let output = Command::new("ip")
        .args(arguments)
        .output()
        .unwrap_or_else(|error| {
            panic!("cannot run `ip` ({error}): install iproute2, as `make setup-test` does")
        });
    assert!(
        output.status.success(),
        "network namespaces do not work here: `ip {}`: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}
