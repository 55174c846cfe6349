//! An in-memory disk that can lose unsynced writes.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::log::files::{Files, SegmentFile};

/// Segments by number.
pub(super) type Image = BTreeMap<u32, Vec<u8>>;

/// A disk that simulates power loss. Each unsynced sector and each removal may be lost independently.
#[derive(Debug, Default)]
pub(super) struct Disk {
    pub(super) cached: Image,
    pub(super) synced: Image,
    /// The writes to each segment since its last sync.
    pending: BTreeMap<u32, Vec<(usize, Vec<u8>)>>,
    removed: Vec<u32>,
    pub(super) syncs: u64,
    pub(super) creations: u64,
    pub(super) fail: Option<io::ErrorKind>,
    /// Making segments fails, as on a full disk.
    pub(super) full: bool,
    /// Writing panics.
    pub(super) panic: bool,
    recorder: Option<CrashRecorder>,
}

/// The number of acknowledged operations, and the disk's contents after a power loss at that point.
pub(super) type CrashImage = (u64, Image);

/// Records crash images at random I/O calls.
#[derive(Debug)]
struct CrashRecorder {
    random: Random,
    images: Vec<CrashImage>,
    acknowledged: Arc<AtomicU64>,
}

/// Deterministic, so that a failing seed can be run again.
#[derive(Debug)]
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        self.0 >> 33
    }
    pub(super) fn below(&mut self, n: u64) -> u64 {
        self.next() % n.max(1)
    }
}

fn put(image: &mut Image, number: u32, at: usize, bytes: &[u8]) {
    if let Some(file) = image.get_mut(&number) {
        file[at..at + bytes.len()].copy_from_slice(bytes);
    }
}

impl Disk {
    /// The disk's contents if power were lost now.
    pub(super) fn image_after_power_loss(&self, random: &mut Random) -> Image {
        let mut image = self.synced.clone();
        for (number, writes) in &self.pending {
            // A sector is written or not; most of the time only some are.
            let lost = random.below(4);
            for (at, bytes) in writes {
                assert_eq!(at % 512, 0, "writes are whole sectors");
                for (i, sector) in bytes.chunks(512).enumerate() {
                    if random.below(3) >= lost {
                        put(&mut image, *number, at + i * 512, sector);
                    }
                }
            }
        }
        for number in &self.removed {
            if random.below(2) == 0 {
                image.remove(number);
            }
        }
        image
    }

    fn record_crash_image(&mut self) {
        let Some(mut recorder) = self.recorder.take() else {
            return;
        };
        if recorder.random.below(3) == 0 {
            let image = self.image_after_power_loss(&mut recorder.random);
            let count = recorder.acknowledged.load(Ordering::SeqCst);
            recorder.images.push((count, image));
        }
        self.recorder = Some(recorder);
    }

    fn check(&self) -> io::Result<()> {
        self.fail.map_or(Ok(()), |kind| Err(kind.into()))
    }

    pub(super) fn crash_images(&mut self) -> Vec<CrashImage> {
        let recorder = self.recorder.as_mut();
        recorder
            .map(|c| std::mem::take(&mut c.images))
            .unwrap_or_default()
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Backend(pub(super) Arc<Mutex<Disk>>);

impl Backend {
    pub(super) fn from_image(image: Image) -> Self {
        let backend = Self::default();
        {
            let mut disk = backend.0.lock();
            disk.cached = image.clone();
            disk.synced = image;
        }
        backend
    }

    pub(super) fn watched(seed: u64, acknowledged: &Arc<AtomicU64>) -> Self {
        let backend = Self::default();
        backend.0.lock().recorder = Some(CrashRecorder {
            random: Random(seed),
            images: Vec::new(),
            acknowledged: Arc::clone(acknowledged),
        });
        backend
    }

    pub(super) fn synced(&self) -> Image {
        self.0.lock().synced.clone()
    }
}

struct Segment {
    disk: Backend,
    number: u32,
}

impl SegmentFile for Segment {
    fn size(&self) -> io::Result<u64> {
        let disk = self.disk.0.lock();
        Ok(disk.cached.get(&self.number).map_or(0, Vec::len) as u64)
    }
    fn read_at(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        let disk = self.disk.0.lock();
        let at = at as usize;
        let file = disk.cached.get(&self.number);
        let bytes = file.and_then(|f| f.get(at..at + out.len()));
        out.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
    fn write_at(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let mut disk = self.disk.0.lock();
        assert!(!disk.panic, "this disk panics");
        disk.check()?;
        put(&mut disk.cached, self.number, at as usize, bytes);
        let pending = disk.pending.entry(self.number).or_default();
        pending.push((at as usize, bytes.to_vec()));
        disk.record_crash_image();
        Ok(())
    }
    fn sync(&self) -> io::Result<()> {
        let mut disk = self.disk.0.lock();
        // Power may fail before the sync takes effect.
        disk.record_crash_image();
        disk.check()?;
        disk.syncs += 1;
        if let Some(file) = disk.cached.get(&self.number).cloned() {
            disk.synced.insert(self.number, file);
        }
        disk.pending.remove(&self.number);
        disk.record_crash_image();
        Ok(())
    }
}

impl Files for Backend {
    fn path(&self, number: u32) -> PathBuf {
        format!("(memory)/{number:08x}.log").into()
    }
    fn list(&self) -> io::Result<Vec<u32>> {
        Ok(self.0.lock().cached.keys().copied().collect())
    }
    fn create(&self, number: u32, size: u64, head: &[u8]) -> io::Result<Arc<dyn SegmentFile>> {
        let mut disk = self.0.lock();
        disk.check()?;
        if disk.full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        disk.record_crash_image();
        // `resize` would fill the segment byte by byte, because tests are not optimised.
        let mut file = vec![0; size as usize];
        file[..head.len()].copy_from_slice(head);
        disk.cached.insert(number, file.clone());
        disk.synced.insert(number, file);
        disk.creations += 1;
        disk.record_crash_image();
        drop(disk);
        self.open(number)
    }
    fn open(&self, number: u32) -> io::Result<Arc<dyn SegmentFile>> {
        Ok(Arc::new(Segment {
            disk: self.clone(),
            number,
        }))
    }
    fn remove(&self, number: u32) -> io::Result<()> {
        let mut disk = self.0.lock();
        disk.cached.remove(&number);
        disk.removed.push(number);
        disk.record_crash_image();
        Ok(())
    }
}
