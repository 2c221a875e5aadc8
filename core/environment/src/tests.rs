use std::collections::BTreeMap;

use cfgstore_seal::{Keyring, managed_id};

use super::*;

fn resolved(templates: &[(&str, &str)]) -> Result<BTreeMap<String, String>, Error> {
    let texts = templates
        .iter()
        .map(|(name, template)| (name.to_string(), Text::parse(template).unwrap()));
    resolve(&"shop/prod".parse().unwrap(), &texts.collect())
}

#[test]
fn every_short_text_survives_beside_a_reference() {
    let reference = Part::Reference {
        name: "A".into(),
        default: "$".into(),
    };
    for number in 0..5_usize.pow(5) {
        let literal =
            String::from_iter((0..5).map(|at| ["$", "{", "}", "A", ""][number / 5_usize.pow(at) % 5]));
        let mixed = [
            Part::Literal(literal.clone()),
            reference.clone(),
            Part::Literal(literal.clone()),
        ];
        for text in [Text::literal(literal), Text::from_iter(mixed)] {
            assert_eq!(Text::parse(&text.template()).as_ref(), Ok(&text));
            assert_eq!(
                Stored::parse(&Stored::Plain(text.clone()).encode()),
                Ok(Stored::Plain(text))
            );
        }
    }
}

#[test]
fn a_target_is_not_expanded_again() {
    let values = resolved(&[("A", "${B}/${C:-none}"), ("B", "${$}{C}"), ("C", "")]).unwrap();
    assert_eq!(values["A"], "${C}/none");
}

#[test]
fn broken_and_exploding_references_are_named() {
    assert_eq!(
        resolved(&[("A", "${B}")]),
        Err(Problem::MissingTarget("B".into()).of("A"))
    );
    assert_eq!(
        resolved(&[("A", "${B}"), ("B", "${B}")]),
        Err(Problem::Cycle.of("B"))
    );
    let [a, b, c] = ["${B}".repeat(30), "${C}".repeat(30), "x".repeat(200)];
    assert_eq!(
        resolved(&[("A", &a), ("B", &b), ("C", &c)]),
        Err(Problem::TooLarge.of("A"))
    );
}

#[test]
fn a_secret_opens_only_with_its_own_key_and_targets() {
    let keyring = Keyring::generate(&managed_id(7), Vec::new()).unwrap();
    let text = Text::parse("x${B}").unwrap();
    let value = String::from_utf8(Stored::seal(b"A", text.clone(), &keyring).unwrap().encode()).unwrap();
    let open = |key, value: &str| Stored::parse(value.as_bytes())?.open(key, Some(&keyring));
    assert_eq!(open(b"A", &value), Ok(text));
    assert_eq!(open(b"C", &value), Err(Problem::Undecryptable));
    assert_eq!(
        open(b"A", &value.replace("\"B\"", "\"C\"")),
        Err(Problem::Undecryptable)
    );
}

#[test]
fn a_key_belongs_to_one_environment() {
    let (name, rest) = Name::of_key(b"/shop/prod/env/x/env/A").unwrap();
    assert_eq!((name.as_str(), rest), ("shop/prod", &b"x/env/A"[..]));
    for key in [
        "shop/env/A",
        "/env/A",
        "/shop//env/A",
        "/shop/env",
        "/_cfgstore/env/A",
        "/../env/A",
    ] {
        assert_eq!(Name::of_key(key.as_bytes()), None, "{key}");
    }
}
