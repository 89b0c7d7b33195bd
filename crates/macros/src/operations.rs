//! Puts the broker's gate around each public method. `crates/broker/src/broker/gate.rs` documents the declarations.

use crate::boxed;
use quote::{ToTokens, quote};
use syn::{
    Attribute, Error, Expr, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, LitStr, ReturnType, Signature,
    Stmt, Token, Type, Visibility, parse_quote,
};

/// With `is_exempt`, the methods need no attribute of their own.
pub(crate) fn expand(mut block: ItemImpl, is_exempt: bool) -> syn::Result<impl ToTokens> {
    let mut declarations = Vec::new();
    for item in &mut block.items {
        let method = match item {
            ImplItem::Fn(method) if matches!(method.vis, Visibility::Public(_)) => method,
            ImplItem::Macro(call) if !is_exempt => {
                return Err(Error::new_spanned(call, "a macro could hide an operation from the gate"));
            }
            _ => continue,
        };
        match (take_attribute(method, "gate"), take_attribute(method, "exempt")) {
            (Some(gate), None) => {
                let gate = Gate::parse(&gate, &method.sig.ident.to_string())?;
                declarations.push(gate.declaration());
                method.block.stmts = gate.wrap(method)?;
            }
            (None, Some(exempt)) => _ = exempt.parse_args::<LitStr>()?,
            (None, None) if is_exempt => {}
            _ => {
                let message = "a public operation needs either #[gate(..)] or #[exempt(\"reason\")]";
                return Err(Error::new_spanned(&method.sig, message));
            }
        }
        if method.sig.asyncness.is_some() && !is_generic(&method.sig) {
            *method = boxed::expand(method.clone())?;
        }
    }
    let list = (!is_exempt).then(|| {
        quote! {
            #[cfg(any(test, feature = "testing"))]
            pub(crate) const OPERATIONS: &[crate::broker::gate::probe::Declaration] = &[#(#declarations),*];
        }
    });
    Ok(quote!(#block #list))
}

fn take_attribute(method: &mut ImplItemFn, name: &str) -> Option<Attribute> {
    let position = method.attrs.iter().position(|attribute| attribute.path().is_ident(name))?;
    Some(method.attrs.remove(position))
}

fn is_generic(signature: &Signature) -> bool {
    let is_impl =
        |input: &FnArg| matches!(input, FnArg::Typed(typed) if matches!(*typed.ty, Type::ImplTrait(_)));
    signature.generics.type_params().next().is_some() || signature.inputs.iter().any(is_impl)
}

/// The content of a `#[gate(..)]` attribute.
#[derive(Default)]
struct Gate {
    name: String,
    needs: Option<Expr>,
    is_list: bool,
    each: Option<LitStr>,
    recheck: Option<Ident>,
    quota: Option<Ident>,
    throttle: Option<Expr>,
    charge: Option<Expr>,
    audit: Option<Expr>,
    about: Option<Expr>,
    dry_run: Option<Expr>,
    old: Option<Expr>,
    new: Option<Expr>,
    after: Option<Expr>,
    lines: Option<Expr>,
}

impl Gate {
    fn parse(attribute: &Attribute, name: &str) -> syn::Result<Self> {
        let mut gate = Self { name: name.to_owned(), ..Self::default() };
        attribute.parse_nested_meta(|key| {
            match key.path.to_token_stream().to_string().as_str() {
                "needs" => gate.needs = Some(key.value()?.parse()?),
                "list" => gate.is_list = true,
                "each" => gate.each = Some(key.value()?.parse()?),
                "recheck" => gate.recheck = Some(key.value()?.parse()?),
                "quota" => gate.quota = Some(key.value()?.parse()?),
                "throttle" => gate.throttle = Some(key.value()?.parse()?),
                "charge" => gate.charge = Some(key.value()?.parse()?),
                "audit" if key.input.peek(Token![=]) => gate.audit = Some(key.value()?.parse()?),
                "audit" => gate.audit = Some(parse_quote!(#name)),
                "about" => gate.about = Some(key.value()?.parse()?),
                "dry_run" => gate.dry_run = Some(key.value()?.parse()?),
                "old" => gate.old = Some(key.value()?.parse()?),
                "new" => gate.new = Some(key.value()?.parse()?),
                "after" => gate.after = Some(key.value()?.parse()?),
                "lines" => gate.lines = Some(key.value()?.parse()?),
                _ => return Err(key.error("unknown key")),
            }
            Ok(())
        })?;
        match gate.problem() {
            Some(problem) => Err(Error::new_spanned(attribute, problem)),
            None => Ok(gate),
        }
    }

    fn problem(&self) -> Option<&'static str> {
        let details = [&self.about, &self.dry_run, &self.old, &self.new, &self.after, &self.lines];
        if self.needs.is_none() && !self.is_list && self.each.is_none() {
            Some("expected `needs`, `list` or `each`")
        } else if self.recheck.is_some() && !["response", "body", "each"].iter().any(|at| self.rechecks(at)) {
            Some("expected `response`, `body` or `each` for `recheck`")
        } else if self.quota.is_some() && self.recheck.is_none() {
            Some("an operation with a `quota` waits, so it needs `recheck`")
        } else if self.quota.is_none() && (self.throttle.is_some() || self.charge.is_some()) {
            Some("`throttle` and `charge` need a `quota`")
        } else if self.audit.is_none() && details.iter().any(|detail| detail.is_some()) {
            Some("the fields of an audit line need `audit`")
        } else {
            None
        }
    }

    fn rechecks(&self, at: &str) -> bool {
        self.recheck.as_ref().is_some_and(|declared| declared == at)
    }

    fn declaration(&self) -> Expr {
        let (name, rechecks, is_audited) = (&self.name, self.recheck.is_some(), self.audit.is_some());
        let quota =
            self.quota.as_ref().map_or(quote!(None), |used| quote!(Some(crate::access::quotas::Used::#used)));
        let logs_values = self.old.is_some() || self.new.is_some() || self.after.is_some();
        parse_quote!(crate::broker::gate::probe::Declaration {
            name: #name, rechecks: #rechecks, quota: #quota, is_audited: #is_audited, logs_values: #logs_values,
        })
    }

    /// The method's body between the gate's steps. An `async` block is added only where a step follows the body.
    fn wrap(&self, method: &ImplItemFn) -> syn::Result<Vec<Stmt>> {
        let ReturnType::Type(_, output) = &method.sig.output else {
            return Err(Error::new_spanned(&method.sig, "an operation must be able to return a denial"));
        };
        let Self { name, is_list, quota, .. } = self;
        let (gate, used) = (quote!(crate::broker::gate), quote!(crate::access::quotas::Used::#quota));
        let (statements, in_tests) = (&method.block.stmts, quote!(#[cfg(any(test, feature = "testing"))]));
        let mut body = quote!(#(#statements)*);

        let recheck = self.rechecks("response").then(|| quote!(self.core.recheck(context)?;));
        let charge =
            self.charge.as_ref().map(|bytes| quote!(self.core.charge(context, #used, (#bytes) as u64);));
        let after =
            self.after.as_ref().map(|fields| quote!(if audit.is_enabled() { audit.set_new(#fields); }));
        if recheck.is_some() || charge.is_some() || after.is_some() {
            body = quote! {
                let result: #output = async { #body }.await;
                let response = result?;
                #recheck #charge #after
                Ok(response)
            };
        }
        if let Some(old) = &self.old {
            body = quote! {
                if audit.is_enabled() {
                    audit.catch_up(&self.core).await;
                    let fields = #old;
                    audit.set_old(fields);
                    self.core.recheck(context)?;
                }
                #body
            };
        }
        if let Some(limit) = &self.throttle {
            body = quote! {
                if let Err(failure) = self.core.require_quota(context, #used, #limit).await {
                    return Err(crate::forward::RequestError::remote(failure));
                }
                #body
            };
        }
        if self.recheck.is_some() && method.sig.asyncness.is_some() {
            body = quote!(#in_tests #gate::probe::suspend(context).await; #body);
        }

        let retains = self.rechecks("response") || self.rechecks("body") || self.old.is_some();
        let needs = self.needs.as_ref().map_or(quote!([]), ToTokens::to_token_stream);
        let audit = if self.audit.is_some() { quote!(Some(&audit)) } else { quote!(None) };
        let admit = quote! {
            let admitted = #gate::Gate { is_list: #is_list, retains: #retains, audit: #audit }
                .admit(&self.core, context, &mut IntoIterator::into_iter(#needs));
        };
        let enter = match retains {
            true => quote!(let retained = admitted?; let context = retained.as_deref().unwrap_or(context);),
            false => quote!(admitted?;),
        };
        if let Some(call) = &self.audit {
            let (about, dry_run) = (self.about.iter(), self.dry_run.iter());
            let (new, lines) = (self.new.iter(), self.lines.iter());
            body = quote! {
                let audit = crate::broker::audit::Audit::new(context, #call);
                #admit
                if audit.is_enabled() {
                    #(audit.set_about(&(#about));)* #(audit.set_dry_run(#dry_run);)*
                    #(audit.set_new(#new);)* #(audit.set_lines(#lines);)*
                }
                let outcome: #output = async { #enter #body }.await;
                match &outcome {
                    Ok(_) => audit.succeed(),
                    Err(error) => audit.fail(error),
                }
                outcome
            };
        } else if self.needs.is_some() || self.is_list || retains {
            body = quote!(#admit #enter #body);
        }
        Ok(parse_quote!(#in_tests #gate::probe::enter(context, #name); #body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_method_needs_a_consistent_declaration() {
        for (attribute, expected) in [
            ("#[gate(needs = [], audit, old = x(), recheck = response, quota = Fetched, charge = 1)]", "ok"),
            ("#[exempt(\"reason\")]", "ok"),
            ("", "needs either"),
            ("#[gate(list)] #[exempt(\"reason\")]", "needs either"),
            ("#[exempt()]", "expected string literal"),
            ("hidden! {}", "could hide"),
            ("#[gate(audit)]", "expected `needs`"),
            ("#[gate(need = [])]", "unknown key"),
            ("#[gate(list, recheck = never)]", "for `recheck`"),
            ("#[gate(list, quota = Fetched)]", "needs `recheck`"),
            ("#[gate(list, charge = 1)]", "need a `quota`"),
            ("#[gate(list, old = x())]", "need `audit`"),
        ] {
            let text = format!(
                "impl Broker {{ fn helper() {{}} {attribute} pub async fn f(&self) -> R {{ g() }} }}"
            );
            let result = expand(syn::parse_str(&text).unwrap(), false);
            let message = result.err().map_or_else(|| "ok".to_owned(), |error| error.to_string());
            assert!(message.contains(expected), "{attribute}: {message}");
        }
    }
}
