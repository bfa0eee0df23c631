//! Tests the build script, and the check that the image and the Debian package use.
#![allow(clippy::unwrap_used)] // tests may panic on unexpected results

#[allow(dead_code)] // only Cargo calls its `main`
#[path = "../build.rs"]
mod build_script;

use elpis_browser_libraries::LIBRARIES;
use std::process::Command;

#[test]
fn packaging_finds_the_notices_only_in_a_binary_with_the_libraries() {
    let without = Command::new("./notices").arg("/bin/sh").output().unwrap();
    assert!(!without.status.success());
    assert!(String::from_utf8_lossy(&without.stderr).contains("built without uPlot, xterm.js and noVNC"));

    let own = Command::new("./notices").arg(std::env::current_exe().unwrap()).output().unwrap();
    let printed = String::from_utf8(own.stdout).unwrap();
    match &LIBRARIES {
        Ok(libraries) => {
            assert_eq!(printed.trim(), libraries.notices.trim());
            assert!(
                printed.contains("Mozilla Public License Version 2.0")
                    && printed.contains("The xterm.js authors")
            );
        }
        Err(_) => assert!(!own.status.success()),
    }
}
