//! Where the agent's files are, and who may access them.

use anyhow::{Context, Result, ensure};
use elpis_agent_system::acl;
use elpis_agent_system::win32::{folders, security};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const DIRECTORY_NAME: &str = "Elpis Agent";
/// The service's virtual account. Windows derives it from the service's name: `sc showsid elpis-agent`.
pub(super) const SERVICE_SID: &str = "S-1-5-80-1365717835-2285686841-1595403181-3822966037-1876295232";
const READ: &str = "0x1200a9";
pub(super) const MODIFY: &str = "0x1301bf";

/// The directory of the configuration, plugins, state and logs.
pub(crate) fn data_dir() -> PathBuf {
    // Every installation of Windows has this path, as a link if the directory was moved.
    folders::program_data().unwrap_or_else(|_| r"C:\ProgramData".into()).join(DIRECTORY_NAME)
}

pub(crate) fn config_file() -> PathBuf {
    data_dir().join("agent.conf")
}

pub(crate) fn state_dir() -> PathBuf {
    data_dir().join("state")
}

pub(super) fn log_file() -> PathBuf {
    data_dir().join("logs").join("agent.log")
}

pub(super) fn program_dir() -> Result<PathBuf> {
    Ok(folders::program_files().context("cannot find the Program Files directory")?.join(DIRECTORY_NAME))
}

/// An access control list in SDDL that inherits nothing, and gives the system and administrators full access.
pub(super) fn access_list(service_rights: Option<&str>) -> String {
    let service =
        service_rights.map(|rights| format!("(A;OICI;{rights};;;{SERVICE_SID})")).unwrap_or_default();
    format!("D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA){service}")
}

/// Creates the data directory. The service can read all of it, but change only its state and logs.
pub(crate) fn create() -> Result<()> {
    let root = data_dir();
    let create = |dir: &Path, rights| {
        let descriptor = format!("O:BA{}", access_list(Some(rights)));
        match security::create_directory(dir, &descriptor) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                require_trusted(dir)?;
                // A directory that an administrator created in ProgramData accepts files from all users.
                if security::permissions(dir).map_or(true, |permissions| permissions.is_public_dir()) {
                    require_trusted_content(dir)?;
                }
                // The service would refuse an administrator's own account as the owner.
                security::set_owner_and_access_list(dir, &descriptor)
            }
            result => result,
        }
        .with_context(|| format!("cannot set up {}; run this as an administrator", dir.display()))
    };
    create(&root, READ)?;
    create(&root.join("plugins"), READ)?;
    create(&state_dir(), MODIFY)?;
    create(&root.join("logs"), MODIFY)
}

/// Any user can create a directory in ProgramData, and could put commands in it before the agent is installed.
pub(super) fn require_trusted(dir: &Path) -> Result<()> {
    let is_trusted = || -> io::Result<bool> {
        Ok(fs::symlink_metadata(dir)?.is_dir()
            && security::permissions(dir)?.has_trusted_owner(&security::current_user()?))
    };
    let shown = dir.display();
    ensure!(
        is_trusted()
            .with_context(|| format!("cannot read the owner of {shown}; run this as an administrator"))?,
        "refusing {shown}: it is a link or belongs to another user, who could run commands as the agent; move it \
         away, and run `elpis-agent service install`"
    );
    Ok(())
}

/// Fails if a directory contains, at any depth, a link or something that another user owns. A new access control list
/// would not protect such a file, because its owner can change the list again.
pub(super) fn require_trusted_content(dir: &Path) -> Result<()> {
    let user = security::current_user().context("cannot determine the current user")?;
    let unreadable = |path: &Path| format!("cannot examine {}; delete it, and try again", path.display());
    let mut pending = vec![dir.to_owned()];
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(&dir).with_context(|| unreadable(&dir))? {
            let (path, file_type) = entry
                .and_then(|entry| Ok((entry.path(), entry.file_type()?)))
                .with_context(|| unreadable(&dir))?;
            let shown = path.display();
            ensure!(
                !file_type.is_symlink(),
                "refusing {shown}: it is a link, which another user may have created; delete it, and try again"
            );
            let permissions = security::permissions(&path).with_context(|| unreadable(&path))?;
            ensure!(
                permissions.has_trusted_owner(&user) || permissions.owner == SERVICE_SID,
                "refusing {shown}: it belongs to another user, who could run commands as the agent; delete it, or \
                 check its content and run `icacls \"{shown}\" /setowner *{}` and `icacls \"{shown}\" /reset`",
                acl::ADMINISTRATORS
            );
            if file_type.is_dir() {
                pending.push(path);
            }
        }
    }
    Ok(())
}
