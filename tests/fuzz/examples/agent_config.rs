//! Fuzzes the agent's configuration. Lines of `---` separate the file, the remote configuration and an included file.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    let mut parts = text.splitn(3, "\n---\n");
    let [main, remote, included] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let mut read_includes = |_: &str| Ok(vec![("included.conf".to_owned(), included.to_owned())]);
    let config = elpis_agent_config::parse_with_remote(main, remote, &mut read_includes);
    assert!(config.modules.iter().all(|module| !module.name.is_empty()));
    assert!(config.remote_modules.iter().all(|index| *index < config.modules.len()));
});
