//! MySQL before 5.5.7 names no authentication plugin in its greeting, and the driver then sends no password. The driver
//! accepts no ready-made stream either, so a relay for one connection adds the name of the method that such a server uses.

use crate::error::reply;
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use std::io::{ErrorKind, Result as IoResult};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

const LOOPBACK: &str = "127.0.0.1";
const MAX_GREETING_BYTES: u32 = 1024;
/// The position of the capability `CLIENT_PLUGIN_AUTH`: its byte, from the end of the version, and its bit.
const PLUGIN_AUTH: (usize, u8) = (19, 0x08);

/// Returns whether a server denied access because it got no password.
pub(crate) fn got_no_password(error: &sqlx::Error) -> bool {
    reply(error).is_some_and(|(number, message)| number == 1045 && message.ends_with("NO)"))
}

pub(crate) async fn connect(options: MySqlConnectOptions) -> Result<MySqlConnection, sqlx::Error> {
    let mut server = TcpStream::connect((options.get_host(), options.get_port())).await?;
    let greeting = completed_greeting(&mut server).await?;
    let listener = TcpListener::bind((LOOPBACK, 0)).await?;
    let options = options.host(LOOPBACK).port(listener.local_addr()?.port());
    let relay = async move {
        let (mut driver, _) = listener.accept().await?;
        driver.set_nodelay(true)?;
        server.set_nodelay(true)?;
        driver.write_all(&greeting).await?;
        // It ends with the connection, and the driver sees its failure as a closed one.
        tokio::spawn(async move { copy_bidirectional(&mut driver, &mut server).await });
        Ok::<(), sqlx::Error>(())
    };
    Ok(tokio::try_join!(options.connect(), relay)?.0)
}

async fn completed_greeting(server: &mut TcpStream) -> IoResult<Vec<u8>> {
    // The header's last byte is the sequence number, which is 0.
    let length @ ..=MAX_GREETING_BYTES = server.read_u32_le().await? else {
        return Err(ErrorKind::Unsupported.into());
    };
    let mut greeting = vec![0; length as usize];
    server.read_exact(&mut greeting).await?;
    if let Some(version_end) = greeting.iter().position(|byte| *byte == 0)
        && let Some(flags) = greeting.get_mut(version_end + PLUGIN_AUTH.0)
        && *flags & PLUGIN_AUTH.1 == 0
    {
        *flags |= PLUGIN_AUTH.1;
        greeting.extend_from_slice(b"mysql_native_password\0");
    }
    Ok([(greeting.len() as u32).to_le_bytes().to_vec(), greeting].concat())
}
