//! Keeps the variables of a developer's real deployment away from the tests.

use std::ffi::OsString;

const PREFIXES: &str = include_str!("../production-variables.txt");

/// Returns the names of this process's variables that configure a real deployment.
pub fn production_variables() -> impl Iterator<Item = OsString> {
    std::env::vars_os().map(|(name, _)| name).filter(|name| is_production(&name.to_string_lossy()))
}

/// Returns `true` if the variable `name` configures a real deployment.
pub fn is_production(name: &str) -> bool {
    PREFIXES.lines().any(|prefix| !prefix.is_empty() && name.starts_with(prefix))
}

/// Makes a test program remove the [`production_variables`] before its first test starts.
#[macro_export]
macro_rules! remove_production_variables {
    () => {
        #[allow(unsafe_code, reason = "libtest has no hook that runs before it starts threads")]
        #[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
        #[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
        #[used]
        static REMOVE_PRODUCTION_VARIABLES: extern "C" fn() = {
            extern "C" fn remove() {
                for name in $crate::environment::production_variables() {
                    // SAFETY: The loader calls this function before `main`, on the only thread.
                    unsafe { std::env::remove_var(name) };
                }
            }
            remove
        };
    };
}
