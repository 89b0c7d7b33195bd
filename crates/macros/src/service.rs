//! Moves the bodies of a tonic service's methods into inherent methods.
//!
//! tonic declares its traits with `async_trait`, so each method must have the bounds that [`crate::boxed`](mod@crate::boxed)
//! avoids. Here, such a method only calls a function without them.

use crate::boxed;
use quote::{ToTokens, format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{Error, FnArg, ImplItem, ItemImpl, Path, TypePath, parse_quote};

pub(crate) fn expand(mut service: ItemImpl) -> syn::Result<impl ToTokens> {
    let Some((service_trait, _)) = service.trait_.clone() else {
        return Err(Error::new_spanned(&service.self_ty, "expected the implementation of a service trait"));
    };
    let trait_name = &service_trait.segments.last().expect("a path is not empty").ident;
    let mut bodies = Vec::new();
    for item in &mut service.items {
        let ImplItem::Fn(method) = item else { continue };
        let mut body = method.clone();
        QualifyTypes(&service_trait).visit_signature_mut(&mut body.sig);
        let (2, Some(FnArg::Typed(request))) = (body.sig.inputs.len(), body.sig.inputs.last_mut()) else {
            return Err(Error::new_spanned(&method.sig, "expected the arguments `&self` and a request"));
        };
        // As in an `async fn`, the future owns the request even if it does not use it.
        let (pattern, request_type) = (request.pat.clone(), request.ty.clone());
        request.pat = parse_quote!(owned_request);
        let bindings =
            [parse_quote!(let owned_request = owned_request;), parse_quote!(let #pattern = owned_request;)];
        body.block.stmts.splice(0..0, bindings);

        let name = &method.sig.ident;
        let body_name = format_ident!("serve_{}_{name}", trait_name.to_string().to_lowercase());
        let output = boxed::boxed_output(&method.sig.output, &parse_quote!('future));
        *method = parse_quote! {
            fn #name<'service, 'future>(&'service self, request: #request_type) #output
            where
                'service: 'future,
                Self: 'future,
            {
                self.#body_name(request)
            }
        };
        body.sig.ident = body_name;
        bodies.push(boxed::expand(body)?);
    }
    let service_type = &service.self_ty;
    Ok(quote!(#service impl #service_type { #(#bodies)* }))
}

/// Replaces `Self::Stream` with `<Self as Trait>::Stream`, which is valid outside the trait's implementation.
struct QualifyTypes<'a>(&'a Path);

impl VisitMut for QualifyTypes<'_> {
    fn visit_type_path_mut(&mut self, path: &mut TypePath) {
        let segments = &path.path.segments;
        if segments.len() == 2 && segments[0].ident == "Self" {
            let (service_trait, name) = (self.0, &segments[1]);
            *path = parse_quote!(<Self as #service_trait>::#name);
        }
        visit_mut::visit_type_path_mut(self, path);
    }
}
