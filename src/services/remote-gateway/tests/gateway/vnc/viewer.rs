//! The browser's side of RFB, as far as the tests need it.

use crate::support::{Client, finish};
use elpis_test_devices::Desktop;
use std::time::Duration;

const ENTER: u32 = 0xff0d;

pub(super) struct Viewer {
    pub(super) client: Client,
}

/// Checks on an open session that input reaches the desktop and that its output appears.
pub(super) async fn expect_desktop(client: Client, desktop: &Desktop) -> Viewer {
    let mut viewer = Viewer::start(client).await;
    let line = format!("line {}", desktop.typed_text().lines().count());
    viewer.type_line(&line).await;
    let colour = [0x12, 0x34, desktop.typed_text().len() as u8];
    desktop.set_background(colour);
    finish(async {
        while viewer.read_corner().await != colour {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    desktop.wait_for_typed_line(&line);
    viewer
}

impl Viewer {
    /// Performs the handshake, and selects pixels of red, green, blue and an unused byte.
    pub(super) async fn start(client: Client) -> Viewer {
        let mut viewer = Viewer { client };
        assert_eq!(viewer.read(12).await, b"RFB 003.008\n");
        viewer.client.write("RFB 003").await;
        viewer.client.write(".008\n").await;
        assert_eq!(viewer.read(2).await, [1, 1]);
        // The security type and ClientInit share a frame.
        viewer.client.write([1, 1]).await;
        assert_eq!(viewer.read(4).await, [0; 4]);
        let size = [Desktop::WIDTH.to_be_bytes(), Desktop::HEIGHT.to_be_bytes()];
        assert_eq!(&viewer.read(24).await[..4], size.as_flattened());
        assert_eq!(viewer.read(Desktop::NAME.len()).await, Desktop::NAME.as_bytes());
        viewer.client.write([0, 0, 0, 0, 32, 24, 0, 1, 0, 255, 0, 255, 0, 255, 0, 8, 16, 0, 0, 0]).await;
        viewer
    }

    async fn type_line(&mut self, line: &str) {
        for key in line.chars().map(u32::from).chain([ENTER]) {
            for is_down in [1, 0] {
                self.client.write([[4, is_down, 0, 0], key.to_be_bytes()].as_flattened()).await;
            }
        }
    }

    pub(super) async fn copy(&mut self, text: &str) {
        self.client
            .write([&[6, 0, 0, 0], &(text.len() as u32).to_be_bytes(), text.as_bytes()].concat())
            .await;
    }

    /// Requests the top left pixel and returns its colour.
    pub(super) async fn read_corner(&mut self) -> [u8; 3] {
        self.client.write([3, 0, 0, 0, 0, 0, 0, 1, 0, 1]).await;
        let mut corner = None;
        loop {
            let header = self.read(4).await;
            assert_eq!(header[0], 0, "expected a framebuffer update");
            for _ in 0..u16::from_be_bytes([header[2], header[3]]) {
                let rectangle = self.read(12).await;
                assert_eq!(rectangle[8..], [0; 4], "expected the raw encoding");
                let field = |at: usize| usize::from(u16::from_be_bytes([rectangle[at], rectangle[at + 1]]));
                let pixels = self.read(4 * field(4) * field(6)).await;
                if (field(0), field(2)) == (0, 0) {
                    corner = pixels.first_chunk().copied();
                }
            }
            if let Some(colour) = corner {
                return colour;
            }
        }
    }

    async fn read(&mut self, length: usize) -> Vec<u8> {
        while self.client.unread.len() < length {
            self.client.receive_data().await;
        }
        self.client.unread.drain(..length).collect()
    }
}
