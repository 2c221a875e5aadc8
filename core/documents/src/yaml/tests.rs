use super::*;
use crate::value::MAX_DOCUMENT_BYTES;

fn parse(text: &str) -> Result<Value, ParseError> {
    super::parse(text, &mut Budget::default())
}

fn parsed(text: &str) -> String {
    match parse(text) {
        Ok(value) => value.to_json(),
        Err(error) => error.to_string(),
    }
}

fn assert_all(cases: &[(&str, &str)]) {
    let results = cases.iter().map(|&(text, json)| (text, parsed(text), json));
    let wrong: Vec<_> = results.filter(|(_, found, json)| found != json).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn plain_scalars_and_standard_tags_have_their_types() {
    assert_all(&[
        (
            "[1, -2, +3, 0x1F, 0o17, 1.50, .5, 6., 1e3, 1.5E-3]",
            "[1,-2,3,31,15,1.50,0.5,6.0,1e3,1.5E-3]",
        ),
        ("[10_000, -1_0.2_5, 0xF_F, -0o1_7]", "[10000,-10.25,255,-15]"),
        ("[~, null, TRUE, false]", "[null,null,true,false]"),
        (
            "[yes, No, on, 12:30, 1.2.3, 0x, e5, _1, 1_0e3, -inf, '5']",
            r#"["yes","No","on","12:30","1.2.3","0x","e5","_1","1_0e3","-inf","5"]"#,
        ),
        (
            "!!seq [!!str 5, !!int '5', !!float 5, !!float 1e3, !!bool true, !!null ~, !!map {}]",
            r#"["5",5,5.0,1e3,true,null,{}]"#,
        ),
        (
            "a: |\n  x\n  y\nb: >-\n  x\n  y\nc:\n",
            r#"{"a":"x\ny\n","b":"x y","c":null}"#,
        ),
        (
            "404: a\n08: b\ntrue: c\nd: {0x10: e}",
            r#"{"404":"a","08":"b","true":"c","d":{"0x10":"e"}}"#,
        ),
    ]);
}

#[test]
fn version_1_2_decides_where_symfony_departs_from_it() {
    assert_all(&[
        ("2024-01-01: 2024-01-01", r#"{"2024-01-01":"2024-01-01"}"#),
        ("[-0, 18446744073709551615, &a 1]", "[-0,18446744073709551615,1]"),
        ("'<<': {a: 1}", r#"{"<<":{"a":1}}"#),
    ]);
}

#[test]
fn files_as_people_write_them_are_read() {
    assert_all(&[
        ("", "{}"),
        ("null", "null"),
        ("é: |\n  é", r#"{"é":"é"}"#),
        ("a: >\n  x\n# c", r#"{"a":"x\n"}"#),
        ("a: |\n  x\nb: |", r#"{"a":"x\n","b":""}"#),
        ("a: |+\n  x\n\n  y", r#"{"a":"x\n\ny"}"#),
        ("# a: 1\n", "{}"),
        ("---\n# a: 1\n", "{}"),
        ("a: 1\n---\n# nothing\n", r#"{"a":1}"#),
        ("---\n- &x {a: 1}\n- *x\n...\n", r#"[{"a":1},{"a":1}]"#),
        (
            "a:\t5432\nb:\t\t-1\t# c\nc: \"d:\te\"\nf: {g:\th}",
            r#"{"a":5432,"b":-1,"c":"d:\te","f":{"g":"h"}}"#,
        ),
        ("a: [\n  1,\n]\nb: {\n  c: 2\n}\n", r#"{"a":[1],"b":{"c":2}}"#),
        ("a:\n  b: [\n    1\n  ]\n", r#"{"a":{"b":[1]}}"#),
        ("a: &x b\n*x : 1\n&y c: *y", r#"{"a":"b","b":1,"c":"c"}"#),
        (
            "a: Prix:\u{a0}5\u{a0}€\nb: '\u{a0}\u{80}'",
            "{\"a\":\"Prix:\u{a0}5\u{a0}€\",\"b\":\"\u{a0}\u{80}\"}",
        ),
    ]);
}

#[test]
fn merged_members_yield_to_written_and_to_earlier_ones() {
    for (mapping, json) in [
        ("{<<: *a, x: 9}", r#"{"x":9,"y":2}"#),
        ("{y: 9, <<: *a}", r#"{"y":9,"x":1}"#),
        ("{<<: [*b, *a]}", r#"{"y":3,"z":4,"x":1}"#),
        ("{<<: *a, <<: *b}", r#"{"x":1,"y":2,"z":4}"#),
        ("{<<: {<<: *a, w: 0}, x: ~}", r#"{"x":null,"y":2,"w":0}"#),
    ] {
        let found = parsed(&format!("- &a {{x: 1, y: 2}}\n- &b {{y: 3, z: 4}}\n- {mapping}"));
        assert_eq!(found, format!(r#"[{{"x":1,"y":2}},{{"y":3,"z":4}},{json}]"#));
    }
}

#[test]
fn a_refusal_names_its_cause_and_line_but_no_value() {
    let mut wrong = Vec::new();
    for (text, line, cause) in [
        ("x: 1\na: 0777", 2, "begins with a zero"),
        ("a: 0_777", 1, "begins with a zero"),
        ("a: -.INF", 1, "infinity"),
        ("a: .nAn", 1, "NaN"),
        ("a: 777e999", 1, "range"),
        ("a: 0xFFFFFFFFFFFFFFFF", 1, "range"),
        ("a: 777_000_000_000_000_000_000", 1, "range"),
        ("a: 0X777", 1, "quote it"),
        ("a: nUll", 1, "mixed case"),
        ("a:\n  0x10: b", 2, "other digits"),
        ("- 1_0: b", 1, "other digits"),
        ("a: !php/const secret", 1, "!php/const"),
        ("a: !tagged_iterator {tag: secret}", 1, "!tagged_iterator"),
        ("a: !!binary secret", 1, "!!binary"),
        ("a: !secret", 1, "begins with !"),
        ("a: !!int secret", 1, "does not fit"),
        ("a: !!map [1]", 1, "does not fit"),
        ("a: 1\n'a': 2", 2, "twice"),
        ("<<: {a: 1}\na: 2\na: 3", 3, "twice"),
        ("--- 1\n--- 2", 2, "second document"),
        ("a: &x 1\nb:\n  <<: *x", 3, "merge key"),
        ("a: &x [{b: 1}]\n<<: *x", 2, "merge key"),
        ("<<: [1]", 1, "merge key"),
        ("a: {{ secret }}", 1, "can't be a name"),
        ("a: &x 1\n*x : 1", 2, "write the name out"),
        ("a: &x [*x]", 1, "contains it"),
        ("a: *secret", 1, "without an anchor"),
        ("a: @secret", 1, "quote it"),
        ("a: b: secret", 1, "a colon"),
        ("a: \"C:\\secret\"", 1, "Windows path"),
        ("a:\n\tb: 1", 2, "tab"),
        ("a: 1\nb:\u{a0}2\n", 2, "U+00A0"),
        ("a:\u{a0}1\n\n# c\nb: 2\n", 1, "U+00A0"),
        ("a:\u{a0}secret", 1, "U+00A0"),
        ("a:\n  b:\u{a0}1", 2, "U+00A0"),
        ("a:\n\u{a0}\u{a0}b: 1", 2, "U+00A0"),
        ("a:\n  -\u{a0}b", 2, "U+00A0"),
        ("a: \u{a0}secret", 1, "U+00A0"),
        ("a: 777\u{a0}", 1, "U+00A0"),
        ("a: b\u{a0}# c", 1, "U+00A0"),
        ("a\u{200b}: 1", 1, "U+200B"),
        ("a: true\u{3000}", 1, "U+3000"),
        ("a: 1\nb: 'secret\x1b'", 2, "U+001B"),
        ("a: secret\u{92}", 1, "U+0092"),
    ] {
        let found = parsed(text);
        let shows_value = found.contains("secret") || found.contains("777");
        if !found.starts_with(&format!("line {line}: ")) || !found.contains(cause) || shows_value {
            wrong.push((text, found));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(parse("é: 12\u{a0}").unwrap_err().column, 6);
}

#[test]
fn scalars_can_keep_their_text() {
    let value = parse_yaml_as_text(b"\xef\xbb\xbf<<: {a: 007}\r\nb: [1e5, True, ~, '~', !x y]").unwrap();
    assert_eq!(value.to_json(), r#"{"a":"007","b":["1e5","True",null,"~","y"]}"#);
}

fn laughs(levels: usize) -> String {
    (1..levels).fold("a0: &a0 [1, 1, 1, 1, 1, 1, 1, 1, 1]\n".to_owned(), |text, i| {
        text + &format!("a{i}: &a{i} [{}]\n", format!("*a{},", i - 1).repeat(9))
    })
}

#[test]
fn a_billion_laughs_are_not_expanded() {
    let mut budget = Budget::default();
    let error = super::parse(&laughs(40), &mut budget).unwrap_err();
    assert!(error.message.contains("expand to more than"), "{error}");
    // The refused file has taken nothing from the others.
    assert_eq!(budget, Budget::default());
    let long = format!(
        "- &a {}\n{}",
        "x".repeat(MAX_DOCUMENT_BYTES / 500),
        "- *a\n".repeat(500)
    );
    assert!(parsed(&long).contains("with its aliases expanded"));
    let deep = (1..400).fold("a0: &a0 [[[]]]\n".to_owned(), |text, i| {
        text + &format!("a{i}: &a{i} [[[*a{}]]]\n", i - 1)
    });
    assert!(parsed(&deep).contains("nested deeper"));
}

#[test]
fn the_files_of_a_run_share_the_bound() {
    let accepted = |text: &str, files: usize| {
        let mut budget = Budget::default();
        (0..files)
            .take_while(|_| aliases::charge_expansion(text, &mut budget).is_ok())
            .count()
    };
    assert!((1..20).contains(&accepted(&laughs(5), 100)));
    let ordinary = "base: &base {host: db1, port: 5432, user: shop, ttl: 60, retries: 3}\n\
                    dev: {<<: *base}\ntest: {<<: *base}\nlive: {<<: *base, host: db2}\n";
    assert_eq!(accepted(ordinary, 10_000), 10_000);
}

#[test]
fn only_anchors_with_an_alias_are_copied_and_counted() {
    let nested = (0..200).fold("x".repeat(200_000), |inner, i| format!("&a{i} [{inner}]"));
    assert!(parse(&format!("- {nested}\n- *a0")).is_ok());
    let mut budget = Budget::default();
    budget
        .charge_bytes(0, crate::MAX_EXPANSION_BYTES - 300_000)
        .unwrap();
    assert!(super::parse(&format!("- {nested}\n- '*'"), &mut budget).is_ok());
    assert!(super::parse(&format!("- {nested}\n- *a0"), &mut budget).is_err());
}

#[test]
fn depth_is_bounded() {
    let nested = |depth: usize| "- ".repeat(depth - 1) + "[]";
    assert!(parse(&nested(MAX_DEPTH)).is_ok());
    assert!(parse(&nested(MAX_DEPTH + 1)).is_err());
}

#[test]
fn a_closing_bracket_may_stand_below_its_name() {
    for (text, json) in [
        ("a: [\n  \"x\"\n]\n", r#"{"a":["x"]}"#),
        (
            "a:\n  b: [ # c\n    'x',\n  ] # c\n  c: {\n  }\n",
            r#"{"a":{"b":["x"],"c":{}}}"#,
        ),
        ("a:\n  - [\n    \"1\"\n  ]", r#"{"a":[["1"]]}"#),
        (
            "a: |\n  {\n  }\nb: [\n  'x\n  ]'\n]\n",
            r#"{"a":"{\n}\n","b":["x ]"]}"#,
        ),
        ("a: |\n  ]\n  x\n", r#"{"a":"]\nx\n"}"#),
    ] {
        let read = crate::Format::Yaml.parse(text.as_bytes());
        assert_eq!(read.map(|value| value.to_json()).as_deref(), Ok(json), "{text}");
    }
    assert!(crate::Format::Yaml.parse(b"a: x\n]\n").is_err());
}

#[test]
fn a_missing_colon_is_reported_on_its_own_line() {
    for text in [
        "a: 1\nb:c",
        "a: 1\nb:c\n",
        "a: 1\nb\nc: 1",
        "a: 1\nb:c\n\n# x\n\nd: 1",
    ] {
        let error = crate::Format::Yaml.parse(text.as_bytes()).unwrap_err();
        assert!(
            error.line == 2 && error.message.contains("colon"),
            "{text}: {error}"
        );
    }
}
