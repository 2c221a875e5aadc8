//! The purposes for which a [`DiskCopy`](super::DiskCopy) is kept, and how each of them is stored.
//!
//! A new kind of copy is a row in [`Purpose::storage`]. If it needs other fields in its file, it also gets a [`Shape`]
//! in `format.rs`.

use cfgstore_os::data_dir::{PRIVATE_COPIES, SAVED};

/// Why a copy is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The programs of a host start from it while they have no mirror, as after a reboot during an outage.
    Saved,
    /// The server of a container keeps it, only to find the values that a restore displaces. No program reads it.
    Private,
    /// It has the values from before a restore, which the host holds on to, and an administrator can import again.
    Displaced,
    /// An administrator has exported it, so that a new container can start during an outage.
    Exported,
}

/// How the copies of one purpose are stored. Their files have these bytes in every release.
pub(super) struct Storage {
    /// The file's first line.
    pub header: &'static str,
    pub shape: Shape,
    pub place: Place,
}

/// The JSON in a file.
pub(super) enum Shape {
    /// The stored values, with their encryption keys.
    Encrypted,
    /// The same, beside the time of their removal and the names that the store lacks.
    Expiring,
    /// The decrypted values. The environment's keys must not travel with them, because those would also reveal later
    /// values.
    Plaintext,
}

/// Where a file lies, and who can read it.
pub(super) enum Place {
    /// In the folder of one mirror, below this subdirectory of the data directory. The folder decides who reads it.
    FolderBelow(&'static str),
    /// Beside such a file, with this suffix, which must be invalid in an environment's name. Only the server's user can
    /// read it, so it does not matter whom the folder admits later.
    Beside(&'static str),
    /// Wherever its user puts it. It may pass through the shell or the editor of any system.
    Anywhere,
}

impl Purpose {
    pub(super) const ALL: [Purpose; 4] = [
        Purpose::Saved,
        Purpose::Private,
        Purpose::Displaced,
        Purpose::Exported,
    ];

    pub(super) fn storage(self) -> Storage {
        match self {
            Purpose::Saved => Storage {
                header: "cfgstore saved copy 1",
                shape: Shape::Encrypted,
                place: Place::FolderBelow(SAVED),
            },
            Purpose::Private => Storage {
                header: "cfgstore saved copy 1",
                shape: Shape::Encrypted,
                place: Place::FolderBelow(PRIVATE_COPIES),
            },
            Purpose::Displaced => Storage {
                header: "cfgstore displaced values 1",
                shape: Shape::Expiring,
                place: Place::Beside("@before-restore"),
            },
            Purpose::Exported => Storage {
                header: "cfgstore exported copy 1",
                shape: Shape::Plaintext,
                place: Place::Anywhere,
            },
        }
    }

    /// Returns the suffix of its files, if they lie [beside](Place::Beside) others.
    pub(super) fn suffix(self) -> Option<&'static str> {
        match self.storage().place {
            Place::Beside(suffix) => Some(suffix),
            Place::FolderBelow(_) | Place::Anywhere => None,
        }
    }
}
