//! A disk in memory that can be slow or full, fail a sync, and lose power.

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use std::{collections::BTreeMap, io, mem, sync::Arc, time::Duration};

/// A loss of power keeps or loses each sector as a whole.
const SECTOR_BYTES: usize = 512;

/// A file on a simulated disk. It outlives the process that writes it. Clones are the same file.
///
/// The methods that inject faults apply to all files of the disk.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk {
    device: Arc<Mutex<Device>>,
    name: String,
}

#[derive(Clone, Debug, Default)]
struct Device {
    files: BTreeMap<String, SimulatedFile>,
    /// The writes and syncs that are left before the power fails, if it is going to.
    power_left: Option<u32>,
    /// The syncs that succeed before the others fail, if they are going to.
    syncs_left: Option<u32>,
    sync_takes: Duration,
    is_full: bool,
}

#[derive(Clone, Debug, Default)]
struct SimulatedFile {
    /// What a read returns.
    bytes: Vec<u8>,
    unsynced: Vec<SectorWrite>,
    /// Writes whose sync failed. As on Linux, reads still see them, but no later sync brings them to the disk.
    forgotten: Vec<SectorWrite>,
}

#[derive(Clone, Debug)]
struct SectorWrite {
    offset: usize,
    before: Vec<u8>,
    after: Vec<u8>,
}

impl Device {
    fn spend_power(&mut self) -> io::Result<()> {
        match &mut self.power_left {
            Some(0) => return Err(io::Error::new(io::ErrorKind::BrokenPipe, "there is no power")),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(())
    }

    fn begin_write(&mut self) -> io::Result<()> {
        if self.is_full { Err(io::ErrorKind::StorageFull.into()) } else { self.spend_power() }
    }

    fn file(&mut self, name: &str) -> &mut SimulatedFile {
        self.files.entry(name.to_owned()).or_default()
    }
}

impl SimulatedDisk {
    /// Cuts the power after this many writes and syncs.
    pub fn cut_power(&self, after: u32) {
        self.device.lock().power_left = Some(after);
    }

    /// Returns whether there is power.
    #[must_use]
    pub fn has_power(&self) -> bool {
        self.device.lock().power_left != Some(0)
    }

    /// Restores the power. `lost` decides for each write that was not synced whether it is gone.
    pub fn restore_power(&self, mut lost: impl FnMut() -> bool) {
        let mut device = self.device.lock();
        device.power_left = None;
        for SimulatedFile { bytes, unsynced, forgotten } in device.files.values_mut() {
            let mut put = |offset: usize, sector: &[u8]| {
                // The file may have been shortened since.
                if let Some(place) = bytes.get_mut(offset..offset + sector.len()) {
                    place.copy_from_slice(sector);
                }
            };
            let unsynced = mem::take(unsynced);
            let forgotten = mem::take(forgotten);
            forgotten.iter().chain(&unsynced).rev().for_each(|write| put(write.offset, &write.before));
            unsynced.iter().filter(|_| !lost()).for_each(|write| put(write.offset, &write.after));
        }
    }

    /// Sets the time that a sync takes.
    pub fn set_sync(&self, takes: Duration) {
        self.device.lock().sync_takes = takes;
    }

    /// Sets whether writes fail for lack of space.
    pub fn set_full(&self, full: bool) {
        self.device.lock().is_full = full;
    }

    /// Makes syncs fail after this many more have succeeded. `None` repairs the disk.
    pub fn fail_syncs(&self, after: Option<u32>) {
        self.device.lock().syncs_left = after;
    }

    /// Returns an independent copy of the disk, as a volume snapshot would.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        let files = self.device.lock().files.clone();
        Self { device: Arc::new(Mutex::new(Device { files, ..Device::default() })), name: self.name.clone() }
    }

    /// Returns the simulated latency of a sync.
    pub fn sync_takes(&self) -> Duration {
        self.device.lock().sync_takes
    }

    pub(super) fn sibling(&self, name: &str) -> Self {
        Self { device: self.device.clone(), name: name.to_owned() }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn size(&self) -> Option<u64> {
        self.device.lock().files.get(&self.name).map(|file| file.bytes.len() as u64)
    }

    /// Gives the file another name, or removes it.
    pub(super) fn rename(&self, to: Option<&str>) -> io::Result<()> {
        let mut device = self.device.lock();
        device.spend_power()?;
        let file = device.files.remove(&self.name).ok_or(io::ErrorKind::NotFound)?;
        device.files.extend(to.map(|name| (name.to_owned(), file)));
        Ok(())
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.device.lock().files.keys().cloned().collect()
    }
}

fn outside() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "beyond the end of the disk")
}

impl StorageBackend for SimulatedDisk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.size().unwrap_or(0))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let device = self.device.lock();
        let offset = offset as usize;
        let bytes = device.files.get(&self.name).map_or(&[][..], |file| &file.bytes);
        out.copy_from_slice(bytes.get(offset..offset + out.len()).ok_or_else(outside)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut device = self.device.lock();
        device.begin_write()?;
        device.file(&self.name).bytes.resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut device = self.device.lock();
        device.spend_power()?;
        let fails = device.syncs_left == Some(0);
        device.syncs_left = device.syncs_left.map(|left| left.saturating_sub(1));
        let SimulatedFile { unsynced, forgotten, .. } = device.file(&self.name);
        if fails {
            forgotten.append(unsynced);
            return Err(super::on_disk::final_failure(io::ErrorKind::StorageFull.into()));
        }
        let sector = |write: &SectorWrite| write.offset / SECTOR_BYTES;
        if !forgotten.is_empty() {
            let rewritten: std::collections::BTreeSet<usize> = unsynced.iter().map(sector).collect();
            forgotten.retain(|write| !rewritten.contains(&sector(write)));
        }
        unsynced.clear();
        Ok(())
    }

    fn write(&self, offset: u64, mut data: &[u8]) -> Result<(), BackendError> {
        let mut device = self.device.lock();
        device.begin_write()?;
        let SimulatedFile { bytes, unsynced, .. } = device.file(&self.name);
        let mut offset = offset as usize;
        let mut place = bytes.get_mut(offset..offset + data.len()).ok_or_else(outside)?;
        while !data.is_empty() {
            let length = data.len().min(SECTOR_BYTES - offset % SECTOR_BYTES);
            let (sector, rest) = place.split_at_mut(length);
            unsynced.push(SectorWrite { offset, before: sector.to_vec(), after: data[..length].to_vec() });
            sector.copy_from_slice(&data[..length]);
            place = rest;
            data = &data[length..];
            offset += length;
        }
        Ok(())
    }
}
