//! Lets the module link on macOS, where the interpreter provides Python's symbols at load time.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "macos") {
        println!("cargo::rustc-cdylib-link-arg=-Wl,-undefined,dynamic_lookup");
    }

    // `cargo x packages` names the system's unwinder, because zig would link another one.
    println!("cargo::rerun-if-env-changed=PINFOLD_UNWINDER");
    if let Ok(library) = std::env::var("PINFOLD_UNWINDER") {
        println!("cargo::rustc-cdylib-link-arg={library}");
    }
}
