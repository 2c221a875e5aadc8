//! Words the hints in error messages for where the user is: on a host, or in a container, which has neither sudo nor
//! systemd.

use std::path::Path;

use crate::container;

/// Where somebody follows a hint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Machine {
    /// A whole system, whose server is a service.
    Host,
    /// A container or a pod.
    Container,
}

use Machine::{Container, Host};

impl Machine {
    /// Returns the kind of machine on which this process runs.
    pub fn detect() -> Machine {
        // `is_in_container` is not enough, because Docker's marker file `/.dockerenv` also remains in a whole system
        // that was made from an image. So that test counts only if process 1 is a program of cfgstore.
        let pid_1_command = std::fs::read_to_string("/proc/1/cmdline").unwrap_or_default();
        let is_our_program = |word: &str| {
            ["cfgctl", "cfgstored"]
                .iter()
                .any(|name| Path::new(word).ends_with(name))
        };
        let is_pid_1_cfgstore = pid_1_command.split(['\0', ' ']).any(is_our_program);

        let is_container =
            container::is_in_podman_or_kubernetes() || (is_pid_1_cfgstore && container::is_in_container());
        if is_container && !container::runs_systemd() {
            Container
        } else {
            Host
        }
    }

    /// Adapts the commands in a hint that was written for a host.
    pub fn adapt_hint(self, hint: &str) -> String {
        match self {
            Host => hint.to_owned(),
            Container => hint
                .replace("sudo cfgctl ", "cfgctl ")
                .replace("`sudo ", "`")
                .replace("use sudo", "run it as the user of the container's server"),
        }
    }

    /// Says how to start the server.
    pub fn start_server_hint(self) -> &'static str {
        match self {
            Host => "`systemctl start cfgstored`",
            Container => "start its container",
        }
    }

    /// Names the command that shows the server's log.
    pub fn log_command(self) -> &'static str {
        match self {
            Host => "journalctl -u cfgstored",
            Container => "docker logs or kubectl logs",
        }
    }

    /// Says how to copy backups away from a *member*, a server with a replica of the store.
    pub fn copy_backups_hint(self) -> &'static str {
        match self {
            Host => {
                "put ETCD_ON_BACKUP=COMMAND in a member's /etc/cfgstore/member.env, and run `systemctl restart cfgstored`; see docs/operate/backup.md"
            }
            Container => {
                "copy one out of the container regularly, as in docs/operate/docker.md#run-in-production-with-docker-compose or docs/operate/kubernetes.md, or give a member's container the variable ETCD_ON_BACKUP=COMMAND"
            }
        }
    }

    /// Says how an application gets an environment.
    pub fn link_hint(self, environment: &str, directory: &str) -> String {
        match self {
            Host => format!("`sudo cfgctl env link {environment} {directory}`"),
            Container => {
                format!("CFGSTORE_ENVIRONMENT={environment} in its container (see docs/operate/docker.md)")
            }
        }
    }

    /// Returns the options that `cfgctl join` needs beside its token, to add a member (a server with a replica of the
    /// store).
    pub fn join_options(self) -> &'static str {
        match self {
            Host => "",
            Container => " --name NAME --address NAME",
        }
    }

    /// Says what to do about a host that has stopped reporting to the cluster.
    pub fn silent_host_hint(self) -> &'static str {
        match self {
            Host => {
                "start cfgstored there. If the host is gone for good, run `cfgctl cluster remove NAME`, or add --lost-after 1m"
            }
            Container => {
                "if the container still runs, it has old values until its network returns. If it was killed, run `cfgctl cluster remove NAME`, or add --lost-after 30s"
            }
        }
    }

    /// Says where a file can go that could not be written.
    pub fn save_elsewhere_hint(self, file: &Path) -> String {
        let name = Path::new("/dev/shm").join(file.file_name().unwrap_or_default());
        match self {
            Host => "name a file in a directory that you may write".to_owned(),
            Container => format!(
                "write {} instead, fetch it with `cat` under `docker exec` or `kubectl exec`, and delete it",
                name.display()
            ),
        }
    }

    /// Says what to do about a file that this user may not read.
    pub fn make_readable_hint(self) -> String {
        let user = crate::effective_user_id();
        match self {
            Host => format!("let user {user} read it"),
            Container => format!(
                "`docker cp` gives a file another owner than user {user}, so bring it with `docker exec -i NAME sh -c 'cat >/dev/shm/FILE' <FILE`"
            ),
        }
    }
}
