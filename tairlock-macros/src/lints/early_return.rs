//! The search for a `return` that bypasses the async block at the end of a plain function.

use proc_macro2::Span;
use syn::{ExprAsync, ExprClosure, ExprReturn, Item, Stmt, visit::Visit};

/// Returns each `return` in `body` that leaves the function itself.
pub(super) fn find(body: &[Stmt]) -> Vec<Span> {
    let mut returns = Returns(Vec::new());
    body.iter().for_each(|statement| returns.visit_stmt(statement));
    returns.0
}

struct Returns(Vec<Span>);

impl Visit<'_> for Returns {
    fn visit_expr_return(&mut self, expr: &ExprReturn) {
        self.0.push(expr.return_token.span);
    }

    // A `return` in one of these ends only that closure, block or nested function.
    fn visit_expr_closure(&mut self, _: &ExprClosure) {}
    fn visit_expr_async(&mut self, _: &ExprAsync) {}
    fn visit_item(&mut self, _: &Item) {}
}
