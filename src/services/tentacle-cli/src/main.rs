//! The Tentacle server and client without the rest of Elpis.

fn main() -> std::process::ExitCode {
    elpis_panics::install_hook();
    elpis_tentacle_cli::run(&std::env::args_os().collect::<Vec<_>>())
}
