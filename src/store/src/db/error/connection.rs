//! Explains why a connection to a database server failed, and what to do. Performs no I/O.

use std::io::ErrorKind;

/// Returns the cause and the remedy as the predicate of a sentence about the server, or `None` for other errors.
pub(crate) fn connection_problem(error: &sqlx::Error) -> Option<String> {
    match error {
        sqlx::Error::Database(reply) => {
            Some(format!("denied access ({}); {}", reply.message(), remedy(super::number(error)?)?))
        }
        sqlx::Error::Io(cause) => tls_problem(error).or_else(|| Some(io_problem(cause))),
        _ => tls_problem(error),
    }
}

/// Returns what to do about a server error that prevents signing in.
fn remedy(number: u16) -> Option<&'static str> {
    Some(match number {
        1045 | 1698 => {
            "the password is wrong, the account does not exist for this host, or it requires TLS or a client certificate"
        }
        1044 => "grant the account the privileges on this database",
        1130 => "create the account for this host, or for '%'",
        1129 => "flush the server's host cache",
        1040 | 1203 | 1226 => "raise the server's or the account's connection limit",
        1820 | 1862 => "the password has expired; set a new one",
        3118 | 4151 => "unlock the account",
        3159 => "remove ssl-mode=disabled from the URL",
        _ => return None,
    })
}

fn io_problem(error: &std::io::Error) -> String {
    match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            "closed the connection; it may be restarting, or its proxy may have no primary".to_owned()
        }
        ErrorKind::NotFound | ErrorKind::PermissionDenied => format!(
            "cannot be reached ({error}); check that it is running, and that the socket and the certificate files in its \
             URL are accessible"
        ),
        _ => format!(
            "cannot be reached ({error}); check that it is running, its host name and port, and any firewall"
        ),
    }
}

/// Like [`connection_problem`], but only for TLS errors.
pub(super) fn tls_problem(error: &sqlx::Error) -> Option<String> {
    let cause = match error {
        sqlx::Error::Tls(cause) => cause.to_string(),
        sqlx::Error::Io(cause) => cause.get_ref()?.downcast_ref::<rustls::Error>()?.to_string(),
        _ => return None,
    };
    Some(if cause.contains("does not support TLS") {
        "does not support TLS; enable TLS on the server or, if you trust the network, add ?ssl-mode=disabled to the URL"
            .to_owned()
    } else {
        format!(
            "cannot be used over TLS ({cause}); check that ssl-ca in the URL is the authority that issued the server's \
             certificate, and that the certificate is valid for the URL's host"
        )
    })
}
