//! Implements `Deserialize` for a type whose fields have former names.
//!
//! Serde refuses an object that has both a field's name and its alias. The derive is therefore put on a private copy of the type, with
//! `#[serde(remote)]`, and the type's own implementation gives that copy a deserializer that drops the older name.

use crate::serde_rules;
use proc_macro2::{Group, TokenStream, TokenTree};
use quote::{ToTokens, format_ident, quote};
use syn::{Attribute, Data, DeriveInput, Fields, Meta, Token, ext::IdentExt, parse_quote, punctuated::Punctuated};

/// Collects the `RenamedFields` of a struct, or of each variant of an enum.
#[derive(Default)]
pub(crate) struct FormerNames {
    /// The names of each renamed field of the struct or of the current variant.
    fields: Vec<TokenStream>,
    variants: Vec<TokenStream>,
}

impl FormerNames {
    pub(crate) fn add_field(&mut self, current: String, attributes: &[Attribute], mut names: Vec<String>) {
        if !names.is_empty() {
            names.extend(serde_rules::texts_of(attributes, "alias").into_iter().chain([current]));
            let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
            self.fields.push(quote!(#(#conditions)* &[#(#names),*]));
        }
    }

    pub(crate) fn end_variant(&mut self, name: &str, attributes: &[Attribute]) {
        let fields = std::mem::take(&mut self.fields);
        let aliases = serde_rules::texts_of(attributes, "alias");
        if !fields.is_empty() {
            self.variants.push(quote! {
                ::odeon::hidden::RenamedFields { variant: &[#name, #(#aliases),*], fields: &[#(#fields),*] }
            });
        }
    }

    /// Returns the implementation, or `None` if the type keeps the plain derive.
    pub(crate) fn implement(mut self, input: &DeriveInput) -> Option<TokenStream> {
        self.end_variant("", &[]);
        let has = |word| serde_rules::has(&input.attrs, word);
        if self.variants.is_empty() || ["from", "try_from", "transparent", "remote"].into_iter().any(has) {
            return None;
        }
        let name = &input.ident;
        let text = input.ident.unraw().to_string();
        let renamed = self.variants;
        let (_, arguments, _) = input.generics.split_for_impl();
        let mut copy = DeriveInput { ident: format_ident!("__Derived"), ..input.clone() };
        let mut has_own_bounds = false;
        for attributes in attributes_of(&mut copy) {
            *attributes = attributes.iter().filter_map(for_serde).collect();
            has_own_bounds |= serde_rules::has(attributes, "bound");
        }
        // Only serde can work out the bounds of such a type.
        if has_own_bounds && !input.generics.params.is_empty() {
            return None;
        }
        if has("default") && serde_rules::text_of(&input.attrs, "default").is_none() {
            copy.attrs.iter_mut().for_each(|attribute| name_default(&mut attribute.meta));
            copy.generics.make_where_clause().predicates.push(parse_quote!(#name #arguments: ::core::default::Default));
        }
        let mut generics = copy.generics.clone();
        generics
            .type_params_mut()
            .for_each(|parameter| parameter.bounds.push(parse_quote!(::odeon::hidden::serde::Deserialize<'de>)));
        generics.params.insert(0, parse_quote!('de));
        let (parameters, _, bounds) = generics.split_for_impl();
        let copy = replace_self(copy.into_token_stream(), &quote!(#name #arguments));
        let remote = name.to_string();
        let rename = (!has("rename")).then(|| quote!(rename = #text));
        Some(quote! {
            const _: () = {
                #[derive(::odeon::hidden::serde::Deserialize)]
                #[serde(crate = "::odeon::hidden::serde", remote = #remote, #rename)]
                #copy

                #[automatically_derived]
                impl #parameters ::odeon::hidden::serde::Deserialize<'de> for #name #arguments #bounds {
                    #[inline]
                    fn deserialize<__D: ::odeon::hidden::serde::Deserializer<'de>>(
                        __from: __D,
                    ) -> ::core::result::Result<Self, __D::Error> {
                        match ::odeon::hidden::Renaming::of_json(__from, &[#(#renamed),*]) {
                            ::core::result::Result::Ok(__json) => __Derived::deserialize(__json),
                            ::core::result::Result::Err(__other) => __Derived::deserialize(__other),
                        }
                    }
                }
            };
        })
    }
}

/// Returns the attributes of a type, and those of each variant and field.
fn attributes_of(input: &mut DeriveInput) -> Vec<&mut Vec<Attribute>> {
    fn of_fields(fields: &mut Fields) -> impl Iterator<Item = &mut Vec<Attribute>> {
        fields.iter_mut().map(|field| &mut field.attrs)
    }
    let mut lists = vec![&mut input.attrs];
    match &mut input.data {
        Data::Struct(data) => lists.extend(of_fields(&mut data.fields)),
        Data::Enum(data) => lists.extend(
            data.variants.iter_mut().flat_map(|variant| of_fields(&mut variant.fields).chain([&mut variant.attrs])),
        ),
        Data::Union(_) => {}
    }
    lists
}

/// Returns the part of an attribute that the copy needs. Other derives and their attributes stay with the original.
fn for_serde(attribute: &Attribute) -> Option<Attribute> {
    if !attribute.path().is_ident("cfg_attr") {
        return ["serde", "cfg", "allow", "repr"]
            .iter()
            .any(|name| attribute.path().is_ident(name))
            .then(|| attribute.clone());
    }
    let mut parts = attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok()?.into_iter();
    let condition = parts.next()?;
    let kept: Vec<_> = parts.filter_map(|meta| for_serde(&parse_quote!(#[#meta]))).map(|kept| kept.meta).collect();
    (!kept.is_empty()).then(|| parse_quote!(#[cfg_attr(#condition, #(#kept),*)]))
}

/// Spells out the function of a type's `default`, because serde would otherwise require `Default` of the copy.
fn name_default(meta: &mut Meta) {
    match meta {
        Meta::Path(word) if word.is_ident("default") => {
            *meta = parse_quote!(default = "::core::default::Default::default")
        }
        Meta::List(list) => {
            let Ok(mut parts) = list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated) else { return };
            parts.iter_mut().for_each(name_default);
            list.tokens = parts.into_token_stream();
        }
        _ => {}
    }
}

fn replace_self(tokens: TokenStream, original: &TokenStream) -> TokenStream {
    let replace = |token| match token {
        TokenTree::Ident(word) if word == "Self" => original.clone(),
        TokenTree::Group(group) => {
            Group::new(group.delimiter(), replace_self(group.stream(), original)).into_token_stream()
        }
        other => other.into(),
    };
    tokens.into_iter().map(replace).collect()
}
