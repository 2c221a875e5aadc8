//! Files from seeded grammars: ordinary ones, of which most must be read, and odd ones.

use std::process::Command;

use cfgstore_documents::Format;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use crate::as_php::compare;
use crate::scaled;

/// Each rule is a letter and its alternatives, separated by `¦`. `§` and a letter stand for a rule.
type Grammar = [(char, &'static str)];

/// Returns the share of the files that were read, in per cent.
fn compare_generated(format: Format, grammar: &Grammar, start: &str, count: usize) -> usize {
    let mut runner = TestRunner::deterministic();
    let files = (0..count).map(|serial| {
        let mut text = String::new();
        expand(grammar, start, 0, runner.rng(), &mut text);
        // PHP keeps the constants of all files.
        (format, text.replace('¤', &serial.to_string()))
    });
    let share = compare(files.collect()) * 100 / count;
    println!("{share} % of {start:?} were read");
    share
}

fn expand(grammar: &Grammar, template: &str, depth: usize, random: &mut impl Rng, out: &mut String) {
    let mut characters = template.chars();
    while let Some(c) = characters.next() {
        let Some(rule) = characters.by_ref().take(usize::from(c == '§')).next() else {
            out.push(c);
            continue;
        };
        let (_, alternatives) = grammar.iter().find(|(name, _)| *name == rule).unwrap();
        let alternatives: Vec<&str> = alternatives.split('¦').collect();
        // The first alternative of each rule ends the recursion.
        let chosen = if depth > 8 {
            0
        } else {
            random.next_u32() as usize % alternatives.len()
        };
        expand(grammar, alternatives[chosen], depth + 1, random, out);
    }
}

const PHP: &Grammar = &[
    ('F', "<?php\n§D§N§U§G const K¤ = §i, L¤ = ['x' => K¤];§_§B"),
    ('D', "¦declare(strict_types=1);\n"),
    ('N', "¦namespace App\\Config;\n¦NAMESPACE a;"),
    (
        'U',
        "¦use Shop\\Mailer;¦use \\Shop\\Mail as MAILER, B\\Sub;¦use Shop\\{Mailer, X\\Y as Sub, function f,};\
           ¦use function A\\Mailer; use const A\\B as C;",
    ),
    (
        'G',
        "¦¦defined('APP') or die();¦\\defined('APP') || exit;¦if (!defined('APP')) { die('no'); }",
    ),
    (
        'B',
        "return §A;¦return §A ?>\n¦$c = §A;\nreturn $c;¦$i = 0; $i++; $c['s'][$i]['h'] = §V; $c['l'][] = §V; \
           $c['l'][] = $c['s'][1]; $c['t'] = §S; $c['t'] .= §S; return $c;¦$d = §A; return [...$d, 'a' => §V];",
    ),
    ('_', "¦ ¦\n¦ /* c */ ¦ // c\n¦ # c\n"),
    (
        'A',
        "[]¦[§V,§_§V]¦array('a' => §V, 'b'§_=> §V,)¦[5 => §V, §V, '7' => §V, §V]¦[§C => §V]¦§A + §A¦[...§A, ...§A]",
    ),
    (
        'V',
        "§i¦§I¦§S¦§S¦§A¦§C¦true¦NULL¦§f * §I¦§I > §I ? §S : §S¦null ?? §S¦(object) ['a' => §V]¦K¤¦L¤['x']",
    ),
    (
        'C',
        "Mailer::class¦\\Top\\Name::class¦Sub\\Name::CLASS¦namespace\\Name :: class¦mailer\\X::class",
    ),
    (
        'i',
        "1¦0¦2¦3¦60¦1_024¦0x1F¦0b11¦0755¦0o17¦E_NOTICE¦\\E_ALL¦JSON_PRETTY_PRINT",
    ),
    (
        'I',
        "§i¦§i¦§I * §I¦§I + §I¦§I - §i¦(§I | §I)¦(§i << 3)¦(§I & ~§i)¦§i / 4 * 4",
    ),
    (
        'f',
        "1.5¦0.1¦1.10¦.5¦6.¦1e3¦2.5E-7¦1e14¦1e15¦123456789012345.678¦0.0001¦0.00001¦0.0¦1e300¦M_PI",
    ),
    (
        'S',
        "'a'¦'it\\'s \\\\ \\n'¦\"\\t\\x41\\u{e9}\\$x\"¦§S . §S¦§S . PHP_EOL¦'n' . §i¦'f' . §f¦<<<A\n  a\\t\"\n\n   b\n  A\
           ¦<<<'A'\n$a \\n\nAB\nA",
    ),
    (
        'E',
        "§a¦§a¦§a¦§E §o §E¦§E §o §E¦§E§o§E¦(§E §o §E)¦§p§E¦§E ? §E : §E",
    ),
    ('a', "§i¦§i¦§f¦§n¦§n¦§s¦true¦false¦null¦[1]¦[]"),
    (
        'n',
        "7¦-1¦63¦64¦PHP_INT_MAX¦PHP_INT_MIN¦9223372036854775807¦9223372036854775808¦4294967296¦-0¦-0.0",
    ),
    (
        's',
        "''¦'0'¦'a'¦'10'¦'1e1'¦' 1'¦'1 '¦'1.5x'¦'-0'¦'.'¦'9223372036854775808'¦'1e999'¦'+.5'¦'007'",
    ),
    (
        'o',
        "+¦-¦*¦/¦%¦**¦.¦<<¦>>¦&¦|¦^¦&&¦||¦??¦?:¦==¦!=¦===¦!==¦<¦<=¦>¦>=¦<=>¦<>¦ and ¦ or ¦ xor ",
    ),
    ('p', "-¦+¦!¦~¦(int)¦(float) ¦( string )¦(BOOL)¦(array)"),
    ('Q', "\"§T\"¦'§T'¦<<<A\n§T\nA¦<<<\"A\"\n §T\n A¦<<<'A'\n\t§T\n\tA"),
    ('T', "¦§t§T¦§t§t§T¦§t§t§t"),
    ('t', "a¦\\¦\\¦$¦{¦}¦\"¦'¦\n¦\n ¦ ¦\t¦x¦u¦4¦1¦n¦e¦é¦A¦?>"),
];

#[test]
fn ordinary_php_files_are_read_as_php_reads_them() {
    assert!(compare_generated(Format::Php, PHP, "§F", 600) >= 95);
}

#[test]
fn odd_php_expressions_never_differ() {
    assert!(compare_generated(Format::Php, PHP, "<?php return [§a §o §a, §p§a];", scaled(3000)) >= 50);
    assert!(
        compare_generated(
            Format::Php,
            PHP,
            "<?php return §p§i §o §i §o §p§i §o §i;",
            scaled(3000)
        ) >= 50
    );
    assert!(compare_generated(Format::Php, PHP, "<?php return §E;", scaled(3000)) >= 20);
    assert!(compare_generated(Format::Php, PHP, "<?php return §Q;", scaled(2000)) >= 50);
}

const INI: &Grammar = &[
    ('F', "§Ca§N§=§V§Lb§N§=§V§L§S§Lc[§X]§=§V§Lc[]§=§V§L§Cd§N§=§V§L"),
    ('C', "¦; a = (comment)\n¦# a comment\n¦\n"),
    ('N', "¦.b¦_c-d¦ b¦:b/c¦*¦@é"),
    ('=', "=¦ = ¦\t= "),
    ('L', "\n¦ \n¦ ; c\n¦\n\n"),
    (
        'S',
        "[www]¦[mail function]¦[PATH=/var/www]¦[a : b]¦[remote \"x\"]¦[\"a;b\"]¦[E_ALL]",
    ),
    ('X', "¦k¦\"k\"¦'k k'¦5¦date.timezone¦E_ERROR¦ \"k\" "),
    (
        'V',
        "1¦¦-1¦0.25¦128M¦On¦off¦none¦NULL¦''¦\"\"¦two words¦/run/$pool.sock¦127.0.0.1:9000¦\"a=b;c\"¦'${x}'\
           ¦\"a\" \"b\"¦\"a\" PHP_EOL \"b\"¦E_WARNING¦E_ALL & ~E_NOTICE¦(E_ERROR | 2) ^ 8¦!0¦#fff¦\"a\\\"b\"¦C:\\x",
    ),
    ('T', "¦§t§T¦§t§t§T¦§t§t§t¦§t"),
    (
        't',
        "a¦b¦1¦0¦5¦.¦-¦ ¦ ¦\t¦\"¦\"x\"¦'¦'y'¦\\¦$¦{¦}¦;¦#¦=¦|¦&¦~¦!¦(¦)¦[¦]¦:¦+¦é¦\n¦yes¦null¦E_ALL¦M_PI",
    ),
];

#[test]
fn ordinary_ini_files_are_read_as_php_reads_them() {
    assert_eq!(compare_generated(Format::Ini, INI, "§F", 600), 100);
}

#[test]
fn odd_ini_files_never_differ() {
    for start in [
        "a=§T\nb=1\n",
        "a=§t§T",
        "a=\"§T\"§T\n",
        "k§T=1\n",
        "#§T\na=1\n",
        "§t§T=1\n",
        "a[§T]=1\n",
        "[§T]\na=1\n",
    ] {
        assert!(compare_generated(Format::Ini, INI, start, scaled(2000)) >= 15);
    }
}

#[test]
fn every_constant_of_php_is_resolved_or_refused() {
    let code = "echo implode(' ', array_keys(get_defined_constants()));";
    let names = Command::new("php")
        .args(["-n", "-r", code])
        .output()
        .unwrap()
        .stdout;
    let names = String::from_utf8(names).unwrap();
    for (format, before, after) in [(Format::Ini, "a = ", "\n"), (Format::Php, "<?php return ", ";")] {
        let files = names
            .split(' ')
            .map(|name| (format, format!("{before}{name}{after}")));
        assert!(compare(files.collect()) > 200);
    }
}
