//! Rewrites `async fn f(&self, x: &X) -> T` as `fn f<'a>(&'a self, x: &'a X) -> BoxFuture<'a, T>`.
//!
//! The result has no bound such as `'a: 'b`. In a function with one, rustc does not use its shared cache of trait
//! evaluations, and proves again that every type below the arguments is `Sync`.

use quote::quote;
use syn::visit_mut::{self, VisitMut};
use syn::{Error, GenericParam, ImplItemFn, Lifetime, ReceiverKind, ReturnType, parse_quote};

pub(crate) fn expand(mut function: ImplItemFn) -> syn::Result<ImplItemFn> {
    let signature = &mut function.sig;
    if signature.asyncness.take().is_none() {
        return Err(Error::new_spanned(signature, "expected an `async fn`"));
    }
    let generics = &signature.generics;
    let lifetime = match (generics.params.first(), generics.params.len(), &generics.where_clause) {
        (None, _, None) => parse_quote!('future),
        (Some(GenericParam::Lifetime(declared)), 1, None) if declared.bounds.is_empty() => {
            declared.lifetime.clone()
        }
        _ => return Err(Error::new_spanned(signature, "expected no generics except one unbounded lifetime")),
    };
    let mut elided = NameElided { lifetime, is_used: !generics.params.is_empty() };
    elided.visit_signature_mut(signature);
    let NameElided { mut lifetime, is_used } = elided;
    if is_used {
        signature.generics = parse_quote!(<#lifetime>);
    } else {
        lifetime = parse_quote!('static);
    }
    signature.output = boxed_output(&signature.output, &lifetime);
    let body = &function.block;
    function.block.stmts = parse_quote!(::futures::FutureExt::boxed(async move #body));
    Ok(function)
}

/// The return type of a function that returns a boxed future of `output`.
pub(crate) fn boxed_output(output: &ReturnType, lifetime: &Lifetime) -> ReturnType {
    let output = match output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    parse_quote!(-> ::futures::future::BoxFuture<#lifetime, #output>)
}

/// Replaces each elided lifetime.
struct NameElided {
    lifetime: Lifetime,
    is_used: bool,
}

impl VisitMut for NameElided {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.lifetime.clone();
            self.is_used = true;
        }
    }

    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert_with(|| parse_quote!('_));
        }
        visit_mut::visit_receiver_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('_));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    // The lifetimes in `Fn(&T)` and `fn(&T)` belong to those signatures.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut syn::ParenthesizedGenericArguments) {}

    fn visit_type_fn_ptr_mut(&mut self, _: &mut syn::TypeFnPtr) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use quote::ToTokens;

    fn parse(signature: &str) -> ImplItemFn {
        syn::parse_str(&format!("{signature} {{}}")).expect("a function")
    }

    #[test]
    fn the_signature_has_one_lifetime_and_no_bounds() {
        for (written, expected) in [
            ("async fn f(self: Arc<Self>)", "fn f(self: Arc<Self>) -> BoxFuture<'static, ()>"),
            (
                "async fn f(&mut self, x: &[&X]) -> T",
                "fn f<'future>(&'future mut self, x: &'future [&'future X]) -> BoxFuture<'future, T>",
            ),
            (
                "async fn f<'a>(self: &Arc<Self>, x: X<'_>, y: &'static Y) -> T<'a>",
                "fn f<'a>(self: &'a Arc<Self>, x: X<'a>, y: &'static Y) -> BoxFuture<'a, T<'a>>",
            ),
            (
                "async fn f(x: &dyn Fn(&X), y: fn(&Y))",
                "fn f<'future>(x: &'future dyn Fn(&X), y: fn(&Y)) -> BoxFuture<'future, ()>",
            ),
        ] {
            let expected = parse(&expected.replace("BoxFuture", "::futures::future::BoxFuture"));
            let expanded = expand(parse(written)).unwrap();
            assert_eq!(
                expanded.sig.to_token_stream().to_string(),
                expected.sig.to_token_stream().to_string()
            );
        }
    }

    #[test]
    fn signatures_that_need_bounds_are_rejected() {
        for written in [
            "fn f()",
            "async fn f<T>(x: T)",
            "async fn f<'a, 'b>(x: &'a X, y: &'b Y)",
            "async fn f<'a: 'b>(x: &'a X)",
            "async fn f<'a>(&'a self) where Self: 'a",
        ] {
            assert!(expand(parse(written)).is_err(), "{written}");
        }
    }
}
