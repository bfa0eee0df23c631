//! uPlot for graphs, and xterm.js and noVNC for remote sessions. The build script obtains the versions that
//! `libraries.txt` pins, so none of their code is in the source tree.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

/// The embedded libraries.
#[derive(Debug)]
pub struct Libraries {
    /// The path and text of each file. A path starts with the package's name without its scope, as in
    /// `xterm/lib/xterm.mjs`.
    pub files: &'static [(&'static str, &'static str)],
    /// The names, versions and licence texts.
    pub notices: &'static str,
}

/// The libraries, or the reason why the build could not obtain them.
pub static LIBRARIES: Result<Libraries, &str> = include!(concat!(env!("OUT_DIR"), "/libraries.rs"));
