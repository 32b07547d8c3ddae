use super::{frame::BLOCK_BYTES, *};
use crate::medium::SimulatedDisk;

const NAME: LogName = LogName { prefix: "test", id: 7 };

/// A real file, which uses direct I/O, and a simulated one, which does not.
fn on_each_medium(test: impl Fn(&Medium)) {
    let folder = tempfile::tempdir().unwrap();
    test(&Medium::File(folder.path().join("owner")));
    test(&Medium::Simulated(SimulatedDisk::default()));
}

#[test]
fn frames_of_any_size_are_read_back_from_both_files() {
    on_each_medium(|medium| {
        let payloads = [1, 4068, 4069, 200_000, 7, 5 << 20, 3].map(|bytes| vec![bytes as u8 | 1; bytes]);
        let mut log = WriteAheadLog::create(medium, NAME, 0).unwrap();
        for (index, payload) in payloads.iter().enumerate() {
            if index == 4 {
                log.rotate().unwrap();
            }
            log.append(payload, Space::Ordinary).unwrap();
        }
        drop(log);
        let stored = StoredLog::open(medium, NAME, 0).unwrap();
        assert_eq!(stored.loss(true), None);
        assert!(stored.payloads().map(Result::unwrap).eq(payloads));
    });
}

#[test]
fn the_seal_reveals_the_loss_of_the_last_frame_and_overwrites_no_frame() {
    on_each_medium(|medium| {
        let mut log = WriteAheadLog::create(medium, NAME, 0).unwrap();
        // These frames take all the space of the first file, including its reserve.
        let frames = (file::GROWTH_BYTES_MIN / BLOCK_BYTES) - 3;
        (0..frames).for_each(|_| log.append(b"first file", Space::Reserve).unwrap());
        log.rotate().unwrap();
        log.append(b"last", Space::Ordinary).unwrap();
        let second = log.files[1].medium.clone();
        drop(log);
        second.open_raw().unwrap().write(0, &[0; BLOCK_BYTES as usize]).unwrap();
        let stored = StoredLog::open(medium, NAME, 0).unwrap();
        assert_eq!(stored.loss(true), Some(LogLoss::Commits(1)));
        assert_eq!(stored.payloads().count() as u64, frames);
    });
}
