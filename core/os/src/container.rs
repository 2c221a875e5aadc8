//! Advice for errors in a container, where nobody can add a user to a group or change the mode of a mounted file.

use std::io;
use std::path::Path;

/// Docker, Podman and Kubernetes leave these marks. php-fpm clears the environment, so a pod also counts by the
/// header that the kubelet writes into its hosts file.
pub fn is_inside() -> bool {
    is_of_podman_or_kubernetes() || Path::new("/.dockerenv").exists()
}

pub(crate) fn is_of_podman_or_kubernetes() -> bool {
    std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        || Path::new("/run/.containerenv").exists()
        || std::fs::read("/etc/hosts").is_ok_and(|hosts| hosts.starts_with(b"# Kubernetes-managed"))
}

/// Returns whether this is a whole system.
pub fn runs_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Ends an error about a store that this user may not use or start. Outside a container, it is empty.
pub fn entrypoint_advice() -> &'static str {
    let advice = "; in a container, start the application with `cfgctl entrypoint`, which admits its own user, or \
        every user if root runs it (see docs/containers.md)";
    if is_inside() { advice } else { "" }
}

/// Says how to mount a secret so that this process can read it, and other users cannot.
pub fn secret_advice() -> String {
    let (user, group) = (crate::effective_user_id(), rustix::process::getegid().as_raw());
    format!(
        "for a Kubernetes Secret, set `defaultMode: 0440` and `fsGroup: {group}`; for a Compose secret, give the file \
         on the host mode 0400 and the owner {user}"
    )
}

/// Describes why a file with a secret cannot be read.
pub fn explain_unreadable(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied if is_inside() => format!("{error}; {}", secret_advice()),
        _ => error.to_string(),
    }
}
