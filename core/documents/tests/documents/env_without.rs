//! Removing assignments from a `.env` file.

use cfgstore_documents::Dialect::{self, Cakephp, Codeigniter, Common, Phpdotenv, Symfony};
use cfgstore_documents::{ParseError, env_without};

fn without_x(bytes: &[u8], dialect: Dialect) -> Result<Vec<u8>, ParseError> {
    env_without(bytes, dialect, |name| name == "X", "moved")
}

#[test]
fn whole_assignments_go_and_the_rest_stays() {
    for (dialect, before, after) in [
        (Common, "", "# moved\n"),
        (Common, "X=1\nA=1", "# moved\nA=1"),
        (Common, "A=1\r\n# moved\nX=1", "A=1\r\n# moved\n"),
        (
            Phpdotenv,
            "X\nA=\"a\nX=1\n\n\nb\"",
            "# moved\nA=\"a\nX=1\n\n\nb\"",
        ),
        (Symfony, "X='a\n'\"b\nA=1\" # c\n# X=1\n", "# moved\n# X=1\n"),
        (Codeigniter, "X = 0\nwords\n'X' = 1\n", "# moved\nwords\n"),
        (
            Cakephp,
            "A=1\n\nX=1\n \nX=2\n\nB=1\n\n\n",
            "# moved\nA=1\n\nB=1\n\n\n",
        ),
    ] {
        for file in [before, after] {
            assert_eq!(
                without_x(file.as_bytes(), dialect).unwrap(),
                after.as_bytes(),
                "{file}"
            );
        }
    }
}

#[test]
fn the_encoding_and_the_line_ends_stay() {
    let forms = |text: &str, end| {
        let text = text.replace('\n', end);
        let marked = format!("\u{feff}{text}");
        [
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.into_bytes(),
            text.into_bytes(),
        ]
    };
    for end in ["\n", "\r\n", "\r", "\r\r\n"] {
        let before = forms("A=Ċ🙂\n\n export X=\"a\nb\" # c\n\n# é\n", end);
        assert_eq!(
            before.map(|file| without_x(&file, Common).unwrap()),
            forms("# moved\nA=Ċ🙂\n\n# é\n", end)
        );
    }
}

#[test]
fn a_change_to_the_other_assignments_fails() {
    without_x(b"X=1\nA=${X}\n", Cakephp).unwrap_err();
    env_without(b"A=1\n", Phpdotenv, |_| false, "a=\"").unwrap_err();
    env_without(b"A=1\n", Symfony, |_| false, "a\nB=2").unwrap_err();
}
