//! Parses the arguments of `#[actor]`, which are the type name and the options.

use crate::{
    attribute::{check_name, duration, value, values},
    errors::Errors,
};
use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{
    Ident, LitInt, LitStr, Member, Token,
    meta::ParseNestedMeta,
    parse::{ParseStream, Parser},
    spanned::Spanned,
};

/// The parsed arguments of `#[actor(..)]`.
pub(crate) struct ActorOptions {
    /// The type name, which is empty after an error.
    pub(crate) name: String,
    /// Its former names, the oldest first.
    pub(crate) was: Vec<LitStr>,
    /// The generated builder calls on `Options::default()`.
    pub(crate) calls: TokenStream,
    /// The options for durable state.
    pub(crate) durable: DurableOptions,
}

/// The options of `#[actor(..)]` that concern durable state.
#[derive(Default)]
pub(crate) struct DurableOptions {
    /// The span of `durable`, if it is present.
    pub(crate) at: Option<Span>,
    /// The field to persist, if only one is persisted.
    pub(crate) field: Option<Member>,
    /// Chains of earlier types of the state. Each type converts into the next one, and the last one into the state.
    pub(crate) upgrades: Vec<Vec<syn::Type>>,
    /// The generated builder calls on `Durable`.
    pub(crate) calls: TokenStream,
    /// Whether it is `durable = "always"`, which overrides `within`.
    is_always: bool,
    /// The first option that requires `durable`, and the first that conflicts with it.
    only_with: Option<Ident>,
    not_with: Option<Ident>,
}

impl ActorOptions {
    pub(crate) fn parse(attribute: TokenStream, errors: &mut Errors) -> Self {
        let mut options = Self {
            name: String::new(),
            was: Vec::new(),
            calls: TokenStream::new(),
            durable: DurableOptions::default(),
        };
        let read = |input: ParseStream<'_>| options.read(input, errors);
        let parsed = read.parse2(attribute);
        errors.take(parsed);
        if options.durable.is_always {
            options.durable.calls.extend(quote!(.always()));
        }
        options.was.iter().for_each(|name| check_name(name, errors));
        match &options.durable {
            DurableOptions { at: None, only_with: Some(word), .. } => {
                errors.at(word, format!("`{word}` applies only to durable actors. Add `durable`"));
            }
            DurableOptions { at: Some(_), not_with: Some(word), .. } if word == "troupe" => {
                errors.at(
                    word,
                    "a troupe cannot be durable, because its members have no names to store their states under",
                );
            }
            DurableOptions { at: Some(_), not_with: Some(word), .. } if word == "stateless" => {
                errors.at(word, "a durable actor cannot be stateless. Remove `stateless`");
            }
            DurableOptions { at: Some(_), not_with: Some(word), .. } => {
                errors.at(word, "a durable actor always keeps its name when it stops. Remove `on_stop`");
            }
            _ => {}
        }
        options
    }

    fn read(&mut self, input: ParseStream<'_>, errors: &mut Errors) -> syn::Result<()> {
        if !input.peek(LitStr) {
            return Err(input.error(
                "the first argument must be the name of the actor type, for example `#[actor(\"poll.question\")]`",
            ));
        }
        let name: LitStr = input.parse()?;
        check_name(&name, errors);
        self.name = name.value();
        if input.is_empty() {
            return Ok(());
        }
        input.parse::<Token![,]>()?;
        let rest: TokenStream = input.parse()?;
        syn::meta::parser(|meta| self.option(&meta)).parse2(rest)
    }

    fn option(&mut self, meta: &ParseNestedMeta<'_>) -> syn::Result<()> {
        let word = meta.path.get_ident().map(ToString::to_string).unwrap_or_default();
        let call = match word.as_str() {
            "on_stop" => on_stop(meta)?,
            "restart" => restart(meta)?,
            "troupe" => troupe(meta)?,
            "mailbox" => {
                let messages: LitInt = value(meta)?;
                if messages.base10_parse::<u32>()? == 0 {
                    return Err(syn::Error::new_spanned(messages, "a mailbox must hold at least one message"));
                }
                quote!(.mailbox(#messages))
            }
            "blocking" => quote!(.blocking()),
            "stateless" => quote!(.stateless()),
            "isolation" => isolation(meta)?,
            "stops" => stops(meta)?,
            "was" => return values(meta).map(|names| self.was.extend(names)),
            "durable" | "within" | "idle" | "expire" | "keep_keys" | "transactional" | "state" | "upgrade_from"
            | "purge" => {
                return self.durable.option(meta, &word);
            }
            "requires" => {
                let requirement: LitStr = value(meta)?;
                quote!(.requires(#requirement))
            }
            _ => {
                return Err(meta.error(
                    "unknown option. The options of `#[actor]` are `on_stop = dormant`, `restart(max = 3, within = \"10s\")`, \
                     `troupe(max = 16, idle = 2)`, `mailbox = 256`, `blocking`, `isolation = \"process\"`, \
                     `requires = \"gpu >= 1\"`, `stops = last`, `durable`, `state = field`, \
                     `within = \"200ms\"`, `idle = \"10m\"`, `expire = \"90d\"`, `keep_keys = \"7d\"`, `transactional = false`, \
                     `upgrade_from = OldState`, `purge = \"field\"`, \
                     `was = \"old.name\"`, `stateless`",
                ));
            }
        };
        let is_for_others = word == "troupe" || word == "on_stop" || word == "stateless";
        if let (true, Some(word)) = (is_for_others, meta.path.get_ident()) {
            self.durable.not_with.get_or_insert_with(|| word.clone());
        }
        self.calls.extend(call);
        Ok(())
    }
}

impl DurableOptions {
    fn option(&mut self, meta: &ParseNestedMeta<'_>, word: &str) -> syn::Result<()> {
        if word == "durable" {
            self.at = Some(meta.path.span());
            if meta.input.peek(Token![=]) {
                let mode: syn::Lit = value(meta)?;
                if !matches!(&mode, syn::Lit::Str(mode) if mode.value() == "always") {
                    let text = "write `durable` to save before each reply, or `durable, within = \"1s\"` to reply at once and save later";
                    return Err(syn::Error::new_spanned(mode, text));
                }
                self.is_always = true;
            }
            return Ok(());
        }
        self.only_with = self.only_with.take().or_else(|| meta.path.get_ident().cloned());
        if word == "transactional" {
            let is_transactional = !meta.input.peek(Token![=]) || value::<syn::LitBool>(meta)?.value;
            self.calls.extend(quote!(.transactional(#is_transactional)));
            return Ok(());
        }
        if word == "upgrade_from" {
            // `[u8; 4]` is one type, and `[First, Second]` is a chain.
            let ahead = meta.input.fork();
            let is_type = ahead.parse::<Token![=]>().is_ok() && matches!(ahead.parse(), Ok(syn::Type::Array(_)));
            self.upgrades.push(if is_type { vec![value(meta)?] } else { values(meta)? });
            return Ok(());
        }
        if word == "purge" {
            let fields = values::<LitStr>(meta)?;
            self.calls.extend(quote!(#(.purge(#fields))*));
            return Ok(());
        }
        if word == "state" {
            self.field = Some(value(meta)?);
            return Ok(());
        }
        let span: LitStr = value(meta)?;
        let Ok(millis) = u64::try_from(duration(&span)?.as_millis()) else {
            return Err(syn::Error::new_spanned(span, "this duration is too long"));
        };
        if millis == 0 && word != "within" {
            return Err(syn::Error::new_spanned(span, format!("`{word}` must be greater than zero")));
        }
        let call = Ident::new(word, meta.path.span());
        self.calls.extend(quote!(.#call(::core::time::Duration::from_millis(#millis))));
        Ok(())
    }
}

fn on_stop(meta: &ParseNestedMeta<'_>) -> syn::Result<TokenStream> {
    let what: Ident = value(meta)?;
    match what.to_string().as_str() {
        "free" => Ok(quote!(.on_stop(::odeon::OnStop::Free))),
        "dormant" => Ok(quote!(.on_stop(::odeon::OnStop::Dormant))),
        _ => Err(syn::Error::new_spanned(what, "`on_stop` must be `free` or `dormant`")),
    }
}

fn stops(meta: &ParseNestedMeta<'_>) -> syn::Result<TokenStream> {
    let when: Ident = value(meta)?;
    match when.to_string().as_str() {
        "last" => Ok(quote!(.stops_last())),
        _ => Err(syn::Error::new_spanned(
            when,
            "the only value of `stops` is `last`. Without it, the actor stops with the others",
        )),
    }
}

fn restart(meta: &ParseNestedMeta<'_>) -> syn::Result<TokenStream> {
    let mut max = None;
    let mut within = None;
    meta.parse_nested_meta(|inner| {
        if inner.path.is_ident("max") {
            max = Some(value::<LitInt>(&inner)?);
        } else if inner.path.is_ident("within") {
            within = Some(duration(&value(&inner)?)?);
        } else {
            return Err(inner.error("`restart` takes `max = 3` and `within = \"10s\"`"));
        }
        Ok(())
    })?;
    let (Some(max), Some(within)) = (max, within) else {
        return Err(meta.error("`restart` needs `max` and `within`, for example `restart(max = 3, within = \"10s\")`"));
    };
    let Ok(millis) = u64::try_from(within.as_millis()) else {
        return Err(meta.error("`within` is too long"));
    };
    Ok(quote!(.restart(#max, ::core::time::Duration::from_millis(#millis))))
}

fn troupe(meta: &ParseNestedMeta<'_>) -> syn::Result<TokenStream> {
    let mut max = None;
    let mut idle = None;
    meta.parse_nested_meta(|inner| {
        if inner.path.is_ident("max") {
            max = Some(value::<LitInt>(&inner)?);
        } else if inner.path.is_ident("idle") {
            idle = Some(value::<LitInt>(&inner)?);
        } else {
            return Err(inner.error("`troupe` takes `max = 16` and `idle = 2`"));
        }
        Ok(())
    })?;
    let Some(max) = max else {
        return Err(meta.error("`troupe` needs the maximum number of members, for example `troupe(max = 16)`"));
    };
    if max.base10_parse::<u32>()? == 0 {
        return Err(syn::Error::new_spanned(max, "a troupe must have at least one member"));
    }
    let idle = idle.map_or_else(|| quote!(1), |idle| quote!(#idle));
    Ok(quote!(.troupe(#max, #idle)))
}

fn isolation(meta: &ParseNestedMeta<'_>) -> syn::Result<TokenStream> {
    let what: LitStr = value(meta)?;
    match what.value().as_str() {
        "process" => Ok(quote!(.own_process())),
        _ => Err(syn::Error::new_spanned(
            what,
            "the only value of `isolation` is \"process\". Without it, the actor shares its worker",
        )),
    }
}
