//! Fuzzes a Tentacle session with arbitrary input in chunks of any size, while uploads are accepted or
//! rejected and downloads are found or missing. Compressed uploads also exercise the ZIP reader.
#![no_main]

use elpis_tentacle::protocol::{Action, ActionResult, Limits, Session, is_valid_name};
use libfuzzer_sys::fuzz_target;
use std::time::{Duration, Instant};

fuzz_target!(|input: &[u8]| {
    let Some((&head, mut rest)) = input.split_first() else { return };
    let mut now = Instant::now();
    let limits = Limits { max_file_size: 4096, allows_list_and_move: head & 2 == 0, ..Limits::default() };
    let password = (head & 1 != 0).then_some("secret");
    let mut session = Session::new(limits, password, now);
    let mut turn = head;
    loop {
        while let Some(action) = session.next_action() {
            turn = turn.wrapping_mul(13).wrapping_add(7);
            let result = match action {
                Action::Write(bytes) => {
                    assert!(bytes.len() <= 8192);
                    continue;
                }
                Action::Close(_) => return,
                Action::PasswordChecked(_) | Action::Audit(_) => continue,
                Action::Remove => ActionResult::Accepted,
                Action::List { name } => {
                    assert!(name.is_empty() || is_valid_name(&name));
                    ActionResult::Content(b".\n..\n".to_vec())
                }
                Action::Offer { name, size } => {
                    assert!(is_valid_name(&name) && size <= 4096);
                    if turn & 1 == 0 { ActionResult::Accepted } else { ActionResult::Rejected("no") }
                }
                Action::Store { name, content } => {
                    assert!(is_valid_name(&name) && content.len() <= 4096);
                    if turn & 2 == 0 { ActionResult::Accepted } else { ActionResult::Rejected("no") }
                }
                Action::Fetch { name } => {
                    assert!(is_valid_name(&name));
                    if turn & 4 == 0 { ActionResult::Content(vec![7; 100]) } else { ActionResult::Missing }
                }
            };
            session.complete(result, now);
        }
        // The session must always have a deadline, and must act when it expires.
        let deadline = session.deadline();
        assert!(deadline.is_some());
        if rest.is_empty() {
            if let Some(deadline) = deadline {
                session.expire(deadline);
            }
            assert!(session.next_action().is_some());
            return;
        }
        let piece = usize::from(rest[0] % 64 + 1).min(rest.len());
        now += Duration::from_millis(u64::from(turn));
        session.input(&rest[..piece], now);
        rest = &rest[piece..];
    }
});
