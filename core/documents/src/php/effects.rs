//! Finds which variables and constants a piece of PHP code may change, from its tokens alone.
//!
//! When a file is imported without running it, such code is skipped, and the settings that it may change are left out.
//! In doubt, a use of a variable counts as a change. One thing is assumed: a function from another file changes only
//! the arguments that it is given.

use super::literals;
use super::tokens::{ASSIGNMENTS, Token, TokenKind, token_at_offset};
use crate::scanner::Scanner;

/// Constructs and common functions that take no argument by reference.
const BY_VALUE_FUNCTIONS: &str = "if elseif while switch match isset empty array echo print die exit define defined getenv putenv \
    ini_set count in_array array_key_exists array_merge is_array is_string is_file is_dir is_readable file_exists \
    file_get_contents dirname basename realpath sprintf implode explode trim ltrim rtrim strlen strpos substr \
    strtolower strtoupper intval urlencode rawurlencode parse_url date_default_timezone_set";

/// Constructs that run other code in the same scope, which may change anything.
const INCLUDE_KEYWORDS: &str = "include include_once require require_once eval";

/// The variables and constants that a piece of code may change.
#[derive(Default)]
pub(super) struct Effects<'a> {
    pub writes: Vec<VariableWrite<'a>>,
    /// The constants that the code may define.
    pub constants: Vec<String>,
    /// Whether it may change variables whose names are not known.
    pub changes_any_variable: bool,
    /// Whether it may define constants whose names are not known.
    pub defines_any_constant: bool,
}

/// A possible change of a variable, or of an item in it.
pub(super) struct VariableWrite<'a> {
    /// The name without its `$`.
    pub name: &'a str,
    /// The leading keys that are single tokens. For `$a['b'][f()]['c']`, that is only `'b'`.
    pub keys: Vec<Token<'a>>,
}

impl<'a> Effects<'a> {
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
            && self.constants.is_empty()
            && !self.changes_any_variable
            && !self.defines_any_constant
    }

    /// Returns the names of the variables in [`Effects::writes`].
    pub fn written_names(&self) -> impl Iterator<Item = &'a str> {
        self.writes.iter().map(|write| write.name)
    }

    /// Returns the effects of running a statement or an expression. The bodies of functions in it do not run, and so do
    /// not count. For example, `$a['x'] = f($b);` may change `$a['x']` and `$b`, while `echo count($b);` changes
    /// nothing.
    pub fn of_code(tokens: &[Token<'a>]) -> Effects<'a> {
        let mut effects = Effects::default();
        // This says for each open bracket whether a variable that stands alone in it may be assigned.
        let mut bracket_may_assign = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            if token.is_in_function {
                continue;
            }

            // `extract()` and `$$name` choose their variables at run time.
            effects.changes_any_variable |= token.is_any_of(INCLUDE_KEYWORDS) || token.is_any_of("extract $");
            effects.add_definition(tokens, at);

            let before = token_at_offset(tokens, at, -1);
            let may_be_assigned = bracket_may_assign.last() == Some(&true);
            match token.text {
                // A call may take its arguments by reference.
                "(" if before.kind != TokenKind::Symbol || before.is_any_of(") ] }") => {
                    bracket_may_assign.push(!before.is_any_of(BY_VALUE_FUNCTIONS))
                }
                // A key, as in `$a[$key]`, is only read.
                "[" if before.kind == TokenKind::Variable || before.is_any_of("]") => {
                    bracket_may_assign.push(false)
                }
                // Other brackets may be the left side of an assignment, as in `[$a, $b] = …`.
                "(" | "[" => bracket_may_assign.push(
                    may_be_assigned
                        || token_at_offset(tokens, at + token.distance_to_closer, 1).is_any_of("="),
                ),
                ")" | "]" => drop(bracket_may_assign.pop()),
                _ if token.kind == TokenKind::Variable => effects.add_use(tokens, at, may_be_assigned),
                _ => {}
            }
        }
        effects
    }

    /// Returns the changes that may happen at any time, through a reference or a function of this file. The position of
    /// such code does not matter, because a function can be called above its declaration.
    pub fn of_file(tokens: &[Token<'a>]) -> Effects<'a> {
        let mut effects = Effects::default();
        for statement in tokens.split(|token| token.is_any_of(";")) {
            // If a statement creates a reference, any variable in it may later change under another name. After
            // `$b = &$a;`, an assignment to `$b` changes `$a`.
            let binds = (0..statement.len()).any(|at| binds_variable(statement, at));
            for (at, token) in statement.iter().enumerate() {
                if token.is_in_function {
                    effects.add_definition(statement, at);
                }

                if token.text == "$GLOBALS" {
                    match global_name(statement, at) {
                        Some(name) => effects.add_whole_write(name),
                        None => effects.changes_any_variable = true,
                    }
                } else if binds && token.kind == TokenKind::Variable {
                    effects.add_whole_write(&token.text[1..]);
                }
                // `global $$name` and `extract(…, EXTR_REFS)` bind variables whose names are known only at run time.
                effects.changes_any_variable |=
                    (binds && token.is_any_of("$")) || token.is_any_of("EXTR_REFS");
            }
        }
        effects
    }

    fn add_whole_write(&mut self, name: &'a str) {
        self.writes.push(VariableWrite {
            name,
            keys: Vec::new(),
        });
    }

    /// Records the constant that the token at `at` may define, if any.
    fn add_definition(&mut self, tokens: &[Token], at: usize) {
        self.defines_any_constant |= tokens[at].is_any_of(INCLUDE_KEYWORDS);
        if tokens[at].is_any_of("define") {
            // The name is known only if it is one string, as in `define('NAME', …)`.
            match string_literal_value(token_at_offset(tokens, at, 2)) {
                Some(name) if token_at_offset(tokens, at, 3).is_any_of(",") => self.constants.push(name),
                _ => self.defines_any_constant = true,
            }
        } else if tokens[0].is_any_of("const") && token_at_offset(tokens, at, 1).is_any_of("=") {
            self.constants.push(tokens[at].text.to_owned());
        }
    }

    /// Records the variable at `at`, if this use may change it. `may_be_assigned` says that the brackets around it may
    /// assign a variable that stands alone in them, as in `f($a)` and `[$a, $b] = …`.
    fn add_use(&mut self, tokens: &[Token<'a>], at: usize, may_be_assigned: bool) {
        // Pass the `[key]`s after the name. A key of several tokens is not known.
        let mut end = at + 1;
        let mut keys = Vec::new();
        while token_at_offset(tokens, end, 0).is_any_of("[") {
            let is_one_token = tokens[end].distance_to_closer == 2;
            keys.push(is_one_token.then(|| tokens[end + 1]));
            end += tokens[end].distance_to_closer + 1;
        }

        let before = token_at_offset(tokens, at, -1);
        let next = token_at_offset(tokens, end, 0);
        // The variable is assigned in `$a = …`, `++$a` and `foreach (… as $a)`. It stands alone if it is a whole
        // argument or item, as in `f($a, 1)` but not in `f($a + 1)`.
        let is_assigned = next.is_any_of(ASSIGNMENTS) || before.is_any_of("++ -- as");
        let stands_alone =
            (before.kind == TokenKind::Word || before.is_any_of("( [ , => : ...")) && next.is_any_of(", ) ]");
        if is_assigned || (may_be_assigned && stands_alone) {
            self.writes.push(VariableWrite {
                name: &tokens[at].text[1..],
                keys: keys.into_iter().map_while(|key| key).collect(),
            });
        }
    }
}

/// Returns whether the token at `at` gives a variable a second name: `&` for a reference, `global` or `static`.
fn binds_variable(tokens: &[Token], at: usize) -> bool {
    let is_reference =
        tokens[at].is_any_of("&") && token_at_offset(tokens, at, -1).is_any_of("= => ( [ , as");
    is_reference
        || (tokens[at].is_any_of("global static") && token_at_offset(tokens, at, 1).text.starts_with('$'))
}

/// Returns the name in the `$GLOBALS['name']` at `at`, if the key is one string without escapes.
fn global_name<'a>(tokens: &[Token<'a>], at: usize) -> Option<&'a str> {
    let key = token_at_offset(tokens, at, 2);
    let name = string_literal_value(key)?;
    let is_whole_key = token_at_offset(tokens, at, 1).distance_to_closer == 2;
    let has_no_escapes = name.len() + 2 == key.text.len();
    if !is_whole_key || !has_no_escapes {
        return None;
    }
    Some(&key.text[1..=name.len()])
}

/// Returns the value of a quoted string without variables.
pub(super) fn string_literal_value(token: Token) -> Option<String> {
    if !token.text.starts_with(['\'', '"']) {
        return None;
    }
    literals::parse_quoted(&mut Scanner::new(token.text)).ok()
}
