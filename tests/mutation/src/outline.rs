//! The places of a source file that can take a switch or a probe.

use std::ops::Range;

use syn::{
    spanned::Spanned,
    visit::{self, Visit},
};

/// The body of a function, or of a closure in a constant.
pub(crate) struct Body {
    pub(crate) bytes: Range<usize>,
    /// The bounds of a returned `impl Trait`, which has to be one type for all copies of the body.
    pub(crate) opaque: Option<String>,
}

/// Code that runs only behind a probe in front of it.
pub(crate) struct Region {
    /// The bytes whose mutants the probe stands for.
    pub(crate) covers: Range<usize>,
    /// The statement, or the body of the match arm.
    pub(crate) code: Range<usize>,
    pub(crate) is_arm: bool,
}

/// Bodies and regions, each outer one before those inside it.
#[derive(Default)]
pub(crate) struct Outline {
    pub(crate) bodies: Vec<Body>,
    pub(crate) regions: Vec<Region>,
    in_body: bool,
    in_constant: bool,
}

impl Outline {
    pub(crate) fn of(text: &str) -> syn::Result<Self> {
        let mut outline = Self::default();
        outline.visit_file(&syn::parse_file(text)?);
        Ok(outline)
    }

    fn function(&mut self, signature: &syn::Signature, block: &syn::Block) {
        let opaque = match &signature.output {
            syn::ReturnType::Type(_, returned) => match &**returned {
                syn::Type::ImplTrait(opaque) => opaque.bounds.span().source_text(),
                _ => None,
            },
            syn::ReturnType::Default => None,
        };
        self.bodies.push(Body { bytes: block.span().byte_range(), opaque });
        self.within(true, false, |outline| outline.visit_block(block));
    }

    fn within(&mut self, in_body: bool, in_constant: bool, visit: impl FnOnce(&mut Self)) {
        let before = (self.in_body, self.in_constant);
        (self.in_body, self.in_constant) = (in_body, in_constant);
        visit(self);
        (self.in_body, self.in_constant) = before;
    }

    fn region(&mut self, covers: Range<usize>, code: Range<usize>, is_arm: bool) {
        // A probe records nothing at compile time.
        if !self.in_constant {
            self.regions.push(Region { covers, code, is_arm });
        }
    }
}

impl Visit<'_> for Outline {
    fn visit_item_fn(&mut self, item: &syn::ItemFn) {
        self.function(&item.sig, &item.block);
    }

    fn visit_impl_item_fn(&mut self, item: &syn::ImplItemFn) {
        self.function(&item.sig, &item.block);
    }

    fn visit_trait_item_fn(&mut self, item: &syn::TraitItemFn) {
        item.default.iter().for_each(|block| self.function(&item.sig, block));
    }

    fn visit_expr_closure(&mut self, closure: &syn::ExprClosure) {
        if !self.in_body {
            self.bodies.push(Body { bytes: closure.body.span().byte_range(), opaque: None });
        }
        self.within(true, self.in_constant, |outline| outline.visit_expr(&closure.body));
    }

    fn visit_expr_const(&mut self, block: &syn::ExprConst) {
        self.within(self.in_body, true, |outline| visit::visit_expr_const(outline, block));
    }

    fn visit_stmt(&mut self, statement: &syn::Stmt) {
        if let syn::Stmt::Item(item) = statement {
            return self.within(self.in_body, true, |outline| outline.visit_item(item));
        }
        let bytes = statement.span().byte_range();
        self.region(bytes.clone(), bytes, false);
        visit::visit_stmt(self, statement);
    }

    fn visit_arm(&mut self, arm: &syn::Arm) {
        self.region(arm.span().byte_range(), arm.body.span().byte_range(), true);
        visit::visit_arm(self, arm);
    }
}
