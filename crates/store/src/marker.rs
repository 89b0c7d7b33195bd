//! The durable-tail marker: a small file that says how far the write-ahead log must reach at the next start.
//!
//! RocksDB silently opens a database whose last log file is missing or cut short (measured). So every batch
//! writes its number as a row, and this file, beside the database and synced by itself, has the last number
//! that was synced. A database that is behind its marker has lost acknowledged writes.
//!
//! | bytes | field |
//! | --- | --- |
//! | 0–51 | first slot: magic `marker01`, store id, batch number, wall clock in ms, batch number again, CRC32C |
//! | 4096–4147 | second slot, the same |
//!
//! The file has 8 KiB from the start, so that writing it changes no metadata. Slots are written in turn and
//! lie in different blocks, so one of them is always whole. In stores of format 1 the file has 4 KiB, with
//! the second slot at 2048; such a file keeps its layout.

use crate::directory;
use crate::error::OpenError;
use crate::fault::Faults;
use crate::quarantine::Defect;
use crate::watchdog::Watchdog;
use flotilla_types::{Clock, StoreId};
use parking_lot::{Condvar, Mutex};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const FILE_LEN: usize = 8192;
const SLOT_LEN: usize = 52;
const SLOTS_AT: [usize; 2] = [0, 4096];
/// The same in stores of format 1.
const FIRST_FILE_LEN: usize = 4096;
const FIRST_SLOTS_AT: [usize; 2] = [0, 2048];
const MAGIC: [u8; 8] = *b"marker01";
/// Pause after each write. Together with the write itself, the marker is at most some 10 ms behind.
const PAUSE: Duration = Duration::from_millis(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    /// The last batch known to be synced.
    pub number: u64,
    /// Number of slots that could not be read.
    pub damaged_slots: usize,
}

/// Reads the file.
pub(crate) fn read(path: &Path, store: StoreId) -> Result<Marker, Defect> {
    match std::fs::read(path) {
        Ok(bytes) => parse(&bytes, store).map_err(Defect::Marker),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(Defect::Marker("it is missing".to_owned()))
        }
        Err(error) => Err(Defect::io(format_args!("{}: {error}", path.display()))),
    }
}

/// The offsets of the slots in a file of this length.
fn slots_at(len: usize) -> Option<[usize; 2]> {
    match len {
        FILE_LEN => Some(SLOTS_AT),
        FIRST_FILE_LEN => Some(FIRST_SLOTS_AT),
        _ => None,
    }
}

/// Decodes a whole file.
pub(crate) fn parse(bytes: &[u8], store: StoreId) -> Result<Marker, String> {
    let slots_at =
        slots_at(bytes.len()).ok_or_else(|| format!("it has {} bytes instead of {FILE_LEN}", bytes.len()))?;
    let slots = slots_at.map(|at| decode(&bytes[at..at + SLOT_LEN], store));
    let number = slots.iter().flatten().max().copied();
    let damaged_slots = slots.iter().filter(|slot| slot.is_err()).count();
    match (number, slots) {
        (Some(number), _) => Ok(Marker { number, damaged_slots }),
        (None, [Err(first), Err(second)]) => Err(format!("its slots are unreadable: {first}; {second}")),
        (None, _) => Err("it has no slot".to_owned()),
    }
}

/// Creates the file, with `number` in both slots.
pub(crate) fn create(path: &Path, store: StoreId, number: u64, now_ms: i64) -> Result<(), OpenError> {
    directory::write_durably(path, &bytes(store, number, now_ms))
}

/// The content of a file with `number` in both slots.
pub(crate) fn bytes(store: StoreId, number: u64, now_ms: i64) -> Vec<u8> {
    let mut bytes = vec![0; FILE_LEN];
    for at in SLOTS_AT {
        bytes[at..at + SLOT_LEN].copy_from_slice(&encode(store, number, now_ms));
    }
    bytes
}

/// The same in the layout of format 1.
#[cfg(test)]
pub(crate) fn first_bytes(store: StoreId, number: u64) -> Vec<u8> {
    let mut bytes = vec![0; FIRST_FILE_LEN];
    for at in FIRST_SLOTS_AT {
        bytes[at..at + SLOT_LEN].copy_from_slice(&encode(store, number, 0));
    }
    bytes
}

fn encode(store: StoreId, number: u64, now_ms: i64) -> [u8; SLOT_LEN] {
    let mut slot = [0; SLOT_LEN];
    slot[..8].copy_from_slice(&MAGIC);
    slot[8..24].copy_from_slice(store.0.as_bytes());
    slot[24..32].copy_from_slice(&number.to_le_bytes());
    slot[32..40].copy_from_slice(&now_ms.to_le_bytes());
    slot[40..48].copy_from_slice(&number.to_le_bytes());
    let crc = crc32c::crc32c(&slot[..48]);
    slot[48..].copy_from_slice(&crc.to_le_bytes());
    slot
}

fn decode(slot: &[u8], store: StoreId) -> Result<u64, &'static str> {
    let word = |at: usize| slot[at..at + 8].try_into().map_or(0, u64::from_le_bytes);
    if crc32c::crc32c(&slot[..48]).to_le_bytes() != slot[48..52] {
        return Err("its checksum does not match");
    }
    if slot[..8] != MAGIC || word(24) != word(40) {
        return Err("it is not a marker file");
    }
    if slot[8..24] != *store.0.as_bytes() {
        return Err("it belongs to another store");
    }
    Ok(word(24))
}

/// Writes the marker in a thread of its own: no answer waits for it.
#[derive(Debug)]
pub(crate) struct MarkerWriter {
    path: PathBuf,
    file: File,
    slots_at: [usize; 2],
    store: StoreId,
    clock: Arc<dyn Clock>,
    faults: Arc<Faults>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The last batch that was synced.
    synced: u64,
    /// The number in the file.
    marked: u64,
    /// The thread sleeps until a batch is synced. In the pause after a write it wakes by itself.
    sleeps: bool,
    stopped: bool,
}

impl MarkerWriter {
    pub fn open(
        path: &Path,
        store: StoreId,
        number: u64,
        clock: Arc<dyn Clock>,
        faults: Arc<Faults>,
    ) -> io::Result<Self> {
        let file = File::options().write(true).open(path)?;
        let slots_at = slots_at(file.metadata()?.len() as usize).unwrap_or(SLOTS_AT);
        let state = Mutex::new(State { synced: number, marked: number, ..State::default() });
        let path = path.to_owned();
        Ok(Self { path, file, slots_at, store, clock, faults, state, changed: Condvar::new() })
    }

    /// Notes a synced batch. Wakes the thread only if it sleeps, because this is called for every commit.
    pub fn synced(&self, number: u64) {
        let slept = {
            let mut state = self.state.lock();
            state.synced = number;
            std::mem::take(&mut state.sleeps)
        };
        if slept {
            self.changed.notify_one();
        }
    }

    /// Ends the thread.
    pub fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    /// The thread's main loop. Returns when stopped, or with the error that ends all writing.
    pub fn run(&self, watchdog: &Watchdog, written: impl Fn()) -> Result<(), String> {
        let mut slot = 0;
        loop {
            let number = {
                let mut state = self.state.lock();
                while !state.stopped && state.synced == state.marked {
                    state.sleeps = true;
                    self.changed.wait(&mut state);
                }
                if state.stopped {
                    return Ok(());
                }
                state.synced
            };
            watchdog.watch("a write of the marker", || self.write(slot, number))?;
            written();
            slot = 1 - slot;
            let mut state = self.state.lock();
            state.marked = number;
            if !state.stopped {
                self.changed.wait_while_for(&mut state, |state| !state.stopped, PAUSE);
            }
        }
    }

    /// Leaves an exact marker, in both slots, at a clean end. To be called after [`MarkerWriter::run`] has
    /// returned.
    pub fn finish(&self, number: u64) -> Result<(), String> {
        (0..self.slots_at.len()).try_for_each(|slot| self.write(slot, number))
    }

    fn write(&self, slot: usize, number: u64) -> Result<(), String> {
        let bytes = encode(self.store, number, self.clock.wall());
        let written = self.file.write_all_at(&bytes, self.slots_at[slot] as u64);
        let synced =
            written.and_then(|()| if self.faults.loses_syncs() { Ok(()) } else { self.file.sync_data() });
        synced.map_err(|error| format!("write {}: {error}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const STORE: StoreId = StoreId(Uuid::from_u128(7));

    #[test]
    fn a_marker_that_cannot_be_written_is_told() {
        let clock = Arc::new(flotilla_types::time::SystemClock::new());
        let full = Path::new("/dev/full");
        let marker = MarkerWriter::open(full, STORE, 1, clock, Arc::default()).unwrap();
        marker.synced(2);
        assert!(
            marker
                .run(&Watchdog::new(PAUSE), || panic!("nothing was written"))
                .unwrap_err()
                .contains("/dev/full")
        );
    }

    #[test]
    fn what_is_synced_is_marked_soon_whether_the_thread_sleeps_or_pauses() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("marker");
        create(&path, STORE, 1, 0).unwrap();
        let clock = Arc::new(flotilla_types::time::SystemClock::new());
        let marker = MarkerWriter::open(&path, STORE, 1, clock, Arc::default()).unwrap();
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| marker.run(&Watchdog::new(PAUSE), || ()));
            for number in 2..20 {
                // Every other number comes in the pause after a write.
                while number % 2 == 0 && !marker.state.lock().sleeps {
                    std::thread::yield_now();
                }
                marker.synced(number);
                while read(&path, STORE).unwrap().number < number {
                    std::thread::yield_now();
                }
            }
            marker.stop();
            assert_eq!(thread.join().unwrap(), Ok(()));
        });
    }

    #[test]
    fn a_marker_survives_the_loss_of_either_block() {
        let sound = bytes(STORE, 41, 0);
        for block in [0..4096, 4096..8192] {
            let mut torn = sound.clone();
            torn[block].fill(0xff);
            assert_eq!(parse(&torn, STORE), Ok(Marker { number: 41, damaged_slots: 1 }));
        }
        assert_eq!(parse(&first_bytes(STORE, 41), STORE), Ok(Marker { number: 41, damaged_slots: 0 }));
    }

    #[test]
    fn a_marker_survives_one_damaged_slot_but_not_two() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("marker");
        create(&path, STORE, 41, 0).unwrap();
        assert_eq!(read(&path, STORE), Ok(Marker { number: 41, damaged_slots: 0 }));
        assert!(read(&path, StoreId(Uuid::from_u128(8))).unwrap_err().to_string().contains("another store"));

        let sound = std::fs::read(&path).unwrap();
        for bit in 0..SLOT_LEN * 8 {
            let mut bytes = sound.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, &bytes).unwrap();
            assert_eq!(read(&path, STORE), Ok(Marker { number: 41, damaged_slots: 1 }), "bit {bit}");
            bytes[4096 + bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, &bytes).unwrap();
            assert!(read(&path, STORE).is_err(), "bit {bit}");
        }
        std::fs::write(&path, &sound[..8191]).unwrap();
        assert!(read(&path, STORE).is_err());
        std::fs::remove_file(&path).unwrap();
        assert!(read(&path, STORE).is_err());
    }
}
