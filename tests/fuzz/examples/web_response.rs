//! Fuzzes what a web check reads: heads, framing, compression, text encodings, cookies and Digest challenges.
#![allow(clippy::unwrap_used)]
#![no_main]

use elpis_monitor::check::definition;
use elpis_probe::{Limits, Prober};
use libfuzzer_sys::fuzz_target;
use std::sync::{Arc, LazyLock};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build().unwrap());
static LISTENER: LazyLock<TcpListener> =
    LazyLock::new(|| RUNTIME.block_on(TcpListener::bind("127.0.0.1:0")).unwrap());

async fn serve(response: &[u8]) {
    loop {
        let (mut stream, _) = LISTENER.accept().await.unwrap();
        // The check may close the connection at any time.
        if stream.write_all(response).await.is_ok() && stream.shutdown().await.is_ok() {
            let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
        }
    }
}

fuzz_target!(|response: &[u8]| {
    // Without redirects, no input can send the check to another address.
    let settings = "redirects 0 tries 1 user ada password hunter22 reject 'out of order'";
    let text = format!("http-text http://{}/ {settings}", LISTENER.local_addr().unwrap());
    let module = definition::parse(&text, None, 0).unwrap();
    let check = module.check.as_ref().unwrap();
    RUNTIME.block_on(async {
        let prober = Prober::new(Limits::default(), Arc::new(|| true));
        tokio::select! {
            _ = prober.run(check, module.module_type, &check.target) => {}
            () = serve(response) => {}
        }
    });
});
