//! The search for a field that a body records on `Span::current()`, which is the span of its lock.

use proc_macro2::{Ident, Span, TokenStream};
use syn::{
    Block, Expr, ExprMethodCall, Item, Local, Macro, Pat, Stmt,
    parse::ParseStream,
    visit::{self, Visit},
};

/// Returns each `record` and `record_all!` on the span that is current when `body` begins.
pub(super) fn find(body: &[Stmt]) -> Vec<Span> {
    let mut records = Records::default();
    body.iter().for_each(|statement| records.visit_stmt(statement));
    records.found
}

#[derive(Default)]
struct Records {
    found: Vec<Span>,
    scope: Scope,
}

#[derive(Clone, Default)]
struct Scope {
    /// The variables that hold the lock's span.
    variables: Vec<Ident>,
    /// Whether the body has entered another span.
    has_own_span: bool,
}

impl Records {
    fn is_lock_span(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Group(group) => self.is_lock_span(&group.expr),
            Expr::Reference(reference) => self.is_lock_span(&reference.expr),
            Expr::Path(name) => self.scope.variables.iter().any(|it| name.path.is_ident(it)),
            Expr::Call(call) if !self.scope.has_own_span => {
                let Expr::Path(function) = &*call.func else { return false };
                let backwards = function.path.segments.iter().rev();
                backwards.take(2).map(|it| it.ident.to_string()).eq(["current", "Span"])
            }
            _ => false,
        }
    }

    fn scoped(&mut self, visit: impl FnOnce(&mut Self)) {
        let outer = self.scope.clone();
        visit(self);
        self.scope = outer;
    }
}

impl Visit<'_> for Records {
    fn visit_block(&mut self, block: &Block) {
        self.scoped(|this| visit::visit_block(this, block));
    }

    fn visit_local(&mut self, local: &Local) {
        visit::visit_local(self, local);
        let pattern = if let Pat::Type(typed) = &local.pat { &*typed.pat } else { &local.pat };
        let Pat::Ident(name) = pattern else { return };
        // An `#[instrument]` above has expanded already, and has left this variable behind.
        self.scope.has_own_span |= name.ident == "__tracing_attr_span";
        if local.init.as_ref().is_some_and(|init| self.is_lock_span(&init.expr)) {
            self.scope.variables.push(name.ident.clone());
        } else {
            self.scope.variables.retain(|variable| *variable != name.ident);
        }
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        let method = &call.method;
        if method == "record" && self.is_lock_span(&call.receiver) {
            self.found.push(method.span());
        }
        self.scoped(|this| {
            this.scope.has_own_span |= method == "instrument" || method == "in_scope";
            visit::visit_expr_method_call(this, call);
        });
        self.scope.has_own_span |= method == "enter" || method == "entered";
    }

    fn visit_macro(&mut self, call: &Macro) {
        let first_argument = |input: ParseStream<'_>| {
            let first: Expr = input.parse()?;
            input.parse::<TokenStream>().map(|_| first)
        };
        if let Some(name) = call.path.segments.last().filter(|it| it.ident == "record_all")
            && call.parse_body_with(first_argument).is_ok_and(|span| self.is_lock_span(&span))
        {
            self.found.push(name.ident.span());
        }
    }

    // A nested function may have a span of its own.
    fn visit_item(&mut self, _: &Item) {}
}
