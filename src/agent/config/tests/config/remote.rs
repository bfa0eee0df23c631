//! A remote configuration on top of the local file.

use elpis_agent_config::{Config, REMOTE_FILE, Severity, parse_remote, parse_with_remote};

use crate::{block, clean, with_problem};

fn merge(local: &str, remote: &str) -> Config {
    parse_with_remote(local, remote, &mut |_| panic!("a remote configuration must not read files"))
}

#[test]
fn replaces_tokens_and_modules_of_the_same_name() {
    let local = format!("interval 20\ndebug 1\nmodule_plugin local\n{}", block("module_exec old"));
    let remote = format!("interval 30\nfile_collection tools\n{}module_plugin new", block("module_exec new"));
    let config = merge(&local, &remote);
    assert_eq!(config.diagnostics, []);
    assert_eq!((config.runtime.interval.as_secs(), config.runtime.debug), (30, true));
    assert_eq!(config.modules.iter().map(|module| &*module.name).collect::<Vec<_>>(), ["local", "m", "new"]);
    assert_eq!(config.modules[1].source, clean(&block("module_exec new")).modules[0].source);
    assert_eq!(config.remote_modules, [1, 2]);
    assert!(parse_remote(&block("module_exec a").repeat(2)).has_errors());
}

#[test]
fn a_plugin_in_both_texts_runs_once() {
    let (line, named) = ("module_plugin pl a\n", block("module_plugin pl a"));
    for (local, remote) in [(line, line), (line, &*named), (&*named, line)] {
        let config = merge(&format!("{local}module_plugin pl b"), &format!("{remote}module_plugin pl c"));
        assert_eq!((config.modules.len(), config.remote_modules), (3, vec![0, 2]), "{local}{remote}");
    }
}

#[test]
fn remote_modules_keep_the_defaults() {
    assert_eq!(merge("", "module_plugin a").runtime, Config::default().runtime);
}

#[test]
fn cannot_change_identity_servers_or_process() {
    let tokens = "agent_name agent_name_cmd group group_password secondary_groups server_ip server_pin server_opts \
                  secondary_server_ip secondary_mode transfer_mode pandora_user remote_config logfile temporal \
                  cron_mode include";
    for token in tokens.split_whitespace() {
        let mut config = merge("server_ip a", &format!("{token} 1"));
        let diagnostic = config.diagnostics.pop().unwrap();
        assert_eq!((diagnostic.severity, diagnostic.file.as_deref()), (Severity::Warning, Some(REMOTE_FILE)));
        assert_eq!(config, clean("server_ip a"), "{token}");
    }
}

#[test]
fn an_invalid_switch_turns_remote_configuration_off() {
    assert_eq!(
        with_problem("remote_config never", Severity::Error, 1, "").runtime.remote_config,
        Some(false)
    );
}
