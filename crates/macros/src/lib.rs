//! Procedural macros for the broker's gate, the encodings of the state machines and the node settings,
//! and those that shorten the build.
//!
//! See "The build" in `docs/internals/performance.md`.

mod boxed;
mod commit;
mod operations;
mod service;
mod settings;
mod variants;

use proc_macro::TokenStream;
use quote::ToTokens;
use syn::parse_macro_input;

/// Makes an `async fn` return a `BoxFuture`, so that its body is compiled only in its own crate.
///
/// The future and all borrowed arguments share one lifetime: the function's own, if it declares one.
#[proc_macro_attribute]
pub fn boxed(arguments: TokenStream, item: TokenStream) -> TokenStream {
    parse_macro_input!(arguments as syn::parse::Nothing);
    into_tokens(boxed::expand(parse_macro_input!(item)))
}

/// Requires a declaration on each public method of the broker, and applies it. An `async fn` without generics is boxed.
///
/// `#[operations("reason")]` exempts all methods of the block.
#[proc_macro_attribute]
pub fn operations(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let reason = parse_macro_input!(arguments as Option<syn::LitStr>);
    into_tokens(operations::expand(parse_macro_input!(item), reason.is_some()))
}

/// Implements a tonic service. It replaces `#[tonic::async_trait]`, and compiles faster.
#[proc_macro_attribute]
pub fn service(arguments: TokenStream, item: TokenStream) -> TokenStream {
    parse_macro_input!(arguments as syn::parse::Nothing);
    into_tokens(service::expand(parse_macro_input!(item)))
}

/// Implements `Field` and `Variants` of `flotilla-machine`, which documents the attributes.
#[proc_macro_derive(Variants, attributes(kind, flatten, with))]
pub fn variants(item: TokenStream) -> TokenStream {
    into_tokens(variants::expand(parse_macro_input!(item)))
}

/// Implements `Default` for a table of node settings. `#[setting(default = "5s")]` has a field's value as in the file, and
/// `advanced` marks a setting that operators rarely need.
///
/// `scripts/generate-reference` writes `deploy/config/node.toml` from these attributes and the fields' doc comments.
#[proc_macro_derive(Settings, attributes(setting))]
pub fn settings(item: TokenStream) -> TokenStream {
    into_tokens(settings::expand(parse_macro_input!(item)))
}

/// Expands to the abbreviated commit as a `&'static str`, or to `"unknown"` outside a checkout. The variable
/// `FLOTILLA_BUILD_COMMIT` overrides it at build time.
#[proc_macro]
pub fn commit(_input: TokenStream) -> TokenStream {
    commit::expand()
}

fn into_tokens(expansion: syn::Result<impl ToTokens>) -> TokenStream {
    expansion.map_or_else(syn::Error::into_compile_error, ToTokens::into_token_stream).into()
}
