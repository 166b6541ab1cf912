//! The search for a `return` that bypasses the async block at the end of a plain function.

use proc_macro2::{Ident, Span};
use quote::ToTokens;
use syn::{Expr, ExprAsync, ExprCall, ExprClosure, ExprReturn, Item, Stmt, visit::Visit};

use crate::syntax::{arguments::mentions, validate::Errors};

/// Reports each `return` in `body` whose future may do work without the last async block.
pub(super) fn check(body: &[Stmt], errors: &mut Errors) {
    let mut returns = Returns(errors);
    let before_block = match body {
        // A final `return async { … }` returns the protected block itself.
        [before @ .., Stmt::Expr(Expr::Return(_), None)] => before,
        _ => body,
    };
    before_block.iter().for_each(|statement| returns.visit_stmt(statement));
}

struct Returns<'a>(&'a mut Errors);

impl Visit<'_> for Returns<'_> {
    fn visit_expr_return(&mut self, expr: &ExprReturn) {
        if !expr.expr.as_deref().is_some_and(is_finished) {
            self.0.at(
                expr.return_token.span,
                "the attribute covers only the last async block, so the future that is returned \
                 here runs unprotected: move this branch into that block, or into the caller if it \
                 needs no protection; return a finished result as `Box::pin(std::future::ready(…))`",
            );
        }
    }

    // A `return` in one of these ends only that closure, block or nested function.
    fn visit_expr_closure(&mut self, _: &ExprClosure) {}
    fn visit_expr_async(&mut self, _: &ExprAsync) {}
    fn visit_item(&mut self, _: &Item) {}
}

/// Whether `future` only hands over a result, as after a check of the arguments.
fn is_finished(future: &Expr) -> bool {
    match future {
        Expr::Group(group) => is_finished(&group.expr),
        Expr::Async(block) => {
            matches!(&block.block.stmts[..], [Stmt::Expr(result, None)] if does_no_work(result))
        }
        Expr::MethodCall(call) if call.method == "boxed" || call.method == "boxed_local" => {
            is_finished(&call.receiver)
        }
        Expr::Call(call) => match callee(call).as_str() {
            "Box::pin" => call.args.iter().all(is_finished),
            name => matches!(name, "ready" | "future::ready" | "future::ok" | "future::err"),
        },
        _ => false,
    }
}

/// Whether `result` is a success that calls nothing, or an error that awaits nothing.
fn does_no_work(result: &Expr) -> bool {
    match result {
        Expr::Lit(_) | Expr::Path(_) => true,
        Expr::Tuple(tuple) => tuple.elems.iter().all(does_no_work),
        Expr::Call(call) => match callee(call).as_str() {
            "Ok" | "Some" => call.args.iter().all(does_no_work),
            "Err" => !mentions(call.to_token_stream(), &Ident::new("await", Span::call_site())),
            _ => false,
        },
        _ => false,
    }
}

/// Returns the last two segments of the called function's path.
fn callee(call: &ExprCall) -> String {
    let Expr::Path(function) = &*call.func else { return String::new() };
    let names: Vec<_> = function.path.segments.iter().map(|it| it.ident.to_string()).collect();
    names[names.len().saturating_sub(2)..].join("::")
}
