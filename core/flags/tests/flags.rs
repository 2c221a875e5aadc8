//! The frozen bucketing, the refusals, the limits and the forms. `tests/features/flags` compares the operators with flagd's.

use cfgstore_flags::{
    Conditions, Flag, FlagChange, FlagErrorCode, Form, VariantKind, audience_warning, describe_flag,
    hash_of_subject, parse_context, set_enabled, state_and_audience,
};
use serde_json::{Value, json};

fn definition(rule: Value) -> Vec<u8> {
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off", "targeting": rule});
    flag.to_string().into()
}

fn evaluate(definition: &[u8], context: &Value) -> Result<bool, FlagErrorCode> {
    let flag = Flag::compile(b"checkout", definition).unwrap();
    let outcome = flag.evaluate(VariantKind::Bool, context, || 5_000);
    outcome.fault().map_or(
        Ok(outcome.variant.is_some_and(|variant| variant.json == "true")),
        |fault| Err(fault.code),
    )
}

/// These numbers must never change. They are from flagd's evaluator.
#[test]
fn the_bucketing_is_frozen() {
    let long = format!("\"{}\"", "x".repeat(300));
    for (input, hash) in [
        (r#"["checkout", "user-1"]"#, 3_114_211_850),
        (r#"42"#, 1_424_811_390),
        (r#""42""#, 3_523_753_046),
        (r#"-1"#, 2_129_959_832),
        (r#"1000000"#, 702_868_760),
        (r#"1099511627776"#, 1_519_498_675),
        (r#"7.0"#, 1_753_412_482),
        (r#"1.5"#, 346_941_878),
        (r#"0.1"#, 109_103_420),
        (r#"100000.5"#, 1_826_359_323),
        (r#"5.960464477539063e-08"#, 3_845_981_227),
        (r#"true"#, 836_216_331),
        (r#""""#, 661_569_231),
        (r#""Zürich 🌍""#, 575_712_211),
        (&long, 416_732_956),
    ] {
        // Only the input's own bucket among 2^31 - 1 is on.
        let total = i64::from(i32::MAX);
        let bucket = (hash * total) >> 32;
        let rule = json!({"fractional": [{"var": "input"}, ["off", bucket], ["on", 1], ["off", total - bucket - 1]]});
        let input: Value = serde_json::from_str(input).unwrap();
        let is_on = if input.is_array() {
            // A list in the first place would be a variant.
            let rule = json!({"fractional": [["off", bucket], ["on", 1], ["off", total - bucket - 1]]});
            evaluate(&definition(rule), &input[1])
        } else {
            evaluate(&definition(rule), &json!({ "input": input }))
        };
        assert_eq!(is_on, Ok(true), "{input}");
    }
    assert_eq!(hash_of_subject(7, b"user-1"), 3_989_872_564);
}

#[test]
fn a_share_grows_without_moving_anybody_out() {
    let mut before = vec![false; 20_000];
    for share in [0.0, 0.5, 1.0, 12.3456, 50.0, 99.9, 100.0] {
        let form = Form {
            share: Some(share),
            ..Form::default()
        };
        let flag = Flag::compile(b"f", &set_enabled(&form.write(Form::NEW).unwrap(), true).unwrap()).unwrap();
        let is_on = |user| {
            flag.evaluate(VariantKind::Bool, &json!(user), || 0)
                .variant
                .unwrap()
                .name
                == "on"
        };
        let now = Vec::from_iter((0..before.len()).map(is_on));
        assert!(
            before.iter().zip(&now).all(|(before, now)| before <= now),
            "{share}"
        );
        assert!(
            (now.iter().filter(|is_on| **is_on).count() as f64 / 200.0 - share).abs() < 1.0,
            "{share}"
        );
        before = now;
    }
}

#[test]
fn a_refusal_has_the_place_and_the_cause() {
    let deep = (0..24).fold(json!(true), |rule, _| json!({ "!": [rule] }));
    #[rustfmt::skip]
    let cases = [
        (json!({"if": [{"like": [1, 2]}, "on"]}), false, r#"at targeting.if.0: "like" is not an operator"#),
        (json!({"or": [{"some": [[], 1]}]}), false, r#"at targeting.or.0: "some" is a loop"#),
        (json!({"var": "a", "in": []}), false, "at targeting: an object must have exactly one operator"),
        (json!({"var": {"cat": ["a"]}}), false, "at targeting.var: expected the name of an attribute"),
        (json!({"in": [1, vec![1; 9_000]]}), false, "at targeting: a rule has at most 16384 bytes"),
        (json!({"in": [1, vec![1; 40_000]]}), false, "a flag has at most 65536 bytes"),
        (deep, false, "a flag has at most 48 levels"),
        (json!({"if": [true, "onn", "off"]}), true, r#"at targeting.if.1: "onn" is not a variant; the flag has "off", "on""#),
        (json!({"if": [{"==": [1]}, "on"]}), true, "at targeting.if.0.==: the number of arguments is 1; expected at least 2"),
        (json!({"fractional": [["on", 0.5]]}), true, "at targeting.fractional.0: expected a variant and a whole weight"),
        (json!({"fractional": [["on", 0]]}), true, "at targeting.fractional: the sum of the weights is 0"),
        (json!({"fractional": [["on"], ["of"]]}), true, r#"at targeting.fractional.1: "of" is not a variant"#),
        (json!({"if": [{"sem_ver": [{"var": "v"}, "=>", "1"]}, "on"]}), true, "at targeting.if.0.sem_ver: expected two versions"),
    ];
    for (rule, is_readable, message) in cases {
        let compiled = Flag::compile(b"f", &definition(rule));
        assert_eq!(compiled.is_ok(), is_readable, "{message}");
        let refusal = compiled.and_then(|flag| flag.check()).unwrap_err().to_string();
        assert!(refusal.starts_with(message), "{refusal}");
    }
    for (text, message) in [
        ("1", "expected an object"),
        ("{\n,", "it is not JSON: key must be a string at line 2"),
        (r#"{"state":"on"}"#, "at state:"),
        (r#"{"state":"ENABLED","variants":{}}"#, "at variants:"),
        (
            r#"{"state":"ENABLED","variants":{"a":1,"b":"2"}}"#,
            r#"at variants: "a" is an integer, but "b" is a text"#,
        ),
        (
            r#"{"state":"ENABLED","variants":{"a":1},"defaultVariant":"b"}"#,
            "at defaultVariant:",
        ),
        (
            r#"{"state":"ENABLED","variants":{"a":1},"targetting":{}}"#,
            r#""targetting" is not a field"#,
        ),
    ] {
        let refusal = Flag::compile(b"f", text.as_bytes())
            .and_then(|flag| flag.check())
            .unwrap_err()
            .to_string();
        assert!(refusal.starts_with(message), "{refusal}");
    }
}

#[test]
fn only_what_the_rule_reads_counts_towards_the_limit_of_a_context() {
    let context = json!({"large": "x".repeat(40_000), "list": vec![0; 5_000], "small": 1});
    let reading = |names: &[&str]| {
        let reads = Vec::from_iter(names.iter().map(|name| json!({ "var": name })));
        evaluate(&definition(json!({"if": [{"and": reads}, "on"]})), &context)
    };
    assert_eq!(reading(&["small", "large"]), Ok(true));
    assert_eq!(
        [reading(&["large", "large"]), reading(&["list"])],
        [Err(FlagErrorCode::InvalidContext); 2]
    );
    for text in [
        "[".repeat(49) + &"]".repeat(49),
        context.to_string().repeat(2),
        "{".to_owned(),
    ] {
        assert_eq!(
            parse_context(text.as_bytes()).unwrap_err().code,
            FlagErrorCode::InvalidContext
        );
    }
}

fn form(users: &[&str], conditions: &[&str], share: Option<f64>) -> Form {
    Form {
        users: users.iter().map(|user| user.to_string()).collect(),
        conditions: conditions.iter().map(|text| text.parse().unwrap()).collect(),
        share,
    }
}

#[test]
fn every_form_reads_back_and_keeps_the_rest_of_its_definition() {
    let start = br#"{ "metadata": {"n": 1.10}, "state":"ENABLED", "variants":{"on":"a","off":"b"}, "defaultVariant":"on"}"#;
    let conditions = [
        "targetingKey in a,b",
        r#"zip = "01234""#,
        r#"id != "7""#,
        "targetingKey != 7",
        r#"name = "a, b""#,
        "n < -1.5",
        "v version~ 2.1",
        "m ends_with @a b",
    ];
    for users in [&[][..], &["u"], &["1", "2"]] {
        for conditions in [&[][..], &conditions[..1], &conditions] {
            for share in [None, Some(0.0), Some(0.0007), Some(33.3), Some(10.0), Some(100.0)] {
                let form = form(users, conditions, share);
                let written = form.write(start).unwrap();
                assert_eq!(Flag::compile(b"f", &written).unwrap().check(), Ok(()));
                assert_eq!(Form::read(&written), Some(form));
                assert!(written.starts_with(&start[..70]));
            }
        }
    }
}

#[test]
fn a_condition_means_what_it_says() {
    for (condition, matches, differs) in [
        ("a = 18", json!("18"), json!(19)),
        ("a = true", json!(true), json!(null)),
        (
            "a = 1234567890123456789",
            json!("1234567890123456789"),
            json!(1234567890123456788_i64),
        ),
        ("a != DE", json!("AT"), json!("DE")),
        ("a < 18", json!(17), json!(null)),
        ("a >= -1", json!(0), json!(null)),
        ("a in DE, AT", json!("AT"), json!("A")),
        ("a in 1,2", json!(2), json!(3)),
        ("a starts_with 49", json!("4930"), json!(null)),
        ("a version>= 2.10", json!("v2.10.1"), json!("2.9")),
        ("a version>= '2.10'", json!("2.10"), json!("2.9")),
        ("a != 'free'", json!("pro"), json!("free")),
        ("a = O'Brien", json!("O'Brien"), json!("O")),
        ("a = New York", json!("New York"), json!("New")),
        ("a = null", json!(null), json!(0)),
        ("a != null", json!("null"), json!(null)),
        ("a = '2.10'", json!("2.10"), json!("2.1")),
        ("a = 9.90", json!("9.9"), json!(9)),
        ("a in [DE,AT]", json!("DE"), json!("[DE")),
        (r#"a IN ('x and y', "b,c")"#, json!("b,c"), json!("b")),
        ("a in CA, OR , AND", json!("OR"), json!("WA")),
        ("a in 0.5,1.5", json!(0.5), json!(1)),
        ("a not in 1,2", json!(null), json!(2)),
        ("a contains x,y", json!(["z", "y"]), json!(["xy"])),
        ("a contains 7", json!([7]), json!([77])),
        ("a contains 7", json!(["7"]), json!(null)),
        ("a contains admin", json!("admin"), json!("nonadmin")),
        ("a not contains x,y", json!([]), json!(["z", "x"])),
    ] {
        let definition = set_enabled(&form(&[], &[condition], None).write(Form::NEW).unwrap(), true).unwrap();
        let results = [matches, differs].map(|value| evaluate(&definition, &json!({ "a": value })));
        assert_eq!(results, [Ok(true), Ok(false)], "{condition}");
    }
    let definition = form(&[], &["a not contains x"], None).write(Form::NEW).unwrap();
    assert!(
        evaluate(
            &set_enabled(&definition, true).unwrap(),
            &json!({ "a": { "1": "x" } })
        )
        .is_err()
    );
    for wrong in [
        "",
        "a=1",
        "a =",
        "a like b",
        "a > 2.1.0",
        "a = b,c",
        "a in b,c or d = e",
        "a = Trinidad and Tobago",
        "(a = b)",
        "$user->plan = pro",
        "a in []",
        "a in b,c and d=e",
        "a in 1\n2",
        &format!("a contains {}1", "1,".repeat(3_000)),
        "a in true",
    ] {
        assert!(
            wrong
                .parse::<Conditions>()
                .unwrap_err()
                .cause
                .contains("expected"),
            "{wrong}"
        );
    }
}

#[test]
fn no_edit_widens_a_flag_by_accident_or_rewrites_a_foreign_rule() {
    let listed = form(&["alice"], &[], None).write(Form::NEW).unwrap();
    assert_eq!(
        state_and_audience(&listed),
        (false, "for the user alice".to_owned())
    );
    assert_eq!(
        state_and_audience(&Form::default().write(&listed).unwrap()).1,
        "for nobody"
    );

    let foreign = definition(json!({"fractional": [{"var": "email"}, ["on", 1], ["off", 1]]}));
    assert!(Form::read(&foreign).is_none() && Form::default().write(&foreign).is_err());
    assert_eq!(
        set_enabled(&set_enabled(&foreign, false).unwrap(), true).unwrap(),
        foreign
    );
}

fn enabled(form: &Form) -> Vec<u8> {
    set_enabled(&form.write(Form::NEW).unwrap(), true).unwrap()
}

/// The rules include those that earlier releases stored for misread conditions, which must stay editable.
#[test]
fn a_printed_audience_parses_to_the_same_rule() {
    #[rustfmt::skip]
    const PIECES: [&str; 32] = [
        "a", "DE", "7", "0", "2.10", ".5", "-", "e3", " ", ",", "'", "\"", "\\", "[", "]", "(", ")", " and ", "or", "not",
        "&&", "=", "null", "True", "true", "\n", "\u{a0}", "\u{202e}", "ü", "$", ";", "12345678901234567890123",
    ];
    for seed in 0..1_000 {
        let mut draws = (0_u32..).map(|draw| hash_of_subject(seed, &draw.to_be_bytes()) as usize);
        let mut below = |limit: usize| draws.next().unwrap() % limit;
        let rules = Vec::from_iter((0..=below(3)).map(|index| {
            let [name, one, other] = [(); 3].map(|()| String::from_iter((0..below(4)).map(|_| PIECES[below(32)])));
            let name = format!("{}#{index}", name.trim());
            let var = json!({ "var": name });
            let list = json!({ "merge": [var, []] });
            match below(9) {
                0 => json!({"==": [var, one]}),
                1 => json!({"!=": [var, below(999) as f64 / 10.0]}),
                2 => json!({"!==": [var, null]}),
                3 => json!({"<": [{"var": [name, "none"]}, below(99)]}),
                4 => json!({"ends_with": [var, one]}),
                5 => json!({"in": [var, ["0.5", one + "x"]]}),
                6 => json!({"!": [{"in": [{"cat": [var]}, [one, "7", other]]}]}),
                7 => json!({"or": [{"in": [one + "x", list]}]}),
                _ => json!({"!": [{"or": [{"in": ["7", list]}, {"in": [7, list]}, {"in": [format!("x{one}"), list]}]}]}),
            }
        }));
        let stored = definition(json!({"if": [{"and": rules}, "on", "off"]}));
        let printed = describe_flag(&stored);
        let parsed = printed
            .trim_start_matches("on for all with ")
            .parse::<Conditions>();
        let conditions = parsed
            .unwrap_or_else(|error| panic!("seed {seed}: {rules:?}: {error}"))
            .all;
        let written = enabled(&Form {
            conditions,
            ..Form::default()
        });
        let [written, stored] = [written, stored].map(|text| serde_json::from_slice::<Value>(&text).unwrap());
        assert_eq!(written, stored, "seed {seed}: {printed}");
    }
}

#[test]
fn a_version_is_a_string_in_a_new_condition_and_a_stored_one_stays() {
    let stored = definition(json!({"if": [{"and": [{"==": [{"var": "version"}, 2.1]}]}, "on", "off"]}));
    let form = Form::read(&stored).unwrap();
    let context = json!({"version": "2.10"});
    assert_eq!(form.write(&stored).unwrap(), stored);
    assert_eq!(evaluate(&enabled(&form), &context), Ok(false));
}

/// Ends with `+ JSON` if the values must be shown too.
fn described(before: Option<&[u8]>, after: Option<&[u8]>) -> Option<String> {
    let change = FlagChange::of(b"/shop/flags/pay", before, after)?;
    let mut parts = vec![change.audiences(str::to_owned)];
    parts.extend(change.details);
    Some(parts.join("; ") + if change.complete { "" } else { " + JSON" })
}

#[test]
fn a_change_is_described_with_all_that_differs() {
    let text = |flag: Vec<u8>| String::from_utf8(flag).unwrap();
    let listed = |users| text(enabled(&form(users, &[], None)));
    let three = listed(&["a", "b", "c"]);
    let custom = text(definition(json!({"var": "x"})));
    let some = text(enabled(&form(&[], &[], Some(10.0))));
    let more = text(enabled(&form(&[], &["country = DE"], Some(50.0))));
    let stateless = |flag: &str| flag.replace(r#""state":"ENABLED","#, "");
    let with_id = |id| some.replacen('{', &format!(r#"{{"metadata":{{"id":{id}}},"#), 1);
    let same = "on for 10% of all users → on for 10% of all users";
    let note = "note: the variants on and off do not mean true and false";
    for (before, after, expected) in [
        (
            &some,
            more.clone(),
            "on for 10% of all users → on for 50% of those with country = DE",
        ),
        (
            &some,
            some.replace("ENABLED", "DISABLED"),
            "on for 10% of all users → off (when on, for 10% of all users)",
        ),
        (
            &three,
            listed(&["a", "b", "d"]),
            "on for 3 listed users → on for 3 listed users; users added: d; users removed: c",
        ),
        (
            &three,
            listed(&["c", "b", "a"]),
            "on for 3 listed users → on for 3 listed users + JSON",
        ),
        (
            &listed(&["a"]),
            listed(&["a, and for x"]),
            r#"on for the user a → on for the user "a, and for x""#,
        ),
        (
            &some,
            some.replace(":true", ":false"),
            &format!("{same}; variant on: true → false; {note} + JSON"),
        ),
        (
            &some.replace(":false", ":true"),
            more.replace(":false", ":true"),
            &format!("on for 10% of all users → on for 50% of those with country = DE; {note} + JSON"),
        ),
        (
            &with_id("1"),
            with_id(&format!("{:?}", "x".repeat(200))),
            &format!("{same}; metadata differs + JSON"),
        ),
        (
            &with_id("1"),
            with_id(r#"1,"description":"Sale""#),
            &format!(r#"{same}; description: (none) → "Sale""#),
        ),
        (
            &with_id("1e30"),
            with_id("1.0e30"),
            &format!(r#"{same}; metadata: {{"id":1e30}} → {{"id":1.0e30}}"#),
        ),
        (
            &custom,
            custom.replace("ENABLED", "DISABLED"),
            "on by a rule of its own → off (when on, by a rule of its own)",
        ),
        (
            &custom,
            custom.replace(r#""x""#, r#""y""#),
            "on by a rule of its own → on by a rule of its own; the rule differs + JSON",
        ),
        (
            &some,
            stateless(&some),
            r#"on for 10% of all users → not a valid flag; invalid: at state: expected "ENABLED" or "DISABLED" + JSON"#,
        ),
        (
            &stateless(&some),
            stateless(&more),
            "for 10% of all users → for 50% of those with country = DE",
        ),
    ] {
        assert_eq!(
            described(Some(before.as_bytes()), Some(after.as_bytes())).unwrap(),
            expected
        );
    }
    assert_eq!(
        described(None, Some(three.as_bytes())).unwrap(),
        "on for 3 listed users; users: a, b, c"
    );
    assert_eq!(
        described(Some(custom.as_bytes()), None).unwrap(),
        "on by a rule of its own + JSON"
    );
    assert_eq!(described(Some(b"1"), Some(br#"{"variants":[]}"#)), None);
    assert_eq!(FlagChange::of(b"/shop/pay", None, Some(some.as_bytes())), None);
}

/// If two new values read the same after one old value, a reviewer cannot tell which of them is proposed.
#[test]
fn flags_that_read_the_same_give_every_user_the_same_result() {
    let mut flags = vec![definition(json!({"var": "x"})), definition(json!({"var": "y"}))];
    for users in [&[][..], &["a"], &["a", "b"], &["a", "c"], &["a, b", "c"]] {
        for conditions in [&[][..], &["x = on"]] {
            flags.extend(
                [None, Some(0.0), Some(50.0), Some(100.0)]
                    .map(|share| enabled(&form(users, conditions, share))),
            );
        }
    }
    let inverted = |flag: &Vec<u8>| {
        String::from_utf8_lossy(flag)
            .replace(":false", ":true")
            .into_bytes()
    };
    flags.extend(Vec::from_iter(flags.iter().map(inverted)));
    let ids = [
        json!("a"),
        json!("b"),
        json!("c"),
        json!("a, b"),
        json!("user-1"),
        Value::Null,
    ];
    let contexts = ids.map(|id| ["on", "off"].map(|x| json!({"targetingKey": id, "x": x})));
    let results =
        |flag: &Vec<u8>| Vec::from_iter(contexts.iter().flatten().map(|context| evaluate(flag, context)));
    let results = Vec::from_iter(flags.iter().map(results));
    for before in flags.iter().step_by(7) {
        let mut seen = std::collections::HashMap::new();
        for (after, result) in flags.iter().zip(&results) {
            let words = described(Some(before), Some(after)).unwrap();
            if !words.ends_with("+ JSON") {
                assert_eq!(*seen.entry(words.clone()).or_insert(result), result, "{words}");
            }
        }
        let is_inverted = !String::from_utf8_lossy(before).contains(":false");
        assert!(seen.len() > 20 || Form::read(before).is_none() || is_inverted);
    }
}

#[test]
fn only_an_unexpected_change_of_the_audience_gets_a_warning() {
    let everybody = Form::default();
    let bob = form(&["bob"], &[], None);
    let some = form(&[], &[], Some(5.0));
    let germans = |share| form(&[], &["country = DE"], share);
    for (before, after, effect) in [
        (
            &everybody,
            &bob,
            Some("Before: on for everybody. After: on for the user bob."),
        ),
        (&germans(Some(5.0)), &some, Some("opens the flag")),
        (&germans(None), &everybody, Some("After: on for nobody.")),
        (&some, &everybody, Some("After: on for everybody.")),
        (&some, &bob, Some("from everybody else")),
        (&everybody, &some, None),
        (&everybody, &germans(None), None),
        (&bob, &form(&["bob", "eve"], &[], None), None),
        (&bob, &everybody, None),
    ] {
        let before = enabled(before);
        match (audience_warning(&before, &after.write(&before).unwrap()), effect) {
            (Some(warning), Some(effect)) => assert!(warning.contains(effect), "{warning}"),
            (warning, effect) => assert_eq!(warning.as_deref(), effect),
        }
    }
    assert_eq!(audience_warning(Form::NEW, &enabled(&bob)), None);
}

#[test]
fn a_value_that_resembles_syntax_is_a_string_with_a_warning_if_in_doubt() {
    for (text, value, warns) in [
        ("status = in progress", "in progress", false),
        ("status = logged in", "logged in", false),
        ("status = not started", "not started", false),
        ("ua starts_with Mozilla/5.0 (iPhone", "Mozilla/5.0 (iPhone", true),
        ("subject starts_with [beta]", "[beta]", true),
        ("age in <18,18-25", "<18", true),
        ("city = 's-Hertogenbosch", "'s-Hertogenbosch", true),
        ("city in 's-Hertogenbosch,'t Zand", "'t Zand", true),
        ("city in New York", "New York", true),
        ("sub in auth0|123", "auth0|123", true),
        ("tier in None,Basic", "None", true),
        (
            "country in Trinidad and Tobago,Jamaica",
            "Trinidad and Tobago",
            true,
        ),
        ("city = Portland OR", "Portland OR", true),
        ("$browser = Chrome", "Chrome", true),
        ("appVersion >= 2.5", "2.5", true),
        ("price = 9.90", "9.9", true),
        ("source in (direct),(none)", "(none)", true),
        ("source in (direct)", "(direct)", true),
        ("a = [1]", "[1]", true),
        ("a = True", "True", true),
        ("a = b || c", "b || c", true),
        ("size = 15\"", "15\"", true),
    ] {
        let Conditions { all, warnings } = format!("{text} and b = 1").parse().unwrap();
        assert_eq!((all.len(), !warnings.is_empty()), (2, warns), "{text}");
        let flag = enabled(&form(&[], &[text], None));
        let context = json!({ &all[0].attribute: value });
        assert_eq!(evaluate(&flag, &context), Ok(true), "{text}");
        assert_eq!(Form::read(&flag).unwrap().conditions, all[..1], "{text}");
    }
}
