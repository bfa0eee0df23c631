//! Writes uncompressed ZIP archives, the format in which Pandora FMS agents fetch collections.

/// 1980-01-01. A fixed date makes the archive depend only on the files.
const DOS_DATE: u16 = 0x21;
const VERSION: u16 = 10;
const MADE_ON_UNIX: u16 = (3 << 8) | VERSION;
const FILE_MODE: u32 = 0o100_750;

fn put(out: &mut Vec<u8>, fields: &[&[u8]]) {
    fields.iter().for_each(|field| out.extend_from_slice(field));
}

/// Returns an archive of files with ASCII names, or `None` if they exceed the limits of the format.
pub(super) fn archive(files: &[(String, Vec<u8>)]) -> Option<Vec<u8>> {
    let short = |number: usize| u16::try_from(number).ok().map(u16::to_le_bytes);
    let long = |number: usize| u32::try_from(number).ok().map(u32::to_le_bytes);
    let (mut out, mut directory) = (Vec::new(), Vec::new());
    for (name, content) in files {
        let (size, offset) = (long(content.len())?, long(out.len())?);
        let mut header = Vec::new();
        // The zeros are the flags, the compression method and the time of day.
        put(&mut header, &[&VERSION.to_le_bytes(), &[0; 6], &DOS_DATE.to_le_bytes()]);
        put(
            &mut header,
            &[&crc32fast::hash(content).to_le_bytes(), &size, &size, &short(name.len())?, &[0; 2]],
        );
        put(&mut out, &[b"PK\x03\x04", &header, name.as_bytes(), content]);
        // The zeros are the comment length, the disk number and the internal attributes.
        put(&mut directory, &[b"PK\x01\x02", &MADE_ON_UNIX.to_le_bytes(), &header, &[0; 6]]);
        put(&mut directory, &[&(FILE_MODE << 16).to_le_bytes(), &offset, name.as_bytes()]);
    }
    let (count, size, offset) = (short(files.len())?, long(directory.len())?, long(out.len())?);
    put(&mut out, &[&directory, b"PK\x05\x06", &[0; 4], &count, &count, &size, &offset, &[0; 2]]);
    Some(out)
}
