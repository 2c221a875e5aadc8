//! Compiles and evaluates a rule, a whole definition and a condition.

use cfgstore_flags::{Condition, Flag, Form, parse_context, summary, switch};

/// Each line of the input is tried as all three, and the last one is the context.
pub fn check(bytes: &[u8]) {
    let mut lines = bytes.rsplit(|byte| *byte == b'\n');
    let context = parse_context(lines.next().unwrap_or_default()).unwrap_or_default();
    let start =
        br#"{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"off","targeting":"#;
    for line in lines {
        for definition in [line.to_vec(), [start, line, b"}"].concat()] {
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
