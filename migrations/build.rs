//! Generates the lists of migrations from the files in `main` and `history`.

use std::path::Path;
use std::{env, fs, io};

/// Returns the list entry for a file that is named like `0011_alert_state.sql`.
fn entry(path: &Path, version: usize) -> io::Result<String> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    let description = name.strip_prefix(&format!("{version:04}_")).ok_or_else(|| {
        let path = path.display();
        io::Error::other(format!("{path} is out of sequence; name it {version:04}_DESCRIPTION.sql"))
    })?;
    Ok(format!("({version}, {:?}, {:?}),\n", description.replace('_', " "), fs::read_to_string(path)?))
}

fn main() -> io::Result<()> {
    let out = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    for database in ["main", "history"] {
        println!("cargo::rerun-if-changed={database}");
        let mut files =
            fs::read_dir(database)?.map(|file| Ok(file?.path())).collect::<io::Result<Vec<_>>>()?;
        files.retain(|path| path.extension().is_some_and(|extension| extension == "sql"));
        files.sort();
        let entries = files.iter().zip(1..).map(|(path, version)| entry(path, version));
        let list = format!("&[{}]", entries.collect::<io::Result<String>>()?);
        fs::write(Path::new(&out).join(format!("{database}.rs")), list)?;
    }
    Ok(())
}
