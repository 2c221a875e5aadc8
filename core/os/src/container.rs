//! Detects that the process runs in a container, and words advice for errors there. The usual advice does not apply,
//! because nobody can add a user to a group or change the mode of a mounted file.

use std::io;
use std::path::Path;

/// Returns whether this process runs in a container of Docker, Podman or Kubernetes.
pub fn is_in_container() -> bool {
    is_in_podman_or_kubernetes() || Path::new("/.dockerenv").exists()
}

/// Returns whether this process runs in a container of Podman or Kubernetes.
///
/// php-fpm clears the environment, so a pod is also recognised by the header that the kubelet writes into its hosts
/// file.
pub(crate) fn is_in_podman_or_kubernetes() -> bool {
    std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        || Path::new("/run/.containerenv").exists()
        || std::fs::read("/etc/hosts").is_ok_and(|hosts| hosts.starts_with(b"# Kubernetes-managed"))
}

/// Returns whether systemd runs here, so that this is a whole system even if it is in a container.
pub fn runs_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Returns the end of an error about a store that this user may not use or start. Outside a container, it is empty.
pub fn entrypoint_advice() -> &'static str {
    let advice = "; in a container, start the application with `cfgctl entrypoint`, which admits its own user, or \
        every user if root runs it (see docs/operate/docker.md)";
    if is_in_container() { advice } else { "" }
}

/// Says how to mount a secret so that this process can read it, and other users cannot.
pub fn secret_advice() -> String {
    let user = crate::effective_user_id();
    let group = rustix::process::getegid().as_raw();
    format!(
        "for a Kubernetes Secret, set `defaultMode: 0440` and `fsGroup: {group}`; for a Compose secret, give the file \
         on the host mode 0400 and the owner {user}"
    )
}

/// Describes why a file with a secret cannot be read.
pub fn explain_unreadable(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied if is_in_container() => format!("{error}; {}", secret_advice()),
        _ => error.to_string(),
    }
}
