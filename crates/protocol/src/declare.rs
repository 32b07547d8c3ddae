//! The part that the declarations of operator requests and of host orders have in common.

/// Declares a public struct that has no fields, named fields, or one unnamed field.
macro_rules! message_struct {
    ($(#[$attribute:meta])* $name:ident) => {
        $(#[$attribute])*
        #[derive(Clone, Debug)]
        pub struct $name;
    };
    ($(#[$attribute:meta])* $name:ident { $($(#[$field_attribute:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$attribute])*
        #[derive(Clone, Debug)]
        pub struct $name {
            $($(#[$field_attribute])* pub $field: $type,)*
        }
    };
    ($(#[$attribute:meta])* $name:ident($content:ty)) => {
        $(#[$attribute])*
        #[derive(Clone, Debug)]
        pub struct $name(pub $content);
    };
}

pub(crate) use message_struct;
