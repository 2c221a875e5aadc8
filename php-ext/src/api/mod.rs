//! The classes that PHP code sees. `cfgstore.stub.php` documents them.

mod change_set;
pub mod client;
mod diff;
mod entry;
pub mod exceptions;
mod flags;
pub mod getters;
mod history;
mod interfaces;
pub mod lock;
mod notifications;
mod protection;
mod recipes;
mod retention;
mod schema;
mod services;
mod session;
pub mod status;
mod transaction;
mod value_watch;
mod view;
mod watch;

use crate::engine::class::{Class, register_enum};

pub fn register() -> ext_php_rs::error::Result<()> {
    exceptions::register()?;
    register_enum::<watch::ChangeType>()?;
    register_enum::<diff::DifferenceType>()?;
    register_enum::<notifications::EventType>()?;
    entry::Entry::register()?;
    flags::FlagDetails::register()?;
    diff::Difference::register()?;
    history::BlamedValue::register()?;
    history::HistoryEntry::register()?;
    notifications::DeadLetter::register()?;
    notifications::Notification::register()?;
    protection::Protection::register()?;
    retention::Retention::register()?;
    schema::Schema::register()?;
    status::Status::register()?;
    watch::Change::register()?;
    Class::register_native::<transaction::Transaction>(|_| ())?;
    Class::register_native::<watch::Subscription>(|_| ())?;
    Class::register_native::<watch::Watch>(watch::install_handlers)?;
    value_watch::register()?;
    change_set::register()?;
    lock::register()?;
    recipes::register()?;
    services::register()?;
    let view = Class::register_native::<view::View>(|_| ())?;
    getters::make_defaults_nullable(view);
    flags::widen_default_parameters(view);
    client::register()?;
    interfaces::register()
}
