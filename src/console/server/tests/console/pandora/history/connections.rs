//! Connections to old and to impatient servers.

use super::{NUMBERS, add_samples, counts, start};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

/// Imports one sample through a proxy, which gets the client's and the server's end of each connection.
async fn import_through<F: Future<Output = ()> + Send + 'static>(proxy: fn(TcpStream, TcpStream) -> F) {
    let (world, mut source, now) = start().await;
    add_samples(&source, 1, now, &[(60, 1)]).await;
    let (port, listener) = (source.port, TcpListener::bind("127.0.0.1:0").await.unwrap());
    source.url = source.url.replace(&port.to_string(), &listener.local_addr().unwrap().port().to_string());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            client.set_nodelay(true).unwrap();
            tokio::spawn(proxy(client, TcpStream::connect(("127.0.0.1", port)).await.unwrap()));
        }
    });
    assert_eq!(counts(&source.import(&world).await, NUMBERS), [1, 0, 0]);
}

#[tokio::test]
async fn a_server_with_the_greeting_of_mysql_5_1_gets_the_password() {
    import_through(|mut client, mut server| async move {
        let mut greeting = vec![0; server.read_u32_le().await.unwrap() as usize];
        server.read_exact(&mut greeting).await.unwrap();
        // It has 13 zeros instead of the upper capabilities, and ends with the rest of the nonce.
        let filler = greeting.iter().position(|byte| *byte == 0).unwrap() + 19;
        greeting[filler..filler + 13].fill(0);
        greeting.truncate(filler + 26);
        client.write_u32_le(greeting.len() as u32).await.unwrap();
        client.write_all(&greeting).await.unwrap();
        copy_bidirectional(&mut client, &mut server).await.ok();
    })
    .await;
}

#[tokio::test]
async fn a_connection_that_the_server_closes_is_replaced() {
    import_through(|client, server| async move {
        let ((requests, mut to_client), (mut responses, mut to_server)) =
            (client.into_split(), server.into_split());
        let mut requests = requests.take(2000);
        tokio::select! {
            _ = copy(&mut requests, &mut to_server) => {}
            _ = copy(&mut responses, &mut to_client) => {}
        }
    })
    .await;
}
