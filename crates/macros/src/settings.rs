//! Implements `Default` for a table of node settings, from the declaration of each.

use quote::{ToTokens, quote};
use syn::{Data, DeriveInput, Error, Expr, ExprLit, Field, Lit, LitStr, Path, Result};

pub(crate) fn expand(input: DeriveInput) -> Result<impl ToTokens> {
    let Data::Struct(data) = &input.data else {
        return Err(Error::new_spanned(&input.ident, "expected a struct"));
    };
    let (name, fields) = (&input.ident, data.fields.iter().map(initialize).collect::<Result<Vec<_>>>()?);
    Ok(quote! {
        impl Default for #name {
            fn default() -> Self {
                Self { #(#fields),* }
            }
        }
    })
}

fn initialize(field: &Field) -> Result<impl ToTokens + use<>> {
    let (mut default, mut module) = (None, None);
    for attribute in &field.attrs {
        let is_own = attribute.path().is_ident("setting");
        if !is_own && !attribute.path().is_ident("serde") {
            continue;
        }
        attribute.parse_nested_meta(|meta| {
            if is_own && meta.path.is_ident("default") {
                default = Some(meta.value()?.parse::<Expr>()?);
            } else if is_own && !meta.path.is_ident("advanced") {
                return Err(meta.error("expected default or advanced"));
            } else if meta.path.is_ident("with") {
                module = Some(meta.value()?.parse::<LitStr>()?.parse::<Path>()?);
            } else if let Ok(value) = meta.value() {
                value.parse::<Expr>()?;
            }
            Ok(())
        })?;
    }
    let value = match default {
        // Text is read as it would be from the file.
        Some(Expr::Lit(ExprLit { lit: Lit::Str(text), .. })) => {
            let decode = module.map_or_else(|| quote!(::serde::Deserialize), |module| quote!(#module));
            let source = quote!(::serde::de::value::StrDeserializer::<::serde::de::value::Error>::new(#text));
            quote!(#decode::deserialize(#source).expect("a test reads every default"))
        }
        Some(Expr::Array(items)) => quote!(#items.into()),
        Some(value) => quote!(#value),
        None => quote!(Default::default()),
    };
    let name = &field.ident;
    Ok(quote!(#name: #value))
}
