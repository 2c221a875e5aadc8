//! Enums whose numbers and names the language bindings share.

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
                match self { $($kind::$variant => [$($name,)? stringify!($variant)][0],)* }
            }
        }
    };
}
pub(crate) use kinds;
