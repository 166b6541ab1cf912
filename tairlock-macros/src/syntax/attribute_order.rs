//! Several attributes of this crate on one function.
//!
//! The upper attribute must be around the lower one, as it is read. rustc expands the upper one first,
//! and whatever expands last is outermost. So the upper attribute expands all of them, the lowest first. It leaves the
//! others behind with a mark, because rustc would report the import of an attribute that disappears as unused.

use proc_macro2::{Delimiter, Punct, Spacing, Span, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{Attribute, Error, spanned::Spanned};

use super::{async_body::is_punct, function::Function};

/// The name of `#[distributed_lock]`.
pub(crate) const DISTRIBUTED_LOCK: &str = "distributed_lock";

/// The name of `#[optimistic_retry]`.
pub(crate) const OPTIMISTIC_RETRY: &str = "optimistic_retry";

/// The name of `#[run_once]`.
pub(crate) const RUN_ONCE: &str = "run_once";

/// The arguments of an attribute that has been expanded already.
const EXPANDED: char = '@';

/// Whether `args` belong to an attribute that has been expanded already.
pub(crate) fn is_expanded(args: &TokenStream) -> bool {
    let first = args.clone().into_iter().next();
    matches!(first, Some(TokenTree::Punct(punct)) if punct.as_char() == EXPANDED)
}

/// An attribute of this crate: its arguments, and the span for errors about all of it.
pub(crate) struct OwnAttribute {
    pub(crate) args: TokenStream,
    pub(crate) span: Span,
}

impl OwnAttribute {
    fn has_option(&self, name: &str) -> bool {
        let trees = without_invisible_groups(self.args.clone());
        trees.split(|tree| is_punct(tree, ',')).any(|option| match option {
            [first, second, ..] => first.to_string() == name && is_punct(second, '='),
            _ => false,
        })
    }
}

/// Opens the groups in which `macro_rules!` passes a fragment on, such as an `$option:meta`.
fn without_invisible_groups(tokens: TokenStream) -> Vec<TokenTree> {
    let open = |tree| match tree {
        TokenTree::Group(group) if group.delimiter() == Delimiter::None => {
            without_invisible_groups(group.stream())
        }
        tree => vec![tree],
    };
    tokens.into_iter().flat_map(open).collect()
}

/// Attributes of the same name that are expanded together.
///
/// Adjacent locks are acquired in the order in which they are written. A function has one retry loop, so
/// all of its `#[optimistic_retry]` are in one group, which is then rejected. So are all of its `#[run_once]`.
pub(crate) struct AttributeGroup {
    pub(crate) name: &'static str,
    pub(crate) attributes: Vec<OwnAttribute>,
    /// Whether `#[optimistic_retry]` is around the group, so that each attempt runs it anew.
    pub(crate) is_repeated: bool,
    /// Whether no attribute of this crate is around the group.
    pub(crate) is_outermost: bool,
    /// Whether the group is the outermost of a function with `#[run_once]` and no `on_cancel`.
    pub(crate) finishes_by_default: bool,
    /// Whether the group is the outermost of a function with `#[run_once]`.
    pub(crate) is_of_run: bool,
    /// Whether `#[run_once]` is around the group, and stores its result.
    pub(crate) is_under_once: bool,
    /// Whether an attribute around the group has `on_cancel`.
    pub(crate) is_under_on_cancel: bool,
    /// Whether the group is under `#[run_once]` and directly around the program's body, whose start it must report.
    pub(crate) begins_work: bool,
    /// Whether the function's attributes allow a blocking function of any return type. All others
    /// need a `Result`, an `Option` or `()`, or are for async functions.
    pub(crate) accepts_any_result: bool,
    /// The options of the attributes around the group. An argument that only they use is not unused.
    pub(crate) outer_options: TokenStream,
}

impl AttributeGroup {
    /// Creates the group of `attribute`, below the groups `outer`.
    fn below(outer: &[Self], name: &'static str, attribute: OwnAttribute) -> Self {
        let is_under = |name| outer.iter().any(|group| group.name == name);
        let attributes = outer.iter().flat_map(|group| &group.attributes);
        Self {
            name,
            attributes: vec![attribute],
            is_repeated: is_under(OPTIMISTIC_RETRY),
            is_outermost: outer.is_empty(),
            is_under_once: is_under(RUN_ONCE),
            finishes_by_default: false,
            is_of_run: false,
            is_under_on_cancel: attributes.clone().any(|it| it.has_option("on_cancel")),
            begins_work: false,
            accepts_any_result: false,
            outer_options: attributes.map(|attribute| attribute.args.clone()).collect(),
        }
    }
}

/// Returns all attributes of this crate on `item`, the uppermost first, and marks them in `item` as expanded.
///
/// `name` and `args` belong to the attribute that expands now, which is the uppermost.
pub(crate) fn take(
    name: &'static str,
    args: TokenStream,
    item: TokenStream,
) -> (Vec<AttributeGroup>, TokenStream) {
    let first = OwnAttribute { args, span: Span::call_site() };
    let mut groups = vec![AttributeGroup::below(&[], name, first)];
    let Ok(mut function) = syn::parse2::<Function>(item.clone()) else { return (groups, item) };
    for attr in &mut function.attrs {
        let Some(name) = own_name(attr) else { continue };
        let attribute = OwnAttribute { args: arguments(attr), span: attr.path().span() };
        let group = match name {
            OPTIMISTIC_RETRY | RUN_ONCE => groups.iter_mut().find(|group| group.name == name),
            _ => groups.last_mut().filter(|group| group.name == name),
        };
        match group {
            Some(group) => group.attributes.push(attribute),
            None => groups.push(AttributeGroup::below(&groups, name, attribute)),
        }
        let (path, mark) = (attr.path(), Punct::new(EXPANDED, Spacing::Alone));
        *attr = syn::parse_quote!(#[#path(#mark)]);
    }
    if let Some(lowest) = groups.last_mut() {
        lowest.begins_work = lowest.is_under_once;
    }
    let is_run = groups.iter().any(|group| group.name == RUN_ONCE);
    let is_stated =
        groups.iter().flat_map(|it| &it.attributes).any(|it| it.has_option("on_cancel"));
    groups[0].is_of_run = is_run;
    groups[0].finishes_by_default = is_run && !is_stated;
    if let [only] = &mut groups[..] {
        let accepts = |it: &OwnAttribute| it.has_option("or_else") && !it.has_option("on_cancel");
        only.accepts_any_result = name == DISTRIBUTED_LOCK && only.attributes.iter().all(accepts);
    }
    (groups, function.into_token_stream())
}

/// Returns the name of `attr` if it is an attribute of this crate, under its own name.
fn own_name(attr: &Attribute) -> Option<&'static str> {
    let last = attr.path().segments.last()?;
    [DISTRIBUTED_LOCK, OPTIMISTIC_RETRY, RUN_ONCE].into_iter().find(|name| last.ident == name)
}

/// Whether `attr` is an attribute of this crate, under its own name.
pub(crate) fn is_own(attr: &Attribute) -> bool {
    own_name(attr).is_some()
}

/// Returns the tokens in the parentheses of `attr`.
fn arguments(attr: &Attribute) -> TokenStream {
    match &attr.meta {
        syn::Meta::List(list) => list.tokens.clone(),
        _ => TokenStream::new(),
    }
}

/// Returns the error for an attribute that the one above it did not recognise.
///
/// The upper attribute has expanded already, so the lower one would be around it.
pub(crate) fn hidden_attribute(name: &str, item: &TokenStream) -> Option<Error> {
    let message = format!(
        "the attribute of tairlock above does not recognise this one under another name, so the two would \
         change places: write `#[{name}(…)]`"
    );
    is_expansion(item.clone()).then(|| Error::new(Span::call_site(), message))
}

/// Whether `tokens` contain an expansion of this crate. Nested functions are expanded after the outer one.
fn is_expansion(tokens: TokenStream) -> bool {
    const CALLS: [&str; 6] =
        ["hold", "update_loop", "several_loop", "retry_loop", "once", "once_with"];
    let trees: Vec<TokenTree> = tokens.into_iter().collect();
    let is_call = |path: &[TokenTree]| {
        matches!(path, [TokenTree::Ident(module), _, _, TokenTree::Ident(function)]
            if module == "__private" && CALLS.iter().any(|call| function == call))
    };
    trees.windows(4).any(is_call)
        || trees.into_iter().any(|tree| match tree {
            TokenTree::Group(group) => is_expansion(group.stream()),
            _ => false,
        })
}
