//! Verifies that an uploaded file is a program that a node can run. Performs no I/O.

use elpis_agent_protocol::sha256_hex;
use elpis_monitor::plugin::MAX_FILE_BYTES;
use std::env::consts::ARCH;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The longest `#!` line that Linux reads, in bytes.
const MAX_INTERPRETER_LINE_BYTES: usize = 255;
/// The ELF numbers of common processor architectures, with Rust's names.
const ARCHITECTURES: [(u16, &str); 5] =
    [(3, "x86"), (40, "arm"), (62, "x86_64"), (183, "aarch64"), (243, "riscv64")];

/// A script or a Linux executable, as it is stored.
#[derive(Clone, PartialEq, Eq)]
pub struct Program {
    content: Vec<u8>,
    sha256: String,
    corrections: Vec<&'static str>,
}

impl std::fmt::Debug for Program {
    /// Omits the content, which is large and may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Program({})", self.sha256)
    }
}

impl Program {
    /// Verifies a file, and corrects what Windows editors add to a script.
    ///
    /// # Errors
    /// If a node could not run the file. The message says what to do.
    pub fn parse(mut content: Vec<u8>) -> Result<Program, String> {
        if content.len() > MAX_FILE_BYTES {
            let mib = MAX_FILE_BYTES >> 20;
            return Err(format!(
                "the file is larger than {mib} MiB; remove its debugging symbols with `strip`"
            ));
        }
        let mut corrections = Vec::new();
        if content.starts_with(BYTE_ORDER_MARK) {
            content.drain(..BYTE_ORDER_MARK.len());
            corrections.push("the byte order mark was removed");
        }
        if content.starts_with(b"#!") {
            if first_line(&content).ends_with(b"\r") && !content.contains(&0) {
                content = to_unix_line_endings(&content);
                corrections.push("Windows line endings were converted");
            }
            verify_interpreter_line(first_line(&content))?;
        } else if content.starts_with(b"\x7fELF") {
            verify_executable(&content, ARCH)?;
        } else {
            return Err(explain_unsupported(&content).to_owned());
        }
        Ok(Program { sha256: sha256_hex(&content), content, corrections })
    }

    /// Returns the content to store.
    pub fn content(&self) -> &[u8] {
        &self.content
    }

    /// Returns the SHA-256 hash of [`Program::content`], in hex.
    pub fn sha256(&self) -> &str {
        &self.sha256
    }

    /// Describes each difference between the uploaded file and [`Program::content`].
    pub fn corrections(&self) -> &[&'static str] {
        &self.corrections
    }

    /// Returns the interpreter of a script: a path, or a name that `env` searches for.
    pub fn interpreter(&self) -> Option<&str> {
        let line = std::str::from_utf8(first_line(&self.content).strip_prefix(b"#!")?).ok()?;
        let mut words = line.split_ascii_whitespace();
        match words.next()? {
            "/usr/bin/env" | "/bin/env" => words.find(|word| !word.starts_with('-') && !word.contains('=')),
            path => Some(path),
        }
    }
}

fn first_line(content: &[u8]) -> &[u8] {
    content.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

fn to_unix_line_endings(content: &[u8]) -> Vec<u8> {
    let lines = content.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    lines.collect::<Vec<_>>().join(&b'\n')
}

fn verify_interpreter_line(line: &[u8]) -> Result<(), String> {
    let problem = if line.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t') {
        "the script's first line contains a control character; save it with Unix line endings"
    } else if line.len() > MAX_INTERPRETER_LINE_BYTES {
        "the script's first line is too long for Linux; move the interpreter's options into the script"
    } else if !line.get(2..).unwrap_or_default().trim_ascii_start().starts_with(b"/") {
        "the script's first line needs the full path of its interpreter, such as #!/bin/sh"
    } else {
        return Ok(());
    };
    Err(problem.to_owned())
}

fn verify_executable(content: &[u8], architecture: &str) -> Result<(), String> {
    const HEADER_BYTES: usize = 52;
    const EXECUTABLE_TYPES: [u16; 2] = [2, 3];
    let Some(header) = content.first_chunk::<HEADER_BYTES>() else {
        return Err("the executable is truncated; copy it again".to_owned());
    };
    let (file_type, machine) =
        (u16::from_le_bytes([header[16], header[17]]), u16::from_le_bytes([header[18], header[19]]));
    let found = ARCHITECTURES
        .iter()
        .find(|(number, _)| *number == machine)
        .map_or("another processor", |(_, name)| name);
    if found != architecture {
        return Err(format!(
            "the executable is for {found}, but the nodes are {architecture}; build it for {architecture} Linux"
        ));
    }
    if !EXECUTABLE_TYPES.contains(&file_type) {
        return Err("the file is an object file or a core dump; upload the linked executable".to_owned());
    }
    Ok(())
}

fn explain_unsupported(content: &[u8]) -> &'static str {
    match content {
        [] => "the file is empty",
        [b'M', b'Z', ..] => {
            "this is a Windows executable, but the nodes run Linux; upload a Linux build, or run it with the \
             Windows agent"
        }
        [0xcf, 0xfa, 0xed, 0xfe, ..] | [0xca, 0xfe, 0xba, 0xbe, ..] => {
            "this is a macOS executable or a Java class, but the nodes run Linux; upload a Linux build"
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the file is encoded in UTF-16; save it as UTF-8",
        [0x1f, 0x8b, ..] | [b'P', b'K', 3, 4, ..] => "this is an archive; extract it and upload the program",
        _ if content.trim_ascii_start().starts_with(b"#!") => {
            "the script has spaces or empty lines before #!; remove them"
        }
        _ => {
            "the file is neither a Linux executable nor a script that names its interpreter; add a first line such as \
             #!/bin/sh"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrects_a_script_from_a_windows_editor() {
        let program = Program::parse(b"\xef\xbb\xbf#!/bin/sh\r\necho \xe9\r\n".to_vec()).unwrap();
        assert_eq!(program.content(), b"#!/bin/sh\necho \xe9\n");
        assert_eq!(
            (program.corrections().len(), program.sha256()),
            (2, sha256_hex(program.content()).as_str())
        );
        let deliberate = b"#! /usr/bin/env -S A=1 perl -w\nprint 'a\r\n'";
        let program = Program::parse(deliberate.to_vec()).unwrap();
        assert_eq!((program.content(), program.interpreter()), (&deliberate[..], Some("perl")));
    }

    #[test]
    fn accepts_only_executables_of_the_own_architecture() {
        let mut content = std::fs::read("/bin/sh").unwrap();
        assert_eq!(Program::parse(content.clone()).unwrap().interpreter(), None);
        content[18..20].copy_from_slice(&40_u16.to_le_bytes());
        assert!(
            verify_executable(&content, "x86_64")
                .unwrap_err()
                .contains("is for arm, but the nodes are x86_64")
        );
    }

    #[test]
    fn explains_why_a_file_cannot_run() {
        for (content, advice) in [
            (&b""[..], "empty"),
            (b"MZ\x90\0", "Windows executable"),
            (b"echo 1\n", "add a first line"),
            (b"\n#!/bin/sh\n", "before #!"),
            (b"#!sh\n", "full path"),
            (b"#!", "full path"),
            (b"#!/bin/sh\recho 1\r", "Unix line endings"),
            (b"\xff\xfe#\0!\0", "UTF-8"),
            (b"\x1f\x8b\x08", "archive"),
            (b"\x7fELF\x02", "truncated"),
            (&vec![b'#'; MAX_FILE_BYTES + 1], "larger than"),
        ] {
            let error = Program::parse(content.to_vec()).unwrap_err();
            assert!(error.contains(advice), "{advice}: {error}");
        }
    }
}
