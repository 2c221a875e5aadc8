//! What a container's entrypoint, its worker and its agent tell each other, in two files of the container's directory.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::time::Duration;

use cfgstore_client::container;

use crate::{Tag, Values};

const MAIN_WORKER: &str = "main-worker";
/// That file has the stage and the word of the values.
const LENGTH: usize = 9;
const OUTRANKED: &str = "outranked";
/// A worker that blocks on its queue never says that it works.
const MAX_START: Duration = Duration::from_secs(30);

/// How far the [`MainWorker`] has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// A value may still make it fail.
    Starting = 1,
    /// It has run its loop for some seconds.
    Working,
    /// It stops, because its variables have changed.
    Leaving,
    /// It has ended soon after its start, and the container with it.
    Failed,
}

/// The queue worker that is the container's command, or that its start script waits for.
#[derive(Clone, Copy)]
pub struct MainWorker {
    /// What it does.
    pub stage: Stage,
    /// What it has started with.
    pub values: Values,
}

impl MainWorker {
    /// Creates the file. A start script may run the worker as any user.
    pub fn prepare() -> io::Result<()> {
        File::create(container::dir()?.join(MAIN_WORKER))?.set_permissions(Permissions::from_mode(0o666))
    }

    /// Returns whether this process runs in a container with that file.
    pub fn is_expected() -> bool {
        container::file(MAIN_WORKER).is_some()
    }

    /// After a failure, the container ends with its worker, as it does with any other command.
    pub fn announce(self) {
        let content = [&[self.stage as u8], &self.values.word().to_le_bytes()[..]].concat();
        if let Some(path) = container::file(MAIN_WORKER) {
            let _ = File::options()
                .write(true)
                .open(path)
                .and_then(|it| it.write_all_at(&content, 0));
        }
    }

    /// Keeps the last announcement from expiring. Horizon's master does so, because it outlives workers that all fail.
    pub fn prolong() {
        if let Some(path) = container::file(MAIN_WORKER) {
            // Setting the length updates the time, even for a user who does not own the file.
            let _ = File::options()
                .write(true)
                .open(path)
                .and_then(|it| it.set_len(LENGTH as u64));
        }
    }

    /// Ends the start of a Horizon, on behalf of one of its workers.
    pub fn confirm() {
        if let Some((master, _)) = MainWorker::read()
            && master.stage == Stage::Starting
        {
            MainWorker {
                stage: Stage::Working,
                ..master
            }
            .announce();
        }
    }

    /// Returns the last announcement and its age.
    pub fn read() -> Option<(MainWorker, Duration)> {
        let (mut file, mut content) = (File::open(container::file(MAIN_WORKER)?).ok()?, [0; LENGTH]);
        file.read_exact(&mut content).ok()?;
        let [stage, word @ ..] = content;
        let stage = [Stage::Starting, Stage::Working, Stage::Leaving, Stage::Failed]
            .into_iter()
            .find(|it| *it as u8 == stage)?;
        let age = file
            .metadata()
            .ok()?
            .modified()
            .ok()?
            .elapsed()
            .unwrap_or_default();
        Some((
            MainWorker {
                stage,
                values: Values::of_word(u64::from_le_bytes(word)),
            },
            age,
        ))
    }

    /// Returns the values with which it has failed.
    pub fn failed() -> Option<Values> {
        MainWorker::read()
            .filter(|it| it.0.stage == Stage::Failed)
            .map(|it| it.0.values)
    }

    /// Returns its environment until it has shown that it works.
    pub(crate) fn unproven() -> Option<Tag> {
        MainWorker::read()
            .filter(|(it, age)| it.stage != Stage::Working && *age < MAX_START)
            .map(|it| it.0.values.tag)
    }
}

/// Notes the stored variables to which the container itself gives other values.
pub fn note_outranked(tag: Tag, names: &str) -> io::Result<()> {
    let path = container::dir()?.join(OUTRANKED);
    cfgstore_os::replace_file(&path, format!("{} {names}", tag.0).as_bytes(), 0o644)?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}

pub(crate) fn outranked() -> Option<(Tag, String)> {
    let text = fs::read_to_string(container::file(OUTRANKED)?).ok()?;
    let (tag, names) = text.split_once(' ').filter(|it| !it.1.is_empty())?;
    Some((Tag(tag.parse().ok()?), names.into()))
}
