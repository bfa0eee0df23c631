//! Determines which member of an on-call rotation is on call.

use super::Way;
use elpis_monitor::alert::Rota;

/// The current shift of an on-call rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn<'a> {
    /// The member who is on call, or the next enabled member if that channel is disabled.
    pub way: &'a Way,
    /// Start of the next shift, in local Unix seconds.
    pub until: i64,
}

impl<'a> Turn<'a> {
    /// Returns the shift of `rotation_channel` at `local_s`, in local Unix seconds. `None` = the channel is
    /// not a rotation, or none of its members exists and is enabled.
    pub fn at(ways: &'a [Way], of: &Way, local_s: i64) -> Option<Turn<'a>> {
        let rota = Rota::typed(&of.to)?.ok()?;
        let named = |name: &str| ways.iter().find(|way| way.name.to_lowercase() == name.to_lowercase());
        let way = rota.on_call(local_s).filter_map(named).find(|way| !way.disabled)?;
        Some(Turn { way, until: rota.turn_ends(local_s) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_can_stands_in() {
        let way = |id, name: &str, to: &str| Way { id, name: name.into(), to: to.into(), ..Way::default() };
        let mut ways = [
            way(1, "On call", "daily 09:00: kim, Robin, gone"),
            way(2, "Kim", "kim@example.org"),
            way(3, "Robin", "robin@example.org"),
        ];
        let on_call = |ways: &[Way], day: i64| {
            Turn::at(ways, &ways[0], day * 86_400 + 10 * 3600).map(|turn| (turn.way.id, turn.until))
        };
        let until = |day: i64| (day + 1) * 86_400 + 9 * 3600;
        let mut turns: Vec<u32> = (0..3).filter_map(|day| on_call(&ways, day)).map(|turn| turn.0).collect();
        turns.sort_unstable();
        assert!(turns == [2, 2, 3] || turns == [2, 3, 3], "{turns:?}");
        assert_eq!(Turn::at(&ways, &ways[1], 0), None);
        ways[1].disabled = true;
        assert!((0..3).all(|day| on_call(&ways, day) == Some((3, until(day)))));
        ways[2].disabled = true;
        assert_eq!(on_call(&ways, 0), None);
    }
}
