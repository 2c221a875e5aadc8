//! A worker that stops for a change leaves a note, and the one that takes its place removes it.
//!
//! A note that remains shows that nothing has restarted the worker.

use cfgstore_common::fnv1a;
use cfgstore_links::frameworks::{self, laravel};
use cfgstore_links::{Command, Link, Place, Role};
use cfgstore_usage::notes::{Departure, Event, Note};

use super::notes;
use crate::module::globals;

pub struct Succession {
    own: Departure,
    /// The note of the worker that this one replaces, until this one has shown that it works.
    predecessor: Option<Note>,
}

impl Succession {
    /// Returns `None` for a command that is no worker, that is meant to end soon, or that Horizon supervises.
    pub fn begin(link: &Link, command: &Command, role: Role) -> Option<Succession> {
        let ends_soon = |argument: &String| laravel::ENDING_OPTIONS.contains(&argument.as_str());
        let is_child_of_horizon = command.subcommand().starts_with("horizon:");
        if !role.is_queue_worker() || is_child_of_horizon || command.arguments.iter().any(ends_soon) {
            return None;
        }

        let own = Departure {
            name: frameworks::public_name(command, command.name()),
            // Another argument could be a password, which a whole hash would help to guess.
            arguments: fnv1a(command.arguments.join("\0").as_bytes()) % (1 << 16),
            process: std::process::id(),
            successor: None,
        };
        let predecessor =
            notes::mirror_dir().and_then(|dir| Note::succeed(&dir, link, own.arguments).ok()?);
        Some(Succession { own, predecessor })
    }

    /// Ends the wait for a successor.
    pub fn confirm(&mut self) {
        if let Some(note) = self.predecessor.take()
            && let Some(dir) = notes::mirror_dir()
        {
            // The note has no effect while this process runs.
            let _ = note.remove(&dir);
        }
    }

    /// Begins the wait for a successor, unless that would have no link and so could not answer.
    pub fn leave(mut self, place: &Place) {
        self.confirm();
        let links = globals().env.links.known.borrow();
        if links.covering(&place.path).is_some() || place.link.is_of_everything() {
            drop(links);
            notes::save(&place.link, Event::Left(self.own));
        }
    }
}
