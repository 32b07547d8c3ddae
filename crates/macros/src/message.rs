//! Implements `#[message]`, which generates everything that `#[data]` does and also `impl Message`.

use crate::{
    attribute::{check_name, value, values},
    data::{GeneratedType, derive, parse_item, with_item},
    errors::Errors,
    json_notes,
};
use proc_macro2::TokenStream;
use quote::quote;
use syn::{LitStr, Type, ext::IdentExt, parse::Parser};

/// The parsed options of the attribute.
#[derive(Default)]
struct MessageOptions {
    reply: Option<Type>,
    is_stream: bool,
    name: Option<LitStr>,
    was: Vec<LitStr>,
    idempotent: bool,
    internal: bool,
    opaque: Option<LitStr>,
}

impl MessageOptions {
    fn parse(attribute: TokenStream, errors: &mut Errors) -> Self {
        let mut options = Self::default();
        let parsed = syn::meta::parser(|meta| {
            let word = meta.path.get_ident().map(ToString::to_string).unwrap_or_default();
            match word.as_str() {
                "reply" if meta.input.peek2(LitStr) => return Err(meta.error("write the reply's type without quotes, as in `reply = u64`")),
                "reply" | "stream" if options.reply.is_some() && (options.is_stream || word == "stream") => {
                    return Err(meta.error("a message has either one `reply` or one `stream`"));
                }
                "reply" | "stream" => {
                    options.reply = Some(value(&meta)?);
                    options.is_stream = word == "stream";
                }
                "name" => options.name = Some(value(&meta)?),
                "was" => options.was.extend(values(&meta)?),
                "idempotent" => options.idempotent = true,
                "internal" => options.internal = true,
                "opaque" => options.opaque = Some(value(&meta)?),
                _ => {
                    return Err(meta.error(
                        "`#[message]` takes `reply = Type`, `stream = Type`, `name = \"crate.Name\"`, `was = \"OldName\"`, `idempotent`, `internal` and `opaque = \"v1\"`",
                    ));
                }
            }
            Ok(())
        })
        .parse2(attribute);
        errors.take(parsed);
        options
    }
}

pub(crate) fn expand(attribute: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let options = MessageOptions::parse(attribute, &mut errors);
    let input = match parse_item("message", &item) {
        Ok(input) => input,
        Err(error) => return with_item(&item, &error),
    };
    if !input.generics.params.is_empty() {
        let text = "a message cannot be generic, because it has one name in the whole cluster. Its fields can have generic types";
        return with_item(&item, &syn::Error::new_spanned(&input.generics, text));
    }
    options.name.iter().chain(&options.was).for_each(|name| check_name(name, &mut errors));
    let ident = input.ident.clone();
    let doc = json_notes::doc(&input.attrs).map(|doc| quote!(const DOC_COMMENT: &'static str = #doc;));
    let internal = options.internal.then(|| {
        quote!(
            const INTERNAL: bool = true;
        )
    });
    let GeneratedType { item, schema, bounds } = derive(input, options.opaque.as_ref(), &options.was, &mut errors);
    let short = ident.unraw().to_string();
    let name = match &options.name {
        Some(name) => quote!(#name),
        None => quote!(::core::concat!(::core::env!("CARGO_CRATE_NAME"), ".", #short)),
    };
    let former = options.was.iter().map(|was| match was.value().contains('.') || options.name.is_some() {
        true => quote!(#was),
        false => quote!(::core::concat!(::core::env!("CARGO_CRATE_NAME"), ".", #was)),
    });
    let former =
        (!options.was.is_empty()).then(|| quote!(const FORMER_NAMES: &'static [&'static str] = &[#(#former),*];));
    let reply = match options.reply {
        Some(item) if options.is_stream => quote!(::odeon::ReplyStream<#item>),
        Some(reply) => quote!(#reply),
        None => quote!(()),
    };
    let idempotent = options.idempotent.then(|| {
        quote!(
            const IDEMPOTENT: bool = true;
        )
    });
    let errors = errors.into_tokens();
    quote! {
        #item
        #schema
        #[automatically_derived]
        #[diagnostic::do_not_recommend]
        impl ::odeon::Message for #ident #bounds {
            type Reply = #reply;
            const NAME: &'static str = #name;
            #former
            #idempotent
            #internal
            #doc
        }
        #errors
    }
}
