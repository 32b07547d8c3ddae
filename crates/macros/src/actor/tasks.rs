//! Parses the `#[task]` functions of an actor, and generates their `TaskHandler` implementations.

use super::{block::output_span, life::located};
use crate::{
    attribute::{duration, value},
    errors::Errors,
};
use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::{Attribute, FnArg, ImplItemFn, LitInt, Meta, Signature, Type, meta::ParseNestedMeta, spanned::Spanned};

const FORM: &str = "A task is `async fn(input: Message)`, optionally with `task: odeon::Task` at the end";

/// A function with `#[task]`.
pub(crate) struct TaskFunction {
    pub(crate) signature: Signature,
    pub(crate) input: Type,
    /// Its `cfg` attributes.
    pub(crate) conditions: Vec<Attribute>,
    /// The fields of `TaskOptions` that it sets.
    options: TokenStream,
}

/// Removes `#[task]` from a function, and returns it.
pub(super) fn take_attribute(function: &mut ImplItemFn) -> Option<Attribute> {
    let is_task = |attribute: &Attribute| {
        let path = Vec::from_iter(attribute.path().segments.iter().map(|segment| segment.ident.to_string()));
        path == ["task"] || path == ["odeon", "task"]
    };
    function.attrs.iter().position(is_task).map(|at| function.attrs.remove(at))
}

impl TaskFunction {
    pub(super) fn read(function: &ImplItemFn, attribute: &Attribute, errors: &mut Errors) -> Option<Self> {
        let signature = function.sig.clone();
        let mut options = TokenStream::new();
        if !matches!(attribute.meta, Meta::Path(_)) {
            errors.take(attribute.parse_nested_meta(|meta| option(&meta).map(|field| options.extend(field))));
        }
        let input = errors.take(input_of(&signature))?;
        let conditions = function.attrs.iter().filter(|attribute| attribute.path().is_ident("cfg")).cloned().collect();
        Some(Self { signature, input, conditions, options })
    }

    pub(super) fn implementation(&self, actor: &Type) -> TokenStream {
        let Self { signature, input, conditions, options } = self;
        let name = &signature.ident;
        let task = signature.inputs.get(1).map(|task| syn::Ident::new("task", located(task.span())));
        let result = quote_spanned! {located(output_span(&signature.output, name.span()))=>
            ::odeon::hidden::TaskOutput::<Self>::checked(<#actor>::#name(input, #task).await)
        };
        let attempt = quote_spanned! {located(name.span())=>
            async fn attempt(input: #input, task: ::odeon::Task) -> ::odeon::hidden::AttemptResult {
                #result
            }
        };
        quote! {
            #(#conditions)*
            #[automatically_derived]
            #[allow(unused_variables, clippy::needless_update, reason = "it depends on the function and its options")]
            impl ::odeon::TaskHandler<#input> for #actor {
                const OPTIONS: ::odeon::hidden::TaskOptions =
                    ::odeon::hidden::TaskOptions { #options ..::odeon::hidden::TaskOptions::DEFAULT };
                #attempt
            }
        }
    }
}

fn input_of(signature: &Signature) -> syn::Result<Type> {
    let is_borrowed = |input: &FnArg| matches!(input, FnArg::Typed(typed) if matches!(*typed.ty, Type::Reference(_)));
    let why = match signature.inputs.first() {
        Some(FnArg::Receiver(_)) => {
            "a task runs beside the handlers, so it cannot take `self`. Put what it needs into its input"
        }
        _ if signature.inputs.iter().any(is_borrowed) => "a task has no context, and takes its parameters by value",
        _ if signature.asyncness.is_none() => {
            "a task must be `async`. Use `tokio::task::spawn_blocking` for a blocking call"
        }
        Some(FnArg::Typed(input)) if signature.inputs.len() <= 2 && signature.generics.params.is_empty() => {
            return Ok((*input.ty).clone());
        }
        _ => "a task takes one message as its input",
    };
    Err(syn::Error::new_spanned(&signature.ident, format!("{why}. {FORM}")))
}

fn option(meta: &ParseNestedMeta<'_>) -> syn::Result<TokenStream> {
    let name = &meta.path;
    let (is_zero, field) = if name.is_ident("timeout") {
        let millis = duration(&value(meta)?)?.as_millis() as u64;
        (millis == 0, quote!(#name: ::core::time::Duration::from_millis(#millis),))
    } else if name.is_ident("attempts") || name.is_ident("concurrency") {
        let count: u32 = value::<LitInt>(meta)?.base10_parse()?;
        (count == 0, quote!(#name: #count,))
    } else {
        return Err(meta.error("`#[task]` takes `timeout = \"30s\"`, `attempts = 10` and `concurrency = 64`"));
    };
    if is_zero { Err(meta.error("this must be greater than zero")) } else { Ok(field) }
}
