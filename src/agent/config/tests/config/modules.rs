use std::time::Duration;

use elpis_agent_config::Severity::{Error, Warning};
use elpis_agent_config::{AbsoluteInterval, Config, Source};

use crate::{block, clean, module, parse, with_problem};

fn names(config: &Config) -> Vec<&str> {
    config.modules.iter().map(|module| module.name.as_str()).collect()
}

#[test]
fn a_block_may_contain_blank_lines() {
    let text = "module_begin\n\nmodule_name disk_root_free\n\nmodule_type generic_data\n\nmodule_interval 2\n\n\
                module_exec df -kh / | tail -1 | awk '{ print 100-$5 }'\n\nmodule_max 100\n\nmodule_min 0\n\n\
                module_description Free disk Percentage of root partition\n\nmodule_end\n";
    let module = clean(text).modules.remove(0);
    assert_eq!((&*module.name, &*module.module_type, module.interval), ("disk_root_free", "generic_data", 2));
    assert_eq!(module.source, Source::Exec("df -kh / | tail -1 | awk '{ print 100-$5 }'".into()));
    assert_eq!(module.description.as_deref(), Some("Free disk Percentage of root partition"));
    assert_eq!(module.tags, [("min", "0".into()), ("max", "100".into())]);
}

#[test]
fn each_source_token_is_recognized() {
    let x = || "x".to_owned();
    for (lines, source) in [
        ("module_plugin x", Source::Plugin(x())),
        ("module_nagios x", Source::Nagios(x())),
        ("module_proc x\nmodule_type generic_proc", Source::Proc(x())),
        ("module_service x\nmodule_type generic_proc", Source::Service(x())),
        ("module_cpuproc x", Source::CpuProc(x())),
        ("module_memproc x", Source::MemProc(x())),
        ("module_freedisk x", Source::FreeDisk(x())),
        ("module_freepercentdisk x", Source::FreePercentDisk(x())),
        ("module_occupiedpercentdisk x", Source::OccupiedPercentDisk(x())),
        ("module_freememory", Source::FreeMemory),
        ("module_freepercentmemory", Source::FreePercentMemory),
        ("module_cpuusage all", Source::CpuUsage),
        ("module_process x", Source::Process(x())),
        ("module_systemd x", Source::Systemd(x())),
        ("module_filesize x", Source::FileSize(x())),
        ("module_fileage x", Source::FileAge(x())),
        ("module_fileexists x", Source::FileExists(x())),
        ("module_filecount x", Source::FileCount(x())),
        ("module_port 80\nmodule_tcpcheck x", Source::TcpCheck { host: x(), port: 80 }),
        ("module_tcpcheck x:81", Source::TcpCheck { host: x(), port: 81 }),
        ("module_pattern a b\nmodule_regexp x", Source::Regexp { path: x(), pattern: "a b".parse().ok() }),
    ] {
        assert_eq!(module(lines).source, source);
    }
}

#[test]
fn control_tokens_are_read_and_do_not_leak() {
    let first = block(
        "module_exec x\nmodule_timeout 9\nmodule_save V_1\nmodule_crontab */5 * * * *\nmodule_ff_type 1\n\
         module_precondition = 1 a\nmodule_condition > 1 b\nmodule_condition < 0 c\nmodule_intensive_condition = 1",
    );
    let modules = clean(&format!("{first}module_plugin p")).modules;
    let module = &modules[0];
    assert_eq!((module.timeout, module.save.as_deref()), (Some(Duration::from_secs(9)), Some("V_1")));
    assert_eq!(
        [module.preconditions.len(), module.conditions.len(), module.intensive_conditions.len()],
        [1, 2, 1]
    );
    assert!(module.crontab.is_some());
    assert_eq!(modules[1], elpis_agent_config::Module::new("p", Source::Plugin("p".into())));
}

#[test]
fn absolute_intervals_round_up_to_agent_intervals() {
    for (value, seconds) in [("1s", 300), ("6m", 600), ("1h", 3600), ("2d", 172_800), ("3", 900)] {
        let interval = module(&format!("module_exec x\nmodule_absoluteinterval {value}")).absolute_interval;
        assert_eq!(interval, Some(AbsoluteInterval::Every(Duration::from_secs(seconds))));
    }
    let once = module("module_exec x\nmodule_absoluteinterval once\nmodule_type generic_data_string");
    assert_eq!((once.absolute_interval, &*once.module_type), (Some(AbsoluteInterval::Once), "async_string"));
}

#[test]
fn an_invalid_control_token_drops_only_its_module() {
    for line in [
        "module_interval 0",
        "module_timeout soon",
        "module_absoluteinterval 18446744073709551615d",
        "module_crontab * *",
        "module_precondition > x y",
        "module_save A=B",
        "module_type generic_dat",
        "module_type log",
        "module_unit \0",
    ] {
        let config = parse(&format!("{}module_plugin p", block(&format!("module_exec x\n{line}"))));
        assert_eq!(names(&config), ["p"], "{line}");
        assert!(config.has_errors() && config.diagnostics.iter().all(|found| found.line == 4), "{line}");
    }
}

#[test]
fn other_mistakes_keep_the_module() {
    for (line, severity, fragment) in [
        ("module_max ten", Error, "expected a number"),
        ("module_intreval 2", Warning, "did you mean `module_interval`"),
        ("module_watchdog yes", Warning, "Windows"),
        ("module_pattern x", Warning, "module_regexp"),
        ("module_freememory", Warning, "overridden by line 4"),
    ] {
        let config = with_problem(&block(&format!("{line}\nmodule_exec x")), severity, 3, fragment);
        assert_eq!((&config.modules[0].source, config.modules[0].tags.len()), (&Source::Exec("x".into()), 0));
    }
}

#[test]
fn structural_mistakes_are_reported() {
    let valid = block("module_exec x");
    assert_eq!(
        names(&with_problem(&format!("module_begin\nmodule_name a\n{valid}"), Error, 1, "module_end")),
        ["m"]
    );
    assert_eq!(names(&with_problem(&format!("{valid}module_begin"), Error, 5, "module_end")), ["m"]);
    let duplicate = format!("{valid}{}", valid.replace("name m", "name M"));
    assert_eq!(names(&with_problem(&duplicate, Error, 5, "line 1 has the same name")), ["m"]);
    with_problem("module_end", Error, 1, "outside");
    with_problem("module_exec x", Error, 1, "outside");
    with_problem("module_begin\nmodule_exec x\nmodule_end", Error, 1, "module_name");
    with_problem(&block(""), Error, 1, "nothing to run");
    with_problem(&block("module_tcpcheck x"), Error, 3, "module_port");
    assert!(clean(&block("module_exec x\nmodule_disabled 1")).modules.is_empty());
}

#[test]
fn unnamed_plugins_get_unique_names() {
    let text = format!(
        "module_plugin /opt/m a\nmodule_plugin m b\nmodule_plugin KEY=a/b c\n{}",
        block("module_exec x")
    );
    assert_eq!(names(&clean(&text)), ["m (2)", "m (3)", "plugin", "m"]);
}

#[test]
fn local_macros_are_expanded_before_global_ones() {
    let lines =
        "module_exec echo _a_ _a_b_ _c_ _loop_\nmodule_macro_a_ local\nmodule_macro_a_b_ _c_\nmodule_max _n_";
    let text = format!("{}macro_a_ global\nmacro_c_ $1\nmacro_loop_ _loop_!\nmacro_n_ 5", block(lines));
    let module = clean(&text).modules.remove(0);
    assert_eq!(module.source, Source::Exec("echo local $1 $1 _loop_!".into()));
    assert_eq!(module.tags, [("max", "5".into())]);
}

#[test]
fn included_files_contribute_only_modules() {
    let text = "module_plugin main\ninclude conf.d/*\nmacro_p_ included";
    let config = elpis_agent_config::parse(text, &mut |pattern| {
        assert_eq!(pattern, "conf.d/*");
        Ok(vec![("conf.d/a".into(), "module_plugin _p_\ninterval 1\ninclude conf.d/*\nmodule_begin".into())])
    });
    assert_eq!(names(&config), ["included", "main"]);
    assert_eq!(config.runtime.interval.as_secs(), 300);
    let found: Vec<_> = config.diagnostics.iter().map(|found| (found.line, found.severity)).collect();
    assert_eq!(found, [(2, Warning), (3, Warning), (4, Error)]);
    assert!(config.diagnostics[2].to_string().starts_with("conf.d/a, line 4: error: "));
    with_problem("include missing", Error, 1, "no such file");
}

#[test]
fn ineffective_settings_are_kept_with_a_warning() {
    let warned = |lines: &str, fragment| with_problem(&block(lines), Warning, 3, fragment).modules.remove(0);
    assert_eq!(module("module_type log\nmodule_regexp x").module_type, "log");
    assert_eq!(module("module_tags a\nmodule_exec x").tags, [("tags", "a".into())]);
    assert_eq!(
        warned("module_alert_template a\nmodule_exec x", "alert rules").tags,
        [("alert_template", "a".into())]
    );
    for line in ["module_proc x", "module_service x"] {
        assert_eq!(warned(line, "generic_proc").module_type, "generic_data");
    }
}

#[test]
fn all_line_ends_are_read_alike() {
    let text = format!("# Comment\ninterval 7\n\n{}debug maybe\n", block("module_exec x"));
    for end in ["\n", "\r\n", "\r", "\r\r\n"] {
        let config = with_problem(&text.replace('\n', end), Error, 8, "expected 1 or 0");
        assert_eq!(
            (config.runtime.interval.as_secs(), &config.modules[0].source),
            (7, &Source::Exec("x".into()))
        );
    }
}
