//! Generates `impl Actor`, which contains the type name, options, key parsing, `start`, the hooks and the list of handlers.

use super::{
    block::{Block, Hook, output_span},
    options::{ActorOptions, DurableOptions},
};
use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::{ReturnType, Type, parse_quote, spanned::Spanned};

/// Returns a span that points errors at the user's code but resolves names like the rest of the generated code.
pub(super) fn located(at: Span) -> Span {
    Span::call_site().located_at(at)
}

/// Returns `.await` if the called function is `async`.
pub(super) fn awaited(is_async: bool, at: Span) -> Option<TokenStream> {
    is_async.then(|| quote_spanned!(located(at)=> .await))
}

/// Returns the `ctx` argument if the user's function takes one.
pub(super) fn passed(ctx: Option<Span>) -> Option<TokenStream> {
    ctx.map(|at| {
        let ctx = syn::Ident::new("ctx", located(at));
        quote!(#ctx)
    })
}

pub(super) fn write(options: &ActorOptions, block: &Block) -> TokenStream {
    let actor = block.actor();
    let calls = format_ident!("{}Calls", block.actor_name());
    let durable = durable(&options.durable, actor);
    let names = names(options);
    let options = &options.calls;
    let args = block.start.as_ref().and_then(|start| start.args.clone()).unwrap_or_else(|| parse_quote!(()));
    let start = start(block, &args);
    let hooks = block.hooks.iter().map(hook);
    let [stopping, returned, child_exited] = ["stopping", "returned", "child_exited"]
        .map(|name| block.hooks.iter().any(|hook| hook.name == name && hook.is_async));
    let has_returned_hook = block.hooks.iter().any(|hook| hook.name == "returned");
    let handlers = block.handlers.iter().map(|handler| {
        let conditions = handler.conditions();
        let message = &handler.message;
        let add = quote_spanned!(located(message.span())=> table.add::<#message>(););
        quote! { #(#conditions)* #add }
    });
    let tasks = block.tasks.iter().map(|task| {
        let conditions = &task.conditions;
        let input = &task.input;
        quote! { #(#conditions)* table.add_task::<#input>(); }
    });
    let type_ids = block.handlers.iter().map(|handler| {
        let conditions = handler.conditions();
        let message = &handler.message;
        quote! { #(#conditions)* <#message as ::odeon::Message>::TYPE_ID, }
    });
    let ctx = syn::Ident::new("ctx", Span::call_site());
    quote! {
        const _: () = ::odeon::hidden::assert_distinct(&[#(#type_ids)*]);

        #[automatically_derived]
        impl ::odeon::Actor for #actor {
            type Args = #args;
            type Calls = #calls;
            #names
            const ASYNC_HOOKS: ::odeon::hidden::AsyncHooks =
                ::odeon::hidden::AsyncHooks { stopping: #stopping, returned: #returned, child_exited: #child_exited };
            const HAS_RETURNED_HOOK: bool = #has_returned_hook;

            fn options() -> ::odeon::Options {
                ::odeon::Options::default() #options
            }

            #durable

            fn args_from_key(key: &str) -> ::odeon::Result<Self::Args> {
                #[allow(unused_imports, reason = "which one is used depends on the arguments")]
                use ::odeon::hidden::{ViaFromKey as _, WithoutFromKey as _};
                (&::odeon::hidden::KeyProbe::<#args>::new()).args_from_key(Self::TYPE, key)
            }

            #[allow(unused_variables, reason = "not every start needs them")]
            async fn start(args: #args, #ctx: &mut ::odeon::Context<Self>) -> ::odeon::Result<Self> {
                #start
            }

            #(#hooks)*

            #[allow(unused_variables, reason = "an actor may have no handlers")]
            fn handlers(table: &mut ::odeon::HandlerTable<Self>) {
                #(#handlers)*
                #(#tasks)*
            }
        }
    }
}

/// A renamed type keeps its oldest name, because global names and stored states begin with it.
fn names(ActorOptions { name, was, .. }: &ActorOptions) -> TokenStream {
    match &was[..] {
        [] => quote!(const TYPE: &'static str = #name;),
        [oldest, later @ ..] => quote! {
            const TYPE: &'static str = #oldest;
            const TYPE_ALIASES: &'static [&'static str] = &[#name #(, #later)*];
        },
    }
}

fn durable(options: &DurableOptions, actor: &Type) -> Option<TokenStream> {
    let DurableOptions { at: Some(_), field, calls, upgrades, .. } = options else { return None };
    let kept = match field {
        None => quote_spanned!(located(actor.span())=> ::odeon::Durable::<#actor>::whole()),
        Some(field) => quote_spanned! {located(field.span())=>
            ::odeon::Durable::part(|actor: &#actor| &actor.#field, |actor: &mut #actor| &mut actor.#field)
        },
    };
    let state = field.as_ref().map_or_else(|| quote!(*actor), |field| quote!(actor.#field));
    let upgrades = upgrades.iter().flat_map(|chain| (0..chain.len()).map(|first| (&chain[first], &chain[first + 1..])));
    let upgrades = upgrades.map(|(first, later)| {
        quote!(.convert_from(|actor| &mut #state, |old: #first| {
            #(let old: #later = ::core::convert::From::from(old);)*
            ::core::convert::From::from(old)
        }))
    });
    Some(quote! {
        fn durable() -> ::core::option::Option<::odeon::Durable<Self>> {
            ::core::option::Option::Some(
                #kept #calls #(#upgrades)*
            )
        }
    })
}

fn start(block: &Block, args: &Type) -> TokenStream {
    let actor = block.actor();
    if block.start_is_wrong {
        return quote!(::core::unreachable!());
    }
    let Some(start) = &block.start else {
        return quote_spanned! {located(actor.span())=>
            ::core::result::Result::Ok(::odeon::hidden::default_as_there_is_no_start_fn::<#actor>())
        };
    };
    let span = located(output_span(&start.output, start.span));
    let passed_args = start.args.as_ref().map(|_| {
        let args = syn::Ident::new("args", located(args.span()));
        quote!(#args,)
    });
    let ctx = passed(start.ctx);
    let wait = awaited(start.is_async, start.span);
    let call = quote_spanned!(span=> <#actor>::start(#passed_args #ctx)#wait);
    if returns_actor(&start.output, actor) {
        return quote!(::core::result::Result::Ok(#call));
    }
    quote_spanned!(located(output_span(&start.output, start.span))=> ::odeon::hidden::started(#call))
}

/// Returns `true` if `start` returns the actor directly instead of a `Result`.
fn returns_actor(output: &ReturnType, actor: &Type) -> bool {
    match output {
        ReturnType::Default => false,
        ReturnType::Type(_, ty) => **ty == *actor || **ty == parse_quote!(Self),
    }
}

fn hook(hook: &Hook) -> TokenStream {
    let Hook { name, is_async, subject, ctx, output, conditions } = hook;
    let context = syn::Ident::new("ctx", Span::call_site());
    let parameter = subject.as_ref().map(|ty| quote!(subject: #ty,));
    let subject = subject.as_ref().map(|_| quote!(subject,));
    let passed = passed(*ctx);
    let wait = awaited(*is_async, name.span());
    let result = quote_spanned!(located(name.span())=> Self::#name(self, #subject #passed)#wait);
    let result = quote_spanned!(located(output_span(output, name.span()))=> ::odeon::hidden::hook(#result));
    quote! {
        #(#conditions)*
        #[allow(unused_variables, reason = "not every hook needs it")]
        async fn #name(&mut self, #parameter #context: &mut ::odeon::Context<Self>) -> ::odeon::Result {
            #result
        }
    }
}
