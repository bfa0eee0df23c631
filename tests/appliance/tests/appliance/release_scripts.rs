//! The decisions of the release scripts, in a small repository in which the slow commands are stubs.

use crate::support::command::{run, try_run};
use crate::support::paths::repository;
use std::process::Command;

/// Lists two tests. Running one logs its name, and fails if `target/NAME-fails` exists.
const NEXTEST: &str = r#"case "$*" in
  list*) printf 'crate::binary %s\n' one two; exit ;;
  *=one*) name=one ;;
  *=two*) name=two ;;
esac
printf '%s ' $name >>target/ran
test ! -e target/$name-fails"#;
const COMMIT: &str = "git add . && git -c user.name=Test -c user.email=test@localhost commit -q --allow-empty -m Test \
    && git rev-parse HEAD | head -c 10";

struct Checkout(tempfile::TempDir);

impl Checkout {
    fn new(scripts: &[&str], stubs: &[(&str, &str)]) -> Checkout {
        let checkout = Checkout(tempfile::tempdir().unwrap());
        run(Command::new("cp")
            .current_dir(repository(""))
            .arg("--parents")
            .args(scripts)
            .arg(checkout.0.path()));
        for (path, body) in stubs {
            run(checkout.shell(r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0""#).args([path, body]));
        }
        checkout.succeeds("git init -q && mkdir target && echo target >.gitignore");
        checkout
    }

    fn shell(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        command.current_dir(&self.0).env_clear().env("PATH", "/usr/bin:/bin").args(["-c", line]);
        command
    }

    fn succeeds(&self, line: &str) -> String {
        run(&mut self.shell(line))
    }

    #[track_caller]
    fn fails(&self, line: &str, message: &str) {
        let (success, output) = try_run(&mut self.shell(line));
        assert!(!success && output.contains(message), "{line}: {output}");
    }

    /// Returns what the stubs have logged since the last call.
    fn ran(&self) -> String {
        self.succeeds("cat target/ran && : >target/ran").trim().to_owned()
    }
}

#[test]
fn release_check_resumes_test_by_test_and_records_commits() {
    let makefile =
        "test-faults:\n\tscripts/slow-tests faults\ndeb:\n\techo deb >>target/ran\nfuzz:\n\ttouch edited";
    let checkout = Checkout::new(
        &["scripts/release-check", "scripts/slow-tests", "scripts/resumable"],
        &[("scripts/nextest", NEXTEST), ("Makefile", makefile)],
    );
    let check = "scripts/release-check test-faults deb";
    let last_pass = |suite: &str| {
        checkout
            .succeeds(&format!("scripts/release-check --status | awk '$1 == \"{suite}\" {{ printf $2 }}'"))
    };
    let first = checkout.succeeds(COMMIT);
    checkout.succeeds("touch target/one-fails");
    checkout.fails(check, "failed: crate::binary one");
    assert_eq!(checkout.ran(), "one two deb");
    assert_eq!([last_pass("test-faults"), last_pass("deb")], ["never", &first]);

    checkout.succeeds(&format!("rm target/one-fails && {check} && {check}"));
    assert_eq!(checkout.ran(), "one");
    checkout.succeeds("make test-faults");
    assert_eq!(checkout.ran(), "one two", "a suite on its own runs every test");

    let second = checkout.succeeds(COMMIT);
    checkout.succeeds("touch target/two-fails");
    checkout.fails(check, "failed: crate::binary two");
    assert_eq!(checkout.ran(), "one two deb");
    assert_eq!([last_pass("test-faults"), last_pass("deb")], [first, second]);

    checkout.fails("scripts/release-check typo", "unknown suite typo");
    checkout.fails("scripts/release-check fuzz", "the sources changed during fuzz");
    assert_eq!(last_pass("fuzz"), "never");
    checkout.fails(check, "commit your changes first");
}

#[test]
fn only_a_pinned_build_rejects_newer_debian_packages() {
    let download = "echo download >>target/ran; touch $1; cp mirror $1.manifest";
    let checkout = Checkout::new(
        &["iso/cached-base", "iso/differing", "iso/debian-packages", "iso/installed"],
        &[("iso/base", download)],
    );
    checkout.succeeds("echo 'zstd 1 amd64 aa' | tee mirror >iso/manifest");
    checkout.succeeds("base=$(iso/cached-base pinned) && cp $base saved && cp $base.manifest saved.manifest");
    checkout.succeeds("echo 'zstd 2 amd64 bb' >mirror && iso/cached-base current");
    checkout.succeeds("touch -d '2 days ago' target/iso/* && iso/cached-base && iso/cached-base pinned");
    assert_eq!(checkout.ran(), "download");

    checkout.succeeds("cmp mirror $(iso/cached-base current).manifest");
    checkout.fails("iso/cached-base pinned", "zstd 1 -> 2");
    checkout.succeeds("ELPIS_BASE=saved iso/cached-base pinned");
}

#[test]
fn only_a_pinned_build_needs_every_cross_compiler() {
    let compile =
        "case $1 in arm64) echo no compiler; exit 3 ;; windows) echo syntax error; exit 101 ;; esac";
    let checkout = Checkout::new(
        &["iso/packages/agent/bundle"],
        &[("iso/packages/agent/compile", compile), ("iso/packages/agent/build", "echo $2 >>target/ran")],
    );
    let output = checkout.succeeds("iso/packages/agent/bundle out arm64 amd64");
    assert!(output.contains("the agent for arm64 is left out"), "{output}");
    assert_eq!(checkout.ran(), "amd64");
    checkout.fails("PINNED=1 iso/packages/agent/bundle out arm64 amd64", "no compiler");
    checkout.fails("iso/packages/agent/bundle out windows", "syntax error");
}
