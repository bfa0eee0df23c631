//! The `elpis` binary. It is a package of its own, so that a change of the embedded assets recompiles only this file.

/// With the system allocator, the data server spent a fifth of its time allocating the many small strings in
/// reports.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    elpis_console_assets::install(include!(concat!(env!("OUT_DIR"), "/assets.rs")));
    elpis_i18n::install(elpis_console_assets::files());
    elpis::main()
}
