//! Derives the encoding of an enum of the state machines. See `flotilla_machine::encoding::Variants`.

use quote::{ToTokens, format_ident, quote};
use syn::parse::{Parse, ParseStream};
use syn::{Data, DeriveInput, Error, Expr, Field, Ident, Path, Token, Variant};

/// The arguments of `#[kind]`.
struct Kind {
    number: Expr,
    level: Option<Ident>,
    condition: Option<Path>,
}

impl Parse for Kind {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let number = input.parse()?;
        let level = input.parse::<Option<Token![,]>>()?.map(|_| input.parse()).transpose()?;
        let condition = match input.parse::<Option<Token![,]>>()? {
            Some(_) => Some(input.parse::<Token![if]>().and_then(|_| input.parse())?),
            None => None,
        };
        Ok(Self { number, level, condition })
    }
}

pub fn expand(input: DeriveInput) -> syn::Result<impl ToTokens> {
    let Data::Enum(data) = &input.data else {
        return Err(Error::new_spanned(&input.ident, "expected an enum"));
    };
    let (mut puts, mut takes, mut levels, mut nested) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for variant in &data.variants {
        let name = &variant.ident;
        if variant.attrs.iter().any(|attribute| attribute.path().is_ident("flatten")) {
            puts.push(quote!(Self::#name(inner) => Field::put(inner, out),));
            nested.extend(variant.fields.iter().map(|field| (name, &field.ty)));
            continue;
        }
        let kinds = kinds(variant)?;
        let numbers: Vec<&Expr> = kinds.iter().map(|kind| &kind.number).collect();
        let choices = kinds.iter().map(|Kind { number, condition, .. }| match condition {
            Some(condition) => quote!(if #condition(value) { #number } else),
            None => quote!({ #number }),
        });
        let kind_of_value = quote!(#(#choices)*);
        let members: Vec<_> = variant.fields.members().collect();
        let bindings: Vec<Ident> = (0..members.len()).map(|index| format_ident!("field_{index}")).collect();
        let codecs: Vec<Path> = variant.fields.iter().map(codec).collect::<syn::Result<_>>()?;
        puts.push(quote!(Self::#name { #(#members: #bindings),* } => {
            out.push(#kind_of_value);
            #(#codecs::put(#bindings, out);)*
        }));
        let check = (kinds.len() > 1).then(|| {
            quote!(if { let value = &taken; #kind_of_value } != kind {
                return Err(Bad("a kind that does not match its fields"));
            })
        });
        takes.push(quote!(#(#numbers)|* => {
            let taken = Self::#name { #(#members: #codecs::take(reader)?),* };
            #check
            return Ok(Some(taken));
        }));
        for Kind { number, level, .. } in &kinds {
            levels.extend(level.as_ref().map(|level| quote!(#number => Some(FeatureLevel::#level),)));
        }
    }
    let (name, (nested_names, nested_types)): (_, (Vec<_>, Vec<_>)) =
        (&input.ident, nested.into_iter().unzip());
    let unknown = format!("a variant of {name} that is unknown to this build");
    Ok(quote! {
        #[deny(unreachable_patterns)]
        const _: () = {
            use crate::encoding::{Bad, Field, Reader, Variants};
            use flotilla_types::FeatureLevel;

            #[automatically_derived]
            impl Field for #name {
                fn put(&self, out: &mut Vec<u8>) {
                    let value = self;
                    match value { #(#puts)* }
                }

                fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
                    Self::take_variant(u8::take(reader)?, reader)?.ok_or(Bad(#unknown))
                }
            }

            #[automatically_derived]
            impl Variants for #name {
                fn take_variant(kind: u8, reader: &mut Reader<'_>) -> Result<Option<Self>, Bad> {
                    match kind { #(#takes)* _ => {} }
                    #(if let Some(inner) = <#nested_types>::take_variant(kind, reader)? {
                        return Ok(Some(Self::#nested_names(inner)));
                    })*
                    Ok(None)
                }

                fn level_of_kind(kind: u8) -> Option<FeatureLevel> {
                    match kind { #(#levels)* _ => None #(.or_else(|| <#nested_types>::level_of_kind(kind)))* }
                }
            }
        };
    })
}

/// The last kind has no condition. A discriminant replaces the attribute.
fn kinds(variant: &Variant) -> syn::Result<Vec<Kind>> {
    let attributes = variant.attrs.iter().filter(|attribute| attribute.path().is_ident("kind"));
    let mut kinds: Vec<Kind> = attributes.map(syn::Attribute::parse_args).collect::<syn::Result<_>>()?;
    let discriminant = variant.discriminant.clone();
    kinds.extend(discriminant.map(|(_, number)| Kind { number, level: None, condition: None }));
    if kinds.iter().position(|kind| kind.condition.is_none()).is_none_or(|first| first + 1 != kinds.len()) {
        return Err(Error::new_spanned(
            &variant.ident,
            "expected one #[kind] without a condition, as the last",
        ));
    }
    Ok(kinds)
}

/// The trait or module that has `put` and `take` for a field.
fn codec(field: &Field) -> syn::Result<Path> {
    let with = field.attrs.iter().find(|attribute| attribute.path().is_ident("with"));
    with.map_or_else(|| Ok(syn::parse_quote!(Field)), syn::Attribute::parse_args)
}
