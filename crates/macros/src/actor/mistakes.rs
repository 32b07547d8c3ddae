//! Recognizes common mistakes that the compiler would report badly, or not at all.

use super::life::located;
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::quote_spanned;
use syn::Type;

/// The methods of `Context` that panic in an actor that is not durable.
const NEED_DURABLE: [&str; 6] = ["remind", "remind_at", "remind_every", "remind_cron", "cancel_reminder", "deliver"];
const PLAIN_TYPES: &str = "bool char f32 f64 i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize String";

/// Returns whether a type belongs to the standard library, so that it cannot be a message.
pub(super) fn is_never_a_message(ty: &Type) -> bool {
    let Type::Path(path) = ty else { return matches!(ty, Type::Tuple(_) | Type::Array(_)) };
    let is_container = path
        .path
        .segments
        .first()
        .is_some_and(|first| (first.ident == "Vec" || first.ident == "Option") && !first.arguments.is_empty());
    is_container || PLAIN_TYPES.split(' ').any(|name| path.path.is_ident(name))
}

/// Generates a warning for each such call on `ctx`. It is not an error, because a program works as long as it never reaches the call.
pub(super) fn warn_of_durable_calls(code: TokenStream, warnings: &mut TokenStream) {
    let tokens = Vec::from_iter(code);
    for window in tokens.windows(4) {
        if let [TokenTree::Ident(ctx), TokenTree::Punct(dot), TokenTree::Ident(method), TokenTree::Group(arguments)] =
            window
            && (ctx == "ctx" && dot.as_char() == '.' && arguments.delimiter() == Delimiter::Parenthesis)
            && NEED_DURABLE.iter().any(|name| method == name)
        {
            warnings.extend(quote_spanned!(located(method.span())=> const _: () = ::odeon::hidden::NEEDS_DURABLE;));
        }
    }
    for token in tokens {
        if let TokenTree::Group(group) = token {
            warn_of_durable_calls(group.stream(), warnings);
        }
    }
}
