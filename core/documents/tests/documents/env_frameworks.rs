//! The `.env` files of CodeIgniter and CakePHP. The values are those that versions 4.7 and 5.1 gave.

use cfgstore_documents::Dialect::{Cakephp, Codeigniter};
use cfgstore_documents::{IfEmpty, ValuePiece, env_entries, env_line};

fn shown(piece: &ValuePiece) -> String {
    match piece {
        ValuePiece::Text(text) => text.clone(),
        ValuePiece::Reference(name, _) => format!("<{name}>"),
        ValuePiece::Command => unreachable!(),
    }
}

#[test]
fn each_reader_gives_its_own_value() {
    for (written, codeigniter, cakephp) in [
        ("a#b$c # d", "a#b$c", "a#b$c"),
        ("#c", "#c", ""),
        ("'${A}' x", "<A>", "${A}"),
        ("\"$${A}${\"", "$<A>${", "$<A>${"),
        (r"'it\'s \\'", r"it's \", r"it's \\"),
        (r#""a\nb" # c"#, r#""a\nb" # c"#, "a\nb"),
        ("Yes", "Yes", "1"),
        ("false", "false", ""),
        ("'false'", "false", "false"),
        ("null", "null", ""),
        ("NULL", "NULL", "NULL"),
        ("+007", "+007", "7"),
        ("1.50", "1.50", "1.5"),
        ("10.0.0.1", "10.0.0.1", "10.0.0.1"),
    ] {
        for (dialect, value) in [(Codeigniter, codeigniter), (Cakephp, cakephp)] {
            let file = format!("A=x\r\n # C=\"\r\nexport B = {written}");
            let entry = env_entries(file.as_bytes(), dialect).unwrap().remove(1);
            let read = String::from_iter(entry.pieces.iter().flatten().map(shown));
            assert_eq!((&*entry.name, &*read), ("B", value), "{dialect:?}");
        }
    }
}

#[test]
fn a_refusal_has_its_line_and_no_value() {
    for (dialect, file, line, cause) in [
        (Codeigniter, "words\n\nA=secret x", 3, "space"),
        (Codeigniter, "A='secret\n'", 1, "not closed"),
        (Codeigniter, "secret/x=", 1, "name"),
        (Codeigniter, "\u{feff}A=secret", 1, "byte order mark"),
        (Codeigniter, "\nA=secret\rB=1", 2, "CR"),
        (Cakephp, "\u{feff}# secret", 1, "byte order mark"),
        (Cakephp, "\nsecret", 2, "NAME=value"),
        (Cakephp, "a.secret=1", 1, "name"),
        (Cakephp, r"A='secret\'", 1, "not closed"),
        (Cakephp, "A=${secret}", 1, "earlier line"),
        (Cakephp, "A=${B:-secret}", 1, "only a name"),
        (Cakephp, "A=no\nB=${A}\nC=\"${B}\"", 3, "boolean"),
        (Cakephp, "A=12e345", 1, "number"),
        (Cakephp, "A=0.00001", 1, "number"),
    ] {
        let error = env_entries(file.as_bytes(), dialect).unwrap_err();
        assert!(
            error.line == line && error.message.contains(cause),
            "{file}: {error}"
        );
        assert!(!error.message.contains("secret"), "{error}");
    }
}

#[test]
fn a_line_is_written_only_if_it_is_read_back() {
    let text = |text: &str| ValuePiece::Text(text.to_owned());
    let reference = ValuePiece::Reference("B".to_owned(), IfEmpty::Nothing);
    for (dialect, piece, line) in [
        (Codeigniter, text(r"it's \"), Some(r#"A="it's \\""#)),
        (Codeigniter, text("${B}"), None),
        (Codeigniter, text("a\nb"), None),
        (Codeigniter, text(&"a b".repeat(3000)), None),
        (Cakephp, reference, Some("export A=\"${B}\"")),
        (Cakephp, text("007"), Some("export A='007'")),
        (Cakephp, text(r"C:\new"), Some(r"export A=C:\new")),
        (Cakephp, text(r"C:\new #"), None),
    ] {
        assert_eq!(
            env_line("A", &[piece], dialect).as_deref().map(str::trim_end),
            line
        );
    }
}
