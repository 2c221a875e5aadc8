//! Removes the saved copies that a change of the links leaves unused. The server does so too, but it may be stopped.

use cfgstore_links::{Link, Links};
use cfgstore_saved::Folder;

use crate::arguments::Connection;
use crate::clients;
use crate::views::host_server::expected_place;

/// Returns a warning for each copy that remains.
pub fn remove_unused(connection: &Connection, former: &[Link], all: &Links) -> Vec<String> {
    let place = clients::options(connection, false)
        .ok()
        .and_then(|it| expected_place(&it));
    let folders = place.map(|(paths, _)| Folder::all(&paths)).unwrap_or_default();
    let unused = former
        .iter()
        .filter(|old| all.lines().iter().all(|it| !it.has_environment_of(old)));
    let remove = |link: &Link| {
        let name = link.environment().parse().ok()?;
        let error = folders.iter().try_for_each(|it| it.remove(&name)).err()?;
        Some(format!(
            "the saved copy of {name} remains until cfgstored removes it: {error}"
        ))
    };
    unused.filter_map(remove).collect()
}
