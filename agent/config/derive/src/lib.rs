//! `#[derive(Listed)]`, which lists the fields of a flag struct for `/flags`. Only `agent-config` uses it.

use proc_macro::TokenStream;
use quote::quote;
use syn::{Attribute, Data, DeriveInput, Error, Expr, parse_macro_input};

/// Implements `crate::listing::Listed` by listing each field under its own name.
///
/// `#[listed(function)]` passes a reference to the field through `function` first, for a value whose type does not
/// determine its format.
#[proc_macro_derive(Listed, attributes(listed))]
pub fn derive_listed(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    expand(&input).unwrap_or_else(|error| error.into_compile_error().into())
}

fn expand(input: &DeriveInput) -> syn::Result<TokenStream> {
    let Data::Struct(data) = &input.data else {
        return Err(Error::new_spanned(&input.ident, "expected a struct of flags"));
    };
    let mut statements = Vec::new();
    for field in &data.fields {
        let name = &field.ident;
        let attribute = field.attrs.iter().find(|it| it.path().is_ident("listed"));
        let format = attribute.map(Attribute::parse_args::<Expr>).transpose()?;
        let value =
            format.map_or_else(|| quote!(self.#name), |format| quote!(#format(&self.#name)));
        statements.push(quote!(crate::listing::Listed::list(&#value, stringify!(#name), flags);));
    }
    let name = &input.ident;
    let implementation = quote! {
        #[automatically_derived]
        impl crate::listing::Listed for #name {
            fn list(&self, _: &'static str, flags: &mut crate::listing::FlagList) {
                #(#statements)*
            }
        }
    };
    Ok(implementation.into())
}
