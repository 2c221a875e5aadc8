//! Metrics of the audit log.

use crate::audit::{AuditLog, Event};
use crate::metrics::{Collector, Samples, catalog};

impl Collector for AuditLog {
    fn collect(&self, samples: &mut Samples) {
        for event in Event::ALL {
            let counts = self.counts(event);
            samples.add(&catalog::AUDIT_EVENTS, &[event.name()], counts.total);
            samples.add(&catalog::AUDIT_OMITTED, &[event.name()], counts.omitted);
        }
    }
}
