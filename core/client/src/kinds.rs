//! A macro for the enums that the bindings for PHP, C and Python expose, such as the kinds of error. Each binding needs
//! every variant's number and name, and this keeps them in one declaration.

/// Declares an enum with its list and its names. A variant's name is its identifier, unless `as` gives another.
macro_rules! kinds {
    ($(#[$meta:meta])* pub enum $kind:ident {
        $($(#[$doc:meta])* $variant:ident = $number:literal $(as $name:literal)?,)*
    }) => {
        $(#[$meta])*
        pub enum $kind { $($(#[$doc])* $variant = $number,)* }

        impl $kind {
            /// All kinds, in numeric order.
            pub const ALL: [$kind; [$($number),*].len()] = [$($kind::$variant),*];

            /// Returns the kind's name.
            pub fn name(self) -> &'static str {
                // The list has the name after `as` if there is one, and then the identifier. Its first item counts.
                match self { $($kind::$variant => [$($name,)? stringify!($variant)][0],)* }
            }
        }
    };
}
pub(crate) use kinds;
