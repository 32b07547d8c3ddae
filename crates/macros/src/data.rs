//! Implements `#[data]`, which generates the serde derives and the `Schema` implementation. `#[message]` builds on it.

use crate::{
    attribute::{FieldOptions, take_field_options, value, values},
    errors::Errors,
    former_names::FormerNames,
    json_notes,
    renames::Names,
    serde_rules,
    skipped::{SKIP_MISPLACED, SkippedFields},
};
use proc_macro2::TokenStream;
use quote::{ToTokens, format_ident, quote, quote_spanned};
use syn::{
    Attribute, Data, DataEnum, DeriveInput, Field, Fields, Ident, LitStr, Type, WherePredicate, ext::IdentExt,
    parse::Parser, parse_quote, spanned::Spanned, visit::Visit,
};

pub(crate) fn expand(attribute: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let mut opaque = None;
    let mut was = Vec::new();
    let parsed = syn::meta::parser(|meta| {
        match &meta.path {
            word if word.is_ident("opaque") => opaque = Some(value::<LitStr>(&meta)?),
            word if word.is_ident("was") => was.extend(values::<LitStr>(&meta)?),
            _ => return Err(meta.error("`#[data]` takes `opaque = \"v1\"` and `was = \"OldName\"`")),
        }
        Ok(())
    })
    .parse2(attribute);
    errors.take(parsed);
    let input = match parse_item("data", &item) {
        Ok(input) => input,
        Err(error) => return with_item(&item, &error),
    };
    let GeneratedType { item, schema, .. } = derive(input, opaque.as_ref(), &was, &mut errors);
    let errors = errors.into_tokens();
    quote! { #item #schema #errors }
}

/// Parses the struct or enum below the attribute.
pub(crate) fn parse_item(which: &str, item: &TokenStream) -> syn::Result<DeriveInput> {
    let input = syn::parse2::<DeriveInput>(item.clone());
    match input {
        Ok(DeriveInput { data: Data::Union(data), .. }) => {
            Err(syn::Error::new(data.union_token.span, format!("`#[{which}]` must be on a struct or an enum")))
        }
        Err(_) => Err(syn::Error::new_spanned(item, format!("`#[{which}]` must be on a struct or an enum"))),
        Ok(input) => Ok(input),
    }
}

/// Returns the unchanged item, followed by the error.
pub(crate) fn with_item(item: &TokenStream, error: &syn::Error) -> TokenStream {
    let error = error.to_compile_error();
    quote! { #item #error }
}

/// The generated code for a type.
pub(crate) struct GeneratedType {
    /// The item, with serde's derives.
    pub(crate) item: TokenStream,
    /// `impl Schema`.
    pub(crate) schema: TokenStream,
    /// The `where` clause with the bounds of its fields, which every generated `impl` needs.
    pub(crate) bounds: TokenStream,
}

/// The item with serde's derives, and its `impl Schema`. `was` has the type's former names, which only an opaque type needs.
pub(crate) fn derive(
    mut input: DeriveInput,
    opaque: Option<&LitStr>,
    was: &[LitStr],
    errors: &mut Errors,
) -> GeneratedType {
    let mut derives = serde_rules::missing_derives(&input.attrs, errors);
    serde_rules::check(&input.attrs, opaque.is_some(), errors);
    for parameter in input.generics.lifetimes() {
        let text =
            "messages and states cannot borrow. Write `String` instead of `&str`, and `Vec<u8>` instead of `&[u8]`";
        errors.at(parameter, text);
    }
    let name = input.ident.clone();
    let generic = !input.generics.params.is_empty();
    let has_default = serde_rules::has(&input.attrs, "default");
    let is_transparent = serde_rules::has(&input.attrs, "transparent");
    let mut shape = Shape {
        owner: &name,
        has_default,
        is_transparent,
        rename_all: serde_rules::text_of(&input.attrs, "rename_all"),
        rename_all_fields: serde_rules::text_of(&input.attrs, "rename_all_fields"),
        opaque: opaque.is_some(),
        generic,
        errors,
        bounds: Vec::new(),
        skipped: SkippedFields::default(),
        former: FormerNames::default(),
    };
    let mut described = shape.read(&mut input.data);
    let deserialize = shape.former.implement(&input).filter(|_| derives.contains(&"Deserialize"));
    derives.retain(|name| deserialize.is_none() || *name != "Deserialize");
    let derives = derives.iter().map(|name| format_ident!("{name}"));
    let bounds = shape.bounds;
    let skipped = shape.skipped.into_items();
    if let Some(label) = opaque {
        let name = was.first().map_or_else(|| name.unraw().to_string(), LitStr::value);
        let name = name.rsplit('.').next();
        described = Described::opaque(
            &quote!(::odeon::hidden::Fingerprint::new("opaque").part(#name, 0).part(#label, 0).finish()),
        );
    }
    let mut generics = input.generics.clone();
    for parameter in generics.type_params_mut() {
        parameter.bounds.push(parse_quote!(::odeon::Schema));
    }
    generics.make_where_clause().predicates.extend(bounds);
    let (parameters, arguments, bounds) = generics.split_for_impl();
    let Described { fingerprint, owes, shape } = described;
    let schema = quote! {
        #[automatically_derived]
        impl #parameters ::odeon::Schema for #name #arguments #bounds {
            const FINGERPRINT: u64 = #fingerprint;
            const OWES: bool = #owes;
            #skipped
            fn shape(shape: &mut ::odeon::ShapeWriter) {
                #shape
            }
        }
    };
    let item = quote! {
        #[derive(#(::odeon::hidden::serde::#derives),*)]
        #[serde(crate = "::odeon::hidden::serde")]
        #input
        #deserialize
    };
    GeneratedType { item, schema, bounds: quote!(#bounds) }
}

/// The generated pieces of `impl Schema` for a type or a part of it.
struct Described {
    fingerprint: TokenStream,
    /// Whether it contains a `ReplyTo`.
    owes: TokenStream,
    /// Writes its shape to `shape`.
    shape: TokenStream,
}

impl Described {
    fn opaque(fingerprint: &TokenStream) -> Self {
        Self { fingerprint: fingerprint.clone(), owes: quote!(false), shape: quote!(shape.opaque(#fingerprint);) }
    }

    /// Describes a type with these parts. Its shape writes them after `begin`.
    fn of(kind: &str, parts: &[Part], begin: &TokenStream) -> Self {
        let fingerprints = parts.iter().map(|Part { conditions, name, described, .. }| {
            let fingerprint = &described.fingerprint;
            quote! { #(#conditions)* let shape = shape.part(#name, #fingerprint); }
        });
        let owes = parts.iter().map(|Part { conditions, described, .. }| {
            let owes = &described.owes;
            quote! { #(#conditions)* let owes = owes | #owes; }
        });
        let shapes = parts.iter().map(|Part { conditions, names, is_named, described, default, note, .. }| {
            let name = &names[0];
            let shape = &described.shape;
            let default = default.as_ref().map(|default| quote! { #(#conditions)* shape.default_of_next(#default); });
            let note = note.as_ref().map(|note| quote! { #(#conditions)* #note });
            match is_named {
                true => quote! { #default #note #(#conditions)* shape.named(parts, #name, |shape| { #shape }); },
                false => quote! { #(#conditions)* shape.item(parts, |shape| { #shape }); },
            }
        });
        let aliases = parts.iter().filter(|part| part.is_named && part.names.len() > 1).map(
            |Part { conditions, names, .. }| {
                quote! { #(#conditions)* shape.names(parts, &[#(#names),*]); }
            },
        );
        Self {
            fingerprint: quote!({
                let shape = ::odeon::hidden::Fingerprint::new(#kind);
                #(#fingerprints)*
                shape.finish()
            }),
            owes: quote!({
                let owes = false;
                #(#owes)*
                owes
            }),
            shape: quote! {
                let parts = #begin;
                #(#shapes)*
                #(#aliases)*
            },
        }
    }
}

/// A field or variant.
struct Part {
    /// Its `#[cfg]` attributes.
    conditions: Vec<Attribute>,
    /// Its name in the fingerprint.
    name: String,
    /// Its names in the shape.
    names: Vec<String>,
    is_named: bool,
    described: Described,
    /// Its `FieldDefault`.
    default: Option<TokenStream>,
    /// See [`json_notes::note`].
    note: Option<TokenStream>,
}

impl Part {
    fn new(
        attributes: &mut Vec<Attribute>,
        own: &Names,
        siblings: &[Names],
        is_named: bool,
        described: Described,
    ) -> Self {
        if is_named {
            attributes.extend(
                own.json_aliases(siblings).iter().map(|name| -> Attribute { parse_quote!(#[serde(alias = #name)]) }),
            );
        }
        let name = own.oldest().to_owned();
        let names = own.in_shape(siblings);
        let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg")).cloned().collect();
        Self { conditions, name, names, is_named, described, default: None, note: None }
    }
}

/// Reads the shape of a type, field by field.
struct Shape<'a> {
    owner: &'a Ident,
    opaque: bool,
    generic: bool,
    /// Whether the type has `#[serde(default)]`.
    has_default: bool,
    is_transparent: bool,
    /// The serde options of these names.
    rename_all: Option<String>,
    rename_all_fields: Option<String>,
    errors: &'a mut Errors,
    /// The trait bounds of the fields.
    bounds: Vec<WherePredicate>,
    skipped: SkippedFields,
    former: FormerNames,
}

impl Shape<'_> {
    fn read(&mut self, data: &mut Data) -> Described {
        match data {
            Data::Struct(data) => self.fields("struct", &mut data.fields, self.rename_all.clone().as_deref()),
            Data::Enum(data) => self.variants(data),
            // Refused by `parse_item`.
            Data::Union(_) => Described::opaque(&quote!(0)),
        }
    }

    fn variants(&mut self, data: &mut DataEnum) -> Described {
        let mut parts = Vec::new();
        let mut names = Vec::new();
        for variant in &mut data.variants {
            let FieldOptions { opaque, was, was_opaque, skip } = take_field_options(&mut variant.attrs, self.errors);
            if let Some(label) = opaque.or(was_opaque) {
                self.errors.at(&label, "a variant cannot be opaque. Put this on its field");
            }
            skip.iter().for_each(|word| self.errors.at(word, SKIP_MISPLACED));
            names.push(Names::new(variant.ident.unraw().to_string(), &variant.attrs, &was));
        }
        for (variant, own) in data.variants.iter_mut().zip(&names) {
            serde_rules::check(&variant.attrs, self.opaque, self.errors);
            let rule = serde_rules::text_of(&variant.attrs, "rename_all").or(self.rename_all_fields.clone());
            let described = self.fields("variant", &mut variant.fields, rule.as_deref());
            let note = json_notes::note(own.current(), &variant.attrs, self.rename_all.as_deref());
            parts.push(Part { note, ..Part::new(&mut variant.attrs, own, &names, true, described) });
            let json_name = json_notes::json_name(own.current(), &variant.attrs, self.rename_all.as_deref());
            self.former.end_variant(&json_name, &variant.attrs);
        }
        Described::of("enum", &parts, &quote!(shape.begin_enum()))
    }

    fn fields(&mut self, kind: &str, fields: &mut Fields, rename_all: Option<&str>) -> Described {
        let is_named = matches!(fields, Fields::Named(_));
        let mut parts = Vec::new();
        let mut names = Vec::new();
        let mut options = Vec::new();
        for (at, field) in fields.iter_mut().enumerate() {
            let taken = take_field_options(&mut field.attrs, self.errors);
            let name = field.ident.as_ref().map_or_else(|| at.to_string(), |name| name.unraw().to_string());
            names.push(Names::new(name, &field.attrs, &taken.was));
            options.push(taken);
        }
        for ((field, own), FieldOptions { opaque, was_opaque, skip, .. }) in fields.iter_mut().zip(&names).zip(options)
        {
            let is_in_struct = kind == "struct" && is_named;
            match skip {
                Some(_) if is_in_struct => {
                    self.skipped.skip(field);
                    continue;
                }
                Some(word) => self.errors.at(&word, SKIP_MISPLACED),
                None => {}
            }
            let has_schema = !self.opaque && opaque.is_none();
            let mut described = self.field(field, opaque);
            if is_in_struct && has_schema && check_type(&field.ty, self.owner, false, &mut Errors::default()) {
                self.skipped.look_into(field);
            }
            if let Some(label) = was_opaque {
                let former = opaque_field(&label);
                let shape = &described.shape;
                described.shape = quote!(shape.was_opaque(#former, |shape| { #shape }););
            }
            if is_named {
                let json_name = json_notes::json_name(own.current(), &field.attrs, rename_all);
                self.former.add_field(json_name, &field.attrs, own.json_aliases(&names));
            }
            let default = self.default_of(field);
            let note = json_notes::note(own.current(), &field.attrs, rename_all);
            parts.push(Part { default, note, ..Part::new(&mut field.attrs, own, &names, is_named, described) });
        }
        let begin = if is_named { quote!(shape.begin_struct()) } else { quote!(shape.begin_tuple()) };
        let described = Described::of(kind, &parts, &begin);
        match (&*fields, parts.as_slice()) {
            (Fields::Unit, _) => Described { shape: quote!(shape.unit();), ..described },
            // A newtype is encoded like its only field.
            (_, [Part { described: inner, .. }]) if !is_named || self.is_transparent => {
                Described { shape: inner.shape.clone(), ..described }
            }
            _ => described,
        }
    }

    fn default_of(&self, field: &Field) -> Option<TokenStream> {
        let ty = &field.ty;
        let has = |word| serde_rules::has(&field.attrs, word);
        if self.has_default || has("default") {
            return Some(quote!(::odeon::hidden::FieldDefault::Declared));
        }
        // With these attributes, the field is not deserialized in the format that its type serializes to.
        (!has("with") && !has("deserialize_with")).then(|| {
            quote!(::odeon::hidden::FieldDefault::OfType(|| {
                #[allow(unused_imports, reason = "which one is used depends on the type")]
                use ::odeon::hidden::{ViaDefault as _, WithoutDefault as _};
                (&::odeon::hidden::DefaultProbe::<#ty>(::core::marker::PhantomData)).default_bytes()
            }))
        })
    }

    fn field(&mut self, field: &mut Field, label: Option<LitStr>) -> Described {
        let opaque = self.opaque || label.is_some();
        serde_rules::check(&field.attrs, opaque, self.errors);
        let sound = check_type(&field.ty, self.owner, opaque, self.errors);
        let ty = &field.ty;
        if let Some(label) = label {
            return Described::opaque(&opaque_field(&label));
        }
        if opaque || !sound {
            return Described::opaque(&quote!(0));
        }
        let schema = quote_spanned!(ty.span()=> <#ty as ::odeon::Schema>);
        // The variable must keep the span of its declaration, because the type may come from a `macro_rules` macro.
        let writer = quote!(shape);
        let described = Described {
            fingerprint: quote_spanned!(ty.span()=> #schema::FINGERPRINT),
            owes: quote_spanned!(ty.span()=> #schema::OWES),
            shape: quote_spanned!(ty.span()=> #schema::shape(#writer);),
        };
        self.bind(field);
        described
    }

    /// Replaces serde's bounds with `Schema`, which implies them. A field whose type lacks `#[data]` then causes one error about
    /// `Schema` instead of five about serde, because the compiler shows equal errors once.
    fn bind(&mut self, field: &mut Field) {
        let conditional = field.attrs.iter().any(|attribute| attribute.path().is_ident("cfg"));
        if self.generic || conditional || serde_rules::has(&field.attrs, "bound") {
            return;
        }
        let ty = &field.ty;
        let span = field.ty.span();
        let text = LitStr::new(&quote!(#ty: ::odeon::Schema).to_string(), span);
        let Ok(bound) = text.parse::<WherePredicate>() else { return };
        field.attrs.push(parse_quote!(#[serde(bound = #text)]));
        self.bounds.push(bound);
    }
}

/// Returns the fingerprint of an opaque field.
fn opaque_field(label: &LitStr) -> TokenStream {
    quote!(::odeon::hidden::Fingerprint::new("opaque").part(#label, 0).finish())
}

/// Rejects field types that are recognizably unsupported from their syntax. The compiler checks the others through the `Schema` bound.
fn check_type(ty: &Type, owner: &syn::Ident, opaque: bool, errors: &mut Errors) -> bool {
    let mut look = FieldCheck { owner, opaque, errors, sound: true };
    look.visit_type(ty);
    look.sound
}

struct FieldCheck<'a> {
    owner: &'a syn::Ident,
    opaque: bool,
    errors: &'a mut Errors,
    sound: bool,
}

impl FieldCheck<'_> {
    fn mistake(&mut self, at: &impl ToTokens, text: impl std::fmt::Display) {
        self.sound = false;
        self.errors.at(at, text);
    }
}

impl<'ast> Visit<'ast> for FieldCheck<'_> {
    fn visit_type_path(&mut self, path: &'ast syn::TypePath) {
        let names: Vec<String> = path.path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        let contains_itself = path.path.is_ident("Self") || path.path.is_ident(self.owner);
        if names == ["serde_json", "Value"] {
            let text = "Odeon's binary encoding does not support `serde_json::Value`. Use `odeon::Json`";
            self.mistake(path, text);
        } else if contains_itself && !self.opaque {
            let text = format!(
                "`{}` contains itself, so its schema cannot be derived. Write `opaque = \"v1\"` in the \
                 attribute above it, and change \"v1\" whenever its fields change",
                self.owner
            );
            self.mistake(path, text);
        }
        syn::visit::visit_type_path(self, path);
    }

    fn visit_type_reference(&mut self, reference: &'ast syn::TypeReference) {
        let instead = match &*reference.elem {
            Type::Path(path) if path.path.is_ident("str") => "`String`".to_owned(),
            Type::Slice(slice) => format!("`Vec<{}>`", slice.elem.to_token_stream()),
            other => format!("`{}`", other.to_token_stream()),
        };
        self.mistake(reference, format!("messages and states cannot borrow. Write {instead}"));
    }
}
