//! Parses the `impl` block and classifies its functions as hooks, handlers, tasks or errors.

use super::{
    mistakes::is_never_a_message,
    tasks::{self, TaskFunction},
};
use crate::errors::Errors;
use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::{
    Attribute, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, PatType, Receiver, ReceiverKind, ReturnType, Safety,
    Signature, Type, ext::IdentExt, spanned::Spanned,
};

/// The hook names other than `start`, each with the parameter that it takes before `ctx`, if any.
const HOOKS: [(&str, Option<&str>); 4] = [
    ("started", None),
    ("stopping", None),
    ("returned", Some("back: Returned")),
    ("child_exited", Some("exit: ChildExited")),
];

/// The built-in methods of references. A handler with one of these names could not be called through a reference.
const TAKEN: [&str; 17] = [
    "tell",
    "try_tell",
    "ask",
    "stop",
    "kill",
    "address",
    "global_name",
    "recipient",
    "clone",
    "eq",
    "ne",
    "hash",
    "fmt",
    "into",
    "to_owned",
    "to_string",
    "deref",
];

/// The `impl` block with its functions classified.
pub(crate) struct Block {
    item: ItemImpl,
    pub(crate) start: Option<StartFunction>,
    /// Whether the block has a `start` function that is invalid.
    pub(crate) start_is_wrong: bool,
    pub(crate) hooks: Vec<Hook>,
    pub(crate) handlers: Vec<HandlerFunction>,
    pub(crate) tasks: Vec<TaskFunction>,
}

/// Returns the span at which errors in a function's return type are reported.
pub(crate) fn output_span(output: &ReturnType, name: Span) -> Span {
    match output {
        ReturnType::Default => name,
        ReturnType::Type(_, ty) => ty.span(),
    }
}

/// `fn start`.
pub(crate) struct StartFunction {
    pub(crate) is_async: bool,
    /// The type of the arguments, or `None` if it takes none.
    pub(crate) args: Option<Type>,
    pub(crate) ctx: Option<Span>,
    pub(crate) output: ReturnType,
    pub(crate) span: Span,
}

/// A lifecycle hook other than `start`.
pub(crate) struct Hook {
    pub(crate) name: Ident,
    pub(crate) is_async: bool,
    /// The type of the parameter before `ctx`.
    pub(crate) subject: Option<Type>,
    pub(crate) ctx: Option<Span>,
    pub(crate) output: ReturnType,
    /// The hook's `cfg` attributes.
    pub(crate) conditions: Vec<Attribute>,
}

/// A function that handles a message.
pub(crate) struct HandlerFunction {
    pub(crate) name: Ident,
    pub(crate) is_async: bool,
    /// Whether the handler takes `&self`.
    pub(crate) reads: bool,
    pub(crate) message: Type,
    pub(crate) ctx: Option<Span>,
    pub(crate) output: ReturnType,
    /// The `doc`, `cfg` and `deprecated` attributes, which are copied to the generated code.
    pub(crate) attributes: Vec<Attribute>,
}

impl HandlerFunction {
    /// Returns the handler's `cfg` attributes.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = &Attribute> {
        self.attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"))
    }
}

impl Block {
    pub(crate) fn read(item: ItemImpl, errors: &mut Errors) -> Self {
        let mut block = Self {
            item,
            start: None,
            start_is_wrong: false,
            hooks: Vec::new(),
            handlers: Vec::new(),
            tasks: Vec::new(),
        };
        let mut items = std::mem::take(&mut block.item.items);
        for item in &mut items {
            match item {
                ImplItem::Fn(function) => match tasks::take_attribute(function) {
                    Some(attribute) => block.tasks.extend(TaskFunction::read(function, &attribute, errors)),
                    None => block.function(function, errors),
                },
                other => errors.start_of(
                    other,
                    "an `#[actor]` block can contain only hooks and handlers. Move this to a plain `impl` block",
                ),
            }
        }
        block.item.items = items;
        block
    }

    /// Returns the actor's type as written after `impl`.
    pub(crate) fn actor(&self) -> &Type {
        &self.item.self_ty
    }

    /// Returns the actor's name without its path.
    pub(crate) fn actor_name(&self) -> Ident {
        match &*self.item.self_ty {
            Type::Path(path) => path.path.segments.last().map(|last| last.ident.clone()),
            _ => None,
        }
        .unwrap_or_else(|| Ident::new("Actor", Span::call_site()))
    }

    /// Returns the block as a plain `impl`, documented with a table of the actor's messages.
    pub(crate) fn item(&self) -> TokenStream {
        let item = &self.item;
        let table = super::calls::table(self, false);
        quote! {
            #[doc = #table]
            #[allow(
                clippy::needless_pass_by_ref_mut,
                clippy::needless_pass_by_value,
                clippy::unused_async,
                clippy::unused_self,
                reason = "the signature of a handler is fixed"
            )]
            #item
        }
    }

    fn function(&mut self, function: &ImplItemFn, errors: &mut Errors) {
        let signature = &function.sig;
        if !is_plain(signature, errors) {
            return;
        }
        let name = signature.ident.unraw().to_string();
        let conditions = function.attrs.iter().filter(|attribute| attribute.path().is_ident("cfg"));
        if name == "start" {
            for condition in conditions {
                errors.at(
                    condition,
                    "`start` cannot be conditional, because it defines the actor's arguments. Move the `cfg` into its body",
                );
            }
            self.start = read_start(signature, errors);
            self.start_is_wrong = self.start.is_none();
        } else if let Some((_, subject)) = HOOKS.iter().find(|(hook, _)| *hook == name) {
            let hook = read_hook(signature, *subject, errors);
            self.hooks.extend(hook.map(|hook| Hook { conditions: conditions.cloned().collect(), ..hook }));
        } else {
            self.handler(function, &name, errors);
        }
    }

    fn handler(&mut self, function: &ImplItemFn, name: &str, errors: &mut Errors) {
        let Some(handler) = read_handler(function, errors) else { return };
        if TAKEN.contains(&name) {
            let text = format!(
                "a handler cannot be named `{name}`, because actor references have a method of that name. \
                 Rename it, for example to `handle_{name}`"
            );
            errors.at(&handler.name, text);
        }
        let message = handler.message.to_token_stream().to_string();
        let other = self.handlers.iter().find(|other| {
            other.message.to_token_stream().to_string() == message && other.conditions().next().is_none()
        });
        if let Some(other) = other {
            let text = format!(
                "`{message}` is already handled by `{}`. An actor has one handler for each message",
                other.name
            );
            errors.at(&handler.message, text);
            return;
        }
        self.handlers.push(handler);
    }
}

/// Checks that a signature has a form that is allowed for hooks and handlers.
fn is_plain(signature: &Signature, errors: &mut Errors) -> bool {
    if !signature.generics.params.is_empty() {
        errors.at(
            &signature.generics,
            "hooks and handlers cannot be generic. If this is a helper method, move it to a plain `impl` block",
        );
        return false;
    }
    let odd: Option<&dyn ToTokens> = match signature {
        Signature { safety: Safety::Unsafe(word), .. } => Some(word),
        Signature { constness: Some(word), .. } => Some(word),
        Signature { abi: Some(word), .. } => Some(word),
        Signature { variadic: Some(word), .. } => Some(word),
        _ => None,
    };
    if let Some(word) = odd {
        errors.at(
            &word.to_token_stream(),
            "hooks and handlers must be `fn` or `async fn`. If this is a helper method, move it to a plain `impl` block",
        );
    }
    odd.is_none()
}

fn read_start(signature: &Signature, errors: &mut Errors) -> Option<StartFunction> {
    let form = "Write `fn start(args) -> odeon::Result<Self>`, optionally with `ctx: &mut Context<Self>` at the end";
    if let Some(receiver) = signature.receiver() {
        errors.at(receiver, format!("`start` creates the actor, so it cannot take `self`. The hook that runs afterwards is `started`. {form}"));
        return None;
    }
    let inputs: Vec<&PatType> = typed(signature);
    let (args, ctx) = match inputs.as_slice() {
        [] => (None, None),
        [only] if is_context(&only.ty) => (None, Some(only.ty.span())),
        [only] => (Some((*only.ty).clone()), None),
        [args, ctx] => (Some((*args.ty).clone()), Some(ctx.ty.span())),
        [_, _, more, ..] => {
            errors.at(
                more,
                format!("`start` takes one argument, so combine several in a tuple or a `#[data]` struct. {form}"),
            );
            return None;
        }
    };
    if let Some(Type::Reference(reference)) = &args {
        errors.at(
            reference,
            format!("the argument cannot be a reference, because it may be sent to another host. {form}"),
        );
        return None;
    }
    if matches!(signature.output, ReturnType::Default) {
        errors.at(&signature.ident, format!("`start` must return the actor. {form}"));
        return None;
    }
    Some(StartFunction {
        is_async: signature.asyncness.is_some(),
        args,
        ctx,
        output: signature.output.clone(),
        span: signature.ident.span(),
    })
}

fn read_hook(signature: &Signature, subject: Option<&str>, errors: &mut Errors) -> Option<Hook> {
    let name = &signature.ident;
    let before = subject.map(|subject| format!(", {subject}")).unwrap_or_default();
    let form = format!("Write `fn {name}(&mut self{before})`, optionally with `ctx: &mut Context<Self>` at the end");
    check_receiver(signature, &form, errors)?;
    let inputs = typed(signature);
    let (subject, ctx) = match (subject, inputs.as_slice()) {
        (None, []) => (None, None),
        (None, [ctx]) if is_context(&ctx.ty) => (None, Some(ctx.ty.span())),
        (Some(_), [subject]) if !is_context(&subject.ty) => (Some((*subject.ty).clone()), None),
        (Some(_), [subject, ctx]) if !is_context(&subject.ty) => (Some((*subject.ty).clone()), Some(ctx.ty.span())),
        _ => {
            errors.at(&signature.inputs, format!("`{name}` is a lifecycle hook and has other parameters. {form}"));
            return None;
        }
    };
    Some(Hook {
        name: name.clone(),
        is_async: signature.asyncness.is_some(),
        subject,
        ctx,
        output: signature.output.clone(),
        conditions: Vec::new(),
    })
}

fn read_handler(function: &ImplItemFn, errors: &mut Errors) -> Option<HandlerFunction> {
    let signature = &function.sig;
    let name = &signature.ident;
    let form = "If this is a helper method, move it to a plain `impl` block. \
                A handler is `fn(&mut self, Message)`, optionally with `ctx: &mut Context<Self>` at the end";
    check_receiver(signature, form, errors)?;
    let inputs = typed(signature);
    let (message, ctx) = match inputs.as_slice() {
        [] => {
            errors.at(name, format!("`{name}` takes no message. {form}"));
            return None;
        }
        [only] if is_context(&only.ty) => {
            let hooks = "The hooks are named `started`, `stopping`, `returned` and `child_exited`";
            errors.at(name, format!("`{name}` takes no message and is not a hook. {hooks}. {form}"));
            return None;
        }
        [message] => (message, None),
        [message, ctx] => (message, Some(ctx)),
        [_, _, more, ..] => {
            errors.at(more, format!("`{name}` has too many parameters for a handler. {form}"));
            return None;
        }
    };
    if is_context(&message.ty) {
        errors.at(&message.ty, format!("the message must come before `ctx`. {form}"));
        return None;
    }
    match &*message.ty {
        Type::Reference(reference) => {
            let owned = reference.elem.to_token_stream();
            let is_unsized =
                matches!(*reference.elem, Type::Slice(_) | Type::TraitObject(_)) || owned.to_string() == "str";
            let by_value = if is_unsized { String::new() } else { format!(". Otherwise write `{owned}`") };
            let text = format!(
                "a handler takes its message by value. If `{name}` is a helper method, move it to a plain `impl` block{by_value}"
            );
            errors.at(reference, text);
            return None;
        }
        Type::ImplTrait(ty) => {
            errors.at(ty, format!("a handler's message must be a concrete type. {form}"));
            return None;
        }
        _ => {}
    }
    if let Some(ctx) = ctx.filter(|ctx| !is_context(&ctx.ty)) {
        errors.at(&ctx.ty, format!("only `ctx` can follow the message. {form}"));
        return None;
    }
    if is_never_a_message(&message.ty) {
        errors.at(&message.ty, format!("this type is not a `#[message]`. {form}"));
        return None;
    }
    let passed_on = ["doc", "cfg", "deprecated"];
    Some(HandlerFunction {
        name: name.clone(),
        is_async: signature.asyncness.is_some(),
        reads: matches!(signature.receiver(), Some(Receiver { kind: ReceiverKind::Reference(_, _, None), .. })),
        message: (*message.ty).clone(),
        ctx: ctx.map(|ctx| ctx.ty.span()),
        output: signature.output.clone(),
        attributes: function
            .attrs
            .iter()
            .filter(|attribute| passed_on.iter().any(|word| attribute.path().is_ident(word)))
            .cloned()
            .collect(),
    })
}

/// Checks the `self` parameter. Returns `None` after reporting an error.
fn check_receiver(signature: &Signature, form: &str, errors: &mut Errors) -> Option<()> {
    match signature.receiver() {
        None => {
            errors.at(&signature.ident, format!("`{}` does not take `&mut self`. {form}", signature.ident));
            None
        }
        Some(Receiver { kind: ReceiverKind::Reference(..), .. }) => Some(()),
        Some(receiver) => {
            errors.at(
                receiver,
                format!("this must be `&mut self` or `&self`, because the runtime owns the actor. {form}"),
            );
            None
        }
    }
}

fn typed(signature: &Signature) -> Vec<&PatType> {
    signature
        .inputs
        .iter()
        .filter_map(|input| match input {
            FnArg::Typed(typed) => Some(typed),
            FnArg::Receiver(_) => None,
        })
        .collect()
}

/// Returns `true` if a type is `&mut Context<..>`. `&Context<..>` also matches, so that the compiler reports the missing `mut`.
fn is_context(ty: &Type) -> bool {
    let Type::Reference(reference) = ty else { return false };
    let Type::Path(path) = &*reference.elem else { return false };
    path.path.segments.last().is_some_and(|last| last.ident == "Context")
}
