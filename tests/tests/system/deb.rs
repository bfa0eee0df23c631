//! Tests the Debian package in a real Debian root file system: installs it, verifies its units, prepares a
//! node's start, and removes it.

use crate::support::debian;
use crate::support::dev;
use crate::support::root;
use debian::{base_archive, run, run_checked};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// An isolated Debian root file system with its own network.
struct DebianRoot(tempfile::TempDir);

impl DebianRoot {
    /// Builds a command that runs `script` outside the chroot and then `args` inside it. Mounts, network and
    /// host name are private and end with the command.
    fn command_with_setup(&self, script: &str, args: &[&str]) -> Command {
        let mut command = Command::new("unshare");
        let script = format!("mount -t proc proc \"$0/proc\" && {script} exec chroot \"$0\" \"$@\"");
        command.args(["--mount", "--net", "--uts", "sh", "-c", &script]);
        command.arg(self.0.path()).args(args).env("DEBIAN_FRONTEND", "noninteractive");
        command
    }

    fn command(&self, args: &[&str]) -> Command {
        self.command_with_setup("", args)
    }

    /// Runs `elpis appliance setup` with one network interface, 10.77.0.1.
    fn run_setup(&self) -> (bool, String) {
        let network_setup = "ip link add card type veth peer name wire && ip address add 10.77.0.1/24 dev card && \
                    ip link set card up && ip link set wire up && hostname North.example.org &&";
        let setup =
            ["timeout", "30", "/usr/bin/elpis", "appliance", "setup", "--answers", "/etc/elpis/elpis.txt"];
        run(&mut self.command_with_setup(network_setup, &setup))
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.path(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
    }
}

#[test]
fn package_installs_sets_up_a_node_and_purges() {
    assert!(nix::unistd::geteuid().is_root(), "unpacking a Debian root file system requires root");
    let base = base_archive();
    let folder = tempfile::tempdir().unwrap();
    let (package, rebuilt) = (folder.path().join("elpis.deb"), folder.path().join("again.deb"));
    for file in [&package, &rebuilt] {
        run_checked(
            Command::new(root().join("iso/packages/elpis/build"))
                .arg(dev::program())
                .arg(file)
                // xz takes a minute for the test build.
                .env("DPKG_DEB_COMPRESSOR_TYPE", "zstd")
                .env("ELPIS_VERSION", "0.1.0"),
        );
    }
    assert!(
        std::fs::read(&package).unwrap() == std::fs::read(&rebuilt).unwrap(),
        "the package must be reproducible"
    );

    let debian = DebianRoot(tempfile::tempdir().unwrap());
    run_checked(Command::new("tar").arg("-C").arg(debian.0.path()).arg("-xf").arg(&base));
    std::fs::copy(&package, debian.path("elpis.deb")).unwrap();
    let output = run_checked(&mut debian.command(&["dpkg", "--install", "/elpis.deb"]));
    println!("{}", output.trim());
    let users = debian.read("etc/passwd");
    for user in ["elpis", "elpis-console", "elpis-tentacle-server", "elpis-db-gate", "elpis-remote-gateway"] {
        assert!(users.lines().any(|line| line.starts_with(&format!("{user}:x:"))), "{users}");
    }
    let enabled_units =
        std::fs::read_dir(debian.path("etc/systemd/system/elpis.target.wants")).unwrap().count();
    assert_eq!(enabled_units, 16, "units that start at boot");
    assert!(debian.path("etc/systemd/system/multi-user.target.wants/elpis.target").is_symlink());
    let config_file = debian.path("etc/elpis/elpis.txt");
    assert_eq!(config_file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let verify_output = run(&mut debian.command(&[
        "systemd-analyze",
        "verify",
        "--man=no",
        "elpis.target",
        "elpis-remote-gateway.service",
    ]))
    .1;
    let elpis_warnings: Vec<&str> = verify_output.lines().filter(|line| line.contains("elpis")).collect();
    assert!(elpis_warnings.is_empty(), "{elpis_warnings:?}");
    let node = debian.read("usr/lib/systemd/system/elpis-node.service");
    assert!(node.contains("--own-users \\\n  --listen") && !node.contains("orders"), "{node}");

    run_checked(&mut debian.command(&["/usr/bin/elpis", "appliance", "owners"]));
    std::fs::write(&config_file, "# north\nntp = 10.0.0.1\ncolour = blue\n").unwrap();
    let (success, output) = debian.run_setup();
    assert!(!success, "{output}");
    for why in [
        "elpis.txt, line 3: elpis.colour: unknown option",
        "are for the appliance",
        "fix /etc/elpis/elpis.txt",
    ] {
        assert!(output.contains(why), "{why} in {output}");
    }
    // Without a configured address, the node follows address changes. This case runs twice, so that the
    // second run finds a previous address.
    let dynamic_address =
        ("plain = 10.0.0.0/8\n", "ELPIS_FOLLOW=--follow-address\nELPIS_PLAIN=--plain-from 10.0.0.0/8\n");
    let static_address = ("address = 10.77.0.1/24\n", "ELPIS_FOLLOW=\nELPIS_PLAIN=\n");
    for (text, environment) in [dynamic_address, dynamic_address, static_address] {
        std::fs::write(&config_file, text).unwrap();
        let (success, output) = debian.run_setup();
        assert!(success && output.contains("north at 10.77.0.1"), "{output}");
        let written = debian.read("run/elpis-setup/environment");
        assert_eq!(
            written,
            format!(
                "ELPIS_NAME=north\nELPIS_ADDRESS=10.77.0.1\nELPIS_HOST=10.77.0.1\n{environment}ELPIS_UPDATES=\n"
            )
        );
    }

    let removed = run_checked(&mut debian.command(&["dpkg", "--purge", "elpis"]));
    assert!(removed.contains("stays in /var/lib/elpis"), "{removed}");
    assert!(!debian.path("usr/bin/elpis").exists() && !config_file.exists());
    assert!(debian.path("var/lib/elpis/node.key").exists());
}

#[test]
fn only_a_running_cluster_before_the_previous_release_refuses_the_package() {
    let folder = tempfile::tempdir().unwrap();
    let installed = folder.path().join("elpis");
    std::fs::write(&installed, "#!/bin/sh\n[ -n \"$NODES\" ] && echo \"$NODES\"\n").unwrap();
    std::fs::set_permissions(&installed, std::fs::Permissions::from_mode(0o755)).unwrap();
    let upgrade = |from: &str, nodes: usize| {
        run(Command::new(root().join("iso/packages/elpis/preinst"))
            .args(["upgrade", from])
            .env("PATH", format!("{}:/usr/bin:/bin", folder.path().display()))
            .env("NODES", r#"{"voter": true}"#.repeat(nodes)))
    };
    let (success, output) = upgrade("0.3.0", 3);
    assert!(!success && output.contains("Install 0.4.0 on all nodes first"), "{output}");
    for (from, nodes) in [("0.4.0", 3), ("0.3.0", 1), ("0.3.0", 0)] {
        assert!(upgrade(from, nodes).0, "{nodes} nodes with {from}");
    }
}

/// Runs a script of `iso/packages/poller` twice, and asserts that both runs write the same file. It gets a small
/// stand-in for the program, because compressing the test build is slow.
fn build_poller(script: &str, inputs: &[PathBuf], output: &Path) {
    let (program, notices) =
        (output.with_file_name("program"), b"\nLICENCES OF THE BROWSER LIBRARIES IN ELPIS\n");
    std::fs::write(&program, [std::fs::read("/bin/echo").unwrap(), notices.to_vec()].concat()).unwrap();
    let build = || {
        let script = root().join("iso/packages/poller").join(script);
        run_checked(Command::new(script).arg(&program).args(inputs).arg(output));
        std::fs::read(output).unwrap()
    };
    let (first, second) = (build(), build());
    assert!(first == second, "{} must be reproducible", output.display());
}

#[test]
fn poller_image_is_reproducible() {
    let folder = tempfile::tempdir().unwrap();
    build_poller("image", &[base_archive()], &folder.path().join("poller.tar"));
}

#[test]
fn poller_package_is_sandboxed_and_starts_with_its_settings() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    build_poller("build", &[], &path("poller.deb"));
    run_checked(Command::new("dpkg-deb").arg("--extract").args([path("poller.deb"), path("root")]));
    for unit in ["elpis-poller.service", "elpis-poller-plugin@x.service"] {
        run_checked(
            Command::new("systemd-analyze")
                .args(["security", "--offline=true", "--threshold=14", unit])
                .env("SYSTEMD_UNIT_PATH", path("root/usr/lib/systemd/system:")),
        );
    }

    let start = |settings: &str| {
        let script = format!(
            "set -a; . root/usr/share/elpis-poller/poller.conf; STATE_DIRECTORY=.; {settings}
            exec root/usr/lib/elpis-poller/start"
        );
        let output = Command::new("sh").args(["-c", &script]).current_dir(folder.path()).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    // The unit does not restart after status 2.
    assert_eq!([start("").0, start("SERVERS=a PLUGINS=maybe").0], [2, 2]);
    assert_eq!(start("SERVERS=a").1, "poller --data . --server a --trap-listen 0.0.0.0:162\n");
    std::fs::write(path("token"), "secret").unwrap();
    let (_, arguments) =
        start("SERVERS='a [::1]:1' TENTACLE_LISTEN=127.0.0.1:1 PLUGINS=yes OPTIONS='--name b'");
    for option in
        ["--server [::1]:1", "--tentacle-listen", "--plugin-socket", "--enroll-token-file - --name b"]
    {
        assert!(arguments.contains(option), "{option} in {arguments}");
    }
    assert!(!path("token").exists());
    // The real program knows all of these options.
    run_checked(Command::new(dev::program()).args(arguments.split_whitespace()).arg("--help"));
}
