//! Sets the name under which programs load the shared library, and keeps it from being unloaded.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // The number is the ABI version. include/ABI.md promises that it stays.
    let argument = match std::env::var("CARGO_CFG_TARGET_OS").as_deref() {
        Ok("macos") => "-install_name,@rpath/libpinfold.0.dylib",
        // The I/O thread outlives a plugin that has used the library. macOS never unloads a library
        // that has thread-locals.
        _ => "-soname,libpinfold.so.0,-z,nodelete",
    };
    println!("cargo::rustc-cdylib-link-arg=-Wl,{argument}");

    // `cargo x packages` names the system's unwinder, because zig would link another one.
    println!("cargo::rerun-if-env-changed=PINFOLD_UNWINDER");
    if let Ok(library) = std::env::var("PINFOLD_UNWINDER") {
        println!("cargo::rustc-cdylib-link-arg={library}");
    }
}
