//! The appliance's root file system as a directory, which containers share read-only.

use super::command::run;
use super::paths::{binary, repository};
use super::sandbox::new_folder;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds a root from Debian's packages, this checkout's files and the test build.
pub(crate) fn build_root(base_archive: &Path) -> PathBuf {
    let root = new_folder().join("root");
    run(Command::new(repository("iso/tree")).arg("container").args([&binary("elpis"), base_archive, &root]));
    root
}

/// Extracts the root of an image.
pub(crate) fn extract_root(image: &Path) -> PathBuf {
    let folder = new_folder();
    let (squashfs, root) = (folder.join("root.img"), folder.join("root"));
    run(Command::new("xorriso")
        .args(["-osirrox", "on", "-indev"])
        .arg(image)
        .args(["-extract", "/live/root.img"])
        .arg(&squashfs));
    run(Command::new("unsquashfs").args(["-quiet", "-no-progress", "-dest"]).args([&root, &squashfs]));
    root
}
