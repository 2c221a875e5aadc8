//! The messages of `cfgctl service`.

use cfgstore_client::services::Query;
use cfgstore_client::{Error, ErrorKind, Message, cause};

use crate::failure::Failure;

pub const INSTANCE_HAS_NO_CHECK: &str =
    "note: without a check, the instance stays listed after its program has ended";

pub fn agent_has_never_run() -> Message {
    cause!("this command needs the agent of this host, and none has run for these members")
        .hint("name its socket with --endpoints unix:///PATH, or run the command on the host of the instance")
}

const HOW_TO_REGISTER: &str = "`cfgctl service register NAME --port PORT` adds an instance";

pub fn no_services() -> String {
    format!("there is no service that you may read; {HOW_TO_REGISTER}")
}

pub fn no_local_instances() -> String {
    format!("this host has no instance that you may read; {HOW_TO_REGISTER}")
}

pub fn change_is_pending(reason: &str) -> String {
    format!(
        "warning: the change is pending, so look-ups do not show it yet; the agent keeps trying: {reason}"
    )
}

pub fn no_matching_instance(query: &Query) -> Failure {
    let (healthy, hint) = if query.all {
        ("", "`cfgctl service list` prints the services")
    } else {
        (
            "healthy ",
            "`cfgctl service find NAME --all` also prints critical instances",
        )
    };
    let tagged = if query.tags.is_empty() {
        ""
    } else {
        " with these tags"
    };
    let message = format!("service {:?} has no {healthy}instance{tagged}", query.name);
    Failure::from(Error::new(ErrorKind::NotFound, message)).with_hint(hint)
}
