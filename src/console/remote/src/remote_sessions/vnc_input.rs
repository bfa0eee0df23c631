//! Finds key and pointer events in the data from a VNC viewer, which also requests updates while nobody uses it.

/// The viewer's part of the handshake: its version, the security type None, and `ClientInit`.
const HANDSHAKE_BYTES: usize = 14;

/// Follows the message boundaries of a viewer's RFB stream.
pub(super) struct VncInput {
    /// The start of the current message, until its length is known.
    header: Vec<u8>,
    /// The rest of the current message.
    remaining: usize,
}

enum Header {
    Incomplete,
    Unknown,
    Complete { length: usize, is_user_input: bool },
}

fn parse(header: &[u8]) -> Header {
    let (length, is_user_input) = match *header {
        // KeyEvent and QEMU's extended key event
        [4] => (8, true),
        [255, 0] => (12, true),
        // PointerEvent, where the highest bit announces a byte for further buttons
        [5, buttons] => (6 + usize::from(buttons >> 7), true),
        // SetPixelFormat, SetEncodings, FramebufferUpdateRequest and EnableContinuousUpdates
        [0] => (20, false),
        [2, _, high, low] => (4 + 4 * usize::from(u16::from_be_bytes([high, low])), false),
        [3 | 150] => (10, false),
        // ClientCutText, where a negative length marks the extended format
        [6, _, _, _, a, b, c, d] => (8 + i32::from_be_bytes([a, b, c, d]).unsigned_abs() as usize, false),
        // ClientFence, xvp and SetDesktopSize
        [248, _, _, _, _, _, _, _, length] => (9 + usize::from(length), false),
        [250] => (4, false),
        [251, _, _, _, _, _, screens] => (8 + 16 * usize::from(screens), false),
        [2 | 5 | 6 | 248 | 251, ..] | [255] => return Header::Incomplete,
        _ => return Header::Unknown,
    };
    Header::Complete { length, is_user_input }
}

impl VncInput {
    pub(super) fn new() -> VncInput {
        VncInput { header: Vec::new(), remaining: HANDSHAKE_BYTES }
    }

    /// Consumes the next data, and returns whether it contains a key or pointer event.
    pub(super) fn has_user_input(&mut self, mut data: &[u8]) -> bool {
        let mut found = false;
        loop {
            let skipped = self.remaining.min(data.len());
            self.remaining -= skipped;
            let Some((&byte, rest)) = data[skipped..].split_first() else { return found };
            data = rest;
            self.header.push(byte);
            match parse(&self.header) {
                Header::Incomplete => continue,
                // Viewers send whole messages, so the next data is likely to start with one.
                Header::Unknown => data = &[],
                Header::Complete { length, is_user_input } => {
                    self.remaining = length - self.header.len();
                    found |= is_user_input;
                }
            }
            self.header.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_and_the_pointer_count_however_the_stream_is_split() {
        let automatic = [
            &b"RFB 003.008\n\x01\x01"[..],
            &[2, 0, 0, 2, 4, 4, 4, 4, 5, 5, 5, 5],
            &[3, 1, 4, 4, 4, 4, 5, 5, 5, 5],
            &[6, 0, 0, 0, 255, 255, 255, 254, 4, 5],
            &[248, 0, 0, 0, 0, 0, 0, 0, 1, 4],
        ]
        .concat();
        for size in [1, 5, 100] {
            let mut input = VncInput::new();
            assert!(!automatic.chunks(size).any(|chunk| input.has_user_input(chunk)), "{size}");
            for event in [&[4, 1, 0, 0, 0, 0, 0, 97][..], &[5, 1, 0, 9, 0, 9], &[5, 128, 0, 9, 0, 9, 1]] {
                assert!(input.has_user_input(event));
                assert!(!input.has_user_input(&[3, 1, 4, 4, 4, 4, 5, 5, 5, 5]));
            }
            assert!(!input.has_user_input(&[99, 4, 4]) && input.has_user_input(&[4, 1, 0, 0, 0, 0, 0, 97]));
        }
    }
}
