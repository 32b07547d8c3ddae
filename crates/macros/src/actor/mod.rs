//! Implements `#[actor]`, which parses the attribute and the `impl` block and generates the trait implementations.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`options`] | Parses the attribute. |
//! | [`block`] | Parses the hooks and handlers in the block. |
//! | [`tasks`] | Parses the tasks, and generates `impl TaskHandler`. |
//! | [`mistakes`] | Recognizes common mistakes. |
//! | [`life`] | Generates `impl Actor`. |
//! | [`calls`] | Generates `impl Handler`, the methods of references and the table in the documentation. |

mod block;
mod calls;
mod life;
mod mistakes;
mod options;
mod tasks;

use crate::errors::Errors;
use proc_macro2::TokenStream;
use quote::quote;
use syn::{ItemImpl, Type};

pub(crate) fn expand(attribute: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let block = match parse_block(&item) {
        Ok(block) => block,
        Err(error) => return crate::data::with_item(&item, &error),
    };
    let options = options::ActorOptions::parse(attribute, &mut errors);
    let block = block::Block::read(block, &mut errors);
    let life = life::write(&options, &block);
    let calls = calls::write(&options, &block);
    let tasks = block.tasks.iter().map(|task| task.implementation(block.actor()));
    if let (Some(task), None) = (block.tasks.first(), options.durable.at) {
        let text =
            "a task is saved with the actor's state. Add `durable` to the `#[actor]` attribute, or use `ctx.pipe`";
        errors.at(&task.signature.ident, text);
    }
    let mut warnings = TokenStream::new();
    if options.durable.at.is_none() {
        mistakes::warn_of_durable_calls(item, &mut warnings);
    }
    let item = block.item();
    let errors = errors.into_tokens();
    quote! { #item #life #calls #(#tasks)* #warnings #errors }
}

/// Parses the `impl` block of a non-generic struct or enum.
fn parse_block(item: &TokenStream) -> syn::Result<ItemImpl> {
    let Ok(block) = syn::parse2::<ItemImpl>(item.clone()) else {
        let text = "`#[actor]` must be on the `impl` block that contains the actor's handlers";
        return Err(syn::Error::new_spanned(first(item), text));
    };
    if let Some((of, _)) = &block.trait_ {
        let text = "`#[actor]` must be on a plain `impl` block. Implement traits in separate blocks";
        return Err(syn::Error::new_spanned(of, text));
    }
    if !block.generics.params.is_empty() {
        let text = "an actor cannot be generic, because its type has one name in the whole cluster";
        return Err(syn::Error::new_spanned(&block.generics, text));
    }
    match &*block.self_ty {
        Type::Path(path)
            if path.qself.is_none() && path.path.segments.last().is_some_and(|last| last.arguments.is_empty()) =>
        {
            Ok(block)
        }
        other => Err(syn::Error::new_spanned(other, "an actor must be a struct or an enum without generic parameters")),
    }
}

fn first(item: &TokenStream) -> TokenStream {
    item.clone().into_iter().take(1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(attribute: &str, block: &str) -> syn::File {
        let written = expand(attribute.parse().unwrap(), block.parse().unwrap());
        syn::parse2(written).unwrap()
    }

    /// Returns the text of every `#[doc]` attribute in the generated code.
    fn docs(file: &syn::File) -> String {
        struct Docs(String);
        impl<'ast> syn::visit::Visit<'ast> for Docs {
            fn visit_attribute(&mut self, attribute: &'ast syn::Attribute) {
                if let syn::Meta::NameValue(syn::MetaNameValue { path, value: syn::Expr::Lit(text), .. }) =
                    &attribute.meta
                    && path.is_ident("doc")
                    && let syn::Lit::Str(text) = &text.lit
                {
                    self.0.push_str(&text.value());
                    self.0.push('\n');
                }
            }
        }
        let mut docs = Docs(String::new());
        syn::visit::Visit::visit_file(&mut docs, file);
        docs.0
    }

    #[test]
    fn the_table_lists_the_messages_and_replies_of_the_actor() {
        let written = expanded(
            r#""poll.question", on_stop = dormant"#,
            "impl Question {
                /// Counts it.
                fn count(&mut self, response: Response) {}
                async fn analytics(&mut self, _: poll::Analytics, ctx: &mut Context<Self>) -> odeon::Result<Vec<Tally>> {}
                fn save(&mut self, _: Save) -> odeon::Result {}
                fn pass_on(&mut self, _: PassOn) -> Result<Forwarded, String> {}
            }",
        );
        let docs = docs(&written);
        for line in [
            "| [`count`](Self::count) | `Response` | none |",
            "| [`analytics`](Self::analytics) | `poll::Analytics` | `Vec<Tally>` |",
            "| [`save`](Self::save) | `Save` | none |",
            "| [`pass_on`](Self::pass_on) | `PassOn` | from the actor that it is forwarded to |",
            "| `count` | `Response` | none |",
        ] {
            assert!(docs.contains(line), "{line}\nis not in\n{docs}");
        }
        assert_eq!(docs.matches("Counts it.").count(), 2, "a handler's documentation is copied to its method");
    }

    #[test]
    fn the_remaining_code_is_generated_after_an_error() {
        let block = "impl Question { fn helper(&self) {} fn count(&mut self, response: Response) {} }";
        let written = quote::ToTokens::to_token_stream(&expanded(r#""poll.question""#, block)).to_string();
        assert!(written.contains("compile_error"), "{written}");
        assert!(written.contains("Handler < Response > for Question"), "{written}");
    }
}
