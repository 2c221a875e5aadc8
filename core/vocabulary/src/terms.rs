//! The levels and topics of findings, and the states of machines. Responses and metrics have them by name.

use serde::{Deserialize, Serialize};

/// Declares enums whose variants are sent and parsed by their names in lower case.
macro_rules! named_enums {
    ($($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident),+ $(,)? })+) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "lowercase")]
        #[allow(missing_docs)]
        pub enum $name { $($(#[$variant_doc])* $variant),+ }

        impl $name {
            /// Every value.
            pub const ALL: &[$name] = &[$($name::$variant),+];

            /// Returns the name in responses and metrics, so a released variant cannot be renamed.
            pub fn name(self) -> String {
                format!("{self:?}").to_lowercase()
            }

            /// Returns `None` for a name that this version does not know.
            pub fn of(name: &str) -> Option<$name> {
                $name::ALL.iter().copied().find(|value| value.name() == name)
            }
        }
    )+};
}

named_enums! {
    /// The severity of a finding, from the lowest to the highest.
    Level {
        /// A check has passed.
        Ok,
        /// Something may be intended. It raises no alert.
        Advice,
        /// A check could not be made.
        Unexamined,
        /// Something needs attention.
        Warning,
        /// Something fails now. Only this makes a cluster unhealthy, and fails `cfgctl doctor`.
        Problem,
    }
    /// The subject of a finding.
    Topic {
        Leader, Member, Address, Stall, Alarm, Mirror, Host, Clone, Secrets, Token, Certificate, Backup, Restore,
        Exposure, Rights, Store, Php, Python, Server, Cluster, Space, Versions, Service,
    }
    /// The state of a member or an application host.
    NodeState { Up, Joining, Unknown, Down, Stalled, Behind, Gone }
    /// The state of a process that reports which revision it has. It is updating if it follows the store, but has not
    /// reported the last write.
    HostState { Current, Updating, Behind, Silent, Stopped, Replaced }
}

impl Topic {
    /// Returns whether only `cfgctl doctor` examines this topic. Each of the others has a series in the health metric.
    pub fn is_only_for_doctor(self) -> bool {
        use Topic::{Cluster, Php, Python, Server, Service, Space, Store, Versions};
        matches!(
            self,
            Store | Php | Python | Server | Cluster | Space | Versions | Service
        )
    }
}
