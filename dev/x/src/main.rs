//! The program behind `cargo x`, which `dev/prerequisites` builds and starts.

fn main() -> std::process::ExitCode {
    xtask::step::finish(xtask::cli::run())
}
