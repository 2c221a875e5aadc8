use super::*;

fn parsed(text: &str) -> String {
    match parse(text) {
        Ok(value) => value.to_json(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn sections_arrays_and_types() {
    assert_eq!(
        parsed(
            "; c\na = 5 ; c\nb=-5\nc= 1.50\nd=.5\ne = Yes\nf=none\ng = NULL\nh =\ni = a b\nj='x;\ny'\nk=\"a\\\"\\\\ \\n \\$\"\nl=1e5\nm=+5"
        ),
        r#"{"a":5,"b":-5,"c":1.50,"d":0.5,"e":true,"f":false,"g":null,"h":"","i":"a b","j":"x;\ny","k":"a\"\\ \\n $","l":"1e5","m":"+5"}"#
    );
    assert_eq!(
        parsed("[s.t]\na[]=1\na[]=2\nb[x]=1\nb[5]=2\nb[]=3\n[u v]\n[w]\n0=a\n1=b"),
        r#"{"s.t":{"a":[1,2],"b":{"x":1,"5":2,"6":3}},"u v":{},"w":["a","b"]}"#
    );
    assert_eq!(
        parsed("a=99999999999999999999"),
        r#"{"a":"99999999999999999999"}"#
    );
}

#[test]
fn a_refusal_names_the_cause_and_its_place_but_no_value() {
    for (text, column, cause) in [
        ("a = secret=c", 11, "in quotes"),
        ("a = secret&y", 11, "operators"),
        ("a = secret!", 11, "in quotes"),
        ("a = secret$", 11, "joins a $"),
        ("a = no secret", 5, "only alone"),
        ("a=${HOME}", 3, "${HOME}"),
        ("a=\"secret${HOME}\"", 10, "${HOME}"),
        ("a=PHP_VERSION", 3, "constant PHP_VERSION"),
        ("a=CURLOPT_URL", 3, "constant CURLOPT_URL"),
        ("a='secret", 3, "not closed"),
        ("a=\"secret", 3, "not closed"),
        ("a=0660", 3, "leading zero"),
        ("a=secret 1.50", 10, "rewrites"),
        ("# a = secret", 1, "begin it with ;"),
        ("secret", 7, "without ="),
        ("yes=1", 1, "reserved"),
        ("=1", 1, "name = value"),
        ("a\u{a0}=1", 2, "name = value"),
        ("a[b][c]=1", 5, "one pair"),
        ("n=2", 1, "\"n\" occurs twice"),
        ("n[]=2", 1, "\"n\" occurs twice"),
        ("[n]", 2, "\"n\" occurs twice"),
        ("[s", 3, "expected ]"),
    ] {
        let error = parse(&format!("n=1\n{text}\n")).unwrap_err();
        assert!(
            error.message.contains(cause) && !error.message.contains("secret"),
            "{text}: {error}"
        );
        assert_eq!((error.line, error.column), (2, column), "{text}");
    }
    for text in ["a[]=1\na=2", "a[x]=1\na[x]=2", "[s]\n[s]"] {
        assert!(parsed(text).contains("twice"), "{text}");
    }
}

#[test]
fn comments_may_hold_what_php_stumbles_over() {
    assert_eq!(
        parsed("# it's (nearly) done!\na = LOG_FILE"),
        r#"{"a":"LOG_FILE"}"#
    );
}

#[test]
fn long_files_are_read_and_nesting_is_bounded() {
    let lines: String = (0..100_000).map(|i| format!("a{i} = 'x'\n")).collect();
    assert!(matches!(parse(&lines), Ok(Value::Object(members)) if members.len() == 100_000));
    for open in ["(", "~", "1|("] {
        assert!(parsed(&format!("a={}", open.repeat(5000))).contains("deeper"));
    }
}

#[test]
fn unrepresentable_values_are_not_printed() {
    for json in [
        "1",
        "[]",
        r#"{"a":[]}"#,
        r#"{"a":[[1]]}"#,
        r#"{"s":{"t":{"u":{}}}}"#,
        r#"{"s":{"t":{"u":1}},"a":1}"#,
        r#"{"yes":1}"#,
        r#"{"a=b":1}"#,
        r#"{"a":1e5}"#,
        r#"{"a":-1.5}"#,
        r#"{"a":-0}"#,
        r#"{"a":99999999999999999999}"#,
        r#"{"0":"a"}"#,
        r#"{"s":{"0":"a"}}"#,
        r#"{"a":"\u0000"}"#,
        r#"{"":1}"#,
        r#"{"a":"\r"}"#,
        r##"{"#a":1}"##,
        r#"{"a":-0.0}"#,
    ] {
        assert!(print(&crate::json::parse(json).unwrap()).is_err(), "{json}");
    }
}

#[test]
fn a_byte_order_mark_is_no_part_of_a_name() {
    let joined = "a = 1\n\u{feff}b = 2\n";
    let described = super::parse(joined).unwrap_err().describe(joined.as_bytes());
    assert!(
        described.starts_with("line 2") && described.contains("byte order mark"),
        "{described}"
    );
    assert!(super::print(&crate::json::parse("{\"\u{feff}b\": 2}").unwrap()).is_err());
}

#[test]
fn what_would_join_a_value_unnoticed_is_refused() {
    for (text, column, cause) in [
        ("a = \"x\" # note", 9, "# comments"),
        ("a =\u{a0}\"x\"", 4, "U+00A0"),
        ("a = 1\u{200b} ; note", 6, "U+200B"),
        ("a = “x”", 5, "curly"),
    ] {
        let error = crate::Format::Ini.parse(text.as_bytes()).unwrap_err();
        assert!(
            error.column == column && error.message.contains(cause),
            "{text}: {error:?}"
        );
    }
    let read = crate::Format::Ini.parse("a = 5\u{a0}km “x”\nb = \"\u{a0}\"\nc = #fff\n".as_bytes());
    assert_eq!(
        read.unwrap().to_json(),
        "{\"a\":\"5\u{a0}km “x”\",\"b\":\"\u{a0}\",\"c\":\"#fff\"}"
    );
}
