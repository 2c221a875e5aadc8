//! Turns the [notes](crate::notes) that PHP has left about one environment into findings for the host's status.
//!
//! A note outlasts its process, and may outlast its cause too. So each function checks that the note still holds: that
//! its link exists, that its file is unchanged, or that no other worker has taken over.
//!
//! A finding is a [`Laggard`] if it may keep old values in use, and otherwise a [`Remark`].

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_links::Link;

use crate::notes::{Event, Note, Notes, Stage, WORKER_RESTART_TIMEOUT, WORKER_START_TIMEOUT, WorkerStatus};
use crate::{
    Cause, EnvironmentTag, Laggard, Processes, Remark, RemarkKind, ValuesId, edited_laggard, new_laggard,
};

/// How long a missing worker is reported. The same limit applies to a note about a file that the server cannot see.
const MAX_NOTE_AGE: Duration = Duration::from_secs(24 * 3_600);
const MAX_TEXT_CHARS: usize = 120;
const MAX_SERVERS_PER_LINK: usize = 3;

/// Returns the notes about an environment whose link still exists. `links` are the environment's.
pub fn notes_of_existing_links<'a>(notes: &'a Notes, environment: &Name, links: &[&Link]) -> Vec<&'a Note> {
    let link_exists = |note: &&Note| {
        // A link from `cfgstore.environment` has the directory `/`. It is in no file, and so always counts.
        let is_from_ini_setting = note.directory.parent().is_none();
        is_from_ini_setting || links.iter().any(|link| note.belongs_to(link))
    };
    let own_notes = notes
        .iter()
        .filter(|note| note.environment == environment.as_str());
    own_notes.filter(link_exists).collect()
}

/// Returns whether the file of a note is unchanged. If the server cannot see the file, the note counts for a while.
fn still_holds(note: &Note) -> bool {
    note.is_file_unchanged().unwrap_or(note.age() < MAX_NOTE_AGE)
}

/// Returns the configuration caches of Laravel that requests have loaded from disk, except those that the link permits
/// with `keep-config-cache`.
pub fn unexpected_caches(notes: &[&Note], links: &[&Link]) -> Vec<Laggard> {
    let mut found = Vec::new();
    for note in notes {
        let Event::OwnCache { file } = &note.event else {
            continue;
        };
        let is_kept = |link: &&Link| note.belongs_to(link) && link.keeps_cache_at(file);
        if !links.iter().any(is_kept) && still_holds(note) {
            found.push(new_laggard(Cause::OwnCache, &file.to_string_lossy()));
        }
    }
    found
}

/// Returns whether the process of a worker's note runs. The snapshot of the processes cannot know a worker that has
/// started after it was taken, so such a worker counts as running.
fn is_running(note: &Note, worker: &WorkerStatus, processes: &Processes, tag: EnvironmentTag) -> bool {
    processes.has_record(worker.process, tag)
        || (worker.stage == Stage::Starting && note.boot_ms >= processes.boot_ms)
}

/// Returns the queue workers that are in their first attempt after a change, and have not come up yet. Those in a later
/// attempt are [`missing_workers`].
pub fn starting_workers(notes: &[&Note], processes: &Processes, expected: ValuesId) -> Vec<Laggard> {
    let mut by_name = BTreeMap::<&str, Laggard>::new();
    for note in notes {
        let Some(worker) = note.worker() else {
            continue;
        };
        let is_starting = match worker.stage {
            // A successor records its values just before it takes the note over.
            Stage::Left => {
                let mut all = processes.with_values();
                note.age() < WORKER_RESTART_TIMEOUT
                    && all.any(|(process, values)| process.id == worker.process && values == expected)
            }
            Stage::Starting => {
                worker.is_awaited
                    && worker.predecessor == Some(Stage::Left)
                    && is_running(note, worker, processes, expected.tag)
            }
            Stage::Working | Stage::Failed => false,
        };
        if is_starting {
            let first = Laggard {
                process: worker.process,
                ..new_laggard(Cause::Starting, &worker.name)
            };
            by_name.entry(&worker.name).or_insert(first).count += 1;
        }
    }
    by_name.into_values().collect()
}

/// Returns the queue workers that have exited for a change or failed to start, and that no working successor has
/// replaced.
pub fn missing_workers(notes: &[&Note], processes: &Processes, tag: EnvironmentTag) -> Vec<Remark> {
    let mut by_name = BTreeMap::<(&str, bool, bool), Remark>::new();
    for note in notes.iter().filter(|note| note.age() < MAX_NOTE_AGE) {
        let Some(worker) = note.worker() else {
            continue;
        };

        // A worker in a crash loop is often seen running, in the middle of its next start. It still counts as
        // missing.
        let is_retry = worker.stage == Stage::Starting
            && matches!(worker.predecessor, Some(Stage::Starting | Stage::Failed))
            && (worker.is_awaited || note.age() < WORKER_START_TIMEOUT);
        let runs = is_running(note, worker, processes, tag);
        if (runs && !is_retry) || worker.stage == Stage::Working {
            continue;
        }

        let has_failed = worker.stage != Stage::Left;
        let is_retrying = runs || worker.is_between_attempts(note.age());
        // Workers with the same name and fate are counted in one remark.
        let new_group = Remark {
            has_failed,
            is_retrying,
            ..new_remark(RemarkKind::WorkerLeft, &worker.name, "", note.age())
        };
        let group = by_name
            .entry((&worker.name, has_failed, is_retrying))
            .or_insert(new_group);
        group.count += 1;
        group.age_secs = group.age_secs.min(note.age().as_secs() as u32);
    }
    by_name.into_values().collect()
}

/// Returns the edits of dotenv files for which nobody has chosen yet between the file and the store.
pub fn undecided_edits(notes: &[&Note]) -> Vec<Laggard> {
    let mut found = Vec::new();
    for note in notes {
        if let Event::Edited { file, names, .. } = &note.event
            && !names.is_empty()
            && note.is_file_unchanged() != Some(false)
        {
            found.push(edited_laggard(file, names));
        }
    }
    found
}

/// Returns the dotenv files with which the application does not start. Each is listed until it changes again.
pub fn broken_files(notes: &[&Note]) -> Vec<Remark> {
    let mut found = Vec::new();
    for note in notes {
        if let Event::Broken { file, .. } = &note.event
            && still_holds(note)
        {
            found.push(new_remark(
                RemarkKind::BrokenFile,
                &file.to_string_lossy(),
                "",
                note.age(),
            ));
        }
    }
    found
}

/// Says for each link which servers have answered its last requests, or that none has been seen.
pub fn request_remarks(notes: &[&Note], links: &[&Link]) -> Vec<Remark> {
    let mut by_directory = BTreeMap::<_, Vec<_>>::new();
    by_directory.extend(links.iter().map(|link| (&link.directory, Vec::new())));
    for note in notes {
        if let Event::Served { server, .. } = &note.event {
            let servers = by_directory.entry(&note.directory).or_default();
            servers.push((note.age(), server));
        }
    }

    let has_one_link = by_directory.len() == 1;
    let mut found = Vec::new();
    for (directory, mut servers) in by_directory {
        // The directory is named only where it tells links apart.
        let directory = if has_one_link {
            Default::default()
        } else {
            directory.to_string_lossy()
        };
        if servers.is_empty() {
            found.push(new_remark(RemarkKind::Unserved, &directory, "", Duration::ZERO));
        }

        servers.sort();
        for (age, server) in servers.into_iter().take(MAX_SERVERS_PER_LINK) {
            found.push(new_remark(RemarkKind::Served, &directory, server, age));
        }
    }
    found
}

/// Builds a remark, and shortens its texts. `name` is its subject, such as a file. `detail` may be empty.
fn new_remark(kind: RemarkKind, name: &str, detail: &str, age: Duration) -> Remark {
    Remark {
        kind: kind.into(),
        name: name.chars().take(MAX_TEXT_CHARS).collect(),
        detail: detail.chars().take(MAX_TEXT_CHARS).collect(),
        age_secs: age.as_secs() as u32,
        ..Remark::default()
    }
}
