//! The check that JSON reads a stored type back as it was written.
//!
//! JSON has only one `null`, so it reads `Some(())` and `Some(None)` as `None`. The codec refuses
//! such a value too, but only after the body has done its work.

use syn::{Error, Type};

use super::{
    validate::Errors,
    written_type::{type_arguments, without_groups},
};

/// The types that JSON stores by their elements. Any other type may have an encoding of its own.
const CONTAINERS: [&str; 8] =
    ["BTreeMap", "BTreeSet", "Box", "HashMap", "HashSet", "Option", "Vec", "VecDeque"];

/// Reports each `Option<()>` and `Option<Option<T>>` that is written in `ty`.
pub(crate) fn check_json(ty: &Type, errors: &mut Errors) {
    if let Some(message) = type_arguments(ty, &["Option"]).first().and_then(|it| refusal(it)) {
        return errors.add(Error::new_spanned(ty, message));
    }
    let elements = match without_groups(ty) {
        Type::Array(array) => vec![&*array.elem],
        Type::Tuple(tuple) => tuple.elems.iter().collect(),
        ty => type_arguments(ty, &CONTAINERS),
    };
    elements.into_iter().for_each(|element| check_json(element, errors));
}

/// Returns the error's message, if an `Option` of `inner` does not read back.
fn refusal(inner: &Type) -> Option<&'static str> {
    match without_groups(inner) {
        Type::Tuple(tuple) if tuple.elems.is_empty() => Some(
            "JSON has only one `null`, so a stored `Some(())` would come back as `None`: use \
             `Option<bool>` or an enum, or set a `codec` that tells the two apart",
        ),
        inner if !type_arguments(inner, &["Option"]).is_empty() => Some(
            "JSON has only one `null`, so a stored `Some(None)` would come back as `None`: use a \
             single `Option` or an enum, or set a `codec` that tells the two apart",
        ),
        _ => None,
    }
}
