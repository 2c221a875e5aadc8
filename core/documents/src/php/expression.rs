//! Parses an expression of a PHP file, and computes its value at once.
//!
//! An operator waits on an explicit stack until its right operand is complete, so only brackets recurse. Brackets may
//! nest hundreds of levels deep. The functions on that path therefore do little else, which keeps their frames small.
//!
//! In `1 + 2 * 3`, both operators wait until the expression ends, and then `*` is applied before `+`. In `1 * 2 + 3`,
//! `*` is applied as soon as the looser `+` is read.
//!
//! A *partial* value is one that skipped code may have changed (see `partial.rs`), so nothing can be computed from it.

use super::array::duplicate_key_message;
use super::datum::{PhpArray, PhpValue};
use super::operators::{self, BINARY_OPERATORS, CASTS, Precedence};
use super::{Parser, literals};
use crate::error::{Mistake, ParseError};
use crate::scanner::is_blank;
use crate::value::{MAX_DEPTH, as_index};
use crate::wording::php::EvalError;

pub(super) type ValueResult = Result<PhpValue, ParseError>;

/// An operator whose right operand is not complete yet.
struct PendingOperator {
    operator: &'static str,
    precedence: Precedence,
    /// The offset of the operator, for errors.
    start: usize,
    /// The left operand. A prefix operator has none.
    left: Option<PhpValue>,
    /// The value between `?` and `:`.
    middle: Option<PhpValue>,
}

/// An array literal that is being read.
#[derive(Default)]
struct ArrayLiteral {
    array_value: Box<PhpArray>,
    /// The key of the next item, once its `=>` is read.
    key: Option<String>,
    /// The offset of the next item.
    start: usize,
    /// Whether the next item follows `...`.
    spreads: bool,
    /// Whether any item so far has followed `...`. After that, a repeated key overrides a default on purpose.
    has_spread: bool,
}

/// The parser's next step after an operand.
enum AfterOperand {
    /// The expression has ended, and this is its value.
    End(PhpValue),
    /// A binary operator was read, and its right operand comes next.
    Operand,
    /// A `?` was read, and the part before the `:` comes next.
    Middle,
}

impl Parser<'_> {
    pub(super) fn parse_expression(&mut self) -> ValueResult {
        self.parse_expression_down_to(Precedence::WordOr)
    }

    /// Parses an expression up to an operator that is looser than `loosest`.
    pub(super) fn parse_expression_down_to(&mut self, loosest: Precedence) -> ValueResult {
        let mut pending = Vec::new();
        self.nesting += 1;
        loop {
            self.push_prefix_operators(&mut pending)?;
            let operand = self.parse_operand()?;
            match self.parse_binary_operator(&mut pending, operand, loosest)? {
                AfterOperand::Operand => {}
                AfterOperand::Middle => self.parse_ternary_middle(&mut pending)?,
                AfterOperand::End(value) => {
                    self.nesting -= 1;
                    return Ok(value);
                }
            }
        }
    }

    /// Reads the signs and casts before an operand, and puts them on the stack.
    fn push_prefix_operators(&mut self, pending: &mut Vec<PendingOperator>) -> Result<(), ParseError> {
        loop {
            let start = self.skip_trivia()?;
            if self.nesting > MAX_DEPTH + 1 || pending.len() > MAX_DEPTH {
                return Err(self.scanner.error(EvalError::TooDeep));
            }
            if self.is_at("++") || self.is_at("--") {
                return Err(self.expected_error("a value"));
            }

            let sign = ["!", "~", "+", "-"]
                .into_iter()
                .find(|sign| self.scanner.eat(sign));
            let Some(operator) = sign.or_else(|| self.eat_cast()) else {
                return Ok(());
            };
            pending.push(PendingOperator {
                operator,
                precedence: Precedence::Prefix,
                start,
                left: None,
                middle: None,
            });
        }
    }

    /// Consumes a cast such as `(int)` if one comes next, and returns its type.
    fn eat_cast(&mut self) -> Option<&'static str> {
        let rest = self.scanner.rest();
        let inner = rest.strip_prefix('(')?.trim_start_matches(is_blank);
        let after = inner.trim_start_matches(|c: char| c.is_ascii_alphabetic());
        let word = &inner[..inner.len() - after.len()];
        let cast = CASTS.into_iter().find(|cast| cast.eq_ignore_ascii_case(word))?;
        let after = after.trim_start_matches(is_blank).strip_prefix(')')?;
        self.scanner.advance(rest.len() - after.len());
        Some(cast)
    }

    /// Reads the operator after an operand, and applies the pending ones that bind tighter.
    fn parse_binary_operator(
        &mut self,
        pending: &mut Vec<PendingOperator>,
        mut value: PhpValue,
        loosest: Precedence,
    ) -> Result<AfterOperand, ParseError> {
        let start = self.skip_trivia()?;
        let found = self.peek_binary_operator(loosest);
        let next_precedence = found.map(|(_, precedence)| precedence);
        let mut has_middle = false;
        if let Some((operator, _)) = found {
            self.scanner.advance(operator.len());
            // `a ? b : c` has a middle part, and the short form `a ?: c` has none.
            has_middle = operator == "?" && !self.eat(":")?;
        }

        // At the end of the expression, the level is `None`, which is looser than all. Operators of equal level apply
        // from the left, except that `a ** b ** c` means `a ** (b ** c)`, and likewise for `??`.
        let groups_right = matches!(next_precedence, Some(Precedence::Power | Precedence::Coalesce));
        let applies_first = |earlier: &mut PendingOperator| {
            Some(earlier.precedence) > next_precedence
                || (Some(earlier.precedence) == next_precedence && !groups_right)
        };
        while let Some(earlier) = pending.pop_if(applies_first) {
            // PHP 8 refuses `a == b == c`, `a < b < c` and `a ? b : c ? d : e`. Only the short `?:` may be chained.
            let needs_parentheses = match earlier.precedence {
                Precedence::Conditional => has_middle || earlier.middle.is_some(),
                precedence => matches!(precedence, Precedence::Equality | Precedence::Order),
            };
            if Some(earlier.precedence) == next_precedence && needs_parentheses {
                return Err(self
                    .scanner
                    .error_at(start, "PHP 8 needs parentheses in a chain of these operators"));
            }
            value = self.apply_operator(earlier, value)?;
        }

        let Some((operator, precedence)) = found else {
            return Ok(AfterOperand::End(value));
        };
        pending.push(PendingOperator {
            operator,
            precedence,
            start,
            left: Some(value),
            middle: None,
        });
        Ok(if has_middle {
            AfterOperand::Middle
        } else {
            AfterOperand::Operand
        })
    }

    /// Returns the binary operator that comes next, unless it is looser than `loosest`.
    fn peek_binary_operator(&self, loosest: Precedence) -> Option<(&'static str, Precedence)> {
        // These usually follow an operand, or only begin like an operator.
        let is_other_token = self.scanner.rest().starts_with([',', ']', ')', ';'])
            || ["=>", "?>", "->", "?->", "++", "--"]
                .iter()
                .any(|token| self.is_at(token))
            || self.is_at_fraction();
        if is_other_token {
            return None;
        }
        let mut operators = BINARY_OPERATORS.iter().copied();
        operators.find(|(operator, precedence)| *precedence >= loosest && self.is_at(operator))
    }

    /// Returns whether a number such as `.5` comes next.
    fn is_at_fraction(&self) -> bool {
        matches!(self.scanner.rest().as_bytes(), [b'.', b'0'..=b'9', ..])
    }

    /// Parses the part of a conditional between `?` and `:`, and stores it with the pending `?`.
    fn parse_ternary_middle(&mut self, pending: &mut [PendingOperator]) -> Result<(), ParseError> {
        let middle = self.parse_expression()?;
        if let Some(conditional) = pending.last_mut() {
            conditional.middle = Some(middle);
        }
        self.expect(":")
    }

    /// Computes the result of an operator whose right operand is complete.
    fn apply_operator(&mut self, pending: PendingOperator, right: PhpValue) -> ValueResult {
        if right.is_partial() || pending.left.as_ref().is_some_and(PhpValue::is_partial) {
            return self.or_error_at(pending.start, Err(EvalError::DependsOnUnknown));
        }
        if pending.operator == "object" && self.skipping.is_enabled() {
            return self.or_error_at(pending.start, Err(EvalError::ObjectBesideSkippedCode));
        }

        // These operators copy their right operand. Nested brackets, as in `a . (b . (c . d))`, copy the same bytes
        // again at each level, so each copy is charged to the budget. Negating a float copies its digits, which counts
        // only if they are many.
        match (pending.operator, &right) {
            (".", PhpValue::String(text)) => self.charge_budget(text.len())?,
            ("+", PhpValue::Array(_)) => self.charge_budget(right.memory_bytes())?,
            ("-", PhpValue::Float(_, Some(digits))) if digits.as_str().len() > 64 => {
                self.charge_budget(digits.as_str().len())?
            }
            _ => {}
        }

        let result = match (pending.left, pending.middle) {
            (Some(condition), Some(middle)) => Ok(if condition.is_truthy() { middle } else { right }),
            (Some(left), None) => operators::apply_binary(pending.operator, left, right),
            (None, _) => operators::apply_prefix(pending.operator, right),
        };
        self.or_error_at(pending.start, result)
    }

    fn parse_operand(&mut self) -> ValueResult {
        match self.scanner.peek() {
            Some('(') => self.parse_parenthesized(")"),
            Some('$') => self.parse_variable(),
            Some('[') => self.parse_array("[", "]"),
            _ if self.eat_here("array") => self.parse_array("(", ")"),
            Some(c) if (c.is_alphabetic() || c == '_' || c == '\\') => self.parse_named_operand(),
            _ => self.parse_scalar(),
        }
    }

    /// Parses an expression in brackets.
    fn parse_parenthesized(&mut self, close: &str) -> ValueResult {
        self.scanner.next();
        let value = self.parse_expression()?;
        self.expect(close).map(|()| value)
    }

    /// Parses a string or a number.
    fn parse_scalar(&mut self) -> ValueResult {
        match self.scanner.peek() {
            Some('\'' | '"') => literals::parse_quoted(&mut self.scanner).map(PhpValue::String),
            Some(c) if c.is_ascii_digit() || self.is_at_fraction() => {
                literals::parse_number(&mut self.scanner)
            }
            _ if self.is_at("<<<") => {
                literals::parse_heredoc(&mut self.scanner, literals::read_char_or_escape)
                    .map(PhpValue::String)
            }
            _ if self.eat_here("@") => {
                // PHP's `@`, as in `@file('x')`, silences the errors of a call. The error here names that call.
                let start = self.skip_trivia()?;
                let name = self.parse_name()?;
                Err(self.unknown_name_error(start, name))
            }
            _ => Err(self.expected_error("a value")),
        }
    }

    /// Parses an array literal. Each round of the loop reads one expression, which turns out to be a key or a value.
    fn parse_array(&mut self, open: &str, close: &str) -> ValueResult {
        let mut literal = ArrayLiteral::default();
        self.expect(open)?;
        while self.begin_item(&mut literal, close)? {
            let may_skip = self.skipping.is_enabled() && literal.key.is_some();
            let value = if may_skip {
                self.parse_or_skip_item()
            } else {
                self.parse_expression()
            }?;
            self.end_item(&mut literal, value, close)?;
        }
        Ok(PhpValue::Array(literal.array_value))
    }

    /// Parses the value after a key. If that needs execution, it is skipped and counts as unknown.
    fn parse_or_skip_item(&mut self) -> ValueResult {
        let from = self.scanner;
        let nesting = self.nesting;
        self.parse_expression().or_else(|error| {
            self.nesting = nesting;
            self.skip_item(from, error)
        })
    }

    /// Returns whether a key or a value follows. Otherwise it consumes the closing bracket.
    fn begin_item(&mut self, literal: &mut ArrayLiteral, close: &str) -> Result<bool, ParseError> {
        if literal.key.is_some() {
            return Ok(true);
        }
        literal.start = self.skip_trivia()?;
        literal.spreads = self.scanner.eat("...");
        Ok(literal.spreads || !self.scanner.eat(close))
    }

    /// Adds an expression that was just read to the array: as items to spread, as a key, or as a value.
    fn end_item(
        &mut self,
        literal: &mut ArrayLiteral,
        value: PhpValue,
        close: &str,
    ) -> Result<(), ParseError> {
        let start = literal.start;
        literal.array_value.is_partial |= value.is_partial();
        if literal.spreads {
            self.spread_into(literal, value)?;
        } else if literal.key.is_none() && self.eat("=>")? {
            let key = self.or_error_at(start, value.into_key())?;
            if !literal.has_spread && literal.array_value.array.get(&key).is_some() {
                return Err(self.scanner.error_at(start, duplicate_key_message(&key)));
            }
            literal.key = Some(key);
            return Ok(());
        } else {
            let depth = value.depth();
            let slot = literal.array_value.slot_for(literal.key.take(), depth);
            *self.or_error_at(start, slot)? = value;
        }

        if self.eat(",")? || self.is_at(close) {
            Ok(())
        } else {
            Err(self.expected_error(&format!(", or {close} after the value")))
        }
    }

    /// Adds the items of the array after `...`. As in PHP, its integer keys are numbered anew.
    fn spread_into(&mut self, literal: &mut ArrayLiteral, value: PhpValue) -> Result<(), ParseError> {
        let start = literal.start;
        literal.has_spread = true;
        self.charge_budget(value.memory_bytes())?;
        let spread = match value {
            PhpValue::Array(spread) if !spread.is_object => spread,
            _ => {
                return Err(self
                    .scanner
                    .error_at(start, Mistake::expected("an array after ...")));
            }
        };

        for (key, item) in spread.array.into_pairs() {
            // An integer key becomes `None`, which appends the item.
            let key = as_index(&key).is_none().then_some(key);
            let depth = item.depth();
            *self.or_error_at(start, literal.array_value.slot_for(key, depth))? = item;
        }
        Ok(())
    }
}
