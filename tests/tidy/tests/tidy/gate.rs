//! The gate: every public call that can return an `Error` reports it to an enclosing `once`.
//!
//! A body commits a debit, and passes on the error of a call that has not reported it. The next caller then debits again.

use std::fs;

use syn::{
    Block, Expr, ImplItem, Item, Stmt, Type,
    visit::{self, Visit},
};
use tairlock_tidy::files::{File, files, root};

/// The crates by their names in `tests/api.txt`. The other integrations export the types of the last one.
const CRATES: [(&str, &str); 3] = [
    ("tairlock", "tairlock/src"),
    ("tairlock_sync", "tairlock-sync/src"),
    ("tairlock_tower", "integrations/tower/src"),
];

/// A type of the core whose methods call only the program's own functions, so that their errors are the body's own.
const CODEC: &str = "Codec";

/// Returns the type and the name of a function in a line of the list, if it can return an `Error`. A free function is its own type.
fn fallible<'a>(line: &'a str, of_crate: &str) -> Option<(&'a str, &'a str)> {
    let (path, signature) =
        line.strip_prefix(of_crate)?.strip_prefix("::")?.split_once(": pub ")?;
    let name = signature.split_once("fn ")?.1.split(['(', '<']).next()?;
    let (signature, bounds) = signature.split_once(" where ").unwrap_or((signature, ""));
    let output = signature.rsplit_once(") -> ")?.1;
    let is_generic =
        output.ends_with(", E>") && [signature, bounds].concat().contains("E: From<Error>");
    // The list has a method that is reached by `Deref` under both types.
    let owner = if (path, name) == ("WriteGuard", "extend") {
        "LockGuard"
    } else {
        path.rsplit("::").next()?
    };
    ((output.ends_with(", Error>") || is_generic) && owner != CODEC).then_some((owner, name))
}

/// Returns the bodies of the functions in `folder`, each with its type and its name.
fn functions(folder: &str) -> Vec<(String, String, Block)> {
    let mut all = Vec::new();
    // The methods that name a missing feature cannot be called, and the test kit has another `set_default`.
    let is_callable = |file: &File| {
        !file.path.contains("/disabled/") && !file.name().starts_with("scoped_default")
    };
    for file in files(folder, ".rs").into_iter().filter(is_callable) {
        for item in syn::parse_file(&file.text).expect(&file.path).items {
            match item {
                Item::Fn(it) => {
                    all.push((it.sig.ident.to_string(), it.sig.ident.to_string(), *it.block))
                }
                Item::Impl(block) => {
                    let Type::Path(owner) = &*block.self_ty else { continue };
                    let owner = owner.path.segments.last().expect("a name").ident.to_string();
                    for item in block.items {
                        let ImplItem::Fn(it) = item else { continue };
                        all.push((owner.clone(), it.sig.ident.to_string(), it.block));
                    }
                }
                _ => {}
            }
        }
    }
    all
}

/// Whether an expression can leave its function, by `?` or `return`.
#[derive(Default)]
struct Exits(bool);

impl Visit<'_> for Exits {
    fn visit_expr(&mut self, expr: &Expr) {
        match expr {
            Expr::Try(_) | Expr::Return(_) => self.0 = true,
            Expr::Closure(_) | Expr::Async(_) => {}
            _ => visit::visit_expr(self, expr),
        }
    }
}

/// Returns whether `body` is one call of `gate` or `report`, with no way around it.
fn is_gated(body: &Block) -> bool {
    let [Stmt::Expr(expr, None)] = body.stmts.as_slice() else { return false };
    let expr = if let Expr::Try(outer) = expr { &outer.expr } else { expr };
    let expr = if let Expr::Await(awaited) = expr { &awaited.base } else { expr };
    let Expr::Call(call) = expr else { return false };
    let mut exits = Exits::default();
    exits.visit_expr(expr);
    let is_gate = |path: &syn::Path| path.is_ident("gate") || path.is_ident("report");
    !exits.0 && matches!(&*call.func, Expr::Path(it) if is_gate(&it.path))
}

#[test]
fn every_call_that_can_fail_passes_the_gate() {
    let api = fs::read_to_string(root().join("tests/api.txt")).expect("the list");
    let mut bypasses = Vec::new();
    for (name, folder) in CRATES {
        let functions = functions(folder);
        let calls: Vec<_> = api.lines().filter_map(|line| fallible(line, name)).collect();
        assert!(!calls.is_empty(), "the list names no call of {name}");
        for (owner, call) in calls {
            let mut bodies =
                functions.iter().filter(|(of, it, _)| of == owner && it == call).peekable();
            if bodies.peek().is_none() || !bodies.all(|(.., body)| is_gated(body)) {
                bypasses.push(format!("{name}::{owner}::{call}"));
            }
        }
    }
    assert!(
        bypasses.is_empty(),
        "the whole body must be `gate(async {{ … }}).await` or `report(…)`: {bypasses:#?}"
    );
}

#[test]
fn way_around_the_gate_is_found() {
    for (body, expected) in [
        ("{ gate(async { check()?; send().await }).await }", true),
        ("{ report(self.run().await)? }", true),
        ("{ send().await }", false),
        ("{ check()?; report(send()) }", false),
        ("{ report(send(check()?)) }", false),
        ("{ report(send()).and_then(decode) }", false),
    ] {
        assert_eq!(is_gated(&syn::parse_str(body).unwrap()), expected, "{body}");
    }
}
