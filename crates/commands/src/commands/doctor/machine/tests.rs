use super::*;

const HOUR: i64 = 3600;

#[track_caller]
fn good(finding: &Finding, part: &str) {
    assert!(finding.ok && finding.text.contains(part), "{finding:?}");
}

#[track_caller]
fn assert_problem(finding: &Finding, parts: &[&str]) {
    assert!(!finding.ok, "{finding:?}");
    assert_eq!(parts.iter().find(|part| !finding.text.contains(**part)), None, "{finding:?}");
}

#[test]
fn certificates() {
    let of = |left_s, renewal_in_s| certificate(CertificateReport { left_s, renewal_in_s });
    good(&of(20 * HOUR, 12 * HOUR), "valid for 20 h, renewal due in 12 h");
    good(&of(8 * HOUR, -30), "renewal due now");
    assert_problem(&of(6 * HOUR, -2 * HOUR), &["2 h overdue", "expires in 6 h", "Any voter"]);
    assert_problem(&of(-3 * HOUR, -11 * HOUR), &["expired 3 h ago", "reject this host"]);
}

#[test]
fn sockets() {
    let full = SocketReport { send_bytes: 4 << 20, receive_bytes: 4 << 20, wanted_bytes: 4 << 20, segments: 64 };
    let [buffers, batches] = socket(&full);
    good(&buffers, "4 MiB for sending and 4 MiB for receiving");
    good(&batches, "up to 64 packets");
    let [buffers, batches] = socket(&SocketReport { receive_bytes: 212_992, segments: 1, ..full });
    assert_problem(&buffers, &["208 KiB for receiving", "4 MiB were requested", "sysctl -w net.core.rmem_max=4194304"]);
    assert_problem(&batches, &["off", "CPU time", "network driver"]);
}

#[test]
fn data_directories() {
    let well = DiskReport { path: "/data".into(), bytes: 100 << 30, free_bytes: 50 << 30, ..DiskReport::default() };
    good(&data_directory(&well), "/data has 50.0 GiB free of 100.0 GiB");
    assert_problem(
        &data_directory(&DiskReport { free_bytes: 4 << 30, ..well.clone() }),
        &["4.0 GiB free", "Free up disk space"],
    );
    assert_problem(
        &data_directory(&DiskReport { bytes: 2 << 30, free_bytes: 1 << 29, ..well.clone() }),
        &["512 MiB free"],
    );
    good(&data_directory(&DiskReport { free_bytes: 5 << 30, ..well.clone() }), "5.0 GiB free");
    assert_problem(&data_directory(&DiskReport { is_in_memory: true, ..well.clone() }), &["a reboot erases", "--data"]);
    let exposed = DiskReport { exposed: vec!["identity.json".into(), "directory.redb".into()], ..well.clone() };
    assert_problem(&data_directory(&exposed), &["identity.json and directory.redb", "chmod 700 /data"]);
    let failed = DiskReport { failed: Some("Permission denied".into()), ..well };
    assert_problem(&data_directory(&failed), &["a test write to /data failed: Permission denied", "owner"]);
}

#[test]
fn writes() {
    let took = |p99_us| disk_writes(WriteTimes { count: 50, median_us: 1500, p99_us });
    good(&took(100_000), "1.5 ms (p50), 100 ms (p99), measured over 50 writes");
    assert_problem(&took(100_001), &["100 ms (p99)", "a voter", "saves", "SSD"]);
}

#[test]
fn limits_of_open_files() {
    good(&open_files(Some(1024)), "1024");
    good(&open_files(None), "no limit");
    assert_problem(&open_files(Some(256)), &["256", "ulimit -n 4096", "LimitNOFILE"]);
}
