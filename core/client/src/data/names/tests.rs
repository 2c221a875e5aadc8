use std::collections::BTreeMap;

use cfgstore_paths::Layers;
use cfgstore_seal::is_envelope;

use super::*;
use crate::error::ErrorKind::{self, Denied, InvalidArgument, NotFound, Sealed};

const SEALED: &str = r#"{"$sealed":"v1.a.b.c"}"#;

/// All keys are at revision 7. Those that begin with `p/private` are not readable, unless they have a dot.
struct Store(BTreeMap<Vec<u8>, Vec<u8>>);

impl Keys for Store {
    fn get(&self, key: &[u8]) -> Option<Stored<'_>> {
        self.0.get(key).map(|value| Stored {
            value,
            is_sealed: is_envelope(value),
            unopened: None,
            create_revision: 7,
            mod_revision: 7,
            lease: 0,
        })
    }

    fn may_read(&self, key: &[u8]) -> bool {
        !key.starts_with(b"p/private") || key.contains(&b'.')
    }
}

fn plan(stored: &[(&str, &str)], merge: bool, txn: &Txn) -> Result<Plan> {
    let layers = Layers::new(vec![b"p/".to_vec(), b"b/".to_vec()], merge).unwrap();
    let entries = stored
        .iter()
        .map(|(key, value)| (key.as_bytes().to_vec(), value.as_bytes().to_vec()));
    let request = txn.to_names(&layers, &Keyspace::new(b"p/".to_vec()).unwrap())?;
    Plan::new(&request, &Store(entries.collect()))
}

/// Returns the planned writes as `key=value` or `-key`.
fn writes(stored: &[(&str, &str)], merge: bool, txn: &Txn) -> std::result::Result<String, ErrorKind> {
    let plan = plan(stored, merge, txn).map_err(|error| error.kind)?;
    if !plan.false_conditions.is_empty() {
        return Err(ErrorKind::Conflict);
    }
    if let Some(objection) = plan.objection {
        return Err(objection.kind);
    }
    let text = String::from_utf8_lossy;
    let writes = plan.txn.values().map(|(key, value, _)| match value {
        Some(value) => format!("{}={}", text(key), text(value)),
        None => format!("-{}", text(key)),
    });
    Ok(writes.collect::<Vec<_>>().join(" "))
}

fn put(name: &str) -> Txn {
    Txn::new().put(name, "9")
}

fn set(name: &str) -> Txn {
    Txn::new().set(name, "9")
}

fn delete(name: &str) -> Txn {
    Txn::new().delete(name)
}

#[test]
fn a_name_is_a_field_only_in_a_document() {
    let stored = [
        ("p/db", r#"{"a":1,"list":[1,2,3],"old":1}"#),
        ("p/db.old", "2"),
        ("p/number", "1"),
    ];
    let hour = Some(std::time::Duration::from_secs(3600));
    for (txn, expected) in [
        (put("db.a"), Ok(r#"p/db={"a":9,"list":[1,2,3],"old":1}"#)),
        (
            Txn::new().put("db.a", "text"),
            Ok(r#"p/db={"a":"text","list":[1,2,3],"old":1}"#),
        ),
        (put("db.new"), Err(InvalidArgument)),
        (
            set("db.new"),
            Ok(r#"p/db={"a":1,"list":[1,2,3],"old":1,"new":9}"#),
        ),
        (delete("db.a"), Ok(r#"p/db={"list":[1,2,3],"old":1}"#)),
        (delete("db.new"), Ok("")),
        (Txn::new().remove("db.new"), Err(NotFound)),
        (put("db.old"), Ok("p/db.old=9")),
        (delete("db.old"), Ok("-p/db.old")),
        (put("number.a"), Ok("p/number.a=9")),
        (set("number.a"), Err(InvalidArgument)),
        (put("none.a"), Ok("p/none.a=9")),
        (set("none.a"), Err(NotFound)),
        (Txn::new().put_bytes("db.a", "9", None), Err(InvalidArgument)),
        (Txn::new().put_expiring("db.a", "9", hour), Err(InvalidArgument)),
        (
            delete("db.list.0").delete("db.list.2").put("db.list.1", "9"),
            Ok(r#"p/db={"a":1,"list":[9],"old":1}"#),
        ),
        (put("db.a").delete("db"), Err(InvalidArgument)),
        (put("none.b").put("none", "{}"), Err(InvalidArgument)),
        (delete("none.a").put("none", r#"{"a":1}"#), Err(InvalidArgument)),
        (put("none.a").put("none", r#"{"a":1}"#), Err(InvalidArgument)),
        (put("db.list").put("db.list.0", "1"), Err(InvalidArgument)),
    ] {
        assert_eq!(
            writes(&stored, false, &txn),
            expected.map(String::from),
            "{txn:?}"
        );
    }
}

#[test]
fn a_condition_on_a_field_compares_its_document() {
    let stored = [("p/db", r#"{"a":1}"#), ("b/base", r#"{"a":1}"#)];
    for (name, revision, holds) in [
        ("db.a", 7, true),
        ("db.a", 6, false),
        ("db.a", 0, false),
        ("db.a", Txn::MUST_EXIST, true),
        ("db.b", 7, true),
        ("db.b", 0, true),
        ("db.b", Txn::MUST_EXIST, false),
        ("base.a", 0, true),
    ] {
        let planned = plan(&stored, true, &Txn::new().if_revision(name, revision)).unwrap();
        assert_eq!(planned.false_conditions.is_empty(), holds, "{name} {revision}");
    }
}

#[test]
fn an_inherited_field_is_overridden_only_with_merge() {
    let stored = [
        ("b/db", r#"{"a":1,"list":[1,2]}"#),
        ("b/mail", r#"{"a":1,"b":2}"#),
        ("p/mail", r#"{"a":3}"#),
        ("b/key.a", "1"),
        ("b/secret", SEALED),
    ];
    for (txn, merged, unmerged) in [
        (put("db.a"), Ok(r#"p/db={"a":9}"#), Err(InvalidArgument)),
        (set("db.new"), Ok(r#"p/db={"new":9}"#), Err(InvalidArgument)),
        (put("db.new"), Err(InvalidArgument), Err(InvalidArgument)),
        (
            set("db.list.1"),
            Ok(r#"p/db={"list":[1,9]}"#),
            Err(InvalidArgument),
        ),
        (delete("db.a"), Err(InvalidArgument), Err(InvalidArgument)),
        (put("mail.b"), Ok(r#"p/mail={"a":3,"b":9}"#), Err(InvalidArgument)),
        (delete("mail.b"), Err(InvalidArgument), Ok("")),
        (put("key.a"), Ok("p/key.a=9"), Ok("p/key.a=9")),
        (put("secret.a"), Err(Sealed), Err(Sealed)),
    ] {
        assert_eq!(writes(&stored, true, &txn), merged.map(String::from), "{txn:?}");
        assert_eq!(
            writes(&stored, false, &txn),
            unmerged.map(String::from),
            "{txn:?}"
        );
    }
}

#[test]
fn plaintext_replaces_no_encrypted_value() {
    let stored = [("p/secret", SEALED), ("p/private", SEALED)];
    for txn in [put("secret"), set("secret"), put("secret.a"), put("private")] {
        assert_eq!(writes(&stored, false, &txn), Err(Sealed), "{txn:?}");
    }
    assert!(writes(&stored, false, &put("secret").allow_plaintext()).is_ok());
    assert!(writes(&stored, false, &Txn::new().put("secret", SEALED)).is_ok());
}

#[test]
fn a_key_is_written_beside_an_unreadable_document_unless_it_would_hide_a_field() {
    let stored = [("p/private", r#"{"a":1}"#)];
    assert_eq!(
        writes(&stored, false, &put("private.b")).unwrap(),
        "p/private.b=9"
    );
    assert_eq!(writes(&stored, false, &put("private.a")), Err(Denied));
    assert_eq!(writes(&stored, false, &delete("private.a")), Err(Denied));
}

#[test]
fn a_new_key_is_guarded_against_a_document_that_appears() {
    let planned = plan(&[], false, &put("a.b.c")).unwrap();
    assert_eq!(
        Vec::from_iter(planned.txn.compared_keys()),
        [&b"p/a"[..], b"p/a.b"]
    );
}

#[test]
fn the_search_of_documents_is_limited() {
    let document = format!(r#"{{"a":"{}"}}"#, "x".repeat(1 << 20));
    let deep = format!("db.{}", ["a"; 15].join("."));
    let txn = (0..20).fold(Txn::new(), |txn, _| txn.if_absent(&deep));
    assert_eq!(
        writes(&[("p/db", &document)], false, &txn),
        Err(ErrorKind::TooLarge)
    );
}
