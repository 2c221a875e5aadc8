//! Files of constants and variables: whatever is imported equals what PHP gives, whichever way the code branches.

use std::io::Write;
use std::process::{Command, Stdio};

use cfgstore_documents::{Budget, Format};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use crate::scaled;

/// Constants and functions last as long as the process, so each run replaces `_N` in their names.
const CHECK: &str = r#"
error_reporting(E_ERROR | E_COMPILE_ERROR);
function chance() { return mt_rand(0, 1); }
function change(&$place) { $place = 'changed'; }
function is_part($ours, $theirs) {
    if (!is_array($ours) || array_is_list($ours)) return $ours === $theirs;
    if (!is_array($theirs) || array_diff_key($ours, $theirs)) return false;
    foreach ($ours as $key => $item) if (!is_part($item, $theirs[$key])) return false;
    return true;
}
mt_srand(1);
$runs = $compared = 0;
foreach (json_decode(stream_get_contents(STDIN), true) as [$text, $json, $isWhole]) {
    $ours = json_decode($json, true);
    for ($round = 0; $round < 8; $round++) {
        unset($a, $b, $c, $i, $r, $f);
        try { eval(str_replace('_N', '_' . ++$runs, substr($text, 5))); } catch (Error) { continue; }
        $theirs = compact('a', 'b', 'c', 'i', 'r', 'f');
        foreach (['A', 'B', 'Z'] as $name) if (defined("{$name}_$runs")) $theirs["{$name}_N"] = constant("{$name}_$runs");
        if (!is_part($ours, $theirs) || $isWhole && !is_part($theirs, $ours)) exit("$text\n$json\n" . json_encode($theirs));
        $compared++;
    }
}
echo $compared > $runs / 2 ? 'equal' : 'too few files ran';
"#;

fn one_of(choices: &'static str) -> impl Strategy<Value = &'static str> {
    select(Vec::from_iter(choices.split(" | ")))
}

fn statement() -> impl Strategy<Value = String> {
    let place =
        || one_of("$a | $b | $i | $c['x'] | $c[\"y\"] | $c['s'][$i] | $c['s'][1] | $c['l'] | $c['l'][0]");
    let value = prop_oneof![
        place(),
        one_of("1 | 2 | 'x;}' | null | [3, 4] | ['k' => 5]"),
        one_of(
            "A_N | $c | chance() | \"$a {$c[\"x\"]};\" | ['k' => chance(), 'm' => $a] | [1, chance()] | ['k' => $i++, 'm' => $i] | \
         ['k' => chance()] + ['k' => 1] | [...['k' => chance()], 'm' => 1] | <<<T\n $b }\n T | $b = 7 | match (1) { 1 => 2 }",
        )
    ];
    let action = prop_oneof![3 => one_of("@P = @V; | @P = @V; | $c['l'][] = @V; | define('A_N', @V); | $i++;"), 2 => one_of(
        "@P .= @V; | @P ??= @V; | --@P; | unset(@P); | change(@P); | change(place: @P); | [@P, [$b]] = [8, [9]]; | \
         list('k' => @P) = ['k' => 8]; | $r = &@P; | $r = 6; | foreach ([7 => 8] as $i => @P); | foreach ($c as &$r); | \
         extract(['a' => 9]); | ${'b'} = 9; | $GLOBALS['a'] = 9; | eval('$b = 0; define(\"B_N\", 0);'); | return; | \
         define('B' . '_N', @V); | defined('A_N') or define('A_N', 0); | $f = function () use (&$a) { $a = 0; }; | \
         isset($f) && $f(); | late_N(); | chance() and @P = 0; | $c[chance() ? 'x' : 'y'] = 0; | is_array(@P);",
    )];
    let simple = (action, place(), value)
        .prop_map(|(action, place, value)| action.replace("@P", place).replace("@V", value));
    let simple = simple.boxed();
    let nested = simple.clone().prop_recursive(2, 3, 2, |inner| {
        let block = one_of(
            "if (chance()) @1 | if (chance()) { @1 } else @2 | if (chance()) @1 elseif ($a) { @2 } | { @1 @2 } | \
             if (chance()): @1; else: @2 endif; | while (chance()) { @1 @2 } | do @1 while (chance() && ++$i); | \
             switch (chance()) { case 1: @1 default: @2 } | try { @1 } catch (Error $b) {} finally { @2 }",
        );
        (block, inner.clone(), inner).prop_map(|(block, one, two)| block.replace("@1", &one).replace("@2", &two))
    });
    prop_oneof![2 => simple, 1 => nested]
}

#[test]
fn php_agrees_on_every_imported_setting() {
    let mut runner = TestRunner::deterministic();
    let mut files = Vec::new();
    let statements = prop::collection::vec(statement(), 1..7);
    for _ in 0..scaled(3000) {
        let mut text =
            "<?php define('Z_N', 0); $a = 1; $b = 2; $i = 1; $c = ['x' => 1, 'y' => 2, 'l' => [1]];\n"
                .to_owned();
        text += &statements.new_tree(&mut runner).unwrap().current().join("\n");
        if text.contains("late_N") {
            text += "function late_N() { global $b; $b = 0; define('A_N', 0); return 1; }";
        }
        let parsed = Format::Php.parse_skipping_code(text.as_bytes(), &mut Budget::default());
        let (value, omissions) = parsed.unwrap_or_else(|error| panic!("{text}\n{error}"));
        files.push((text, value.to_json(), omissions.code.is_empty()));
    }
    assert!(files.iter().filter(|(.., is_whole)| *is_whole).count() > scaled(50));
    let mut php = Command::new("php")
        .args(["-n", "-dmemory_limit=1G", "-r", CHECK])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    php.stdin
        .take()
        .unwrap()
        .write_all(&serde_json::to_vec(&files).unwrap())
        .unwrap();
    let said = String::from_utf8(php.wait_with_output().unwrap().stdout).unwrap();
    assert!(said == "equal", "{said}");
}

fn literal_part(code: &str) -> String {
    match Format::Php.parse_skipping_code(format!("<?php {code}").as_bytes(), &mut Budget::default()) {
        Ok((value, omissions)) => {
            let lines = Vec::from_iter(omissions.code.iter().map(ToString::to_string));
            format!(
                "{} {} ({})",
                value.to_json(),
                lines.join(", "),
                omissions.paths.join(" ")
            )
        }
        Err(error) => error.to_string(),
    }
}

#[test]
fn what_code_cannot_change_is_kept() {
    for (code, expected) in [
        (
            "$c['a'] = 1; $c['b'] = 2;\nif ($c['a']) {\n$c['b'] = 3; }",
            r#"{"a":1} lines 2-3 (b)"#,
        ),
        ("$c['a'] = 1;\ninclude 'x';\n$c['b'] = 2;", r#"{"b":2} line 2 ()"#),
        (
            "define('A', 1); $p = 2;\nrequire 'x';\ndefine('B', 3) ?>",
            r#"{"A":1} line 2, line 3 (B p)"#,
        ),
        (
            "$a = 1;\nload('x');\n$b = f();\n$l[] = 1;",
            r#"{"a":1} line 2, line 3, line 4 (b l)"#,
        ),
        (
            "$p = f(); $c['a'] = 1;\n$c['p'] = \"x$p\";",
            r#"{"a":1} line 1, line 2 (p)"#,
        ),
        (
            "return ['a' => 1,\n'b' => env('B', 2),\n'l' => [1, f()]];",
            r#"{"a":1} line 2, line 3 (b l)"#,
        ),
        ("$a = 1; $b = [2]; if ($a) f();", r#"{"a":1,"b":[2]} line 1 ()"#),
        ("const A = [1, 2][0]; $b = 3;", r#"{"b":3} line 1 (A)"#),
        (
            "$a = 1;\nfunction f() { $a = 2; return $a; }",
            r#"{"a":1} line 2 ()"#,
        ),
        (
            "$a = 1;\n$o = (object) [];\n$o->a = 1;",
            r#"{"a":1} line 2, line 3 (o)"#,
        ),
    ] {
        assert_eq!(literal_part(code), expected, "{code}");
    }
}

#[test]
fn a_file_without_a_certain_part_is_refused() {
    for (code, cause) in [
        ("$a = 1; include 'x';", "no setting is certain"),
        ("if (f()) return [1]; return [2];", "`return` cannot be skipped"),
        ("$a = 1; goto b; $a = 2; b:", "`goto` cannot be skipped"),
        ("$a = 1; $b = \"{$c[$a++]}\";", "inside a string"),
        ("$a = 1; $b = 2\n$c = 3;", "expected ;"),
        ("define('A', 1); define('B', 2)\ndefine('C', 3);", "expected ;"),
        ("$a = 1; if (f()) {", "not closed"),
        ("$a = 1; $b = ‘x’;", "unexpected character"),
        ("$a = 1; f(); ?> <?php $a = 2;", "after ?>"),
        (&"f();".repeat(1001), "more than 1000 pieces"),
        (&format!("f(){}", ";".repeat(200_000)), "tokens"),
        (
            &format!("return {}1{};", "['a' => ".repeat(514), "]".repeat(514)),
            "deeper",
        ),
    ] {
        let said = literal_part(code);
        assert!(said.contains(cause), "{code:.60}: {said:.200}");
    }
}
