//! Determines which member of an on-call rotation is on call.

use super::NotificationChannel;
use elpis_monitor::alert::Rotation;

/// The current shift of an on-call rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OnCallShift<'a> {
    /// The member who is on call, or the next enabled member if that channel is disabled.
    pub channel: &'a NotificationChannel,
    /// Start of the next shift, in local Unix seconds.
    pub until: i64,
}

impl<'a> OnCallShift<'a> {
    /// Returns the shift of `rotation_channel` at `local_s`, in local Unix seconds. `None` = the channel is
    /// not a rotation, or none of its members exists and is enabled.
    pub fn at(
        channels: &'a [NotificationChannel],
        rotation_channel: &NotificationChannel,
        local_s: i64,
    ) -> Option<OnCallShift<'a>> {
        let rotation = Rotation::from_stored(&rotation_channel.target)?.ok()?;
        let find_by_name =
            |name: &str| channels.iter().find(|channel| channel.name.to_lowercase() == name.to_lowercase());
        let channel = rotation.on_call(local_s).filter_map(find_by_name).find(|channel| !channel.disabled)?;
        Some(OnCallShift { channel, until: rotation.shift_end(local_s) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_missing_and_disabled_members() {
        let channel = |id, name: &str, to: &str| NotificationChannel {
            id,
            name: name.into(),
            target: to.into(),
            ..NotificationChannel::default()
        };
        let mut channels = [
            channel(1, "On call", "daily 09:00: kim, Robin, gone"),
            channel(2, "Kim", "kim@example.org"),
            channel(3, "Robin", "robin@example.org"),
        ];
        let on_call = |channels: &[NotificationChannel], day: i64| {
            OnCallShift::at(channels, &channels[0], day * 86_400 + 10 * 3600)
                .map(|shift| (shift.channel.id, shift.until))
        };
        let until = |day: i64| (day + 1) * 86_400 + 9 * 3600;
        let mut shifts: Vec<u32> =
            (0..3).filter_map(|day| on_call(&channels, day)).map(|shift| shift.0).collect();
        shifts.sort_unstable();
        assert!(shifts == [2, 2, 3] || shifts == [2, 3, 3], "{shifts:?}");
        assert_eq!(OnCallShift::at(&channels, &channels[1], 0), None);
        channels[1].disabled = true;
        assert!((0..3).all(|day| on_call(&channels, day) == Some((3, until(day)))));
        channels[2].disabled = true;
        assert_eq!(on_call(&channels, 0), None);
    }
}
