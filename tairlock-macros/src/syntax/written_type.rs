//! The parts of a type, as far as the names of the standard library's containers show them.

use syn::{GenericArgument, PathArguments, PathSegment, Type};

/// Returns the types of the values in a function's result, without its error.
pub(crate) fn result_parts(ty: &Type) -> Vec<&Type> {
    match without_groups(ty) {
        Type::Array(array) => result_parts(&array.elem),
        Type::Tuple(tuple) => tuple.elems.iter().flat_map(result_parts).collect(),
        ty => match type_arguments(ty, &["Option", "Result", "Vec"]).first() {
            Some(inner) => result_parts(inner),
            None => vec![ty],
        },
    }
}

/// Returns the type arguments of `ty`, if it has one of these `names`.
pub(crate) fn type_arguments<'a>(ty: &'a Type, names: &[&str]) -> Vec<&'a Type> {
    let Type::Path(path) = without_groups(ty) else { return Vec::new() };
    let last = path.path.segments.last().filter(|last| names.iter().any(|it| last.ident == it));
    last.map(arguments_of).unwrap_or_default()
}

/// Returns the `T` of a `Result<T, E>`, or of an alias such as `AppResult<T>`.
pub(crate) fn success_type(result: &Type) -> Option<&Type> {
    let Type::Path(path) = without_groups(result) else { return None };
    arguments_of(path.path.segments.last()?).first().copied()
}

/// Returns whether `result` is written as a `Result<T, Infallible>`.
pub(crate) fn is_infallible(result: &Type) -> bool {
    let arguments = type_arguments(result, &["Result"]);
    let Some(Type::Path(error)) = arguments.get(1).copied().map(without_groups) else {
        return false;
    };
    error.path.segments.last().is_some_and(|name| name.ident == "Infallible")
}

fn arguments_of(name: &PathSegment) -> Vec<&Type> {
    let PathArguments::AngleBracketed(arguments) = &name.arguments else { return Vec::new() };
    let types = arguments.args.iter().filter_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    });
    types.collect()
}

/// Returns the type inside parentheses and invisible groups.
pub(crate) fn without_groups(ty: &Type) -> &Type {
    match ty {
        Type::Group(group) => without_groups(&group.elem),
        Type::Paren(paren) => without_groups(&paren.elem),
        ty => ty,
    }
}
