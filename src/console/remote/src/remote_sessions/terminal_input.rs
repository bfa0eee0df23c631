//! Tells a user's input from the reports that a terminal sends by itself, which must not restart the idle timeout.

/// Returns whether a frame comes from the user. The page sends each report in a frame of its own.
pub(super) fn is_user_input(data: &[u8]) -> bool {
    let is_report = match data {
        // Cursor position, status, device attributes, window size, mode and focus. Shift+F3 looks like the first.
        [0x1b, b'[', parameters @ .., b'R' | b'n' | b'c' | b't' | b'y' | b'I' | b'O'] => {
            parameters.iter().all(|byte| byte.is_ascii_digit() || b";?>$".contains(byte))
        }
        // Colours and settings
        [0x1b, b']' | b'P', .., 0x1b, b'\\'] => true,
        _ => data.is_empty(),
    };
    !is_report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_not_input() {
        for report in ["[24;80R", "[0n", "[?1;2c", "[>0;276;0c", "[?25;1$y", "[I", "]11;rgb:0/0/0\x1b\\"] {
            assert!(!is_user_input(format!("\x1b{report}").as_bytes()), "{report:?}");
        }
    }

    #[test]
    fn keys_pastes_and_the_mouse_are_input() {
        for input in ["R", "\x1b", "\x1b[A", "\x1bOR", "\x1b[15~", "\x1b[<0;3;4M", "\x1b[200~cat", "\x1bP"] {
            assert!(is_user_input(input.as_bytes()), "{input:?}");
        }
    }
}
