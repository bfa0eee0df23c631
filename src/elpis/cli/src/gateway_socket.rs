//! The Unix socket on which the remote gateway accepts the console's connections.

use anyhow::{Context, Result, bail, ensure};
use nix::sys::socket::{getsockopt, sockopt};
use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// Returns the listening socket that systemd passes as standard input.
pub(crate) fn inherit() -> Result<UnixListener> {
    let listener = UnixListener::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    ensure!(
        listener.local_addr().is_ok() && getsockopt(&listener, sockopt::AcceptConn) == Ok(true),
        "standard input is not a listening Unix socket; without systemd, use --socket"
    );
    Ok(listener)
}

/// Listens on a socket that only the current user can open. Replaces a socket that an earlier process left behind.
pub(crate) fn bind(path: &Path) -> Result<UnixListener> {
    let listen = || -> Result<UnixListener> {
        remove_stale_socket(path)?;
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, Permissions::from_mode(0o600))?;
        Ok(listener)
    };
    listen().with_context(|| format!("cannot listen on {}", path.display()))
}

fn remove_stale_socket(path: &Path) -> Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        metadata => {
            ensure!(metadata?.file_type().is_socket(), "it exists and is not a socket; choose another path");
        }
    }
    match UnixStream::connect(path) {
        Ok(_) => bail!("another process is listening on it; stop that process first"),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(fs::remove_file(path)?),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::stat::{Mode, SFlag, mknod};

    #[test]
    fn socket_is_private_and_replaces_only_a_stale_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("gateway.sock");
        let error = |path: &Path| format!("{:#}", bind(path).unwrap_err());
        // A socket file without a listener, as a killed gateway leaves it.
        mknod(&path, SFlag::S_IFSOCK, Mode::S_IRWXU, 0).unwrap();
        let _listener = bind(&path).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(error(&path).contains("another process is listening"));

        let file = directory.path().join("notes");
        fs::write(&file, "text").unwrap();
        assert!(error(&file).contains("is not a socket"));
        assert_eq!(fs::read_to_string(&file).unwrap(), "text");
    }
}
