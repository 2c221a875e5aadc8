//! Metrics of users and of the audit log.

use crate::audit::Event;
use crate::context::Context;
use crate::metrics::page::Page;

pub(super) fn auth(page: &mut Page, ctx: &Context) {
    let state = ctx.member.state();
    page.gauge(
        "etcd_debugging_auth_revision",
        "Revision of the users and roles.",
        state.auth().revision(),
    );
    page.gauge(
        "cfgstore_auth_enabled",
        "Whether authentication is enabled.",
        u8::from(state.auth().is_enabled()),
    );
    let name = "cfgstore_audit_events_total";
    page.family(
        name,
        "counter",
        "Number of logins, refusals and administrative calls.",
    );
    for event in Event::ALL {
        page.sample(name, &[("event", event.name())], ctx.audit.counts(event).total);
    }
    let name = "cfgstore_audit_omitted_total";
    page.family(
        name,
        "counter",
        "Number of events that exceeded the rate limit of the audit log.",
    );
    for event in Event::ALL {
        page.sample(name, &[("event", event.name())], ctx.audit.counts(event).omitted);
    }
}
