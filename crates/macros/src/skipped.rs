//! Implements `#[data(skip)]`, which leaves a field out of the saved state. It also lists the tables among the other fields.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::{Field, parse_quote, spanned::Spanned};

pub(crate) const SKIP_MISPLACED: &str = "`skip` must be on a named field of a struct";

/// Collects the statements of `Schema::SKIPS`, `Schema::swap_skipped` and `Schema::visit_tables` for one struct.
#[derive(Default)]
pub(crate) struct SkippedFields {
    skips: TokenStream,
    swaps: TokenStream,
    tables: TokenStream,
}

fn conditions(field: &Field) -> TokenStream {
    let conditions = field.attrs.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    quote!(#(#conditions)*)
}

impl SkippedFields {
    /// Leaves a field out. Deserializing the struct gives the field its default.
    pub(crate) fn skip(&mut self, field: &mut Field) {
        field.attrs.push(parse_quote!(#[serde(skip)]));
        let conditions = conditions(field);
        let name = &field.ident;
        self.skips.extend(quote! { #conditions let skips = skips | true; });
        self.swaps.extend(quote! { #conditions ::core::mem::swap(&mut self.#name, &mut other.#name); });
    }

    /// Includes the skipped fields and the tables of a field's own type.
    pub(crate) fn look_into(&mut self, field: &Field) {
        let conditions = conditions(field);
        let name = &field.ident;
        let ty = &field.ty;
        let schema = quote_spanned!(ty.span()=> <#ty as ::odeon::Schema>);
        self.skips.extend(quote! { #conditions let skips = skips | #schema::SKIPS; });
        self.swaps.extend(quote! { #conditions #schema::swap_skipped(&mut self.#name, &mut other.#name); });
        self.tables.extend(quote! { #conditions #schema::visit_tables(&self.#name, visit); });
    }

    /// Returns the items for `impl Schema`.
    pub(crate) fn into_items(self) -> Option<TokenStream> {
        let Self { skips, swaps, tables } = self;
        (!swaps.is_empty()).then(|| {
            quote! {
                const SKIPS: bool = {
                    let skips = false;
                    #skips
                    skips
                };
                #[allow(unused_variables, deprecated, reason = "all fields may be conditional")]
                fn swap_skipped(&mut self, other: &mut Self) {
                    #swaps
                }
                #[inline]
                #[allow(unused_variables, deprecated, reason = "all fields may be conditional")]
                fn visit_tables(&self, visit: &mut dyn ::core::ops::FnMut(&dyn ::core::any::Any)) {
                    #tables
                }
            }
        })
    }
}
