//! The state's encryption: LUKS on both parts of it, with the same keys. At a start the TPM opens them, or what a person
//! types at the screen. Keys go to the programs by files in memory that only root reads.

use super::tools::{WORK, run};
use super::{STATE, join, update};
use anyhow::{Context, Result, anyhow, ensure};
use aws_lc_rs::rand;
use elpis_appliance::disk::{LAYOUT, part_device};
use elpis_appliance::encryption::{Locked, RECOVERY_BYTES, Unlock, meant, recovery_key};
use elpis_node_api::durable::write_whole;
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Parts whose content is encrypted: state and data.
const PARTS: [u32; 2] = [5, 6];
const UNIT: &str = "elpis-unlock.service";
/// In the state: the recovery key, until a person has asked for it there.
pub(super) const RECOVERY: &str = "recovery.key";
/// For the screen: the recovery key of an installation by hand.
const SHOWN: &str = "recovery.key";
/// What a person typed, for the unit.
const TYPED: &str = "typed.key";
/// Why the disk is not open.
const LOCKED: &str = "locked.json";
/// The disk was opened by hand; its file systems are checked and mounted.
const OPENED: &str = "opened";
/// So long that may take.
const MOUNTS_MS: i64 = 120_000;
/// The firmware says that there is a TPM 2.0.
const ANNOUNCED: &str = "/sys/firmware/acpi/tables/TPM2";
const TPM: &str = "/dev/tpmrm0";
/// Before systemd gives the unit up: the screen then says what to do.
const ANSWERS: Duration = Duration::from_secs(60);
/// For its driver.
const APPEARS: Duration = Duration::from_secs(20);
/// In the header of a disk that a TPM opens, also while none does.
const BY_TPM: &str = "elpis-tpm";
/// Secure Boot: whether it is on, its keys, and who signed what was started. The same for all images of one builder.
const PCRS: &str = "--tpm2-pcrs=7";

fn file(name: &str) -> PathBuf {
    Path::new(WORK).join(name)
}

/// A key for a program; gone with the value.
struct KeyFile(PathBuf);

impl KeyFile {
    fn new(key: &str) -> Result<KeyFile> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let file = KeyFile(file(&format!("program-{}.key", NEXT.fetch_add(1, Relaxed))));
        write_whole(&file.0, key.as_bytes(), 0o600).context("cannot hand the key over")?;
        Ok(file)
    }

    fn option(&self, name: &str) -> String {
        format!("{name}={}", self.0.display())
    }
}

impl Drop for KeyFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// Parts of a disk that are open for a while.
pub(super) struct Opened(Vec<&'static str>);

impl Drop for Opened {
    fn drop(&mut self) {
        for name in &self.0 {
            if let Err(error) = run("cryptsetup", &["close", name]) {
                eprintln!("elpis: {error:#}");
            }
        }
    }
}

fn label(part: u32) -> &'static str {
    LAYOUT.iter().find(|one| one.number == part).map_or("", |one| one.label)
}

/// Where a part's file system lies when it is encrypted.
pub(super) fn mapped(part: u32) -> String {
    format!("/dev/mapper/{}", label(part))
}

/// Makes the parts for the state encrypted and opens them. `passphrase`: without one the TPM opens them, and the recovery
/// key is returned.
pub(super) fn encrypt(disk: &str, passphrase: Option<&str>) -> Result<(Opened, Option<String>)> {
    let made = passphrase.is_none().then(made_key).transpose()?;
    let key = KeyFile::new(passphrase.or(made.as_deref()).unwrap_or_default())?;
    let by_file = key.option("--key-file");
    // A passphrase can be guessed, so that each try must cost time; 16 random bytes cannot.
    let slow: &[&str] = match passphrase {
        Some(_) => &["--pbkdf=argon2id", "--pbkdf-memory=262144"],
        None => &["--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"],
    };
    let mut opened = Opened(Vec::new());
    for part in PARTS {
        let (device, name) = (part_device(disk, part), label(part));
        let kind = if passphrase.is_none() { BY_TPM } else { "elpis-passphrase" };
        let named =
            ["luksFormat", "--batch-mode", "--type=luks2", "--label", name, "--subsystem", kind, &by_file];
        run("cryptsetup", &[&named, slow, &[&device]].concat())?;
        if passphrase.is_none() {
            seal(&device, &key)?;
        }
        run("cryptsetup", &["open", "--type=luks2", &by_file, &device, name])?;
        opened.0.push(name);
    }
    Ok((opened, made))
}

fn made_key() -> Result<String> {
    let mut random = [0; RECOVERY_BYTES];
    rand::fill(&mut random).ok().context("the system gives no random numbers")?;
    Ok(recovery_key(&random))
}

/// Has this machine's TPM open a part, as long as Secure Boot stays as it is now.
fn seal(device: &str, key: &KeyFile) -> Result<()> {
    let key = key.option("--unlock-key-file");
    run("systemd-cryptenroll", &[&key, "--tpm2-device=auto", PCRS, device]).map(drop)
}

/// The same for a part that another TPM opened, or this one before Secure Boot was changed.
fn seal_anew(device: &str, key: &KeyFile) -> Result<()> {
    // First: systemd takes what another TPM has sealed to the same state for done.
    run("systemd-cryptenroll", &[&key.option("--unlock-key-file"), "--wipe-slot=tpm2", device])?;
    needs_tpm()?;
    seal(device, key)
}

/// Waits for its driver, where the firmware says that there is one.
pub(super) fn needs_tpm() -> Result<()> {
    let begin = Instant::now();
    while Path::new(ANNOUNCED).exists() && !Path::new(TPM).exists() && begin.elapsed() < APPEARS {
        sleep(Duration::from_millis(100));
    }
    ensure!(Path::new(TPM).exists(), "this machine has no TPM 2.0, or it is off in the firmware's menu");
    Ok(())
}

/// Keeps the recovery key for who looks for it: on the screen until the restart, and on the disk.
pub(super) fn keep(key: &str, state: Option<&Path>) -> Result<()> {
    let path = state.map_or_else(|| file(SHOWN), |state| state.join(RECOVERY));
    write_whole(&path, key.as_bytes(), 0o600).context("cannot keep the recovery key")
}

/// What an earlier installation showed opens nothing any more.
pub(super) fn forget_shown() -> Result<()> {
    elpis_node_api::durable::remove(&file(SHOWN)).context("cannot forget an earlier recovery key")
}

/// Of the disk that was just installed on.
pub(super) fn shown() -> Option<String> {
    fs::read_to_string(file(SHOWN)).ok()
}

/// Nobody has asked for the key of this machine's disk yet.
pub(super) fn is_unseen() -> bool {
    Path::new(STATE).join(RECOVERY).exists()
}

/// Gives the recovery key to `show`; afterwards it is on this machine no more.
pub(super) fn show_recovery_key<T>(show: impl FnOnce(&str) -> T) -> Result<T> {
    let path = Path::new(STATE).join(RECOVERY);
    let key = fs::read_to_string(&path).context(
        "there is none to show: the disk is not encrypted for its TPM, or somebody has seen its key",
    )?;
    let shown = show(&key);
    elpis_node_api::durable::remove(&path).context("cannot forget the recovery key")?;
    Ok(shown)
}

/// Opens the disk at a start: with what a person typed, else by the TPM.
pub(super) fn open() -> Result<()> {
    let (disk, _) = update::running()?;
    let typed = fs::read_to_string(file(TYPED)).ok();
    let _ = fs::remove_file(file(TYPED));
    // One that cannot be read is not locked but lost: the screen says so.
    let header = run("cryptsetup", &["luksDump", &part_device(&disk, PARTS[0])])?;
    let by = if header.contains(BY_TPM) { Unlock::Tpm } else { Unlock::Passphrase };
    let done = match &typed {
        Some(typed) => by_key(&disk, typed, by),
        None if by == Unlock::Tpm => within(ANSWERS, "the TPM does not answer", move || by_tpm(&disk)),
        None => Err(anyhow!("it waits for its passphrase")),
    };
    if let Err(error) = &done {
        // What the programs said stands in the journal.
        let why = (typed.is_some() || by == Unlock::Tpm).then(|| error.to_string());
        let locked = serde_json::to_vec(&Locked { by, why })?;
        write_whole(&file(LOCKED), &locked, 0o644).context("cannot say why the disk is locked")?;
        return done;
    }
    if typed.is_some() {
        fs::write(file(OPENED), elpis_node_api::boottime_ms().to_string())
            .context("cannot say that the disk is open")?;
    }
    let _ = fs::remove_file(file(LOCKED));
    done
}

/// Does it as long as that takes, and no longer: what hangs is left behind, and ends with this process.
fn within(
    limit: Duration,
    why: &'static str,
    work: impl FnOnce() -> Result<()> + Send + 'static,
) -> Result<()> {
    let (tell, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || tell.send(work()));
    told.recv_timeout(limit).unwrap_or_else(|_| Err(anyhow!(why)))
}

/// Parts that are not open yet.
fn closed() -> impl Iterator<Item = u32> {
    PARTS.into_iter().filter(|part| !Path::new(&mapped(*part)).exists())
}

/// `TPM2_DictionaryAttackLockReset`, allowed by the empty password that nobody has changed (TPM 2.0 library, part 3, 25.2):
/// sessions, length, command; the lockout's handle; length of what allows it, a password, no nonce, no attributes, empty.
const LOCK_RESET: [u8; 27] = [
    0x80, 0x02, 0, 0, 0, 27, 0, 0, 0x01, 0x39, 0x40, 0, 0, 0x0a, 0, 0, 0, 9, 0x40, 0, 0, 0x09, 0, 0, 0, 0, 0,
];

/// A TPM counts each power cut as an attack, and after some of them, an emulated one after three, opens nothing for a while.
/// Ours has no password that could be guessed.
fn forgive() -> Result<()> {
    let mut tpm = fs::File::options().read(true).write(true).open(TPM)?;
    tpm.write_all(&LOCK_RESET)?;
    let mut answer = [0; 64];
    let length = tpm.read(&mut answer)?;
    // Tag, length, code.
    let good = length >= 10 && answer[6..10] == [0; 4];
    ensure!(good, "it answers {:02x?}", &answer[..length]);
    Ok(())
}

fn by_tpm(disk: &str) -> Result<()> {
    needs_tpm()?;
    if let Err(error) = forgive() {
        eprintln!("elpis: the TPM goes on counting power cuts, and may rest after many: {error:#}");
    }
    for part in closed() {
        let device = part_device(disk, part);
        run("cryptsetup", &["open", "--type=luks2", "--token-only", &device, label(part)]).context(
            "the TPM does not open the disk: it is another one, Secure Boot or its keys were changed, or it rests after \
             many power cuts, which a restart in an hour shows",
        )?;
    }
    Ok(())
}

/// With the recovery key, the TPM opens the disk from the next start on.
fn by_key(disk: &str, typed: &str, by: Unlock) -> Result<()> {
    let keys = meant(typed);
    let mut opened = Vec::new();
    for part in closed() {
        let device = part_device(disk, part);
        let fits = |key: &String| {
            let key = KeyFile::new(key)?;
            run("cryptsetup", &["open", "--type=luks2", &key.option("--key-file"), &device, label(part)])?;
            Ok::<_, anyhow::Error>(key)
        };
        let mut tried = keys.iter().map(fits);
        let key = tried.find_map(Result::ok).context("what was typed does not open the disk")?;
        opened.push((device, key));
    }
    // Last, for a TPM may hang.
    let seal = move || opened.iter().try_for_each(|(device, key)| seal_anew(device, key));
    if by == Unlock::Tpm
        && let Err(error) = within(ANSWERS, "the TPM does not answer", seal)
    {
        eprintln!("elpis: the next start needs the recovery key again: {error:#}");
    }
    Ok(())
}

/// For the unit that installs.
pub(super) fn hand_passphrase(passphrase: &str) -> Result<()> {
    write_whole(&file(TYPED), passphrase.as_bytes(), 0o600).context("cannot hand the passphrase over")
}

/// What [`hand_passphrase`] left.
pub(super) fn handed_passphrase() -> Result<String> {
    let passphrase = fs::read_to_string(file(TYPED)).context("there is no passphrase")?;
    fs::remove_file(file(TYPED)).context("cannot forget the passphrase")?;
    Ok(passphrase)
}

/// A person's order: opens the disk with what was typed, and starts what waited for it.
pub(super) fn order(typed: &str) -> Result<String> {
    ensure!(locked().is_some(), "the disk is open, or this machine has no encrypted one");
    write_whole(&file(TYPED), typed.as_bytes(), 0o600).context("cannot hand the key over")?;
    if let Err(error) = join::systemctl(&["start", UNIT]) {
        return Err(match locked().and_then(|locked| locked.why) {
            Some(why) => anyhow!(why),
            None => error,
        });
    }
    join::systemctl(&["start", "--no-block", "default.target"])?;
    // It was started without its sources.
    join::systemctl(&["restart", "--no-block", "chrony"])?;
    // Counts its two minutes from now.
    join::systemctl(&["restart", "--no-block", "elpis-audit.timer"])?;
    Ok("the disk is open: the start goes on".to_owned())
}

/// Why the disk is not open.
pub(super) fn locked() -> Option<Locked> {
    serde_json::from_slice(&fs::read(file(LOCKED)).ok()?).ok()
}

/// The disk was opened by hand a moment ago.
pub(super) fn mounts_soon() -> bool {
    let opened = fs::read_to_string(file(OPENED)).ok().and_then(|text| text.parse::<i64>().ok());
    opened.is_some_and(|at| elpis_node_api::boottime_ms() < at + MOUNTS_MS)
}
