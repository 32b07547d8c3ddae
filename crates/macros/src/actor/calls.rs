//! Generates the sender's side: a `Handler` implementation and a reference method for each handler, and the table that documents them.

use super::{
    block::{Block, HandlerFunction, output_span},
    life::{awaited, located, passed},
    options::ActorOptions,
};
use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, format_ident, quote, quote_spanned};
use syn::{GenericArgument, PathArguments, ReturnType, Type, spanned::Spanned};

pub(super) fn write(options: &ActorOptions, block: &Block) -> TokenStream {
    let actor = block.actor();
    let name = block.actor_name();
    let calls = format_ident!("{name}Calls");
    let implementations =
        block.handlers.iter().map(|handler| implementation(handler, actor, options.durable.at.is_some()));
    let methods = block.handlers.iter().map(|handler| method(handler, actor));
    let title = format!("The methods of references to `{name}`, which is the actor type `{}`.", options.name);
    let table = table(block, true);
    let decoys = decoys(block);
    quote! {
        #(#implementations)*
        #(#decoys)*

        #[doc = #title]
        #[doc = ""]
        #[doc = #table]
        #[derive(Clone, Debug)]
        #[allow(unreachable_pub, private_interfaces, reason = "as visible as the actor, which the macro cannot see")]
        pub struct #calls(::odeon::hidden::RawRef);

        #[allow(dead_code, unreachable_pub, private_interfaces, reason = "senders may use only some of the methods")]
        impl #calls {
            #(#methods)*
        }

        #[automatically_derived]
        impl ::odeon::Calls<#actor> for #calls {
            fn new(raw: ::odeon::hidden::RawRef) -> Self {
                Self(raw)
            }
            fn raw(&self) -> &::odeon::hidden::RawRef {
                &self.0
            }
        }
    }
}

fn implementation(handler: &HandlerFunction, actor: &Type, is_durable: bool) -> TokenStream {
    let HandlerFunction { name, is_async, reads, message, ctx, output, .. } = handler;
    let reads_constant = reads.then(|| {
        quote!(
            const READS: bool = true;
        )
    });
    let conditions = handler.conditions();
    let context = syn::Ident::new("ctx", Span::call_site());
    let parameter = syn::Ident::new("message", Span::call_site());
    let given = syn::Ident::new("message", located(message.span()));
    let passed = passed(*ctx);
    let wait = awaited(*is_async, name.span());
    let call = quote_spanned!(located(name.span())=> Self::#name(self, #given, #passed)#wait);
    let returned = located(output_span(output, name.span()));
    let outcome = if is_durable {
        let transaction = syn::Ident::new("transaction", Span::call_site());
        let outcome = quote_spanned!(returned=> #transaction.outcome::<<#message as ::odeon::Message>::Reply>(#call));
        quote_spanned! {located(name.span())=>
            let #transaction = ::odeon::hidden::Transaction::begin(self, #context, #reads);
            let outcome = #outcome;
            #transaction.end(self, #context, <#message as ::odeon::Message>::NAME, outcome)
        }
    } else {
        quote_spanned!(returned=> ::odeon::IntoOutcome::<<#message as ::odeon::Message>::Reply, _>::into_outcome(#call))
    };
    let interface = quote_spanned!(located(message.span())=> ::odeon::Handler<#message>);
    let handle = quote_spanned! {located(name.span())=>
        async fn handle(
            &mut self,
            #parameter: #message,
            #context: &mut ::odeon::Context<Self>,
        ) -> ::odeon::Outcome<<#message as ::odeon::Message>::Reply> {
            #outcome
        }
    };
    quote! {
        #(#conditions)*
        #[automatically_derived]
        impl #interface for #actor {
            #reads_constant
            const AWAITS: bool = #is_async;
            #[allow(unused_variables, deprecated, reason = "not every handler needs it")]
            #handle
        }
    }
}

/// Generates handlers for two messages that cannot be constructed, to improve compiler errors.
///
/// If an actor had only one handler, the compiler would infer that handler's message type and report a type mismatch for any other
/// message. With the decoys, it reports that the actor does not handle the message.
fn decoys(block: &Block) -> impl Iterator<Item = TokenStream> {
    let handled = block.handlers.iter().filter(|handler| handler.conditions().next().is_none()).count();
    let actor = block.actor();
    let messages = [quote!(::odeon::hidden::Nothing), quote!(::odeon::hidden::NothingElse)];
    messages.into_iter().take(2usize.saturating_sub(handled)).map(move |message| {
        quote! {
            #[automatically_derived]
            #[diagnostic::do_not_recommend]
            #[doc(hidden)]
            impl ::odeon::Handler<#message> for #actor {
                async fn handle(&mut self, message: #message, _: &mut ::odeon::Context<Self>) -> ::odeon::Outcome<()> {
                    match message {}
                }
            }
        }
    })
}

fn method(handler: &HandlerFunction, actor: &Type) -> TokenStream {
    let HandlerFunction { name, message, attributes, .. } = handler;
    let documented = attributes.iter().any(|attribute| attribute.path().is_ident("doc"));
    let text = format!("Sends a `{}`.", text_of(message));
    let text = (!documented).then(|| quote!(#[doc = #text]));
    let call = quote_spanned!(located(message.span())=> ::odeon::Call<#actor, #message>);
    let bound = bound(message);
    quote! {
        #text
        #(#attributes)*
        #[doc = ""]
        #[doc = "Await the call to get the reply, or use `.tell()` to send the message without waiting for one."]
        pub fn #name(&self, message: #message) -> #call #bound {
            self.0.call(message)
        }
    }
}

/// Returns a `Message` bound with the span of the user's type. The compiler merges identical errors, so a violation is reported once.
fn bound(message: &Type) -> TokenStream {
    quote_spanned!(located(message.span())=> where #message: ::odeon::Message)
}

/// Returns a Markdown table of the actor's messages and replies.
pub(super) fn table(block: &Block, linked: bool) -> String {
    if block.handlers.is_empty() {
        return "This actor handles no messages.".to_owned();
    }
    let mut table = String::from("| method | message | reply |\n|---|---|---|\n");
    for HandlerFunction { name, message, output, .. } in &block.handlers {
        let call = if linked { format!("[`{name}`](Self::{name})") } else { format!("`{name}`") };
        let takes = text_of(message);
        let replies = reply_of(output);
        table.push_str(&format!("| {call} | `{takes}` | {replies} |\n"));
    }
    table
}

fn reply_of(output: &ReturnType) -> String {
    let ReturnType::Type(_, ty) = output else { return "none".to_owned() };
    let ty = succeeded(ty);
    match text_of(&ty).rsplit("::").next().unwrap_or_default() {
        "()" => "none".to_owned(),
        "Forwarded" => "from the actor that it is forwarded to".to_owned(),
        "Deferred" => "deferred".to_owned(),
        _ => format!("`{}`", text_of(&ty)),
    }
}

/// Returns the `T` of a `Result<T, ..>`. Any other type is returned unchanged.
fn succeeded(ty: &Type) -> Type {
    let unit = || -> Type { syn::parse_quote!(()) };
    let Type::Path(path) = ty else { return ty.clone() };
    let Some(last) = path.path.segments.last().filter(|last| last.ident == "Result") else { return ty.clone() };
    let PathArguments::AngleBracketed(arguments) = &last.arguments else { return unit() };
    let first = arguments.args.iter().find_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty.clone()),
        _ => None,
    });
    first.unwrap_or_else(unit)
}

/// Formats a type with conventional spacing for the table.
fn text_of(ty: &Type) -> String {
    let text = ty.to_token_stream().to_string();
    text.replace(" :: ", "::")
        .replace(" <", "<")
        .replace("< ", "<")
        .replace(" >", ">")
        .replace(" ,", ",")
        .replace('|', "\\|")
}
