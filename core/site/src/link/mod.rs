//! Checks, makes and removes links, and finds out who can read their secrets.
//!
//! A *link* is a line in this host's file of links. PHP's extension gives the variables of its environment to the
//! scripts in its directory. `make` and `unlink` change the file, `health` examines it for `doctor`, and the other
//! modules are their steps.

mod file;
mod finding;
mod folders;
mod options;
mod users;

mod stored;

mod application;
mod comparison;
mod config_cache;
mod edits;
mod exposure;
mod lines;
mod running;
mod saved;
mod serving;
mod trial;

mod group;
mod web_users;

mod admissions;
mod check;
mod leaving;
mod neighbours;
mod usage;

mod admit;
mod health;
mod make;
mod unlink;

pub use admit::{Admission, admit_web_user};
pub use config_cache::{CacheAdvice, LinkedCache, inspect_config_caches};
pub(crate) use edits::with_site_edits;
pub use edits::{IneffectiveEdit, find_edited_names, find_ineffective_edits};
pub use exposure::{AccessRoute, ExcessAccess, Exposure, RemedyStep, WebServer};
pub use file::LinksFile;
pub use finding::{DeletionAdvice, LinkChangeError, LinkFinding, LinkVerdict, ValueNote};
pub(crate) use folders::find_escaping_symlink;
pub use folders::find_uncovered_target;
pub use group::{GroupUser, find_web_users_in_group};
pub use health::{LinkHealth, StaleUser, examine_links, find_stale_users, mark_pools_without_links};
pub use lines::{NewLines, covered_copies};
pub use make::{CheckedLinks, NewLinks, WrittenLinks, check_dry_run};
pub use options::LinkOptions;
pub use running::{RunningCommand, commands_without_restart, find_running_commands};
pub use serving::{HostServers, PropagationBlocker, ServedRequest, SiteServers, find_propagation_blockers};
pub use stored::{find_host_overrides, read_environment};
pub use trial::{ProbeRequest, TrialResult, read_program_variables};
pub use unlink::{Unlinked, unlink};
pub use usage::{HostUsage, environment_of};
pub use web_users::{LostKeys, find_lost_keys, find_web_users};

pub(crate) use admissions::UserAccessError;
pub(crate) use admit::{AdmitError, TrialFailure};
pub(crate) use application::parse_apache_set_env;
pub(crate) use check::probe_links;
pub(crate) use finding::collect_non_empty;
pub(crate) use make::LinkCheckFailed;
pub(crate) use neighbours::check_covers_only_target;
pub(crate) use stored::value_notes;
pub(crate) use unlink::find_site_links;
pub(crate) use users::{ValueFiles, linked_user_ids};
