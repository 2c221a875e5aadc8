//! Characters that word processors and web pages leave in a file, and that would silently join an unquoted value.

pub(crate) const CURLY_QUOTE: &str = "a curly quote, which would become a part of the value; \
                                      write a straight ' or \", or put straight quotes around it to keep it";

pub(crate) fn is_curly_quote(c: char) -> bool {
    matches!(c, '‘' | '’' | '‚' | '“' | '”' | '„')
}

pub(crate) fn is_invisible(c: char) -> bool {
    c.is_whitespace()
        || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}')
}

pub(crate) fn invisible_in_value(c: char) -> String {
    format!(
        "an invisible character (U+{:04X}), which would become a part of the value; \
         remove it, or put the value in quotes to keep it",
        u32::from(c)
    )
}
