//! The cases of [`DiskCopy`]: the bytes, the place and the mode of each purpose's file.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use cfgstore_client::environment::{Name, Text};
use cfgstore_client::host::HostPaths;

use super::Purpose::{Displaced, Exported, Private, Saved};
use super::{DiskCopy, PlainVariable, Purpose, SavedFolder};

const SAVED_HEADER: &str = "cfgstore saved copy 1";
const SAVED_JSON: &str = concat!(
    r#"{"cluster_id":1,"ancestors":[9],"revision":5,"digest":7,"stands_in":"master_key","keys":"","#,
    r#""entries":{"/shop/prod/env/":"{}","/shop/prod/env/HOST":"\"db\""}}"#,
);
const DISPLACED_JSON: &str = concat!(
    r#"{"until_unix_ms":3,"missing":["HOST"],"copy":{"cluster_id":1,"revision":5,"digest":7,"stands_in":null,"#,
    r#""keys":"","entries":{"/shop/prod/env/":"{}","/shop/prod/env/HOST":"\"db\""}}}"#,
);
const EXPORTED_JSON: &str = concat!(
    r#"{"environment":"shop/prod","cluster_id":1,"authorities":["CA"],"revision":5,"unix_ms":3,"declaration":"{}","#,
    r#""variables":{"HOST":"db","URL":"pw${$}{x}@${HOST:-a}"},"secrets":["URL"]}"#,
);

fn shop() -> Name {
    "shop/prod".parse().unwrap()
}

/// Returns a saved copy with one secret.
fn copy_with_password(password: &str) -> DiskCopy {
    let variable = PlainVariable {
        text: Text::literal(password),
        is_secret: true,
    };
    let variables = [("PASSWORD".to_owned(), variable)].into();
    DiskCopy::from_plaintext(Saved, &shop(), "{}".to_owned(), variables).unwrap()
}

/// Returns such a copy of a store at a revision.
pub(super) fn copy_at(cluster_id: u64, revision: i64) -> DiskCopy {
    DiskCopy {
        cluster_id,
        revision,
        ..copy_with_password("secret")
    }
}

fn file(header: &str, json: &str) -> String {
    format!("{header}\n{:08x}\n{json}\n", crc32c::crc32c(json.as_bytes()))
}

fn file_of(purpose: Purpose) -> String {
    match purpose {
        Saved | Private => file(SAVED_HEADER, SAVED_JSON),
        Displaced => file("cfgstore displaced values 1", DISPLACED_JSON),
        Exported => file("cfgstore exported copy 1", EXPORTED_JSON),
    }
}

fn copy_of(purpose: Purpose) -> DiskCopy {
    DiskCopy::decode(purpose, &shop(), file_of(purpose).as_bytes()).unwrap()
}

#[test]
fn each_file_opens_and_keeps_its_bytes() {
    for purpose in Purpose::ALL {
        let copy = copy_of(purpose);
        assert_eq!((copy.purpose, copy.cluster_id, copy.revision), (purpose, 1, 5));
        assert!(copy.is_usable(), "{purpose:?}");
        assert_eq!(copy.encode().unwrap(), file_of(purpose));
    }
}

#[test]
fn a_wrong_file_is_refused_with_its_reason() {
    let [saved, displaced, exported] = [Saved, Displaced, Exported].map(file_of);
    let other_version = "it is damaged, or of a newer version";
    let cases = [
        (Saved, "shop/prod", String::new(), other_version),
        (Saved, "shop/prod", displaced.clone(), other_version),
        (Saved, "shop/prod", saved.replace("HOST", "PORT"), "it is damaged"),
        (Saved, "shop/prod", file(SAVED_HEADER, "{}"), "it is damaged"),
        (Saved, "shop/test", saved.clone(), "it has another environment"),
        (Displaced, "shop/test", displaced, "it has another environment"),
        (Exported, "shop/prod", " \n".to_owned(), "it is empty"),
        (
            Exported,
            "shop/prod",
            "A=1".to_owned(),
            "it is another kind of file",
        ),
        (Exported, "shop/prod", saved, other_version),
        (
            Exported,
            "shop/test",
            exported,
            "it has the environment shop/prod instead of shop/test",
        ),
    ];
    for (purpose, name, text, reason) in cases {
        let decoded = DiskCopy::decode(purpose, &name.parse().unwrap(), text.as_bytes());
        assert_eq!(decoded.err().as_deref(), Some(reason), "{purpose:?}: {text}");
    }
}

#[test]
fn each_purpose_has_its_own_place() {
    // The folder's purpose, the copy's purpose, and the file with its mode unless the folder refuses the copy.
    let cases = [
        (Saved, Saved, Some(("saved/mirror/shop+prod", 0o644))),
        (
            Saved,
            Displaced,
            Some(("saved/mirror/shop+prod@before-restore", 0o600)),
        ),
        (Saved, Private, None),
        (Saved, Exported, None),
        (Private, Private, Some(("private-copies/mirror/shop+prod", 0o644))),
        (
            Private,
            Displaced,
            Some(("private-copies/mirror/shop+prod@before-restore", 0o600)),
        ),
        (Private, Saved, None),
    ];
    for (folder_purpose, purpose, expected) in cases {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o700)).unwrap();
        let paths = HostPaths::new(dir.path());
        let folder = match folder_purpose {
            Private => SavedFolder::for_container_server(&paths),
            _ => SavedFolder::of_mirror(&paths.mirror_link()),
        };
        folder.create().unwrap();
        assert!(SavedFolder::list_all(&paths) == [folder.clone()]);

        let copy = copy_of(purpose);
        let written = folder.write(&copy);
        assert_eq!(written.is_ok(), expected.is_some(), "{purpose:?}: {written:?}");
        if let Some((file, mode)) = expected {
            let metadata = dir.path().join(file).metadata().unwrap();
            assert_eq!(metadata.permissions().mode() & 0o777, mode, "{file}");
            assert!(
                folder.read_file(purpose, &shop()).unwrap() == Some(copy),
                "{file}"
            );
            assert_eq!(SavedFolder::environments_with_any_file(&paths), [shop()].into());
            folder.remove(&shop()).unwrap();
        }
        assert!(SavedFolder::environments_with_any_file(&paths).is_empty());
    }
}

#[test]
fn an_exported_secret_is_saved_encrypted() {
    let mut copy = copy_of(Exported);
    copy.purpose = Saved;
    assert!(copy.has_secrets());
    assert!(!copy.encode().unwrap().contains("pw$"));
}
