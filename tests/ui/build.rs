//! Selects the large form of `tests/equivalence`, which takes long to compile.

fn main() {
    println!("cargo::rustc-check-cfg=cfg(full)");
    println!("cargo::rerun-if-env-changed=TAIRLOCK_FULL");
    if std::env::var_os("TAIRLOCK_FULL").is_some_and(|value| !value.is_empty()) {
        println!("cargo::rustc-cfg=full");
    }
}
