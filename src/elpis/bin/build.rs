//! Generates the list of the console's assets, which `main.rs` embeds.

use std::path::Path;
use std::{env, fs, io};

const REPOSITORY: &str = "../../..";

fn main() -> io::Result<()> {
    for source in elpis_console_assets::SOURCES {
        println!("cargo::rerun-if-changed={REPOSITORY}/{source}");
    }
    let out = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    let files = elpis_console_assets::read(Path::new(REPOSITORY))?;
    let entries: Vec<_> =
        files.iter().map(|(path, content)| format!("({path:?}, b\"{}\")", content.escape_ascii())).collect();
    fs::write(Path::new(&out).join("assets.rs"), format!("&[{}]", entries.join(",")))
}
