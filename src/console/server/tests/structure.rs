//! Checks the dependency rule of the console's source tree: shared code must not use a feature.
#![allow(clippy::unwrap_used)] // tests may panic on unexpected results

use std::path::{Path, PathBuf};

/// The features, and the files that assemble them into the crate's public interface.
const MAY_USE_FEATURES: [&str; 4] = ["features", "features.rs", "lib.rs", "operations.rs"];
/// The `features` module, and the items through which the crate root exposes it.
const FEATURE_PATHS: [&str; 8] = [
    "features::",
    "::features",
    "FEATURES",
    "::operations",
    "operations::",
    "by_name(",
    "emergency::",
    "crate::download",
];

fn source_files(path: PathBuf) -> Vec<PathBuf> {
    match path.is_dir() {
        true => path.read_dir().unwrap().flat_map(|entry| source_files(entry.unwrap().path())).collect(),
        false => vec![path],
    }
}

#[test]
fn shared_code_uses_no_feature() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = source_files(root.clone());
    files.retain(|file| !MAY_USE_FEATURES.iter().any(|allowed| file.starts_with(root.join(allowed))));
    assert!(files.len() > 20, "only {} shared files were found", files.len());
    let mut violations = Vec::new();
    for file in files {
        for (number, line) in (1..).zip(std::fs::read_to_string(&file).unwrap().lines()) {
            let code = line.trim_start();
            let imports_module = code.starts_with("use ") && code.contains("features");
            if imports_module
                || (!code.starts_with("//") && FEATURE_PATHS.iter().any(|path| code.contains(path)))
            {
                violations.push(format!("{}:{number}: {code}", file.display()));
            }
        }
    }
    assert!(violations.is_empty(), "shared code must get features as data:\n{}", violations.join("\n"));
}
