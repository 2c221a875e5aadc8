//! The fuzzer's checks for feature flags: no input may cause a panic or a long message, and a flag's simple form must
//! be read back as it was written.

use cfgstore_flags::{Condition, Flag, Form, parse_context, summary, switch};

/// The last line of the input is the context. Each other line is tried as a whole definition, as a rule and as a
/// typed condition.
pub fn check(bytes: &[u8]) {
    let mut lines = bytes.rsplit(|byte| *byte == b'\n');
    let context = parse_context(lines.next().unwrap_or_default()).unwrap_or_default();
    let before_rule =
        br#"{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"off","targeting":"#;

    for line in lines {
        for definition in [line.to_vec(), [before_rule, line, b"}"].concat()] {
            match Flag::compile(b"f", &definition) {
                Ok(flag) => drop((flag.explain(&context, || 0), flag.check(), summary(&definition))),
                Err(invalid) => assert!(invalid.to_string().len() < 2000, "a long message: {invalid}"),
            }
            if let Some(form) = Form::read(&definition) {
                let written =
                    switch(&form.write(&definition).expect("it was read"), true).expect("it is JSON");
                assert_eq!(Form::read(&written), Some(form));
            }
        }

        if let Ok(condition) = String::from_utf8_lossy(line).parse::<Condition>() {
            let form = Form {
                conditions: vec![condition],
                ..Form::default()
            };
            assert_eq!(
                Form::read(&form.write(Form::NEW).expect("it was parsed")),
                Some(form)
            );
        }
    }
}
